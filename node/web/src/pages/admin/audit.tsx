/** Who changed what, from where, and with what result: the newest first. */
import { ScrollText } from "lucide";
import { useState } from "preact/hooks";
import type { AuditLog } from "../../api/types.ts";
import { clock } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Dialog } from "../../parts/dialog.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { ListPage } from "../../parts/page.tsx";
import type { Column } from "../../parts/table.tsx";
import { When } from "../../parts/timeline.tsx";
import { queryOf } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Audit log",
    when: "When",
    who: "Who",
    what: "What",
    which: "Resource",
    where: "Environment",
    services: "Services",
    from: "From",
    result: "Result",
    details: "Details",
    newest: (rows: number) => `The newest ${rows}. A filter looks at all that are kept.`,
    none: "No changes yet",
    sent: "Request",
    before: "Before",
    answered: "Response",
    nothing: "No request or response body.",
  },
  {
    title: "审计日志",
    when: "时间",
    who: "操作者",
    what: "操作",
    which: "对象",
    where: "环境",
    services: "服务",
    from: "来源",
    result: "结果",
    details: "详情",
    newest: (rows: number) => `最新的 ${rows} 条。筛选会查找所有保留的记录。`,
    none: "还没有任何更改。",
    sent: "请求",
    before: "更改前",
    answered: "响应",
    nothing: "没有请求或响应内容。",
  },
);

const FEW = 200;
/** More than the cluster keeps. */
const ALL = 5000;
const FIELDS = "created,createdTS,description,eventType,resourceType,resourceId,clientIp,responseCode";
const NAMES = "resourceName,serviceNames,projectName";

export default function Audit() {
  const [shown, setShown] = useState<AuditLog | null>(null);
  const isFiltered = queryOf("filter") !== "";
  const path = `/v1/auditlogs?sort=id&order=desc&limit=${isFiltered ? ALL : FEW}&fields=${FIELDS},${NAMES}`;
  const { value, error } = useLoaded<{ data: AuditLog[] }>(path, [clock.value]);
  const rows = value?.data ?? [];
  return (
    <ListPage
      words={words}
      icon={ScrollText}
      error={error}
      rows={rows}
      // While more is being asked for, the filter must keep the focus.
      isLoaded={value !== null || error !== null || isFiltered}
      columns={columns(setShown)}
      keyOf={(row) => row.id}
      textOf={textOf}
      tools={rows.length === FEW && !isFiltered && <span class="soft">{words.newest(FEW)}</span>}
    >
      {shown && <Details id={shown.id} onClose={() => setShown(null)} />}
    </ListPage>
  );
}

/** `api.stack.create` → `stack create`. */
const whatOf = (row: AuditLog): string =>
  (row.eventType ?? "")
    .replace(/^api\./, "")
    .replaceAll(".", " ")
    .replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);

function textOf(row: AuditLog): string {
  const subject = [`${row.resourceType} ${row.resourceId}`, row.resourceName, ...row.serviceNames, row.projectName];
  return [row.description, row.eventType, whatOf(row), ...subject, row.clientIp, row.responseCode].join("\n");
}

/** The name that the resource had, and the services that were changed with it. */
function Subject({ row: { resourceId, resourceName, serviceNames } }: { row: AuditLog }) {
  const services = serviceNames.map((name) => name.replace(`${resourceName}/`, "")).join(", ");
  return (
    <span class="clip audit-subject" title={[resourceName, resourceId, services].filter(Boolean).join(" · ")}>
      {resourceName ?? resourceId} {services && <span class="soft">({services})</span>}
    </span>
  );
}

const columns = (onShow: (row: AuditLog) => void): readonly Column<AuditLog>[] => [
  { id: "what", head: words.what, class: "main", cell: whatOf },
  { id: "which", head: words.which, cell: (row) => <Subject row={row} /> },
  { id: "where", head: words.where, cell: (row) => row.projectName },
  { id: "who", head: words.who, cell: (row) => row.description },
  { id: "from", head: words.from, class: "nowrap", cell: (row) => <code>{row.clientIp}</code> },
  {
    id: "result",
    head: words.result,
    cell: (row) => <span class={Number(row.responseCode) >= 400 ? "bad" : ""}>{row.responseCode}</span>,
  },
  { id: "when", head: words.when, class: "nowrap", cell: (row) => <When at={row.createdTS ?? 0} /> },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) => (
      <button type="button" class="link" onClick={() => onShow(row)}>
        {words.details}
      </button>
    ),
  },
];

function Details({ id, onClose }: { id: string; onClose: () => void }) {
  const { value, error } = useLoaded<AuditLog>(`/v1/auditlogs/${id}`);
  const bodies = [
    [words.sent, value?.requestObject],
    [words.before, value?.previousObject],
    [words.answered, value?.responseObject],
  ].filter((each): each is [string, string] => !!each[1] && each[1] !== "{}");
  return (
    <Dialog title={value ? whatOf(value) : common.loading} onClose={onClose} isWide>
      <div class="stack">
        <Problem error={error} />
        {value?.resourceId && (
          <p>
            {value.resourceName} <code>{value.resourceId}</code>
          </p>
        )}
        {value && value.serviceNames.length > 0 && (
          <section class="field">
            <h3>{words.services}</h3>
            <p>{value.serviceNames.join(", ")}</p>
          </section>
        )}
        {bodies.map(([title, body]) => (
          <section key={title} class="field">
            <h3>{title}</h3>
            <pre class="body">{format(body)}</pre>
          </section>
        ))}
        {value && bodies.length === 0 && <p class="soft">{words.nothing}</p>}
      </div>
    </Dialog>
  );
}

/** Long texts end in the middle: those are shown as they are. */
function format(text: string): string {
  try {
    return JSON.stringify(JSON.parse(text), null, 2);
  } catch {
    return text;
  }
}
