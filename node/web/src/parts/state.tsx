/** How a thing is, in a word and a shape: colours are not needed. */
import type { ListName, Lists } from "../api/store.ts";
import type { Service } from "../api/types.ts";
import { speak } from "../words/index.ts";
import { Message, plainMessage } from "./message.tsx";

export type Tone = "good" | "busy" | "bad" | "off";

export interface Stateful {
  readonly state: string;
  readonly transitioning?: string;
  readonly transitioningMessage?: string | null;
  /** Of containers, services and stacks: the cluster's word for how they really are. */
  readonly condition?: Condition;
  readonly exitCode?: number | null;
  readonly exitReason?: string | null;
}

type Condition = Service["condition"];

const TONES: Record<Condition, Tone> = {
  down: "bad",
  failed: "bad",
  unknown: "bad",
  stuck: "bad",
  unhealthy: "bad",
  degraded: "bad",
  changing: "busy",
  ok: "good",
  completed: "off",
  stopped: "off",
};
/** States that add nothing to a condition. */
const PLAIN: ReadonlySet<string> = new Set([
  "active",
  "activating",
  "updating-active",
  "running",
  "starting",
  "stopped",
  "creating",
]);

const GOOD: ReadonlySet<string> = new Set([
  "active",
  "running",
  "upgraded",
  "started-once",
  "done",
  "canceled-upgrade",
]);
const OFF: ReadonlySet<string> = new Set(["inactive", "stopped", "removed", "purged", "created", "drained", "paused"]);
const BAD: ReadonlySet<string> = new Set([
  "error",
  "unhealthy",
  "degraded",
  "reconnecting",
  "disconnected",
  "erroring",
]);

/** Return how good or bad a state is. */
export function toneOf(row: Stateful): Tone {
  if (row.condition) return TONES[row.condition];
  if (row.transitioning === "error" || BAD.has(row.state)) return "bad";
  if (row.transitioning === "yes") return "busy";
  if (GOOD.has(row.state)) return "good";
  return OFF.has(row.state) ? "off" : "busy";
}

/** Return rows with those in trouble first, and otherwise in their order. */
export const worstFirst = <T,>(rows: readonly T[], stateOf: (row: T) => Stateful): readonly T[] =>
  rows.toSorted((a, b) => Number(toneOf(stateOf(b)) === "bad") - Number(toneOf(stateOf(a)) === "bad"));

const words = speak(
  {
    activating: "starting",
    active: "active",
    bootstrapping: "waiting to join",
    "canceled-rollback": "rollback canceled",
    "canceled-upgrade": "upgrade canceled",
    "canceling-rollback": "canceling the rollback",
    "canceling-upgrade": "canceling the upgrade",
    changing: "changing",
    completed: "completed",
    creating: "creating",
    deactivating: "stopping",
    degraded: "degraded",
    disconnected: "disconnected",
    down: "down",
    drained: "drained",
    draining: "draining",
    error: "error",
    erroring: "in trouble",
    failed: "failed",
    "finishing-upgrade": "finishing the upgrade",
    inactive: "inactive",
    initializing: "initializing",
    migrating: "moving",
    paused: "paused",
    purged: "removed",
    purging: "removing",
    reconnecting: "down",
    registering: "creating",
    removed: "removed",
    removing: "removing",
    requested: "requested",
    restarting: "restarting",
    restoring: "coming back",
    "rolling-back": "rolling back",
    running: "running",
    starting: "starting",
    "starting-again": "restarting",
    stopped: "stopped",
    stopping: "stopping",
    stuck: "stuck",
    unhealthy: "unhealthy",
    unknown: "unknown",
    "updating-active": "changing",
    "updating-inactive": "changing",
    "updating-running": "changing",
    "updating-stopped": "changing",
    upgraded: "upgraded",
    upgrading: "upgrading",
  } satisfies Record<string, string> & Record<Lists[ListName]["state"], string>,
  {
    activating: "启动中",
    active: "正常",
    bootstrapping: "等待加入",
    "canceled-rollback": "回滚已取消",
    "canceled-upgrade": "升级已取消",
    "canceling-rollback": "正在取消回滚",
    "canceling-upgrade": "正在取消升级",
    changing: "更新中",
    completed: "已完成",
    creating: "创建中",
    deactivating: "停止中",
    degraded: "降级",
    disconnected: "已断开",
    down: "不可用",
    drained: "已排空",
    draining: "排空中",
    error: "错误",
    erroring: "出错中",
    failed: "失败",
    "finishing-upgrade": "正在完成升级",
    inactive: "已停用",
    initializing: "准备中",
    migrating: "迁移中",
    paused: "已暂停",
    purged: "已删除",
    purging: "删除中",
    reconnecting: "宕机",
    registering: "创建中",
    removed: "已删除",
    removing: "删除中",
    requested: "已请求",
    restarting: "重启中",
    restoring: "恢复中",
    "rolling-back": "回滚中",
    running: "运行中",
    starting: "启动中",
    "starting-again": "再次启动中",
    stopped: "已停止",
    stopping: "停止中",
    stuck: "受阻",
    unhealthy: "不健康",
    unknown: "未知",
    "updating-active": "更新中",
    "updating-inactive": "更新中",
    "updating-running": "更新中",
    "updating-stopped": "更新中",
    upgraded: "已升级",
    upgrading: "升级中",
  },
);

/** Return a state in the user's language. */
export const stateWord = (state: string): string => (words as Record<string, string>)[state] ?? state;

/** What is worst about a row is the word: `unhealthy` before `running`.  Lists are sorted and filtered by it. */
export function wordOf(row: Stateful): string {
  const { state, condition = "ok" } = row;
  if (state === "starting" && row.exitReason && condition !== "unknown") return stateWord("starting-again");
  if (condition === "changing" && state === "running") return stateWord("initializing");
  if (condition === "changing" && state === "active") return stateWord(condition);
  if (condition === "ok" || condition === "changing" || state === "error") return stateWord(state);
  if (condition === "failed" && row.exitCode) return `${stateWord(condition)} (${row.exitCode})`;
  if (PLAIN.has(state)) return stateWord(condition);
  return TONES[condition] === "bad" ? `${stateWord(state)}, ${stateWord(condition)}` : stateWord(state);
}

/** Show a row's state; what the cluster says of it is for those who point at it, or with `says` for all. */
export function State({ row, says = false }: { row: Stateful; says?: boolean }) {
  const message = row.transitioningMessage;
  return (
    <span class={`state is-${toneOf(row)}`} title={says ? "" : plainMessage(message)}>
      <i class="post" aria-hidden="true" />
      <span>{wordOf(row)}</span>
      {says && message && (
        <span class="state-says">
          {" "}
          <Message text={message} />
        </span>
      )}
    </span>
  );
}
