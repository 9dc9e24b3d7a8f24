/** One host: what it uses now, what runs there, and what has happened to it. */

import type { ComponentChildren } from "preact";
import {
  type DrainedContainer,
  dockerOf,
  drainOf,
  infoOf,
  isSilent,
  labelsOf,
  memoryOf,
  nameOf,
  processorsOf,
  standingOf,
} from "../../api/hosts.ts";
import { endpointUrl } from "../../api/services.ts";
import type { Host, PublicEndpoint } from "../../api/types.ts";
import { inEnvironment, schemas, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Usage } from "../../parts/chart.tsx";
import { ContainerTable } from "../../parts/containers.tsx";
import { Doctor } from "../../parts/doctor.tsx";
import { EndDrain, useHostActions } from "../../parts/host-actions.tsx";
import { Menu } from "../../parts/menu.tsx";
import { Message } from "../../parts/message.tsx";
import { State } from "../../parts/state.tsx";
import { SubjectRemedies } from "../../parts/subject-remedies.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { Tabs } from "../../parts/tabs.tsx";
import { Timeline, timelineTitle } from "../../parts/timeline.tsx";
import { useTitle } from "../../parts/title.ts";
import { Volumes, volumesTitle } from "../../parts/volumes.tsx";
import type { PageProps } from "../../router.ts";
import { common } from "../../words/common.ts";
import { formatTime, speak } from "../../words/index.ts";

const words = speak(
  {
    doctor: "Doctor",
    drain: "Drain",
    drainUntil: (time: string) => `What is left stops at ${time}.`,
    drained: "All that could move has moved.",
    moving: "moving",
    waiting: "waiting",
    staying: "stays",
    stopped: "stopped",
    gone: "There is no such host here. It may have been removed.",
    allHosts: "All hosts",
    joined: "Joined",
    kernel: "Kernel",
    role: "Role",
    noPorts: "No container publishes a port here.",
    parts: "Parts of this page",
    port: "Port",
    processor: "CPU",
    subnet: "Container network",
    system: "System",
  },
  {
    doctor: "诊断",
    drain: "排空",
    drainUntil: (time: string) => `剩余容器将于 ${time} 停止。`,
    drained: "可迁移的容器已全部迁移。",
    moving: "迁移中",
    waiting: "等待中",
    staying: "留下",
    stopped: "已停止",
    gone: "这里没有此主机，它可能已被删除。",
    allHosts: "全部主机",
    joined: "加入时间",
    kernel: "内核",
    role: "角色",
    noPorts: "此主机上没有容器发布端口。",
    parts: "页面内容",
    port: "端口",
    processor: "处理器",
    subnet: "容器网络",
    system: "系统",
  },
);

export default function HostPage({ params }: PageProps) {
  const [items, dialog] = useHostActions();
  const host = store.value?.row("hosts", params["hostId"]);
  useTitle(host ? nameOf(host) : common.host);
  const problem = store.value?.problem("hosts") ?? null;
  if (!host && problem) return <Problem error={problem} />;
  if (!host) return store.value?.isLoaded("hosts") ? <Gone /> : <p>{common.loading}</p>;
  return (
    <>
      <div class="page-head">
        <h1>{nameOf(host)}</h1>
        <State row={standingOf(host)} says />
        <div class="push">
          <Menu label={`${common.more}: ${nameOf(host)}`} items={items(host)} class="button" />
        </div>
      </div>
      {dialog}
      <SubjectRemedies id={host.id} />
      {host.description && <p class="host-says">{host.description}</p>}
      <Facts host={host} />
      {drainOf(host) && <Drain host={host} />}
      {!isSilent(host) && (
        <Usage
          key={host.id}
          history={host.links["usage"]}
          link={host.links["hostStats"] ?? ""}
          id={host.id}
          processors={processorsOf(host).total}
          memory={memoryOf(host).total}
        />
      )}
      <Parts host={host} />
    </>
  );
}

const Gone = () => (
  <div class="empty">
    <h2>{words.gone}</h2>
    <p>
      <a href={inEnvironment("infra/hosts")}>{words.allHosts}</a>
    </p>
  </div>
);

function Facts({ host }: { host: Host }) {
  const { osInfo, cpuInfo, corral, diskInfo } = infoOf(host);
  const storage = diskInfo?.dockerStorageDriver;
  const facts: readonly (readonly [string, ComponentChildren])[] = [
    [common.address, host.agentIpAddress],
    [words.role, host.role && common[host.role]],
    [words.subnet, host.overlaySubnet],
    ["Docker", [dockerOf(host), storage].filter(Boolean).join(", ")],
    ["Corral", corral?.version],
    [words.system, osInfo?.operatingSystem],
    [words.kernel, osInfo?.kernelVersion],
    [words.processor, cpuInfo?.modelName],
    [words.joined, host.createdTS && formatTime(host.createdTS)],
    [common.labels, labelsOf(host).length > 0 && <Labels host={host} />],
  ];
  return (
    <dl class="host-facts">
      {facts
        .filter(([, value]) => value)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

const Labels = ({ host }: { host: Host }) => (
  <span class="labels">
    {labelsOf(host).map(([name, value]) => (
      <code key={name} class="label">
        {value ? `${name}=${value}` : name}
      </code>
    ))}
  </span>
);

const TONES = { moving: "busy", waiting: "bad", staying: "good", stopped: "off" } as const;

/** What is still on a drained host, and why. */
function Drain({ host }: { host: Host }) {
  const drain = drainOf(host);
  if (!drain) return null;
  return (
    <section class="card drain" aria-label={words.drain}>
      <header class="line">
        <State row={drain} />
        {drain.containers.length === 0 && <span class="soft">{words.drained}</span>}
        {drain.deadline && <span class="soft">{words.drainUntil(formatTime(drain.deadline))}</span>}
        <EndDrain host={host} />
      </header>
      <ul class="findings">
        {drain.containers.map((each) => (
          <DrainedLine key={each.id} container={each} />
        ))}
      </ul>
    </section>
  );
}

const DrainedLine = ({ container }: { container: DrainedContainer }) => (
  <li>
    <i class={`post is-${TONES[container.progress]}`} aria-hidden="true" />
    {container.id.startsWith("pod:") ? (
      <span>{container.name}</span>
    ) : (
      <a href={inEnvironment(`infra/containers/${container.id}`)}>{container.name}</a>
    )}
    <span>
      {words[container.progress]}
      {container.why && (
        <span class="soft">
          : <Message text={container.why} />
        </span>
      )}
    </span>
  </li>
);

function Parts({ host }: { host: Host }) {
  const containers = store.value?.where("containers", "hostId", host.id) ?? [];
  const tabs = [
    {
      id: "containers",
      label: common.containers,
      show: () => <ContainerTable rows={containers} without={["host"]} name="containers-" />,
    },
    { id: "ports", label: common.ports, show: () => <Ports host={host} /> },
    { id: "volumes", label: volumesTitle(), show: () => <Volumes hostId={host.id} /> },
    { id: "timeline", label: timelineTitle(), show: () => <Timeline of={host.id} versions={[host]} /> },
    "doctor" in (schemas.value?.get("cluster")?.resourceActions ?? {}) && {
      id: "doctor",
      label: words.doctor,
      show: () => <Doctor host={host} />,
    },
  ];
  return <Tabs label={words.parts} tabs={tabs} />;
}

const portColumns: () => readonly Column<PublicEndpoint>[] = () => [
  {
    id: "port",
    head: words.port,
    class: "main",
    by: (row) => row.port ?? 0,
    cell: (row) => (
      <a href={endpointUrl(store.value?.row("services", row.serviceId), row)} target="_blank" rel="noreferrer">
        {row.ipAddress}:{row.port}
      </a>
    ),
  },
  {
    id: "container",
    head: common.container,
    by: (row) => containerName(row),
    cell: (row) => <a href={inEnvironment(`infra/containers/${row.instanceId}`)}>{containerName(row)}</a>,
  },
];

const containerName = (row: PublicEndpoint): string =>
  store.value?.row("containers", row.instanceId)?.name ?? row.instanceId;

function Ports({ host }: { host: Host }) {
  return (
    <Table
      label={common.ports}
      name="ports-"
      rows={host.publicEndpoints ?? []}
      columns={portColumns()}
      keyOf={(row) => `${row.instanceId}/${row.port}`}
      textOf={(row) => `${row.port} ${containerName(row)}`}
      empty={<p class="empty">{words.noPorts}</p>}
    />
  );
}
