/** Parts of a page, one of which is shown; which one is in the address. */
import type { ComponentChildren } from "preact";
import { queryOf, setQuery } from "../router.ts";

export interface Tab {
  readonly id: string;
  readonly label: ComponentChildren;
  readonly show: () => ComponentChildren;
}

export function Tabs({ label, tabs }: { label: string; tabs: readonly (Tab | null | false)[] }) {
  const shown = tabs.filter((tab): tab is Tab => !!tab);
  const first = shown[0];
  if (!first) return null;
  const open = shown.find((tab) => tab.id === queryOf("tab")) ?? first;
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
      </div>
    </div>
  );
}
