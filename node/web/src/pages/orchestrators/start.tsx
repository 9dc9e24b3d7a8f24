/** How far Kubernetes or Swarm has come on the hosts, and what each of them lacks. */
import type { ComponentChildren } from "preact";
import { isAway, nameOf, standingOf } from "../../api/hosts.ts";
import type { Host } from "../../api/types.ts";
import { inEnvironment, mayCreate, orchestration, projectId, schemas, store } from "../../context.ts";
import { Copyable } from "../../parts/form.tsx";
import { Fold } from "../../parts/inputs.tsx";
import { Message } from "../../parts/message.tsx";
import { wordOf } from "../../parts/state.tsx";
import { useTitle } from "../../parts/title.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { ORCHESTRATIONS } from "../environments/choice.tsx";
import { Looks } from "./lists.tsx";

const words = speak(
  {
    other: (name: string) => `This environment does not run on ${name}.`,
    change: "Change its orchestration",
    noHosts: "No hosts yet",
    noHostsWhy: (name: string) => `Corral sets ${name} up as soon as a host joins. With three hosts, one may fail.`,
    addHost: "Add host",
    progress: (ready: number, all: number) => `Hosts ready: ${ready} of ${all}`,
    starting: "starting",
    ready: "ready",
    problem: "needs attention",
    kubernetes: "control plane",
    swarm: "manager",
    worker: "worker",
  },
  {
    other: (name: string) => `此环境未使用 ${name}。`,
    change: "更改编排引擎",
    noHosts: "还没有主机",
    noHostsWhy: (name: string) => `主机加入后，Corral 会立即安装 ${name}。有三台主机时，可容忍一台故障。`,
    addHost: "添加主机",
    progress: (ready: number, all: number) => `就绪主机：${ready} / ${all}`,
    starting: "启动中",
    ready: "就绪",
    problem: "需要处理",
    kubernetes: "控制平面",
    swarm: "管理节点",
    worker: "工作节点",
  },
);

type Orchestrator = "kubernetes" | "swarm";
const TONES = { starting: "busy", ready: "good", problem: "bad" } as const;

const reportOf = (host: Host) =>
  (host.orchestration ?? {}) as { phase?: keyof typeof TONES; message?: string; control?: boolean; api?: boolean };
/** The last report of a host that is away says nothing. */
export const isReady = (host: Host): boolean => reportOf(host).phase === "ready" && !isAway(host);
export const hasApi = (host: Host): boolean => reportOf(host).api === true;
export const allHosts = (): readonly Host[] => store.value?.rows("hosts") ?? [];

/** Shows a page only in an environment that has chosen its orchestrator. */
export function Only({ of, children }: { of: Orchestrator; children: ComponentChildren }) {
  if (!orchestration.value || !schemas.value) return <p class="loading">{common.loading}</p>;
  if (orchestration.value === of) return <div key={projectId.value}>{children}</div>;
  return (
    <>
      <div class="page-head">
        <h1>{ORCHESTRATIONS[of]}</h1>
      </div>
      <p class="empty">
        {words.other(ORCHESTRATIONS[of])}{" "}
        <a class="button" href={`/settings/env/${projectId.value}`}>
          {words.change}
        </a>
      </p>
    </>
  );
}

/** An orchestrator's first page: `tools` and `children` come once there is an API to ask. */
export function Started({
  of,
  tools,
  children,
}: {
  of: Orchestrator;
  tools: ComponentChildren;
  children: ComponentChildren;
}) {
  const name = ORCHESTRATIONS[of];
  useTitle(name);
  const hosts = allHosts();
  const isUp = hosts.some(hasApi);
  return (
    <>
      <div class="page-head">
        <h1>{name}</h1>
        {isUp && <div class="push">{tools}</div>}
      </div>
      <div class="stack">
        {hosts.length > 0 && <Progress of={of} hosts={hosts} />}
        {hosts.length === 0 && store.value?.isLoaded("hosts") && (
          <div class="empty">
            <h2>{words.noHosts}</h2>
            <p>{words.noHostsWhy(name)}</p>
            {mayCreate("registrationToken") && (
              <a class="button is-main" href={inEnvironment("infra/hosts/add")}>
                {words.addHost}
              </a>
            )}
          </div>
        )}
        {isUp && children}
      </div>
    </>
  );
}

function Progress({ of, hosts }: { of: Orchestrator; hosts: readonly Host[] }) {
  const ready = hosts.filter(isReady).length;
  const isAll = ready === hosts.length;
  return (
    <div class="card start">
      <Fold key={isAll} title={words.progress(ready, hosts.length)} isOpen={!isAll}>
        {!isAll && <progress max={hosts.length} value={ready} aria-label={words.progress(ready, hosts.length)} />}
        <ul>
          {hosts
            .toSorted((a, b) => Number(isReady(a)) - Number(isReady(b)))
            .map((host) => (
              <HostLine key={host.id} of={of} host={host} />
            ))}
        </ul>
      </Fold>
    </div>
  );
}

function HostLine({ of, host }: { of: Orchestrator; host: Host }) {
  const { phase = "starting", message = "", control = false } = reportOf(host);
  const look = isAway(host)
    ? { word: wordOf(standingOf(host)), tone: "bad" as const }
    : { word: words[phase], tone: TONES[phase] };
  const parts = isAway(host) ? [] : message.split("`");
  const commands = parts.filter((part, at) => at % 2 && part.includes(" "));
  return (
    <li>
      <a href={inEnvironment(`infra/hosts/${host.id}`)}>{nameOf(host)}</a>
      <span class="soft">{control ? words[of] : words.worker}</span>
      <Looks look={{ ...look, why: "" }} />
      <div class="stack">
        {parts.some(Boolean) && (
          <p>
            <Message text={message} />
          </p>
        )}
        {commands.map((command) => (
          <Copyable key={command} text={command} />
        ))}
      </div>
    </li>
  );
}
