/** The ports and the labels of a service. */
import { endpointUrl } from "../../api/services.ts";
import type { PublicEndpoint, Service } from "../../api/types.ts";
import { inEnvironment, store } from "../../context.ts";
import { HostLink } from "../../parts/host-link.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    open: "Open",
    inside: "Container port",
    container: "Container",
    noPorts: "It publishes no ports. Other containers reach it by its name all the same.",
    noLabels: "It has no labels.",
    value: "Value",
    declared: (ports: string) => `Ports of its settings: ${ports}. No container has them open now.`,
  },
  {
    open: "访问",
    inside: "容器端口",
    container: "容器",
    noPorts: "没有发布端口。其他容器仍可通过名称访问它。",
    noLabels: "没有标签。",
    value: "值",
    declared: (ports: string) => `设置中的端口：${ports}。目前没有容器开放它们。`,
  },
);

export function Ports({ service }: { service: Service }) {
  const declared = service.launchConfig?.ports ?? [];
  const containerOf = (row: PublicEndpoint) => store.value?.row("containers", row.instanceId);
  /** `10086:80/tcp` → `80/tcp`; the container has what was chosen for it. */
  const insideOf = (row: PublicEndpoint) =>
    containerOf(row)
      ?.ports?.find((port) => port.replace(/^.*:(?=\d+:)/, "").startsWith(`${row.port}:`))
      ?.replace(/^.*:/, "") ?? "";
  const columns: readonly Column<PublicEndpoint>[] = [
    {
      id: "address",
      head: words.open,
      class: "main",
      by: (row) => endpointUrl(service, row),
      cell: (row) => (
        <a href={endpointUrl(service, row)} target="_blank" rel="noopener noreferrer">
          {endpointUrl(service, row).replace("http://", "")} ↗
        </a>
      ),
    },
    { id: "inside", head: words.inside, by: insideOf, cell: insideOf },
    { id: "host", head: common.host, cell: (row) => <HostLink id={row.hostId} /> },
    {
      id: "container",
      head: words.container,
      by: (row) => containerOf(row)?.name ?? "",
      cell: (row) => (
        <a href={inEnvironment(`infra/containers/${row.instanceId}`)}>{containerOf(row)?.name ?? row.instanceId}</a>
      ),
    },
  ];
  return (
    <Table
      label={common.ports}
      name="ports-"
      rows={service.publicEndpoints ?? []}
      columns={columns}
      keyOf={(row) => `${row.instanceId}/${row.ipAddress}/${row.port}`}
      empty={<p class="empty">{declared.length ? words.declared(declared.join(", ")) : words.noPorts}</p>}
    />
  );
}

export function Labels({ service }: { service: Service }) {
  const rows = Object.entries(service.launchConfig?.labels ?? {});
  const columns: readonly Column<[string, string]>[] = [
    { id: "name", head: common.name, class: "main", by: ([name]) => name, cell: ([name]) => name },
    { id: "value", head: words.value, by: ([, value]) => value, cell: ([, value]) => <code>{value}</code> },
  ];
  return (
    <Table
      label={common.labels}
      name="labels-"
      rows={rows}
      columns={columns}
      keyOf={([name]) => name}
      empty={<p class="empty">{words.noLabels}</p>}
    />
  );
}
