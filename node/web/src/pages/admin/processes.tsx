/** What the cluster is doing now, and why something has not finished. */
import { Activity } from "lucide";
import type { ProcessInstance } from "../../api/types.ts";
import { clock, inEnvironment, store } from "../../context.ts";
import { HostLink } from "../../parts/host-link.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { ListPage } from "../../parts/page.tsx";
import type { Column } from "../../parts/table.tsx";
import { When } from "../../parts/timeline.tsx";
import { speak } from "../../words/index.ts";
import { servicePath } from "../services/service-menu.tsx";

const words = speak(
  {
    title: "Processes",
    what: "What",
    which: "Resource",
    since: "Since",
    why: "Waiting for",
    waits: "queued",
    none: "No running processes",
    noneWhy: "All requested changes are complete.",
  },
  {
    title: "进程",
    what: "操作",
    which: "对象",
    since: "开始时间",
    why: "未完成的原因",
    waits: "尚未开始",
    none: "当前没有正在进行的操作",
    noneWhy: "集群已完成所有请求。",
  },
);

/** A name and a link if it is in the open environment; of others, only the id is known. */
function Subject({ row: { resourceType, resourceId } }: { row: ProcessInstance }) {
  const known = store.value;
  const service = known?.row("services", resourceId);
  const stack = known?.row("environments", service?.environmentId ?? resourceId);
  // Ids say the type; the list of containers may be long, and is read only if it is needed.
  const container = resourceId?.startsWith("1i") ? known?.row("containers", resourceId) : undefined;
  if (service) return <a href={servicePath(service)}>{`${stack?.name ?? "…"}/${service.name}`}</a>;
  if (stack) return <a href={inEnvironment(`apps/stacks/${stack.id}`)}>{stack.name}</a>;
  if (resourceType === "host") return <HostLink id={`${resourceId}`} />;
  if (container)
    return <a href={inEnvironment(`infra/containers/${container.id}`)}>{container.name || container.id}</a>;
  return <>{`${resourceType} ${resourceId}`}</>;
}

const columns = (): readonly Column<ProcessInstance>[] => [
  { id: "what", head: words.what, class: "main", by: (row) => row.processName ?? "", cell: (row) => row.processName },
  {
    id: "which",
    head: words.which,
    by: (row) => row.resourceId ?? "",
    cell: (row) => <Subject row={row} />,
  },
  {
    id: "since",
    head: words.since,
    class: "nowrap",
    by: (row) => row.startTimeTS ?? 0,
    cell: (row) => row.startTimeTS && <When at={row.startTimeTS} />,
  },
  {
    id: "why",
    head: words.why,
    cell: (row) =>
      row.exitReason ? (
        <Message text={row.exitReason} />
      ) : (
        row.phase === "REQUESTED" && <span class="soft">{words.waits}</span>
      ),
  },
];

export default function Processes() {
  const { value, error } = useLoaded<{ data: ProcessInstance[] }>("/v1/processinstances?limit=1000", [clock.value]);
  return (
    <ListPage
      words={words}
      icon={Activity}
      error={error}
      rows={value?.data ?? []}
      isLoaded={value !== null || error !== null}
      columns={columns()}
      keyOf={(row) => row.id}
      textOf={(row) => `${row.processName}\n${row.resourceType} ${row.resourceId}\n${row.exitReason}`}
    />
  );
}
