/** What the cluster is doing now, and why something has not finished. */
import type { ProcessInstance } from "../api/types.ts";
import { clock } from "../context.ts";
import { Problem } from "../parts/action.tsx";
import { useLoaded } from "../parts/loaded.ts";
import { type Column, Table } from "../parts/table.tsx";
import { When } from "../parts/timeline.tsx";
import { useTitle } from "../parts/title.ts";
import { speak } from "../words/index.ts";

const words = speak(
  {
    title: "Processes",
    what: "What",
    which: "Which",
    since: "Since",
    why: "Why it has not finished",
    waits: "has not begun",
    none: "Nothing is going on",
    noneWhy: "Whatever the cluster has been asked for is done.",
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

const columns = (): readonly Column<ProcessInstance>[] => [
  { id: "what", head: words.what, class: "main", by: (row) => row.processName ?? "", cell: (row) => row.processName },
  {
    id: "which",
    head: words.which,
    by: (row) => row.resourceId ?? "",
    cell: (row) => `${row.resourceType} ${row.resourceId}`,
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
    cell: (row) => row.exitReason ?? (row.phase === "REQUESTED" ? <span class="soft">{words.waits}</span> : null),
  },
];

export default function Processes() {
  const { value, error } = useLoaded<{ data: ProcessInstance[] }>("/v1/processinstances?limit=1000", [clock.value]);
  useTitle(words.title);
  return (
    <>
      <div class="page-head">
        <h1>{words.title}</h1>
      </div>
      <Problem error={error} />
      <Table
        label={words.title}
        rows={value?.data ?? []}
        isLoaded={value !== null || error !== null}
        columns={columns()}
        keyOf={(row) => row.id}
        textOf={(row) => `${row.processName}\n${row.resourceType} ${row.resourceId}\n${row.exitReason}`}
        empty={
          <div class="empty">
            <h2>{words.none}</h2>
            <p>{words.noneWhy}</p>
          </div>
        }
      />
    </>
  );
}
