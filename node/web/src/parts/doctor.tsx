/** What the doctor finds: about one host, or about all hosts and the edges between them. */
import { useState } from "preact/hooks";
import { get, post } from "../api/client.ts";
import type { Cluster, Host } from "../api/types.ts";
import { speak } from "../words/index.ts";
import { Problem, useAction } from "./action.tsx";
import { Message } from "./message.tsx";
import { stateWord } from "./state.tsx";

export interface Finding {
  readonly check: string;
  readonly level: "ok" | "warn" | "fail";
  readonly detail: string;
  readonly try: string;
  /** The hosts, or the edges as `h1, h2 → h3`. */
  readonly where: string;
}

const words = speak(
  {
    examine: "Run checks",
    again: "Run again",
    examining: "Running checks…",
    advice: "Try:",
  },
  {
    examine: "检查此主机",
    again: "重新检查",
    examining: "检查中…需要几秒钟",
    advice: "建议：",
  },
);

/** Have a host examine itself and its connections. */
async function examine(host: Host): Promise<readonly Finding[]> {
  const { data } = await get<{ data: Cluster[] }>("/v1/clusters");
  return (await post<{ findings: Finding[] }>(data[0]?.actions["doctor"] ?? "", { hostId: host.id })).findings;
}

const TONES = { ok: "good", warn: "busy", fail: "bad" } as const;

export function Doctor({ host }: { host: Host }) {
  const [report, setReport] = useState<readonly Finding[] | null>(null);
  const [isAsked, error, run] = useAction(async () => setReport(await examine(host)));
  return (
    <div class="stack">
      <div class="line">
        <button type="button" class="button" disabled={isAsked} onClick={() => void run()}>
          {report ? words.again : words.examine}
        </button>
        {isAsked && <span class="soft">{words.examining}</span>}
      </div>
      <Problem error={error} />
      {report && <Findings findings={report} />}
    </div>
  );
}

export function Findings({ findings, hasPlaces }: { findings: readonly Finding[]; hasPlaces?: boolean }) {
  return (
    <ul class="findings card">
      {findings.map((finding, at) => (
        <li key={at} class={`is-${TONES[finding.level] ?? "bad"}`}>
          <i class="post" role="img" aria-label={stateWord(finding.level)} />
          <b>{finding.check}</b>
          <span>
            {hasPlaces && <b>{finding.where}: </b>}
            <Message text={finding.detail} />
            {finding.level !== "ok" && finding.try && (
              <>
                <br />
                {words.advice} <Message text={finding.try} />
              </>
            )}
          </span>
        </li>
      ))}
    </ul>
  );
}
