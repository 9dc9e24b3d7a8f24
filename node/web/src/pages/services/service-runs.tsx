/** The schedule of a scheduled job, and its last runs. */
import type { JobRun, Service } from "../../api/types.ts";
import { inEnvironment } from "../../context.ts";
import { scheduleWords } from "../../launch/schedule.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { formatSpan, When } from "../../parts/timeline.tsx";
import { common } from "../../words/common.ts";
import { formatZonedTime, speak } from "../../words/index.ts";

export const runWords = speak(
  {
    title: "Runs",
    runNow: "Run now",
    next: "Next run",
    number: "Run",
    began: "Began",
    took: "Took",
    result: "Result",
    exitCode: "Exit code",
    none: "It has not run yet.",
    running: "running",
    succeeded: "succeeded",
    failed: "failed",
  },
  {
    title: "运行记录",
    runNow: "立即运行",
    next: "下次运行",
    number: "序号",
    began: "开始时间",
    took: "用时",
    result: "结果",
    exitCode: "退出码",
    none: "尚未运行过。",
    running: "运行中",
    succeeded: "成功",
    failed: "失败",
  },
);

/** Entries for the service's list of facts. */
export function ScheduleFacts({ service }: { service: Service }) {
  return (
    <>
      <div>
        <dt>{scheduleWords.cron}</dt>
        <dd>
          <code>{service.schedule?.cron}</code> <span class="soft">{service.schedule?.timezone}</span>
        </dd>
      </div>
      <div>
        <dt>{runWords.next}</dt>
        <dd>{service.nextRunTS ? formatZonedTime(service.nextRunTS) : "–"}</dd>
      </div>
    </>
  );
}

export function Runs({ service }: { service: Service }) {
  const columns: readonly Column<JobRun>[] = [
    { id: "number", head: runWords.number, class: "main", cell: (row) => row.number },
    { id: "began", head: runWords.began, class: "nowrap", cell: (row) => <When at={row.beganTS} /> },
    { id: "took", head: runWords.took, cell: (row) => row.endedTS && formatSpan(row.endedTS - row.beganTS) },
    {
      id: "result",
      head: runWords.result,
      cell: (row) => (
        <span class={row.message ? "bad" : ""}>{[runWords[row.state], row.message].filter(Boolean).join(": ")}</span>
      ),
    },
    { id: "code", head: runWords.exitCode, cell: (row) => row.exitCode },
    {
      id: "log",
      head: common.logs,
      cell: (row) =>
        row.instanceId && <a href={inEnvironment(`infra/container-log?instanceId=${row.instanceId}`)}>{common.logs}</a>,
    },
  ];
  return (
    <Table
      label={runWords.title}
      name="runs-"
      rows={service.runs ?? []}
      columns={columns}
      keyOf={(row) => String(row.number)}
      empty={<p class="empty">{runWords.none}</p>}
    />
  );
}
