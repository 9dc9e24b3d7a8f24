/** The backup schedule of an environment or of a service: what applies and when it runs next, and its form. */
import { useState } from "preact/hooks";
import { get, put } from "../api/client.ts";
import { merged } from "../api/edits.ts";
import type { BackupRepository, Service, Volume } from "../api/types.ts";
import { clock, projectId, store } from "../context.ts";
import { common } from "../words/common.ts";
import { formatAgo, formatZonedTime, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { RepositoryForm, useRepositories } from "./backup-repository.tsx";
import { Ask, Dialog } from "./dialog.tsx";
import { Facts } from "./facts.tsx";
import { TextField } from "./form.tsx";
import { Choice } from "./inputs.tsx";
import { Message } from "./message.tsx";
import { Remedies, type RemedyProps, remedyLabel, type Wanted } from "./remedy.tsx";

export const scheduleWords = speak(
  {
    title: "Backup settings",
    noRepository: "Nothing is backed up: this environment has no repository for backups.",
    repository: "Repository",
    schedule: "Schedule",
    never: "only on request",
    repeats: (span: string) => `every ${span}`,
    next: "Next backup",
    isDue: "due now",
    keep: "Retention",
    keepHint: "A number of backups, or a list of last, hourly, daily, weekly, monthly and yearly. Others are deleted.",
    last: (n: string) => `the last ${n}`,
    hourly: (n: string) => `${n} hourly`,
    daily: (n: string) => `${n} daily`,
    weekly: (n: string) => `${n} weekly`,
    monthly: (n: string) => `${n} monthly`,
    yearly: (n: string) => `${n} yearly`,
    checked: "Last check",
    every: "Interval",
    everyHint: "Such as 30m, 6h or 1d; five cron fields and a time zone; or never.",
    mode: "Its containers meanwhile",
    live: "run (not safe for databases)",
    paused: "are paused briefly",
    stopped: "are stopped, and started again",
    inherited: (what: string) => `default: ${what}`,
    command: "Command before each backup",
    commandHint: "It runs in the container, such as redis-cli save. Optional.",
    forAll: "This covers all data of the environment. No container restarts.",
    forOne: "Empty fields take the environment's settings. No container restarts.",
  },
  {
    title: "备份设置",
    noRepository: "没有任何备份：此环境还没有备份仓库。",
    repository: "仓库",
    schedule: "计划",
    never: "仅手动",
    repeats: (span: string) => `每 ${span}`,
    next: "下次备份",
    isDue: "即将开始",
    keep: "保留策略",
    keepHint: "备份的数量，或由 last、hourly、daily、weekly、monthly、yearly 组成的列表。其余备份将被删除。",
    last: (n: string) => `最近 ${n} 份`,
    hourly: (n: string) => `每小时 ${n} 份`,
    daily: (n: string) => `每日 ${n} 份`,
    weekly: (n: string) => `每周 ${n} 份`,
    monthly: (n: string) => `每月 ${n} 份`,
    yearly: (n: string) => `每年 ${n} 份`,
    checked: "上次检查",
    every: "间隔",
    everyHint: "例如 30m、6h 或 1d；五个 cron 字段加时区；或 never。",
    mode: "备份期间其容器",
    live: "继续运行（对数据库不安全）",
    paused: "短暂暂停",
    stopped: "停止，之后重新启动",
    inherited: (what: string) => `默认：${what}`,
    command: "每次备份前运行的命令",
    commandHint: "在容器中运行，例如 redis-cli save。可选。",
    forAll: "此计划涵盖环境中的所有数据。容器不会重启。",
    forOne: "留空的字段使用环境的设置。容器不会重启。",
  },
);
const words = scheduleWords;

type Settings = Readonly<Record<string, string>>;
const MODES = ["live", "paused", "stopped"] as const;
const PERIODS = ["last", "hourly", "daily", "weekly", "monthly", "yearly"] as const;
const LABEL = /^corral\.backup(?:\.(.+))?$/;

export const modeOptions = () => MODES.map((value) => ({ value, label: words[value] }));

/** The field `backup` of a service or, while it has none, its labels. */
function ownSettings(service: Service): Settings {
  const labelled = Object.entries(service.launchConfig?.labels ?? {}).flatMap(([name, value]) => {
    const found = LABEL.exec(name);
    return found ? [[found[1] ?? "every", String(value)]] : [];
  });
  return service.backup ?? Object.fromEntries(labelled);
}

/** What the form shows of an environment; one without an interval is offered a daily backup. */
const sharedSettings = (repository: BackupRepository | undefined): Settings => ({ every: "1d", ...repository?.backup });

function describeKeep(keep: string): string {
  const describe = (entry: string) => {
    const [number = "", name = "last"] = entry.trim().split("=").reverse();
    const period = PERIODS.find((each) => each === name);
    return period ? words[period](number) : entry;
  };
  return keep.split(",").map(describe).join(", ");
}

const describeEvery = (every: string) =>
  every === "never" ? words.never : every.includes(" ") ? <code>{every}</code> : words.repeats(every);

interface PanelProps {
  readonly repository: BackupRepository | undefined;
  readonly service: Service | undefined;
  readonly volumes: readonly Volume[];
}

export function BackupSettings({ repository, service, volumes }: PanelProps) {
  const setRepository: Wanted = { action: "set-repository", resourceId: projectId.value };
  if (!repository) {
    return (
      <section class="line backup-settings" aria-label={words.title}>
        <p class="soft">{words.noRepository}</p>
        <Remedies of={[setRepository]} />
      </section>
    );
  }
  const { every = "", keep = "" } = {
    ...repository.defaultBackup,
    ...repository.backup,
    ...(service && ownSettings(service)),
  };
  const next = Math.min(...volumes.map((each) => each.nextBackupTS ?? Number.POSITIVE_INFINITY));
  const schedule: Wanted = service
    ? { action: "schedule-backups", resourceId: service.id, resourceName: service.name ?? service.id }
    : { action: "schedule-backups", resourceId: projectId.value };
  const failure = repository.transitioningMessage ?? repository.checkFailure;
  return (
    <section class="stack backup-settings" aria-label={words.title}>
      <Facts
        facts={[
          [
            words.repository,
            <code key="location" class="is-long">
              {repository.location}
            </code>,
          ],
          [words.schedule, describeEvery(every)],
          [words.next, Number.isFinite(next) && (next <= clock.value ? words.isDue : formatZonedTime(next))],
          [words.keep, (every !== "never" || Number.isFinite(next)) && describeKeep(keep)],
          [words.checked, repository.checkedTS && formatAgo(Math.min(repository.checkedTS, clock.value), clock.value)],
        ]}
      />
      {failure && (
        <p class="problem">
          <Message text={failure} />
        </p>
      )}
      <Remedies of={service ? [schedule] : [schedule, setRepository]} />
    </section>
  );
}

/** The schedule of an environment is kept with its repository, so that comes first. */
export function ScheduleForm({ remedy, onClose }: RemedyProps) {
  const { value, error } = useRepositories();
  const isOfService = remedy.resourceId !== projectId.value;
  const service = isOfService ? store.value?.row("services", remedy.resourceId) : undefined;
  if (!value || (isOfService && !service)) {
    return (
      <Dialog title={remedyLabel(remedy)} onClose={onClose}>
        {error ? <Problem error={error} /> : <p class="soft">{common.loading}</p>}
      </Dialog>
    );
  }
  const [repository] = value.data;
  const row = service ?? repository;
  if (!row) return <RepositoryForm onClose={onClose} />;
  const url = row.links["self"] ?? "";
  const read = async () =>
    service ? ownSettings(await get<Service>(url)) : sharedSettings(await get<BackupRepository>(url));
  const proposed = remedy.arguments?.["every"];
  return (
    <ScheduleFields
      title={remedyLabel(remedy)}
      url={url}
      own={service ? ownSettings(service) : sharedSettings(repository)}
      proposed={proposed ? { every: proposed } : {}}
      read={read}
      inherited={{ ...repository?.defaultBackup, ...(service && repository?.backup) }}
      isOfService={isOfService}
      onClose={onClose}
    />
  );
}

interface FieldsProps {
  readonly title: string;
  readonly url: string;
  readonly own: Settings;
  /** Changes that the form begins with. */
  readonly proposed: Settings;
  /** Ask for `own` again: the API takes the settings as a whole, and others may have changed some. */
  readonly read: () => Promise<Settings>;
  /** What applies where a field is empty. */
  readonly inherited: Settings;
  readonly isOfService: boolean;
  readonly onClose: () => void;
}

function ScheduleFields({ title, url, own, proposed, read, inherited, isOfService, onClose }: FieldsProps) {
  const [first] = useState(own);
  const [settings, setSettings] = useState({ ...own, ...proposed });
  const input = (name: "every" | "keep" | "mode" | "command") => ({
    label: words[name],
    value: settings[name] ?? "",
    onChange: (text: string) => setSettings({ ...settings, [name]: text }),
  });
  const act = async () => {
    const wanted = merged<Partial<Settings>>(first, settings, await read());
    const given = Object.entries(wanted).map(([name, text]) => [name, text?.trim()]);
    await put(url, { backup: Object.fromEntries(given.filter(([, text]) => text)) });
  };
  const usual = words[MODES.find((each) => each === inherited["mode"]) ?? "paused"];
  return (
    <Ask title={title} verb={common.save} onClose={onClose} act={act}>
      <p>{isOfService ? words.forOne : words.forAll}</p>
      <TextField {...input("every")} placeholder={inherited["every"] ?? ""} hint={words.everyHint} isMono />
      <TextField {...input("keep")} placeholder={inherited["keep"] ?? ""} hint={words.keepHint} isMono />
      <Choice {...input("mode")} options={[{ value: "", label: words.inherited(usual) }, ...modeOptions()]} />
      {isOfService && <TextField {...input("command")} hint={words.commandHint} isMono />}
    </Ask>
  );
}
