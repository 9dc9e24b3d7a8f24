/** Why the containers of a service are where they are, where one more would go, and what speaks against the other hosts. */
import type { Service, ServicePlacement } from "../../api/types.ts";
import { inEnvironment, store } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { HostLink } from "../../parts/host-link.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

/** As node/api/definitions/placements.py writes them. */
interface PlacedContainer {
  readonly id: string;
  readonly name: string;
  readonly hostId: string;
  readonly why: string;
}
interface Candidate {
  readonly id: string;
  readonly name: string;
  readonly zone: string | null;
  readonly ofService: number;
  readonly containers: number;
  readonly imagesToPull: number;
  readonly against: readonly string[];
}

const words = speak(
  {
    title: "Placement",
    next: "Where one more container would go:",
    nowhere: "One more container has no place:",
    each: "Candidate hosts",
    against: "Eligible",
    yes: "yes",
    first: "yes, it is the best",
    zone: "Zone",
    ofService: "Of this service",
    all: "All containers",
    image: "Image",
    isThere: "present",
    toPull: "must be pulled",
    placed: "Why each container is on its host",
    why: "Reason",
    none: "None of its containers has a host.",
    some: (shown: number, total: number) => `The first ${shown} of ${total}.`,
  },
  {
    title: "调度原因",
    next: "再增加一个容器会放到：",
    nowhere: "无法再增加容器：",
    each: "各主机的情况",
    against: "能否再放一个？",
    yes: "可以",
    first: "可以，且最合适",
    zone: "区域",
    ofService: "本服务",
    all: "全部容器",
    image: "镜像",
    isThere: "已存在",
    toPull: "需要拉取",
    placed: "每个容器所在主机的原因",
    why: "原因",
    none: "没有容器分配到主机。",
    some: (shown: number, total: number) => `共 ${total} 个，显示前 ${shown} 个。`,
  },
);

/** Shorter lists need no filter. */
const FEW = 10;
const textOfHost = (row: Candidate): string => `${row.name} ${row.zone} ${row.against.join(" ")}`;

export const placementTitle = (): string => words.title;

export function Placement({ service }: { service: Service }) {
  const containers = store.value?.rows("containers");
  const hosts = store.value?.rows("hosts");
  const { value, error } = useLoaded<ServicePlacement>(service.links["placement"], [service, containers, hosts]);
  if (value === null) return error ? <Problem error={error} /> : <p class="soft">{common.loading}</p>;
  const placed = value.containers as readonly PlacedContainer[];
  return (
    <>
      <p>
        {value.nextHostId ? words.next : words.nowhere}{" "}
        <b>{value.nextHostId && store.value?.row("hosts", value.nextHostId)?.name}</b>
        {value.nextHostId && ", "}
        <Message text={value.why} />
      </p>
      <h2 class="section">{words.each}</h2>
      <Table
        label={words.each}
        name="hosts-"
        rows={value.hosts as readonly Candidate[]}
        columns={hostColumns(value.nextHostId)}
        keyOf={(row) => row.id}
        {...(value.hosts.length > FEW && { textOf: textOfHost })}
      />
      <h2 class="section">{words.placed}</h2>
      {placed.length < value.count && <p class="soft">{words.some(placed.length, value.count)}</p>}
      <Table
        label={words.placed}
        name="placed-"
        rows={placed}
        columns={placedColumns()}
        keyOf={(row) => row.id}
        empty={<p class="empty">{words.none}</p>}
      />
    </>
  );
}

const hostColumns = (next: string | null): readonly Column<Candidate>[] => [
  { id: "host", head: common.host, class: "main", cell: (row) => <HostLink id={row.id} /> },
  {
    id: "against",
    head: words.against,
    cell: (row) =>
      row.against.length > 0 ? (
        <span class="bad">{row.against.join("; ")}</span>
      ) : row.id === next ? (
        words.first
      ) : (
        words.yes
      ),
  },
  { id: "zone", head: words.zone, cell: (row) => row.zone },
  { id: "service", head: words.ofService, isNumber: true, cell: (row) => row.ofService },
  { id: "all", head: words.all, isNumber: true, cell: (row) => row.containers },
  { id: "image", head: words.image, cell: (row) => (row.imagesToPull ? words.toPull : words.isThere) },
];

const placedColumns = (): readonly Column<PlacedContainer>[] => [
  {
    id: "name",
    head: common.name,
    class: "main",
    cell: (row) => <a href={inEnvironment(`infra/containers/${row.id}`)}>{row.name}</a>,
  },
  { id: "host", head: common.host, cell: (row) => <HostLink id={row.hostId} /> },
  { id: "why", head: words.why, cell: (row) => <Message text={row.why} /> },
];
