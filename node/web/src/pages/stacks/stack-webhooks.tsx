/** A stack's webhooks: URLs by which a CI job or a registry has it redeployed. */
import { useState } from "preact/hooks";
import { post, remove } from "../../api/client.ts";
import type { Environment, Webhook } from "../../api/types.ts";
import { clientOrigin, listUrl, mayCreate } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { Copyable, TextField } from "../../parts/form.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { RowMenu } from "../../parts/row-menu.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { formatTime, speak } from "../../words/index.ts";

export const webhookWords = speak(
  {
    title: "Webhooks",
    says: "A POST to a webhook's URL pulls the stack's tags again, and upgrades the services whose image has changed.",
    add: "Add webhook",
    none: "No webhooks yet",
    once: (name: string) =>
      `Copy the URL of ${name} now: it is not shown again. Whoever has it can redeploy this stack.`,
    revoke: "Revoke",
    revokeTitle: (name: string) => `Revoke the webhook ${name}?`,
  },
  {
    title: "Webhook 触发器",
    says: "向 Webhook 的 URL 发送 POST 请求，会重新拉取应用栈的镜像标签，并升级镜像有变化的服务。",
    add: "添加 Webhook",
    none: "还没有 Webhook",
    once: (name: string) => `请立即复制 ${name} 的 URL：它不会再次显示。任何持有它的人都可以重新部署此应用栈。`,
    revoke: "撤销",
    revokeTitle: (name: string) => `撤销 Webhook ${name}？`,
  },
);
const words = webhookWords;

export function Webhooks({ stack }: { stack: Environment }) {
  const [asked, setAsked] = useState<Webhook | "add" | null>(null);
  const [name, setName] = useState("");
  const [made, setMade] = useState<Webhook | null>(null);
  const { value, error } = useLoaded<{ data: Webhook[] }>(listUrl(`webhooks?environmentId=${stack.id}`), [
    stack,
    asked,
  ]);
  const add = async () => {
    setMade(await post<Webhook>(listUrl("webhooks"), { environmentId: stack.id, name: name.trim() }));
    setName("");
  };
  const revoke = async (row: Webhook) => {
    await remove(row.links["self"] ?? "");
    if (row.id === made?.id) setMade(null);
  };
  const close = () => setAsked(null);
  return (
    <div class="stack">
      <div class="line">
        <p class="soft">{words.says}</p>
        {mayCreate("webhook") && (
          <button type="button" class="button push" onClick={() => setAsked("add")}>
            {words.add}
          </button>
        )}
      </div>
      <Problem error={error} />
      {made && (
        <div class="note stack" role="status">
          <p>{words.once(made.name ?? "")}</p>
          <Copyable text={(made.url ?? "").replace(location.origin, clientOrigin())} />
        </div>
      )}
      <Table
        label={words.title}
        name="webhooks-"
        rows={value?.data ?? []}
        isLoaded={value !== null}
        columns={columns(setAsked)}
        keyOf={(row) => row.id}
        empty={<p class="empty">{words.none}</p>}
      />
      {asked === "add" && (
        <Ask title={words.add} verb={common.create} onClose={close} act={add}>
          {(error) => (
            <TextField
              label={common.name}
              name="name"
              error={error}
              value={name}
              onChange={setName}
              placeholder={common.example("ci")}
              isRequired
            />
          )}
        </Ask>
      )}
      {asked && asked !== "add" && (
        <Ask
          title={words.revokeTitle(asked.name ?? "")}
          verb={words.revoke}
          isBad
          onClose={close}
          act={() => revoke(asked)}
        />
      )}
    </div>
  );
}

const columns = (onRevoke: (row: Webhook) => void): readonly Column<Webhook>[] => [
  { id: "name", head: common.name, class: "main", cell: (row) => row.name },
  { id: "created", head: common.created, cell: (row) => row.createdTS && formatTime(row.createdTS) },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) => (
      <RowMenu
        name={row.name ?? ""}
        items={[mayCreate("webhook") && { label: `${words.revoke}…`, isBad: true, act: () => onRevoke(row) }]}
      />
    ),
  },
];
