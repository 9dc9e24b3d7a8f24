/** The menu of a row: changes that need no question are made at once, and what went wrong stays beside it. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api/client.ts";
import type { Resource } from "../api/types.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Menu, type MenuItem } from "./menu.tsx";

const words = speak({ activate: "Activate", deactivate: "Deactivate" }, { activate: "启用", deactivate: "停用" });

export interface RowItem extends Omit<MenuItem, "act"> {
  /** What it returns is waited for. */
  readonly act?: () => unknown;
}

interface Props {
  readonly name: string;
  readonly items: readonly (RowItem | null | false | undefined)[];
  /** In place of three dots. */
  readonly children?: ComponentChildren;
}

export function RowMenu({ name, items, children }: Props) {
  const [isAsked, setAsked] = useState(false);
  const [error, setError] = useState<Error | null>(null);
  const run = async (act: () => unknown) => {
    setAsked(true);
    setError(null);
    try {
      await act();
    } catch (problem) {
      setError(problem as Error);
    }
    setAsked(false);
  };
  const shown = items.map((item) => {
    if (!item) return null;
    const { act, ...rest } = item;
    return act ? { ...rest, act: () => void run(act) } : rest;
  });
  return (
    <>
      <Menu label={`${common.more}: ${name}`} items={shown} {...(children && { class: "link" })}>
        {isAsked ? common.asked : children}
      </Menu>
      <Problem error={error} />
    </>
  );
}

/** Activate or deactivate, whichever is offered; `after` reads again what the cluster tells nothing of. */
export function activation(row: Resource, after?: () => unknown): readonly (RowItem | null)[] {
  const { activate, deactivate } = row.actions;
  const doIt = (url: string) => async () => {
    await post(url);
    await after?.();
  };
  return [
    activate ? { label: words.activate, act: doIt(activate) } : null,
    deactivate ? { label: words.deactivate, act: doIt(deactivate) } : null,
  ];
}
