/**
 * A button that opens a list of actions and links.  Arrows move in it; Esc and a click elsewhere close it.
 * What the cluster refuses is said below the button.
 */
import { Ellipsis } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { isReadOnly } from "../context.ts";
import { common } from "../words/common.ts";
import { actionWords, Problem, useAction } from "./action.tsx";
import { Icon } from "./icon.tsx";

export interface MenuItem {
  readonly label: string;
  /** One of both. */
  readonly href?: string;
  /** A change of the cluster returns its promise. */
  readonly act?: () => unknown;
  /** Its `act` changes nothing in the cluster, so it works without a leader. */
  readonly isLocal?: boolean;
  readonly isBad?: boolean;
  readonly isChecked?: boolean;
}

interface Props {
  readonly label: string;
  readonly items: readonly (MenuItem | null | false | undefined)[];
  /** Without them, the button has three dots. */
  readonly children?: ComponentChildren;
  readonly class?: string;
  /** For items that are asked for when the menu opens. */
  readonly onOpen?: () => void;
  /** Shown while there are no items; without it, there is no menu then. */
  readonly instead?: string;
}

export function Menu({ label, items, children, class: name = "button is-small", onOpen, instead }: Props) {
  const [isOpen, setOpen] = useState(false);
  const [isAsked, error, run] = useAction((act: () => unknown) => act());
  const frame = useRef<HTMLDivElement>(null);
  const shown = items.filter((item): item is MenuItem => !!item);
  useEffect(() => {
    if (!isOpen) return;
    frame.current?.querySelector<HTMLElement>("[role^=menuitem]")?.focus();
    const close = (event: Event) => {
      if (!(event.target instanceof Node && frame.current?.contains(event.target))) setOpen(false);
    };
    addEventListener("pointerdown", close);
    return () => removeEventListener("pointerdown", close);
  }, [isOpen, shown.length > 0]);
  const leave = () => {
    setOpen(false);
    frame.current?.querySelector("button")?.focus();
  };
  const onKey = (event: KeyboardEvent) => {
    if (!isOpen) return;
    if (event.key === "Escape") {
      event.stopPropagation();
      leave();
    }
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const all = [...(frame.current?.querySelectorAll<HTMLElement>("[role^=menuitem]") ?? [])];
    const at = all.indexOf(document.activeElement as HTMLElement);
    all[(at + step + all.length) % all.length]?.focus();
  };
  if (shown.length === 0 && !instead) return null;
  return (
    <div class="menu" ref={frame} onKeyDown={onKey}>
      <button
        type="button"
        class={children ? name : `${name} is-icon`}
        aria-haspopup="menu"
        aria-expanded={isOpen}
        aria-label={label}
        title={label}
        onClick={() => {
          if (!isOpen) onOpen?.();
          setOpen(!isOpen);
        }}
      >
        {isAsked ? common.asked : (children ?? <Icon of={Ellipsis} />)}
      </button>
      <Problem error={error} />
      {isOpen && (
        <ul role="menu" aria-label={label} onClick={() => setOpen(false)}>
          {shown.length === 0 && (
            <li class="soft" role="none">
              {instead}
            </li>
          )}
          {/* Items come and go with the state: the one under the pointer must not turn into another one. */}
          {shown.map((item, number) => (
            <li key={item.isChecked === undefined ? item.label : number} role="none">
              <Entry item={item} leave={leave} run={run} />
            </li>
          ))}
        </ul>
      )}
    </div>
  );
}

interface EntryProps {
  readonly item: MenuItem;
  readonly leave: () => void;
  readonly run: (act: () => unknown) => Promise<boolean>;
}

function Entry({ item, leave, run }: EntryProps) {
  const role = item.isChecked === undefined ? ("menuitem" as const) : ("menuitemradio" as const);
  const state = item.isChecked === undefined ? {} : { "aria-checked": item.isChecked };
  if (item.href !== undefined) {
    return (
      <a role={role} tabIndex={-1} href={item.href} {...state}>
        {item.label}
      </a>
    );
  }
  // Not `disabled`: the arrows could not pass it.
  const isOff = !item.isLocal && isReadOnly.value;
  const off = isOff ? { "aria-disabled": true, title: actionWords.noChanges } : {};
  const act = (event: Event) => {
    if (isOff) return event.stopPropagation();
    leave();
    if (item.act) void run(item.act);
  };
  return (
    <button type="button" role={role} tabIndex={-1} class={item.isBad ? "bad" : ""} onClick={act} {...state} {...off}>
      {item.label}
    </button>
  );
}
