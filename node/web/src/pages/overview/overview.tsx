/** The page that opens an environment: what is wrong, how much there is, the hosts, the domains and the latest changes. */
import type { ComponentChildren } from "preact";
import { disksOf, isAway, memoryOf, nameOf, processorsOf, standingOf } from "../../api/hosts.ts";
import type { HistoryEvent, Host } from "../../api/types.ts";
import { clock, inEnvironment, listUrl, mayCreate, orchestration, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { useHostsWithLoad } from "../../parts/host-load.ts";
import { useLoaded } from "../../parts/loaded.ts";
import { Message, plainMessage } from "../../parts/message.tsx";
import { Meter } from "../../parts/meter.tsx";
import { Page } from "../../parts/page.tsx";
import { problems } from "../../parts/problem-feed.ts";
import { State, type Stateful, toneOf, worstFirst } from "../../parts/state.tsx";
import { common } from "../../words/common.ts";
import { formatAgo, formatBytes, formatNumber, formatTime, speak } from "../../words/index.ts";
import { FirstSteps } from "../environments/help.tsx";
import { DomainLink } from "../services/service-domains.tsx";
import { NoticeList, ProblemList } from "./problem-list.tsx";
import { Resilience } from "./resilience.tsx";

const words = speak(
  {
    title: "Overview",
    addService: "Add service",
    kubernetes: "Open Kubernetes",
    swarm: "Open Swarm",
    totals: "Totals",
    up: "up",
    healthy: "healthy",
    running: "running",
    cpus: "CPUs",
    memory: "Memory",
    disk: "Disk",
    domains: "Domains",
    changes: "Latest changes",
    noChanges: "Nothing has happened yet.",
    all: "View all",
    more: (n: number) => `and ${n} more`,
  },
  {
    title: "概览",
    addService: "添加服务",
    kubernetes: "打开 Kubernetes",
    swarm: "打开 Swarm",
    totals: "总计",
    up: "在线",
    healthy: "健康",
    running: "运行中",
    cpus: "CPU",
    memory: "内存",
    disk: "磁盘",
    domains: "域名",
    changes: "最近的变更",
    noChanges: "还没有发生任何事。",
    all: "查看全部",
    more: (n: number) => `另有 ${n} 个`,
  },
);

/** Of each list. */
const MOST = 8;

export default function Overview() {
  const known = store.value;
  const hosts = useHostsWithLoad();
  if (!known) return null;
  const kind = orchestration.value;
  const tab = kind === "kubernetes" || kind === "swarm" ? kind : null;
  const lists = ["hosts", "environments", "containers"] as const;
  const isLoaded = kind !== undefined && lists.every((name) => known.isLoaded(name));
  const hasWork = tab ? hosts.length > 0 : known.rows("environments").length + known.rows("containers").length > 0;
  const isNew = isLoaded && !hasWork;
  return (
    <Page
      title={words.title}
      error={lists.map((name) => known.problem(name)).find(Boolean) ?? null}
      add={
        kind === "cattle" && mayCreate("service") && { label: words.addService, to: inEnvironment("apps/add-service") }
      }
      actions={
        tab && (
          <a class="button is-main" href={inEnvironment(tab)}>
            {words[tab]}
          </a>
        )
      }
    >
      <div class="overview">
        {(!isNew || hosts.length > 0 || problems.value.length > 0) && <ProblemList />}
        <NoticeList />
        {isLoaded && hasWork && !tab && <Resilience hosts={hosts} />}
        {isNew && <FirstSteps />}
        {isLoaded && hasWork && <Totals hosts={hosts} isCattle={!tab} />}
        {isLoaded && (hasWork || hosts.length > 0) && (
          <div class="overview-columns">
            <div class="overview">
              {hosts.length > 0 && <Hosts hosts={hosts} />}
              <Domains />
            </div>
            <Changes />
          </div>
        )}
      </div>
    </Page>
  );
}

function Totals({ hosts, isCattle }: { hosts: readonly Host[]; isCattle: boolean }) {
  const tile = (label: string, path: string, says: string, rows: readonly Stateful[]) => {
    const tones = rows.map(toneOf);
    const good = tones.filter((tone) => tone === "good").length;
    // What was stopped, or has done its job, is not missed.
    const wanted = tones.filter((tone) => tone !== "off").length;
    return (
      <li>
        <a class="card" href={inEnvironment(path)}>
          <span class="soft">{label}</span>
          <span>
            <b class={tones.includes("bad") ? "bad" : ""}>
              {formatNumber(good)}/{formatNumber(wanted)}
            </b>{" "}
            <span class="soft">{says}</span>
          </span>
        </a>
      </li>
    );
  };
  const known = store.value;
  const answers = hosts.map((host) => ({ state: isAway(host) ? "disconnected" : "active" }));
  return (
    <ul class="totals" aria-label={words.totals}>
      {tile(common.hosts, "infra/hosts", words.up, answers)}
      {isCattle && tile(common.stacks, "apps/stacks", words.healthy, known?.rows("environments") ?? [])}
      {isCattle && tile(common.services, "apps/stacks", words.healthy, known?.rows("services") ?? [])}
      {isCattle && tile(common.containers, "infra/containers", words.running, known?.rows("containers") ?? [])}
    </ul>
  );
}

interface PanelProps {
  readonly title: string;
  /** The page that has all of it. */
  readonly path?: string;
  readonly total?: number;
  readonly children: ComponentChildren;
}

function Panel({ title, path, total = 0, children }: PanelProps) {
  return (
    <section class="card panel" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {path && <a href={inEnvironment(path)}>{words.all}</a>}
      </header>
      <ul>
        {children}
        {total > MOST && <li class="soft">{words.more(total - MOST)}</li>}
      </ul>
    </section>
  );
}

const formatCpus = (value: number): string => formatNumber(Math.round(value * 10) / 10);

function Hosts({ hosts }: { hosts: readonly Host[] }) {
  const meters = [
    [words.cpus, processorsOf, formatCpus],
    [words.memory, memoryOf, formatBytes],
    [words.disk, disksOf, formatBytes],
  ] as const;
  const shown = worstFirst(hosts, standingOf).slice(0, MOST);
  return (
    <Panel title={common.hosts} path="infra/hosts" total={hosts.length}>
      {shown.map((host) => (
        <li key={host.id} class="overview-host">
          <div>
            <a class="clip" href={inEnvironment(`infra/hosts/${host.id}`)}>
              {nameOf(host)}
            </a>
            <State row={standingOf(host)} />
          </div>
          {meters.map(([label, of, format]) => (
            <div key={label}>
              {of(host).total !== null && <small class="soft">{label}</small>}
              <Meter label={label} format={format} {...of(host)} />
            </div>
          ))}
        </li>
      ))}
    </Panel>
  );
}

function Domains() {
  const rows = store.value?.rows("domains") ?? [];
  if (rows.length === 0) return null;
  const shown = worstFirst(rows, (row) => row).slice(0, MOST);
  return (
    <Panel title={words.domains} total={rows.length}>
      {shown.map((row) => (
        <li key={row.id} class="overview-line">
          <DomainLink row={row} />
          <State row={row} />
        </li>
      ))}
    </Panel>
  );
}

function Changes() {
  const versions = [clock.value, store.value?.rows("services"), store.value?.rows("hosts")];
  const { value, error } = useLoaded<{ data: HistoryEvent[] }>(`${listUrl("historyevents")}?limit=${MOST}`, versions);
  return (
    <Panel title={words.changes} path="timeline">
      {error && (
        <li>
          <Problem error={error} />
        </li>
      )}
      {value?.data.length === 0 && <li class="soft">{words.noChanges}</li>}
      {value?.data.map(({ id, description, createdTS }) => (
        <li key={id} class="overview-line">
          <span class="overview-change" title={plainMessage(description)}>
            <Message text={description} />
          </span>
          <small class="soft nowrap" title={formatTime(createdTS ?? 0)}>
            {formatAgo(createdTS ?? 0, Math.max(clock.value, createdTS ?? 0))}
          </small>
        </li>
      ))}
    </Panel>
  );
}
