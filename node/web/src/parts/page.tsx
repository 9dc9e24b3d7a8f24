/** What pages have in common: a head with the title and the buttons, a list, and what stands in place of an empty one. */
import { type IconNode, Plus } from "lucide";
import type { ComponentChildren } from "preact";
import { Problem } from "./action.tsx";
import { Icon } from "./icon.tsx";
import { Table, type TableProps } from "./table.tsx";
import { useTitle } from "./title.ts";

interface PageProps {
  readonly title: string;
  /** A sentence below the title. */
  readonly says?: string;
  /** The main button: `to` is an address, or opens a dialog. */
  readonly add?: { readonly label: string; readonly to: string | (() => void) } | false | null | undefined;
  /** Other buttons, before it. */
  readonly actions?: ComponentChildren;
  readonly error?: Error | null;
  readonly children?: ComponentChildren;
}

export function Page({ title, says, add, actions, error = null, children }: PageProps) {
  useTitle(title);
  return (
    <>
      <div class="page-head">
        <h1>{title}</h1>
        <div class="push">
          {actions}
          {add && <AddButton {...add} />}
        </div>
        {says && <p class="soft crumb">{says}</p>}
      </div>
      <Problem error={error} />
      {children}
    </>
  );
}

export function AddButton({ label, to }: { label: string; to: string | (() => void) }) {
  return typeof to === "string" ? (
    <a class="button is-main" href={to}>
      <Icon of={Plus} />
      {label}
    </a>
  ) : (
    <button type="button" class="button is-main" onClick={to}>
      <Icon of={Plus} />
      {label}
    </button>
  );
}

interface EmptyProps {
  readonly icon: IconNode;
  readonly title: string;
  readonly says?: string | undefined;
  /** What to do about it. */
  readonly children?: ComponentChildren;
}

export function Empty({ icon, title, says, children }: EmptyProps) {
  return (
    <div class="empty">
      <Icon of={icon} />
      <h2>{title}</h2>
      {says && <p>{says}</p>}
      {children}
    </div>
  );
}

interface ListProps<T> extends Omit<PageProps, "title" | "says">, Omit<TableProps<T>, "label" | "empty"> {
  /** The page's texts: `none` and `noneWhy` stand in place of an empty list. */
  readonly words: { readonly title: string; readonly says?: string; readonly none: string; readonly noneWhy?: string };
  readonly icon: IconNode;
  /** Between the head and the list; the children come after it. */
  readonly above?: ComponentChildren;
}

export function ListPage<T>({ words, icon, above, children, ...rest }: ListProps<T>) {
  return (
    <Page {...rest} title={words.title} says={words.says ?? ""}>
      {above}
      <Table {...rest} label={words.title} empty={<Empty icon={icon} title={words.none} says={words.noneWhy} />} />
      {children}
    </Page>
  );
}
