/** All hosts of the environment: how they are, what they have, and which containers are where. */
import { Server } from "lucide";
import { useState } from "preact/hooks";
import {
  disksOf,
  dockerOf,
  drainOf,
  infoOf,
  labelsOf,
  memoryOf,
  nameOf,
  processorsOf,
  standingOf,
} from "../../api/hosts.ts";
import type { Lists } from "../../api/store.ts";
import type { Host } from "../../api/types.ts";
import { inEnvironment, mayCreate, store } from "../../context.ts";
import { Fence } from "../../parts/fence.tsx";
import { EndDrain, useHostActions } from "../../parts/host-actions.tsx";
import { useHostsWithLoad } from "../../parts/host-load.ts";
import { MachinesWithoutHost } from "../../parts/machines.tsx";
import { Menu } from "../../parts/menu.tsx";
import { Message } from "../../parts/message.tsx";
import { Meter } from "../../parts/meter.tsx";
import { ListPage } from "../../parts/page.tsx";
import { Rebalance } from "../../parts/rebalance.tsx";
import { State } from "../../parts/state.tsx";
import type { Column } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { count, formatBytes, formatNumber, speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Hosts",
    addHost: "Add host",
    cpus: "CPUs",
    disk: "Disk",
    memory: "Memory",
    none: "No hosts yet",
    noneWhy: "A host is a machine with Docker. It joins with one command.",
    rebalance: "Rebalance",
    reservedCpus: (n: number) => `${formatNumber(n)} reserved by containers`,
    reservedMemory: (bytes: number) => `${formatBytes(bytes)} reserved by containers`,
    standAlone: "standalone",
    system: "System",
    moving: (n: number) => `${count(n, "container")} moving`,
    waiting: (n: number) => `${n} waiting for a place`,
    staying: (n: number) => `${n} staying`,
    stopped: (n: number) => `${n} stopped`,
  },
  {
    title: "主机",
    addHost: "添加主机",
    cpus: "处理器",
    disk: "磁盘",
    memory: "内存",
    none: "还没有主机",
    noneWhy: "主机是装有 Docker 的机器。在那台机器上粘贴一行命令即可加入。",
    rebalance: "重新均衡",
    reservedCpus: (n: number) => `容器已预留 ${formatNumber(n)}`,
    reservedMemory: (bytes: number) => `容器已预留 ${formatBytes(bytes)}`,
    standAlone: "独立容器",
    system: "系统",
    moving: (n: number) => `${n} 个容器迁移中`,
    waiting: (n: number) => `${n} 个等待位置`,
    staying: (n: number) => `${n} 个留下`,
    stopped: (n: number) => `${n} 个已停止`,
  },
);

const PROGRESS = ["waiting", "moving", "staying", "stopped"] as const;

export default function Hosts() {
  const known = store.value;
  const hosts = useHostsWithLoad();
  const [items, dialog] = useHostActions();
  const [isBalancing, setBalancing] = useState(false);
  if (!known) return null;
  const columns: readonly Column<Host>[] = [
    { id: "name", head: common.host, by: nameOf, cell: (host) => <Name host={host} />, class: "main" },
    { id: "state", head: common.state, by: (host) => standingOf(host).state, cell: (host) => <Standing host={host} /> },
    { id: "containers", head: common.containers, cell: (host) => <Containers host={host} />, by: countOf },
    {
      id: "cpus",
      head: words.cpus,
      cell: (host) => <Processors host={host} />,
      by: (host) => shareOf(processorsOf(host)),
    },
    { id: "memory", head: words.memory, cell: (host) => <Memory host={host} />, by: (host) => shareOf(memoryOf(host)) },
    {
      id: "disk",
      head: words.disk,
      cell: (host) => <Meter label={words.disk} format={formatBytes} {...disksOf(host)} />,
      by: (host) => shareOf(disksOf(host)),
    },
    { id: "system", head: words.system, cell: (host) => <System host={host} />, by: dockerOf },
    {
      id: "tools",
      head: "",
      class: "tools",
      cell: (host) => <Menu label={`${common.more}: ${nameOf(host)}`} items={items(host)} />,
    },
  ];
  return (
    <div class="hosts">
      <ListPage
        words={words}
        icon={Server}
        add={mayCreate("registrationToken") && { label: words.addHost, to: inEnvironment("infra/hosts/add") }}
        actions={
          hosts.length > 1 &&
          mayCreate("service") && (
            <button type="button" class="button" onClick={() => setBalancing(true)}>
              {words.rebalance}…
            </button>
          )
        }
        above={<MachinesWithoutHost />}
        error={known.problem("hosts")}
        rows={hosts}
        columns={columns}
        keyOf={(host) => host.id}
        textOf={textOf}
        isLoaded={known.isLoaded("hosts")}
      >
        {dialog}
        {isBalancing && <Rebalance onClose={() => setBalancing(false)} />}
      </ListPage>
    </div>
  );
}

const countOf = (host: Host): number => store.value?.where("containers", "hostId", host.id).length ?? 0;
const shareOf = ({ used, total }: { used: number | null; total: number | null }): number =>
  used === null || !total ? -1 : used / total;

const textOf = (host: Host): string =>
  [
    nameOf(host),
    host.agentIpAddress,
    host.description,
    infoOf(host).osInfo?.operatingSystem,
    dockerOf(host),
    standingOf(host).state,
    ...labelsOf(host).map(([name, value]) => `${name}=${value}`),
  ].join(" ");

function Name({ host }: { host: Host }) {
  return (
    <div class="two-lines">
      <a class="clip" href={inEnvironment(`infra/hosts/${host.id}`)} title={host.description || nameOf(host)}>
        {nameOf(host)}
      </a>
      <small class="soft">{host.agentIpAddress}</small>
    </div>
  );
}

function Standing({ host }: { host: Host }) {
  const standing = standingOf(host);
  const drain = drainOf(host);
  const counts = PROGRESS.map(
    (kind) => [kind, drain?.containers.filter((each) => each.progress === kind).length ?? 0] as const,
  );
  const said = counts.filter(([, number]) => number > 0).map(([kind, number]) => words[kind](number));
  return (
    <div class="two-lines">
      <State row={standing} />
      {standing.transitioningMessage && (
        <small class="bad">
          <Message text={standing.transitioningMessage} />
        </small>
      )}
      {said.length > 0 && <small class="soft">{said.join(", ")}</small>}
      <EndDrain host={host} />
    </div>
  );
}

/** The containers of a host, each stack with a fence of its own. */
function Containers({ host }: { host: Host }) {
  const groups = Map.groupBy(store.value?.where("containers", "hostId", host.id) ?? [], (each) => each.environmentId);
  if (groups.size === 0) return <Fence rows={[]} />;
  return (
    <ul class="by-stack">
      {[...groups].map(([id, rows]) => (
        <li key={id}>
          <StackName id={id} />
          <Fence rows={rows as readonly Lists["containers"][]} />
        </li>
      ))}
    </ul>
  );
}

function StackName({ id }: { id: string | null }) {
  if (!id) return <span class="soft">{words.standAlone}</span>;
  const name = store.value?.row("environments", id)?.name ?? id;
  return (
    <a class="clip" href={inEnvironment(`apps/stacks/${id}`)} title={name}>
      {name}
    </a>
  );
}

function Processors({ host }: { host: Host }) {
  const reserved = host.milliCpuReserved / 1000;
  return (
    <Meter
      label={words.cpus}
      format={(value) => formatNumber(Math.round(value * 10) / 10)}
      reserved={reserved}
      says={words.reservedCpus(reserved)}
      {...processorsOf(host)}
    />
  );
}

function Memory({ host }: { host: Host }) {
  return (
    <Meter
      label={words.memory}
      format={formatBytes}
      reserved={host.memoryReserved}
      says={words.reservedMemory(host.memoryReserved)}
      {...memoryOf(host)}
    />
  );
}

function System({ host }: { host: Host }) {
  const system = [`Docker ${dockerOf(host)}`, infoOf(host).osInfo?.operatingSystem].filter(Boolean).join(", ");
  const labels = labelsOf(host).map(([name, value]) => (value ? `${name}=${value}` : name));
  return (
    <div class="two-lines">
      <small class="clip" title={system}>
        {system}
      </small>
      <span class="labels" title={labels.join("\n")}>
        {labels[0] && <code class="label clip">{labels[0]}</code>}
        {labels.length > 1 && <small class="soft nowrap">+{labels.length - 1}</small>}
      </span>
    </div>
  );
}
