/** The remedies of problems and refusals, as buttons.  Each opens its dialog above whatever page is shown. */
import { signal } from "@preact/signals";
import type { Remedy } from "../api/types.ts";
import { mayCreate, mayUse } from "../context.ts";
import { speak } from "../words/index.ts";

/** What a dialog needs of a remedy: menus open the same dialogs without one. */
export type Wanted = Pick<Remedy, "action" | "resourceId"> & Partial<Pick<Remedy, "resourceName" | "arguments">>;

export interface RemedyProps {
  readonly remedy: Wanted;
  readonly onClose: () => void;
}

const words = speak(
  {
    "activate-host": (name: string) => `Activate ${name}`,
    "fail-over": (name: string) => `Fail over ${name}`,
    rescue: (name: string) => `Rescue ${name}`,
    "run-job": (name: string) => `Run ${name} now`,
    "schedule-backups": (name: string) => (name ? `Schedule for ${name}` : "Schedule backups"),
    needsNoBackup: (name: string) => `${name} needs no backup`,
    "set-repository": (_: string) => "Set repository",
    "stop-following": (_: string) => "Stop following",
  },
  {
    "activate-host": (name: string) => `启用 ${name}`,
    "fail-over": (name: string) => `故障转移 ${name}`,
    rescue: (name: string) => `抢救 ${name}`,
    "run-job": (name: string) => `立即运行 ${name}`,
    "schedule-backups": (name: string) => (name ? `${name} 的备份计划` : "设置备份计划"),
    needsNoBackup: (name: string) => `${name} 无需备份`,
    "set-repository": (_: string) => "设置备份仓库",
    "stop-following": (_: string) => "停止跟随",
  },
);

const MAY: Readonly<Record<Remedy["action"], () => boolean>> = {
  "activate-host": () => mayUse("host", "activate"),
  "fail-over": () => mayUse("standby", "failover"),
  rescue: () => mayUse("host", "planrescue"),
  "run-job": () => mayUse("service", "run"),
  "schedule-backups": () => mayCreate("backupRepository"),
  "set-repository": () => mayCreate("backupRepository"),
  "stop-following": () => mayCreate("gitSource"),
};

/** The remedy whose dialog is open.  It stays open when its problem ends. */
export const openRemedy = signal<Wanted | null>(null);

export const remedyLabel = ({ action, resourceName = "", arguments: given }: Wanted): string =>
  words[given?.["every"] === "never" ? "needsNoBackup" : action](resourceName);

/** A button for each remedy that the caller's role allows.  `onOpen` closes a dialog that the remedy replaces. */
export function Remedies({ of, onOpen }: { of: readonly Wanted[]; onOpen?: () => void }) {
  const allowed = of.filter((each) => MAY[each.action]());
  if (allowed.length === 0) return null;
  const open = (remedy: Wanted) => {
    onOpen?.();
    openRemedy.value = remedy;
  };
  return (
    <div class="line remedies">
      {allowed.map((each) => (
        <button key={remedyLabel(each)} type="button" class="button" onClick={() => open(each)}>
          {remedyLabel(each)}…
        </button>
      ))}
    </div>
  );
}
