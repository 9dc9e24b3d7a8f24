/** Who is told of problems, whether the messages arrive, and what is silenced. */
import { Bell } from "lucide";
import { useState } from "preact/hooks";
import { post, remove } from "../../api/client.ts";
import type { AlertReceiver, AlertSilence } from "../../api/types.ts";
import { clock, isAdmin } from "../../context.ts";
import { ActionButton, Problem, useAction } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { Choice, Flag } from "../../parts/inputs.tsx";
import { Message } from "../../parts/message.tsx";
import { ListPage } from "../../parts/page.tsx";
import { headlineOf, problems } from "../../parts/problem-feed.ts";
import { RowMenu } from "../../parts/row-menu.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { formatAgo, formatTime, speak } from "../../words/index.ts";
import { type Alerting, alertsUrl, alertWords, Scope, Silence, useAlerting } from "./silences.tsx";

const words = speak(
  {
    title: "Alerts",
    says: "A problem that lasts is sent once, and once more when it ends.",
    none: "Nobody is told of problems yet",
    noneWhy: "Owners and administrators add receivers: a Slack channel, an ntfy topic, a mailbox or any webhook.",
    onlyCluster: "The cluster's receivers are told of problems",
    onlyClusterWhy:
      "Only administrators see them. This environment has no receivers of its own; its owners can add some.",
    add: "Add receiver",
    format: "Type",
    json: "Webhook (JSON)",
    slack: "Slack",
    ntfy: "ntfy",
    mail: "Email",
    target: "Sends to",
    url: "URL",
    server: "Mail server",
    from: "From",
    to: "To",
    toHint: "Separate addresses with commas.",
    username: "Username",
    password: "Password or token",
    secret: "It is never shown again.",
    criticalOnly: "Critical problems only",
    delivery: "Delivery",
    never: "nothing sent yet",
    sent: (ago: string) => `delivered ${ago}`,
    waiting: (n: number) => `(${n} waiting)`,
    test: "Send test",
    arrived: "Test delivered",
    deleteWhy: "It will no longer be told of problems.",
    silences: "Silences",
    problem: "Problem",
    until: "Until",
    end: "End now",
  },
  {
    title: "告警",
    says: "持续存在的问题会发送一次，结束时再发送一次。",
    none: "还没有人接收问题通知",
    noneWhy: "所有者和管理员可以添加接收方：Slack 频道、ntfy 主题、邮箱或任意 webhook。",
    onlyCluster: "问题会通知集群的接收方",
    onlyClusterWhy: "只有管理员能看到它们。此环境没有自己的接收方；所有者可以添加。",
    add: "添加接收方",
    format: "类型",
    json: "Webhook（JSON）",
    slack: "Slack 频道",
    ntfy: "ntfy",
    mail: "邮件",
    target: "发送到",
    url: "URL",
    server: "邮件服务器",
    from: "发件人",
    to: "收件人",
    toHint: "多个地址用逗号分隔。",
    username: "用户名",
    password: "密码或令牌",
    secret: "之后不会再显示。",
    criticalOnly: "仅严重问题",
    delivery: "投递",
    never: "尚未发送",
    sent: (ago: string) => `${ago}已送达`,
    waiting: (n: number) => `（${n} 条等待中）`,
    test: "发送测试",
    arrived: "测试已送达",
    deleteWhy: "它将不再收到问题通知。",
    silences: "静默",
    problem: "问题",
    until: "截止时间",
    end: "立即结束",
  },
);

const EXAMPLES = {
  slack: "https://hooks.slack.com/services/…",
  ntfy: "https://ntfy.sh/TOPIC",
  mail: "smtp://mail.example.org:587",
  json: "https://example.org/alerts",
} satisfies Record<AlertReceiver["format"], string>;
type Format = keyof typeof EXAMPLES;

const scopeOf = (row: AlertReceiver | AlertSilence) => alertWords[row.accountId ? "environment" : "cluster"];

export default function Alerts() {
  const alerting = useAlerting();
  const { receivers, mayChange, reload } = alerting;
  const [window, setWindow] = useState<"add" | "silence" | AlertReceiver | null>(null);
  const close = () => {
    setWindow(null);
    reload();
  };
  return (
    <ListPage
      words={
        alerting.hasHiddenReceiver
          ? { title: words.title, says: words.says, none: words.onlyCluster, noneWhy: words.onlyClusterWhy }
          : words
      }
      icon={Bell}
      error={alerting.error}
      add={mayChange && { label: words.add, to: () => setWindow("add") }}
      actions={
        mayChange &&
        !!receivers?.length && (
          <button type="button" class="button" onClick={() => setWindow("silence")}>
            {alertWords.silenceAll}…
          </button>
        )
      }
      rows={receivers ?? []}
      isLoaded={receivers !== null}
      columns={receiverColumns(alerting, setWindow)}
      keyOf={(row) => row.id}
    >
      {alerting.silences.length > 0 && <Silences {...alerting} />}
      {window === "add" && <AddReceiver onClose={close} />}
      {window === "silence" && <Silence onClose={close} />}
      {window && typeof window === "object" && (
        <Ask
          title={`${common.delete}: ${window.name}`}
          verb={common.delete}
          isBad
          act={() => remove(window.links["self"] ?? "")}
          onClose={close}
        >
          <p>{words.deleteWhy}</p>
        </Ask>
      )}
    </ListPage>
  );
}

function receiverColumns({ mayChange }: Alerting, onDelete: (row: AlertReceiver) => void): Column<AlertReceiver>[] {
  const scope = (row: AlertReceiver) => (
    <>
      {scopeOf(row)} {row.criticalOnly && <p class="soft">{words.criticalOnly}</p>}
    </>
  );
  const tools = (row: AlertReceiver) => (
    <RowMenu
      name={row.name}
      items={[mayChange && { label: `${common.delete}…`, isBad: true, act: () => onDelete(row) }]}
    />
  );
  return [
    { id: "name", head: common.name, class: "main", by: (row) => row.name, cell: (row) => row.name },
    { id: "format", head: words.format, class: "nowrap", cell: (row) => words[row.format] },
    { id: "target", head: words.target, class: "alert-target", cell: (row) => row.target },
    { id: "scope", head: alertWords.scope, class: "nowrap", cell: scope },
    { id: "delivery", head: words.delivery, class: "alert-delivery", cell: (row) => <Delivery row={row} /> },
    { id: "tools", head: "", class: "tools", cell: tools },
  ];
}

function Delivery({ row }: { row: AlertReceiver }) {
  const { test } = row.actions;
  const [hasArrived, setArrived] = useState(false);
  const [isAsked, error, run] = useAction(() => post(test ?? ""));
  const sent = row.deliveredTS && words.sent(formatAgo(row.deliveredTS, Math.max(clock.value, row.deliveredTS)));
  return (
    <>
      <p class="line">
        <span class={row.error ? "bad" : "soft"}>
          {row.error ? <Message text={row.error} /> : sent || words.never}{" "}
          {row.waiting > 0 && words.waiting(row.waiting)}
        </span>
        <span class="is-good push" role="status">
          {hasArrived && !isAsked && words.arrived}
        </span>
        {test && (
          <button type="button" class="button is-small" disabled={isAsked} onClick={() => void run().then(setArrived)}>
            {isAsked ? common.asked : words.test}
          </button>
        )}
      </p>
      <Problem error={error} />
    </>
  );
}

function Silences({ silences, mayChange, reload }: Alerting) {
  const what = ({ problem }: AlertSilence) => {
    const lasting = problems.value.find((each) => each.id === problem);
    return <Message text={lasting ? headlineOf(lasting)[0] : (problem ?? alertWords.all)} />;
  };
  const end = (row: AlertSilence) =>
    (isAdmin() || (mayChange && !row.byAdmin)) && (
      <ActionButton kind="link" act={() => remove(row.links["self"] ?? "").then(reload)}>
        {words.end}
      </ActionButton>
    );
  const columns: readonly Column<AlertSilence>[] = [
    { id: "problem", head: words.problem, class: "main", cell: what },
    { id: "scope", head: alertWords.scope, cell: scopeOf },
    { id: "reason", head: alertWords.reason, cell: (row) => row.description },
    { id: "until", head: words.until, by: (row) => row.untilTS ?? 0, cell: (row) => formatTime(row.untilTS ?? 0) },
    { id: "tools", head: "", class: "tools", cell: end },
  ];
  return (
    <>
      <h2 class="section">{words.silences}</h2>
      <Table label={words.silences} name="silences-" rows={silences} columns={columns} keyOf={(row) => row.id} />
    </>
  );
}

function AddReceiver({ onClose }: { onClose: () => void }) {
  const [format, setFormat] = useState<Format>("slack");
  const [texts, setTexts] = useState({ name: "", url: "", from: "", to: "", username: "", password: "" });
  const [criticalOnly, setCriticalOnly] = useState(false);
  const [isOfCluster, setOfCluster] = useState(isAdmin());
  const [isMail, hasLogin] = [format === "mail", format !== "slack"];
  const { name, url, from, to, username, password } = texts;
  const mail = isMail && { from: from.trim(), to: to.split(/[\s,]+/).filter(Boolean) };
  const body = { name, format, url: url.trim(), criticalOnly, ...mail, ...(hasLogin && { username, password }) };
  const options = (Object.keys(EXAMPLES) as Format[]).map((value) => ({ value, label: words[value] }));
  const act = () => post(alertsUrl("alertreceivers", isOfCluster), body);
  return (
    <Ask title={words.add} verb={common.add} act={act} onClose={onClose}>
      {(error) => {
        const input = (field: keyof typeof texts) => ({
          name: field,
          error,
          value: texts[field],
          onChange: (text: string) => setTexts((known) => ({ ...known, [field]: text })),
        });
        return (
          <>
            <TextField label={common.name} isRequired {...input("name")} />
            <Choice
              label={words.format}
              value={format}
              options={options}
              onChange={(next) => setFormat(next as Format)}
            />
            <TextField
              label={isMail ? words.server : words.url}
              placeholder={EXAMPLES[format]}
              hint={words.secret}
              isRequired
              {...input("url")}
            />
            {isMail && <TextField label={words.from} isRequired {...input("from")} />}
            {isMail && <TextField label={words.to} hint={words.toHint} isRequired {...input("to")} />}
            {hasLogin && <TextField label={words.username} {...input("username")} />}
            {hasLogin && (
              <TextField label={words.password} type="password" autocomplete="new-password" {...input("password")} />
            )}
            <Scope isOfCluster={isOfCluster} onChange={setOfCluster} />
            <Flag label={words.criticalOnly} value={criticalOnly} onChange={setCriticalOnly} />
          </>
        );
      }}
    </Ask>
  );
}
