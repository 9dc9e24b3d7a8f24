/** What the lists of Kubernetes and Swarm share. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ApiError } from "../../api/client.ts";
import type { Look } from "../../api/kubernetes.ts";
import { clock, inEnvironment } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { Message } from "../../parts/message.tsx";
import { type RowItem, RowMenu } from "../../parts/row-menu.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { queryOf } from "../../router.ts";
import { common } from "../../words/common.ts";
import { formatAgo, formatTime, speak } from "../../words/index.ts";
import { readAgain } from "./proxy.ts";

const words = speak(
  {
    refused: "Your role in this environment does not allow this. An owner can give you another one.",
    stale: "You see what was known before. The page goes on trying.",
    nothing: "Nothing here yet",
    deleteTitle: (name: string) => `Delete ${name}?`,
  },
  {
    refused: "你在此环境中的角色不允许此操作。所有者可以为你更改角色。",
    stale: "当前显示的是之前的状态，页面会继续重试。",
    nothing: "这里还没有内容",
    deleteTitle: (name: string) => `删除 ${name}？`,
  },
);

/** Return the address of a page of the environment; empty values are left out. */
export function pageOf(path: string, query: Readonly<Record<string, string | undefined>>): string {
  const text = new URLSearchParams(
    Object.entries(query).filter((pair): pair is [string, string] => !!pair[1]),
  ).toString();
  return inEnvironment(text ? `${path}?${text}` : path);
}

/** An error of the proxy; a refusal is explained. */
export function Trouble({ error, isStale = false }: { error: Error | null; isStale?: boolean }) {
  // Kubernetes also forbids what breaks a quota or a policy.
  if (!(error instanceof ApiError && error.status === 403) || /forbidden: (?!User )/.test(error.message)) {
    return error && <Problem error={isStale ? new Error(`${error.message} — ${words.stale}`) : error} />;
  }
  return (
    <div class="note" role="alert">
      <p>{words.refused}</p>
      <small>
        <Message text={error.message} />
      </small>
    </div>
  );
}

/** A column whose text is sorted by and searched in. */
export const text = <T,>(
  id: string,
  head: string,
  by: (row: T) => string,
  cell: Column<T>["cell"] = by,
): Column<T> => ({
  id,
  head,
  by,
  cell,
  class: id === "name" ? "main" : "",
});

export const state = <T,>(lookOf: (row: T) => Look): Column<T> =>
  text(
    "state",
    common.state,
    (row) => `${lookOf(row).word} ${lookOf(row).why}`,
    (row) => <Looks look={lookOf(row)} />,
  );

/** What each layer of the runtime puts before the reason. */
const RUNTIME = /failed to create (containerd|shim) task: .*?unable to start container process: /;

export const Looks = ({ look: { word, tone, why } }: { look: Look }) => (
  <>
    <span class={`state is-${tone}`}>
      <i class="post" aria-hidden="true" />
      <span>{word}</span>
    </span>
    {why && (
      <p class="reason" title={why}>
        {why.replace(RUNTIME, "")}
      </p>
    )}
  </>
);

/** The newest come first. */
export const age = <T,>(head: string, timeOf: (row: T) => string): Column<T> => ({
  id: "age",
  head,
  class: "nowrap",
  by: (row) => -Date.parse(timeOf(row)),
  cell: (row) => {
    const time = Date.parse(timeOf(row));
    return <span title={formatTime(time)}>{formatAgo(Math.min(time, clock.value), clock.value)}</span>;
  },
});

interface Port {
  readonly address: string | undefined;
  readonly port: number | undefined;
  readonly target: number;
  readonly protocol: string;
}

/** Ports, with a link to those that hosts publish. */
export const Ports = ({ ports }: { ports: readonly Port[] }) =>
  ports.map(({ address, port, target, protocol }) => {
    const isTcp = protocol.toLowerCase() === "tcp";
    const label = `${port ? `${port} → ` : ""}${target}${isTcp ? "" : `/${protocol.toLowerCase()}`}`;
    const href = `${target % 1000 === 443 ? "https" : "http"}://${address?.includes(":") ? `[${address}]` : address}:${port}/`;
    return (
      <div key={label} class="nowrap">
        {address && port && isTcp ? (
          <a href={href} target="_blank" rel="noreferrer">
            {label}
          </a>
        ) : (
          label
        )}
      </div>
    );
  });

export interface Deletion {
  readonly name: string;
  readonly says: string;
  /** The name has to be typed. */
  readonly losesData?: boolean;
  readonly act: () => Promise<unknown>;
}

interface Props<T> {
  readonly label: string;
  /** Null until they are known. */
  readonly rows: readonly T[] | null;
  readonly error: Error | null;
  /** The first one names a row. */
  readonly columns: readonly (Column<T> | false)[];
  readonly keyOf: (row: T) => string;
  readonly menuOf?: (row: T) => readonly (RowItem | false)[];
  readonly deletionOf?: (row: T) => Deletion | false;
  readonly empty?: string;
}

export function List<T>({ label, rows, error, keyOf, menuOf, deletionOf, empty, ...rest }: Props<T>) {
  const [doomed, setDoomed] = useState<Deletion | null>(null);
  const columns = rest.columns.filter((column) => column !== false);
  // Each tab has its own filter and order.
  const tab = queryOf("tab");
  const menu = (row: T) => {
    const deletion = deletionOf?.(row);
    const last = deletion && { label: `${common.delete}…`, isBad: true, act: () => setDoomed(deletion) };
    return <RowMenu name={String(columns[0]?.by?.(row))} items={[...(menuOf?.(row) ?? []), last]} />;
  };
  const tools: Column<T>[] = menuOf || deletionOf ? [{ id: "tools", head: "", class: "tools", cell: menu }] : [];
  return (
    <div class="stack orchestrated">
      <Trouble error={error} isStale={rows !== null} />
      {(rows || !error) && (
        <Table
          label={label}
          name={tab && `${tab}.`}
          rows={rows ?? []}
          isLoaded={rows !== null}
          columns={[...columns, ...tools]}
          keyOf={keyOf}
          textOf={(row) =>
            columns
              .map((column) => column.by?.(row))
              .filter((each) => typeof each === "string")
              .join("\n")
          }
          empty={<p class="empty">{empty ?? words.nothing}</p>}
        />
      )}
      {doomed && (
        <Ask
          title={words.deleteTitle(doomed.name)}
          verb={common.delete}
          isBad
          {...(doomed.losesData && { name: doomed.name })}
          onClose={() => setDoomed(null)}
          act={() => doomed.act().then(readAgain)}
        >
          <p>{doomed.says}</p>
        </Ask>
      )}
    </div>
  );
}

/** The head of a page below the orchestrator's own. */
export const Below = ({
  href,
  parent,
  title,
  children,
}: {
  href: string;
  parent: string;
  title: string;
  children?: ComponentChildren;
}) => (
  <header class="page-head">
    <nav class="crumb">
      <a href={href}>{parent}</a> <span class="soft">/</span>
    </nav>
    <h1>{title}</h1>
    {children}
  </header>
);
