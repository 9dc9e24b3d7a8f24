/** Backups, restores and moves of volumes: those under way with their progress, and how the latest have ended. */

import { useEffect, useState } from "preact/hooks";
import { post } from "../api/client.ts";
import type { Move } from "../api/data-tasks.ts";
import type { Host, VolumeTask } from "../api/types.ts";
import { clock, listUrl, store } from "../context.ts";
import { common } from "../words/common.ts";
import { formatAgo, formatBytes, speak } from "../words/index.ts";
import { ActionButton, Problem } from "./action.tsx";
import { hostName } from "./host-name.ts";
import { useLoaded } from "./loaded.ts";
import { Message } from "./message.tsx";
import { type Column, Table } from "./table.tsx";
import { listVolumes } from "./volume-move.tsx";

const words = speak(
  {
    title: "Backups and moves",
    task: "Task",
    backup: (names: string, host: string) => `Backup of ${names} on ${host}`,
    restore: (names: string, host: string) => `Restore of ${names} on ${host}`,
    check: (_: string, host: string) => `Check of the repository by ${host}`,
    pool: (names: string, host: string) => `Move of ${names} into the pool of ${host}`,
    move: (names: string, from: string, to: string) => `Move of ${names} from ${from} to ${to}`,
    details: "Details",
    sent: (size: string) => `${size} sent`,
    waiting: "waiting",
    running: "running",
    copying: "copying",
    stopping: "copying the rest",
    done: "done",
    failed: "failed",
  },
  {
    title: "备份和迁移",
    task: "任务",
    backup: (names: string, host: string) => `备份 ${host} 上的 ${names}`,
    restore: (names: string, host: string) => `恢复 ${host} 上的 ${names}`,
    check: (_: string, host: string) => `由 ${host} 检查备份仓库`,
    pool: (names: string, host: string) => `将 ${names} 移入 ${host} 的存储池`,
    move: (names: string, from: string, to: string) => `将 ${names} 从 ${from} 迁移到 ${to}`,
    details: "详情",
    sent: (size: string) => `已发送 ${size}`,
    waiting: "等待中",
    running: "进行中",
    copying: "复制中",
    stopping: "复制剩余部分",
    done: "已完成",
    failed: "失败",
  },
);

const TONES = { waiting: "busy", running: "busy", copying: "busy", stopping: "busy", done: "good", failed: "bad" };
const STEPS = { requested: "waiting", activating: "running", active: "done", error: "failed" } as const;
const EVERY = 1500;
type Step = keyof typeof TONES;

interface Line {
  readonly id: string;
  readonly hostIds: readonly string[];
  readonly volumes: readonly string[];
  readonly title: string;
  readonly step: Step;
  readonly says: string;
  readonly cancel: (() => Promise<unknown>) | null;
}

const ofTask = ({ actions: { cancel }, ...task }: VolumeTask): Line => ({
  id: task.id,
  hostIds: [task.hostId],
  volumes: task.volumeNames,
  title: words[task.operation](listVolumes(task.volumes), hostName(task.hostId)),
  step: STEPS[task.state],
  says: [task.finishedTS && formatAgo(Math.min(task.finishedTS, clock.value), clock.value), task.transitioningMessage]
    .filter(Boolean)
    .join(" · "),
  cancel: cancel ? () => post(cancel) : null,
});

const ofHost = ({ id, actions: { cancelvolumemove: cancel }, volumeMoves }: Host): Line[] =>
  (volumeMoves as readonly Move[]).toReversed().map(({ uuid, step, ...move }) => ({
    id: uuid,
    hostIds: [id, move.toHostId],
    volumes: move.volumes,
    title: words.move(listVolumes(move.volumes), hostName(id), hostName(move.toHostId)),
    step,
    says: move.error ?? words.sent(formatBytes(move.sentBytes)),
    cancel: cancel && TONES[step] === "busy" ? () => post(cancel, { uuid }) : null,
  }));

const columns = (): readonly Column<Line>[] => [
  { id: "task", head: words.task, class: "main", cell: (row) => row.title },
  {
    id: "state",
    head: common.state,
    cell: ({ step }) => (
      <span class={`state is-${TONES[step]}`}>
        <i class="post" aria-hidden="true" />
        <span>{words[step]}</span>
      </span>
    ),
  },
  { id: "details", head: words.details, cell: (row) => <Message text={row.says} /> },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: ({ cancel }) => cancel && <ActionButton act={cancel}>{common.cancel}</ActionButton>,
  },
];

interface Props {
  readonly hostId: string | undefined;
  /** If given, only the tasks of volumes with these names in Docker are shown. */
  readonly names: readonly (string | null)[] | undefined;
  readonly version: unknown;
  /** Gets the time at which the latest task has ended. */
  readonly onEnd: (at: number) => void;
}

/** The cluster tells no changes of tasks: they are read again when `version` changes, and often while one runs. */
export function VolumeTasks({ hostId, names, version, onEnd }: Props) {
  const [turn, setTurn] = useState(0);
  const url = `${listUrl("volumetasks")}?limit=-1`;
  const { value, error } = useLoaded<{ data: VolumeTask[] }>(url, [version, turn, clock.value]);
  const tasks = (value?.data ?? []).toReversed().map(ofTask);
  const isBusy = (row: Line) => TONES[row.step] === "busy";
  useEffect(() => {
    onEnd(Math.max(0, ...(value?.data ?? []).map((each) => each.finishedTS ?? 0)));
    if (!tasks.some(isBusy)) return;
    const timer = setTimeout(() => setTurn((known) => known + 1), EVERY);
    return () => clearTimeout(timer);
  }, [value]);
  const rows = [...(store.value?.rows("hosts") ?? []).flatMap(ofHost), ...tasks]
    .filter((row) => !hostId || row.hostIds.includes(hostId))
    .filter((row) => !names || row.volumes.some((each) => names.includes(each)))
    .sort((one, other) => Number(isBusy(other)) - Number(isBusy(one)));
  if (rows.length === 0) return <Problem error={error} />;
  return (
    <div class="stack volume-tasks">
      <h2>{words.title}</h2>
      <Problem error={error} />
      <Table label={words.title} name="tasks-" rows={rows} columns={columns()} keyOf={(row) => row.id} />
    </div>
  );
}
