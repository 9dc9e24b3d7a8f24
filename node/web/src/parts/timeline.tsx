/** What happened to a thing, who or what caused it, and what came of it: the newest first. */

import { withCorral } from "../api/parse.ts";
import type { HistoryEvent } from "../api/types.ts";
import { clock, listUrl } from "../context.ts";
import { count, formatAgo, formatHour, formatNumber, formatTime, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { useLoaded } from "./loaded.ts";
import { Message } from "./message.tsx";
import { State } from "./state.tsx";
import { type Column, Table } from "./table.tsx";

const words = speak(
  {
    title: "Timeline",
    when: "When",
    what: "What",
    who: "Who",
    result: "Result",
    cluster: "the cluster",
    times: (times: number, since: string) => `${count(times, "time")} since ${since}`,
    after: (seconds: string) => `after ${seconds}`,
    none: "No events yet.",
  },
  {
    title: "时间线",
    when: "时间",
    what: "事件",
    who: "操作者",
    result: "结果",
    cluster: "集群",
    times: (times: number, since: string) => `自 ${since} 起 ${times} 次`,
    after: (seconds: string) => `用时 ${seconds}`,
    none: "还没有发生任何事。",
  },
);

const MOST = 100;
const DAY = 86_400_000;

/** A time as people look for it: `5 min ago`, and the hour; the date too if it was another day. */
export function When({ at }: { at: number }) {
  const now = Math.max(clock.value, at);
  const isToday = now - at < DAY;
  return (
    <time dateTime={new Date(at).toISOString()} title={formatTime(at)}>
      {isToday ? formatHour(at) : formatTime(at)} <span class="soft">{formatAgo(at, now)}</span>
    </time>
  );
}

/** `850 ms`, `12 s`, `3 min 20 s`. */
export function formatSpan(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  const seconds = Math.round(ms / 1000);
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return seconds % 60 ? `${minutes} min ${seconds % 60} s` : `${minutes} min`;
  return `${formatNumber(Math.floor(minutes / 60))} h ${minutes % 60} min`;
}

const columns: () => readonly Column<HistoryEvent>[] = () => [
  { id: "when", head: words.when, class: "nowrap", cell: (row) => <When at={row.createdTS ?? 0} /> },
  { id: "what", head: words.what, cell: (row) => <What row={row} /> },
  { id: "who", head: words.who, cell: (row) => <Who name={row.who} /> },
  { id: "result", head: words.result, class: "nowrap", cell: (row) => <Result row={row} /> },
];

/** Show the name; what is behind its colon, such as why there is none, is for those who point at it. */
function Who({ name }: { name: string | null }) {
  if (!name) return <span class="soft">{words.cluster}</span>;
  return (
    <span class="clip is-short" title={name}>
      {name.split(":")[0]}
    </span>
  );
}

function What({ row }: { row: HistoryEvent }) {
  const isRepeated = (row.times ?? 1) > 1;
  return (
    <>
      <Message text={withCorral(row.description ?? "")} />
      {isRepeated && <span class="soft"> · {words.times(row.times ?? 1, formatHour(row.firstTimeTS ?? 0))}</span>}
    </>
  );
}

function Result({ row }: { row: HistoryEvent }) {
  if (!row.outcome) return null;
  const took = row.endTimeTS && row.createdTS ? row.endTimeTS - row.createdTS : null;
  return (
    <>
      <State row={{ state: row.outcome, transitioning: row.transitioning }} />
      {took !== null && <span class="soft"> {words.after(formatSpan(took))}</span>}
    </>
  );
}

/** The events of one object by its id, or of the whole environment; `versions` are rows whose change may mean a new event. */
export function Timeline({ of, versions = [] }: { of?: string; versions?: readonly unknown[] }) {
  const about = of ? `&of=${encodeURIComponent(of)}` : "";
  const { value, error } = useLoaded<{ data: HistoryEvent[] }>(`${listUrl("historyevents")}?limit=${MOST}${about}`, [
    clock.value,
    ...versions,
  ]);
  return (
    <>
      <Problem error={error} />
      <Table
        label={words.title}
        name="events-"
        rows={value?.data ?? []}
        isLoaded={value !== null || error !== null}
        columns={columns()}
        keyOf={(row) => row.id}
        textOf={(row) => `${row.description} ${row.who} ${row.outcome}`}
        empty={<p class="empty">{words.none}</p>}
      />
    </>
  );
}

export const timelineTitle = (): string => words.title;
