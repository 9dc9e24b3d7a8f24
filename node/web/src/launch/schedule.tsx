/** The fields of a scheduled job's schedule, for the forms that add and edit a service. */
import { countOf } from "../api/numbers.ts";
import type { Service } from "../api/types.ts";
import { TextField } from "../parts/form.tsx";
import { speak } from "../words/index.ts";

export const scheduleWords = speak(
  {
    title: "Run on a schedule",
    cron: "Schedule",
    cronHint: "Minute, hour, day, month and weekday, as in crontab. Each run gets a new container.",
    timezone: "Time zone",
    timeout: "Time limit of a run, in seconds",
  },
  {
    title: "定时运行",
    cron: "运行计划",
    cronHint: "分、时、日、月、星期，与 crontab 相同。每次运行都使用新的容器。",
    timezone: "时区",
    timeout: "单次运行时限（秒）",
  },
);

export interface ScheduleDraft {
  /** Empty for a service that keeps running. */
  readonly cron: string;
  readonly timezone: string;
  readonly timeout: string;
}

/** Return the draft of a service's schedule, or the defaults. */
export const scheduleOf = (service: Service | null): ScheduleDraft => ({
  cron: service?.schedule?.cron ?? "",
  timezone: service?.schedule?.timezone ?? "UTC",
  timeout: String(Math.round((service?.schedule?.timeoutMillis ?? 3_600_000) / 1000)),
});

/** Return the API's field `schedule` for a draft.  The API refuses the 0 that stands for a time limit that is no number. */
export const scheduleBody = ({ cron, timezone, timeout }: ScheduleDraft) => ({
  cron: cron.trim(),
  timezone: timezone.trim(),
  timeoutMillis: (countOf(timeout) ?? 0) * 1000,
});

interface Props {
  readonly value: ScheduleDraft;
  readonly onChange: (value: ScheduleDraft) => void;
  readonly error: Error | null;
}

export function ScheduleFields({ value, onChange, error }: Props) {
  return (
    <>
      <TextField
        label={scheduleWords.cron}
        hint={scheduleWords.cronHint}
        name="schedule"
        placeholder="30 2 * * *"
        isMono
        error={error}
        value={value.cron}
        onChange={(cron) => onChange({ ...value, cron })}
      />
      <TextField
        label={scheduleWords.timezone}
        value={value.timezone}
        onChange={(timezone) => onChange({ ...value, timezone })}
      />
      <TextField
        label={scheduleWords.timeout}
        type="number"
        value={value.timeout}
        onChange={(timeout) => onChange({ ...value, timeout })}
      />
    </>
  );
}
