/**
 * A list of rows that can be filtered and sorted.  Of long lists, only what can be seen exists in the page.
 * Roles are written out: on narrow screens the rows are cards, and browsers would no longer take them for a table.
 */
import { type Signal, useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { queryOf, setQuery } from "../router.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";

export interface Column<T> {
  /** For the address, `?sort=name`. */
  readonly id: string;
  readonly head: string;
  readonly cell: (row: T) => ComponentChildren;
  /** What the rows are sorted by; a column without it cannot be sorted. */
  readonly by?: (row: T) => string | number;
  readonly isNumber?: boolean;
  /** CSS class of the cells. */
  readonly class?: string;
}

export interface TableProps<T> {
  readonly label: string;
  readonly rows: readonly T[];
  readonly columns: readonly Column<T>[];
  readonly keyOf: (row: T) => string;
  /** What the filter looks into. */
  readonly textOf?: (row: T) => string;
  /** Shown in place of an empty list. */
  readonly empty?: ComponentChildren;
  /** Beside the filter. */
  readonly tools?: ComponentChildren;
  readonly isLoaded?: boolean;
  /** Begins the names in the address, if a page has several lists. */
  readonly name?: string;
  /** Gives each row a tick box.  `bar` gets the ticked rows that the filter shows: nothing is done to hidden ones. */
  readonly bulk?:
    | { readonly nameOf: (row: T) => string; readonly bar: (rows: readonly T[], ticked: Ticked) => ComponentChildren }
    | false;
}

/** The keys of the rows that are ticked. */
export type Ticked = Signal<ReadonlySet<string>>;

/** Up to here all rows are drawn, and may be of different height. */
const SHORT = 150;
const SPARE = 12;

const words = speak(
  {
    noMatch: (text: string) => `No results for “${text}”.`,
    select: (name: string) => `Select ${name}`,
    showAll: "Show all",
    sortBy: (name: string) => `Sort by ${name}`,
  },
  {
    noMatch: (text: string) => `没有包含“${text}”的内容。`,
    select: (name: string) => `选择 ${name}`,
    showAll: "显示全部",
    sortBy: (name: string) => `按${name}排序`,
  },
);

const collator = new Intl.Collator(undefined, { numeric: true });

function compare(a: string | number, b: string | number): number {
  if (a === b) return 0;
  return typeof a === "number" && typeof b === "number" ? a - b : collator.compare(String(a), String(b));
}

/** Sort rows, beginning with the last order: most of 10,000 rows stay where they are, and mostly all of them. */
function useOrder<T>(rows: readonly T[], columns: readonly Column<T>[], sort: string): readonly T[] {
  const last = useRef({ values: [] as readonly (string | number)[], order: [] as readonly number[] });
  const by = columns.find((column) => column.id === sort.replace(/^-/, ""))?.by;
  if (!by) return rows;
  const values = rows.map(by);
  const before = last.current.values;
  if (values.length !== before.length || values.some((value, place) => value !== before[place])) {
    const known = last.current.order.filter((place) => place < rows.length);
    const order = [...known, ...[...rows.keys()].slice(known.length)];
    order.sort((a, b) => compare(values[a] ?? "", values[b] ?? "") || a - b);
    last.current = { values, order };
  }
  const sorted = last.current.order.map((place) => rows[place] as T);
  return sort.startsWith("-") ? sorted.reverse() : sorted;
}

export function Table<T>(props: TableProps<T>) {
  const { keyOf, textOf, name = "", bulk } = props;
  const ticked: Ticked = useSignal(new Set<string>());
  const columns = useMemo(
    () => (bulk ? [tickColumn(ticked, keyOf, bulk.nameOf), ...props.columns] : props.columns),
    [props.columns, !bulk],
  );
  const filter = queryOf(`${name}filter`);
  const first = columns.find((column) => column.by)?.id ?? "";
  const sort = queryOf(`${name}sort`, first);
  const wanted = filter.toLowerCase();
  const matching =
    wanted && textOf ? props.rows.filter((row) => textOf(row).toLowerCase().includes(wanted)) : props.rows;
  const rows = useOrder(matching, columns, sort);

  const picked = ticked.value.size ? rows.filter((row) => ticked.value.has(keyOf(row))) : [];
  const tickAll = (
    <input
      type="checkbox"
      aria-label={common.selectAll}
      checked={picked.length === rows.length}
      indeterminate={picked.length > 0 && picked.length < rows.length}
      onChange={() => (ticked.value = new Set(picked.length === rows.length ? [] : rows.map(keyOf)))}
    />
  );

  if (props.isLoaded === false) return <p class="soft">{common.loading}</p>;
  if (props.rows.length === 0 && !filter) {
    return (
      <>
        {props.tools && <div class="line table-tools">{props.tools}</div>}
        {props.empty}
      </>
    );
  }
  return (
    <section class="table-frame" aria-label={props.label}>
      <div class="line table-tools">
        {textOf && (
          <input
            type="search"
            class="filter"
            placeholder={common.filter}
            aria-label={`${common.filter}: ${props.label}`}
            data-key="/"
            value={filter}
            onInput={(event) => setQuery(`${name}filter`, event.currentTarget.value)}
          />
        )}
        {props.tools}
      </div>
      {rows.length === 0 ? (
        <p class="empty">
          {words.noMatch(filter)}{" "}
          <button type="button" class="link" onClick={() => setQuery(`${name}filter`, "")}>
            {words.showAll}
          </button>
        </p>
      ) : (
        <table role="table" class="card" aria-rowcount={rows.length + 1} onKeyDown={moveFocus}>
          <thead role="rowgroup">
            <tr role="row" aria-rowindex={1}>
              {columns.map((column) => (
                <Head
                  key={column.id}
                  column={column}
                  instead={column.id === TICK && tickAll}
                  sort={sort}
                  onSort={(next) => setQuery(`${name}sort`, next, first)}
                />
              ))}
            </tr>
          </thead>
          <Body rows={rows} columns={columns} keyOf={keyOf} />
        </table>
      )}
      {bulk ? bulk.bar(picked, ticked) : null}
    </section>
  );
}

const TICK = "tick";

function tickColumn<T>(ticked: Ticked, keyOf: (row: T) => string, nameOf: (row: T) => string): Column<T> {
  const toggle = (key: string) => {
    const next = new Set(ticked.value);
    if (!next.delete(key)) next.add(key);
    ticked.value = next;
  };
  const cell = (row: T) => (
    <input
      type="checkbox"
      aria-label={words.select(nameOf(row))}
      checked={ticked.value.has(keyOf(row))}
      onChange={() => toggle(keyOf(row))}
    />
  );
  return { id: TICK, head: "", class: "tick", cell };
}

/** The rows that can be seen.  Scrolling draws only this again: to sort and to filter 10,000 rows takes a while. */
function Body<T>({ rows, columns, keyOf }: Pick<TableProps<T>, "rows" | "columns" | "keyOf">) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [from, to, height] = useVisible(body, rows.length);
  return (
    <tbody role="rowgroup" ref={body}>
      {from > 0 && <tr class="spacer" aria-hidden="true" style={{ height: `${from * height}px` }} />}
      {rows.slice(from, to).map((row, number) => (
        <Row key={keyOf(row)} row={row} columns={columns} index={from + number + 2} />
      ))}
      {to < rows.length && (
        <tr class="spacer" aria-hidden="true" style={{ height: `${(rows.length - to) * height}px` }} />
      )}
    </tbody>
  );
}

/** A component whose cells read signals is drawn again only if one of them or of its properties has changed. */
function Row<T>({ row, columns, index }: { row: T; columns: readonly Column<T>[]; index: number }) {
  return (
    <tr role="row" aria-rowindex={index}>
      {columns.map((column) => (
        <td
          role="cell"
          key={column.id}
          class={`${column.isNumber ? "number " : ""}${column.class ?? ""}`}
          data-head={column.head}
          data-column={column.id}
        >
          {column.cell(row)}
        </td>
      ))}
    </tr>
  );
}

interface HeadProps<T> {
  readonly column: Column<T>;
  readonly instead: ComponentChildren;
  readonly sort: string;
  readonly onSort: (sort: string) => void;
}

function Head<T>({ column, instead, sort, onSort }: HeadProps<T>) {
  const isSorted = sort.replace(/^-/, "") === column.id;
  const isDown = sort.startsWith("-");
  const order = isSorted ? (isDown ? "descending" : "ascending") : undefined;
  return (
    <th
      role="columnheader"
      scope="col"
      data-column={column.id}
      class={column.isNumber ? "number" : ""}
      {...(order && { "aria-sort": order })}
    >
      {column.by ? (
        <button
          type="button"
          title={words.sortBy(column.head)}
          onClick={() => onSort(isSorted && !isDown ? `-${column.id}` : column.id)}
        >
          {column.head}
        </button>
      ) : (
        instead || column.head || <span class="heard">{common.more}</span>
      )}
    </th>
  );
}

/** Return the first row to draw, the one after the last, and the height of a row. */
function useVisible(body: { current: HTMLElement | null }, total: number): [number, number, number] {
  // A few rows are enough to measure one, which happens before the first picture.
  const [range, setRange] = useState({ from: 0, to: total > SHORT ? SPARE : SHORT, height: 40 });
  const isLong = total > SHORT;
  const look = () => {
    const place = body.current?.getBoundingClientRect();
    if (!place) return;
    const height = body.current?.querySelector("tr:not(.spacer)")?.getBoundingClientRect().height || 40;
    const from = Math.max(0, Math.floor(-place.top / height) - SPARE);
    const to = Math.ceil((innerHeight - place.top) / height) + SPARE;
    setRange((known) =>
      known.from === from && known.to === to && known.height === height ? known : { from, to, height },
    );
  };
  useLayoutEffect(() => {
    if (isLong) look();
  }, [isLong, total]);
  useEffect(() => {
    if (!isLong) return;
    addEventListener("scroll", look, { passive: true });
    addEventListener("resize", look);
    return () => {
      removeEventListener("scroll", look);
      removeEventListener("resize", look);
    };
  }, [isLong]);
  if (!isLong) return [0, total, range.height];
  const from = Math.min(range.from, Math.max(0, total - 1));
  return [from, Math.min(total, Math.max(range.to, from + 1)), range.height];
}

/** Arrows go from row to row, on the first link of each. */
function moveFocus(event: KeyboardEvent): void {
  if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
  const row = event.target instanceof Element ? event.target.closest("tbody > tr") : null;
  const next = event.key === "ArrowDown" ? row?.nextElementSibling : row?.previousElementSibling;
  const link = next?.querySelector("a");
  if (!link) return;
  event.preventDefault();
  link.focus();
  link.scrollIntoView({ block: "nearest" });
}
