/** A table of API keys, and the question before one is deleted. */
import { remove } from "../../api/client.ts";
import type { ApiKey } from "../../api/types.ts";
import { store } from "../../context.ts";
import { Ask } from "../../parts/dialog.tsx";
import { activation, RowMenu } from "../../parts/row-menu.tsx";
import { State } from "../../parts/state.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { When } from "../../parts/timeline.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

export const keyWords = speak(
  {
    none: "No keys yet",
    limits: "Limits",
    until: (date: string) => `until ${date}`,
    metrics: "Metrics only",
    access: "Access key",
    deleteTitle: (name: string) => `Delete the key ${name}?`,
    deleteSays: "Programs that use it lose access at once.",
  },
  {
    none: "还没有 key。",
    limits: "限制",
    until: (date: string) => `至 ${date}`,
    metrics: "仅限指标",
    access: "Access key",
    deleteTitle: (name: string) => `删除 key ${name}？`,
    deleteSays: "使用它的程序将无法再访问 API。",
  },
);
const words = keyWords;

const nameOf = (row: ApiKey): string => row.name || row.publicValue || row.id;

function limitsOf({ role, stackId, expires }: ApiKey): string {
  const stack = stackId && (store.value?.row("environments", stackId)?.name ?? stackId);
  return [role, stack, expires && words.until(expires.slice(0, 10))].filter(Boolean).join(", ");
}

interface KeysProps {
  readonly label: string;
  readonly rows: readonly ApiKey[];
  readonly isLoaded: boolean;
  /** Begins the names in the address. */
  readonly name: string;
  readonly onDelete: (row: ApiKey) => void;
  readonly after: () => unknown;
}

export function Keys({ label, rows, isLoaded, name, onDelete, after }: KeysProps) {
  const columns: readonly Column<ApiKey>[] = [
    {
      id: "name",
      head: common.name,
      class: "main",
      by: nameOf,
      cell: (row) => (
        <>
          {nameOf(row)} {row.metricsOnly && <span class="badge">{words.metrics}</span>}
        </>
      ),
    },
    {
      id: "state",
      head: common.state,
      by: (row) => row.state,
      cell: (row) => (row.whyRefused ? <span class="bad">{row.whyRefused}</span> : <State row={row} />),
    },
    { id: "limits", head: words.limits, cell: limitsOf },
    { id: "access", head: words.access, class: "nowrap", cell: (row) => <code>{row.publicValue}</code> },
    { id: "description", head: common.description, cell: (row) => row.description },
    {
      id: "created",
      head: common.created,
      by: (row) => row.createdTS ?? 0,
      cell: (row) => row.createdTS && <When at={row.createdTS} />,
    },
    {
      id: "tools",
      head: "",
      class: "tools",
      cell: (row) => (
        <RowMenu
          name={nameOf(row)}
          items={[
            ...activation(row, after),
            "update" in row.actions && { label: `${common.delete}…`, isBad: true, act: () => onDelete(row) },
          ]}
        />
      ),
    },
  ];
  return (
    <Table
      label={label}
      name={name}
      rows={rows}
      isLoaded={isLoaded}
      columns={columns}
      keyOf={(row) => row.id}
      {...(rows.length > 8 && { textOf: (row: ApiKey) => `${row.name}\n${row.publicValue}\n${row.description}` })}
      empty={<p class="empty">{words.none}</p>}
    />
  );
}

export function DeleteKey({ row, after, onClose }: { row: ApiKey; after: () => unknown; onClose: () => void }) {
  const act = () => remove(row.links["self"] ?? "").then(after);
  return (
    <Ask title={words.deleteTitle(nameOf(row))} verb={common.delete} isBad onClose={onClose} act={act}>
      <p>{words.deleteSays}</p>
    </Ask>
  );
}
