/** Parts of a page, one of which is shown; which one is in the address. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { queryOf, setQuery } from "../router.ts";

export interface Tab {
  readonly id: string;
  readonly label: ComponentChildren;
  readonly show: () => ComponentChildren;
  /** The sections below the tab's content. An address can name one as it names a tab, which unfolds it. */
  readonly sections?: readonly Tab[];
}

/** Return the first of `parts` that exists as a tab, with the others as its folded sections. */
export function withSections(...parts: readonly (Tab | false)[]): Tab | false {
  const [first, ...sections] = parts.filter((part): part is Tab => !!part);
  return !!first && { ...first, sections };
}

/** A folded section, which loads nothing until it is opened. */
function Section({ part }: { part: Tab }) {
  const isNamed = queryOf("tab") === part.id;
  const [isOpen, setOpen] = useState(isNamed);
  const element = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    if (!isNamed) return;
    setOpen(true);
    element.current?.scrollIntoView();
  }, [isNamed]);
  return (
    <details ref={element} class="tab-section" open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{part.label}</summary>
      {isOpen && part.show()}
    </details>
  );
}

export function Tabs({ label, tabs }: { label: string; tabs: readonly (Tab | null | false)[] }) {
  const shown = tabs.filter((tab): tab is Tab => !!tab);
  const first = shown[0];
  if (!first) return null;
  const open = shown.find((tab) => [tab, ...(tab.sections ?? [])].some(({ id }) => id === queryOf("tab"))) ?? first;
  const onKey = (event: KeyboardEvent) => {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!step) return;
    const next = shown[(shown.indexOf(open) + step + shown.length) % shown.length];
    if (!next) return;
    setQuery("tab", next.id, first.id);
    document.getElementById(`tab-${next.id}`)?.focus();
  };
  return (
    <div class="tabs">
      <div role="tablist" aria-label={label} onKeyDown={onKey}>
        {shown.map((tab) => (
          <button
            key={tab.id}
            id={`tab-${tab.id}`}
            type="button"
            role="tab"
            aria-selected={tab === open}
            aria-controls="tab-panel"
            tabIndex={tab === open ? 0 : -1}
            onClick={() => setQuery("tab", tab.id, first.id)}
          >
            {tab.label}
          </button>
        ))}
      </div>
      <div id="tab-panel" role="tabpanel" aria-labelledby={`tab-${open.id}`}>
        {open.show()}
        {open.sections?.map((part) => (
          <Section key={part.id} part={part} />
        ))}
      </div>
    </div>
  );
}
