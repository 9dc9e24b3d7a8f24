/** What the host that answers has found out about itself, or about another one. */
import { useState } from "preact/hooks";
import { get, post } from "../api/client.ts";
import { nameOf } from "../api/hosts.ts";
import type { Cluster, Host } from "../api/types.ts";
import { store } from "../context.ts";
import { speak } from "../words/index.ts";
import { Problem, useAction } from "./action.tsx";
import { Message } from "./message.tsx";
import { stateWord } from "./state.tsx";

export interface Finding {
  readonly check: string;
  readonly level: "ok" | "warn" | "fail";
  readonly detail: string;
  readonly try: string;
}
interface Report {
  readonly by: string;
  readonly findings: readonly Finding[];
}

const words = speak(
  {
    examine: "Run checks",
    again: "Run again",
    examining: "Running checks…",
    nothing: (by: string) => `${by} has nothing to say of it.`,
    own: "These are its own findings.",
    by: (by: string) => `${by} has looked at it from outside. Open this page on the host itself to see what it finds.`,
    advice: "Try:",
  },
  {
    examine: "检查此主机",
    again: "重新检查",
    examining: "检查中…需要几秒钟",
    nothing: (by: string) => `${by} 没有相关发现。`,
    own: "这是它自己的检查结果。",
    by: (by: string) => `${by} 从外部检查了它。在该主机上打开此页面可查看它自己的检查结果。`,
    advice: "建议：",
  },
);

/** Have the answering host examine all it can, and keep what is about `host`. */
async function examine(host: Host): Promise<Report> {
  const { data } = await get<{ data: Cluster[] }>("/v1/clusters");
  const cluster = data[0];
  const { findings } = await post<{ findings: Finding[] }>(cluster?.actions["doctor"] ?? "");
  const names = (store.value?.rows("hosts") ?? []).map(nameOf);
  const isOfOther = (finding: Finding) => names.some((name) => finding.check.startsWith(`${name}: `));
  if (cluster?.nodeId === host.nodeId) {
    return { by: nameOf(host), findings: findings.filter((each) => !isOfOther(each)) };
  }
  const by = cluster?.members.find((member) => member.nodeId === cluster.nodeId)?.hostName ?? "";
  const about = `${nameOf(host)}: `;
  const found = findings.filter((each) => each.check.startsWith(about));
  return { by, findings: found.map((each) => ({ ...each, check: each.check.slice(about.length) })) };
}

const TONES = { ok: "good", warn: "busy", fail: "bad" } as const;

export function Doctor({ host }: { host: Host }) {
  const [report, setReport] = useState<Report | null>(null);
  const [isAsked, error, run] = useAction(async () => setReport(await examine(host)));
  return (
    <div class="stack">
      <div class="line">
        <button type="button" class="button" disabled={isAsked} onClick={() => void run()}>
          {report ? words.again : words.examine}
        </button>
        {isAsked && <span class="soft">{words.examining}</span>}
        {report && !isAsked && <span class="soft">{report.by === nameOf(host) ? words.own : words.by(report.by)}</span>}
      </div>
      <Problem error={error} />
      {report?.findings.length === 0 && <p>{words.nothing(report.by)}</p>}
      {report && <Findings findings={report.findings} />}
    </div>
  );
}

export function Findings({ findings }: { findings: readonly Finding[] }) {
  return (
    <ul class="findings card">
      {findings.map((finding) => (
        <li key={finding.check} class={`is-${TONES[finding.level] ?? "bad"}`}>
          <i class="post" role="img" aria-label={stateWord(finding.level)} />
          <b>{finding.check}</b>
          <span>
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
