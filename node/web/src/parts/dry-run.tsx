/** Questions that show the cluster's dry run of their change: by name, what goes and what stays. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { request } from "../api/client.ts";
import type { ChangeEffect, ChangePlan } from "../api/types.ts";
import { holdPage } from "../router.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Ask, type AskProps } from "./dialog.tsx";
import { useLoaded } from "./loaded.ts";

const words = speak(
  {
    breaks: "This stops working",
    goes: "This goes",
    comes: "This comes",
    stays: "This stays",
    member: "Access of members",
    apiKey: "Access by API keys",
    stack: "Stacks",
    service: "Services",
    stoppedService: "Services that are stopped",
    container: "Containers, with their files outside of volumes",
    domain: "Domains",
    port: "Published ports",
    rule: "Rules of load balancers",
    unservedPort: "Open ports without a rule",
    link: "Links",
    release: "Releases",
    webhook: "Webhooks",
    gitSource: "Git sources",
    standby: "Standby copies",
    secret: "Secrets",
    certificate: "Certificates",
    registry: "Registries",
    backupRepository: "Keys of the backup repository",
    volume: "Volumes and folders",
    anonymousVolume: "Volumes without a name, which no new service finds",
    more: (n: number) => ` and ${n} more`,
  },
  {
    breaks: "将无法工作",
    goes: "将失去",
    comes: "将新增",
    stays: "将保留",
    member: "成员的访问权限",
    apiKey: "API 密钥的访问权限",
    stack: "应用栈",
    service: "服务",
    stoppedService: "将被停止的服务",
    container: "容器及其卷以外的文件",
    domain: "域名",
    port: "发布的端口",
    rule: "负载均衡规则",
    unservedPort: "没有规则的开放端口",
    link: "链接",
    release: "发布记录",
    webhook: "Webhook",
    gitSource: "Git 来源",
    standby: "备用副本",
    secret: "密文",
    certificate: "证书",
    registry: "镜像仓库",
    backupRepository: "备份仓库的密钥",
    volume: "卷和目录",
    anonymousVolume: "未命名的卷（新服务无法找到）",
    more: (n: number) => ` 等，另有 ${n} 个`,
  },
);

const FATES = ["breaks", "goes", "comes", "stays"] as const;
const MOST_NAMES = 30;

/** A request that has a dry run. */
export interface Change {
  readonly method: "POST" | "DELETE";
  readonly url: string;
}

export const removalOf = (row: { links: Readonly<Record<string, string>> }): Change => ({
  method: "DELETE",
  url: row.links["self"] ?? "",
});

/** Return the effects of a change, without making it.  Throws its refusal. */
export async function effectsOf({ method, url }: Change, body?: object): Promise<readonly ChangeEffect[]> {
  const dry = `${url}${url.includes("?") ? "&" : "?"}dryRun=true`;
  return (await request<ChangePlan>(method, dry, body)).body.effects;
}

async function effectsOfAll(changes: readonly Change[], body?: object): Promise<readonly ChangeEffect[]> {
  const found: ChangeEffect[] = [];
  for (const change of changes) found.push(...(await effectsOf(change, body)));
  return found;
}

interface Props extends Omit<AskProps, "act" | "why" | "name" | "children"> {
  /** They are made one after the other: the first that fails stops the rest. */
  readonly changes: readonly Change[];
  /** It is sent with each change; another one has another dry run. */
  readonly body?: object;
  /** Inputs for `body`, which may depend on the refusal of the dry run or of the change. */
  readonly children?: (refusal: Error | null) => ComponentChildren;
  readonly onDone?: (() => unknown) | undefined;
  readonly says?: string | false;
  /** Returns the name to type first, if these effects need that. */
  readonly nameFor?: (effects: readonly ChangeEffect[]) => string | false;
}

/** The button waits for the dry run. */
export function AskWithEffects({ changes, body, children, onDone, says, nameFor, ...ask }: Props) {
  // Fixed when the dialog opens: rows that are being removed have no dry run.
  const [planned] = useState(changes);
  const { value: effects, error } = useLoaded(JSON.stringify(body ?? {}), [], () => effectsOfAll(planned, body));
  const send = async () => {
    for (const { method, url } of planned) await request(method, url, body);
  };
  const act = async () => {
    await (planned.length > 1 ? holdPage(send) : send());
    await onDone?.();
  };
  const name = effects && nameFor?.(effects);
  return (
    <Ask {...ask} act={act} why={effects ? null : (error?.message ?? common.loading)} {...(name && { name })}>
      {(refusal) => (
        <>
          {says && <p>{says}</p>}
          <Problem error={error} />
          {!effects && !error && <p class="soft">{common.loading}</p>}
          {FATES.map((fate) => (
            <Fate key={fate} fate={fate} effects={effects?.filter((each) => each.fate === fate) ?? []} />
          ))}
          {children?.(refusal ?? error)}
        </>
      )}
    </Ask>
  );
}

function Fate({ fate, effects }: { fate: ChangeEffect["fate"]; effects: readonly ChangeEffect[] }) {
  if (effects.length === 0) return null;
  return (
    <section class={`effects ${fate === "breaks" ? "problem" : ""}`} aria-label={words[fate]}>
      <h3>{words[fate]}</h3>
      <dl>
        {[...Map.groupBy(effects, (each) => each.kind)].map(([kind, group]) => (
          <div key={kind}>
            <dt class="soft">{words[kind]}</dt>
            <dd>{namesOf(group)}</dd>
          </div>
        ))}
      </dl>
    </section>
  );
}

function namesOf(effects: readonly ChangeEffect[]): string {
  const shown = effects.flatMap((each) => each.names).slice(0, MOST_NAMES);
  const more = effects.reduce((sum, each) => sum + each.count, 0) - shown.length;
  return shown.join(", ") + (more > 0 ? words.more(more) : "");
}
