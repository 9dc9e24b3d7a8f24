/** Ctrl-K: go to anything by its name, address or id; and the keys that work on every page. */
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { inEnvironment, store } from "../context.ts";
import { go } from "../router.ts";
import { labelOf } from "../routes.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Dialog } from "./dialog.tsx";
import { type Find, search } from "./search.ts";
import { addressOf, offeredSections } from "./sections.ts";

const words = speak(
  {
    find: "Go to",
    placeholder: "Name, address or id",
    nothing: "No results.",
    page: "Page",
    keys: "Keys",
    palette: "go to anything",
    filter: "filter the list",
    rows: "move in a list, and open",
    help: "this help",
    close: "close a window",
  },
  {
    find: "跳转到",
    placeholder: "名称、地址或 ID",
    nothing: "没有匹配的名称。",
    page: "页面",
    keys: "快捷键",
    palette: "跳转到任意对象",
    filter: "筛选列表",
    rows: "在列表中移动并打开",
    help: "显示此帮助",
    close: "关闭窗口",
  },
);

/** The types know this role only together with a `datalist`. */
const COMBOBOX: object = { role: "combobox" };

const open = signal<"palette" | "help" | null>(null);
const close = () => (open.value = null);

/** `g s`: two keys, one after the other. */
const GO_TO: Readonly<Record<string, string>> = {
  s: "apps/stacks",
  h: "infra/hosts",
  c: "infra/containers",
};
let isGoing = false;

addEventListener("keydown", (event) => {
  if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "k" && !event.shiftKey) {
    event.preventDefault();
    open.value = open.value === "palette" ? null : "palette";
    return;
  }
  // Not `target`: the editor is in a shadow root.
  const [target] = event.composedPath() as Element[];
  const isTyping = target?.closest("input, textarea, select, [contenteditable], .xterm, dialog");
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const path = isGoing && store.value ? GO_TO[event.key] : undefined;
  isGoing = event.key === "g";
  if (path) go(inEnvironment(path));
  else if (event.key === "?") open.value = "help";
  else if (event.key === "/") {
    event.preventDefault();
    document.querySelector<HTMLInputElement>("[data-key='/']")?.focus();
  }
});

/** Return everything that can be gone to. */
function everything(): Find[] {
  const known = store.value;
  if (!known) return [];
  const stacks = new Map(known.rows("environments").map((stack) => [stack.id, stack.name ?? ""]));
  const pages = offeredSections().flatMap((section) =>
    section.entries.map((entry) => ({
      kind: words.page,
      name: labelOf(entry),
      words: "",
      href: addressOf(entry),
    })),
  );
  return [
    ...pages,
    ...known.rows("environments").map((stack) => ({
      kind: common.stack,
      name: stack.name ?? stack.id,
      words: stack.id,
      href: inEnvironment(`apps/stacks/${stack.id}`),
    })),
    ...known.rows("services").map((service) => ({
      kind: common.service,
      name: `${stacks.get(service.environmentId) ?? ""}/${service.name}`,
      words: service.id,
      href: inEnvironment(`apps/stacks/${service.environmentId}/services/${service.id}`),
    })),
    ...known.rows("hosts").map((host) => ({
      kind: common.host,
      name: host.name ?? host.hostname ?? host.id,
      words: `${host.id} ${host.agentIpAddress ?? ""} ${host.hostname ?? ""}`,
      href: inEnvironment(`infra/hosts/${host.id}`),
    })),
    ...known.rows("containers").map((container) => ({
      kind: common.containers,
      name: container.name ?? container.id,
      words: `${container.id} ${container.primaryIpAddress ?? ""}`,
      href: inEnvironment(`infra/containers/${container.id}`),
    })),
  ];
}

export function Palette() {
  if (open.value === "help") return <Help />;
  return open.value === "palette" ? <Finder /> : null;
}

/** Open it by a button, for those who do not know the key. */
export const openPalette = () => (open.value = "palette");

function Finder() {
  const [text, setText] = useState("");
  const [at, setAt] = useState(0);
  const list = useRef<HTMLUListElement>(null);
  const found = search(everything(), text);
  const chosen = found[Math.min(at, found.length - 1)];
  useEffect(() => {
    list.current?.querySelector("[aria-selected=true]")?.scrollIntoView({ block: "nearest" });
  }, [at]);
  const onKey = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step && found.length) {
      event.preventDefault();
      setAt((Math.min(at, found.length - 1) + step + found.length) % found.length);
    }
    if (event.key === "Enter" && chosen) {
      event.preventDefault();
      close();
      go(chosen.href);
    }
  };
  return (
    <Dialog title={words.find} onClose={close}>
      <div class="stack palette" onKeyDown={onKey}>
        <input
          type="search"
          {...COMBOBOX}
          aria-expanded="true"
          aria-controls="found"
          aria-label={words.find}
          {...(chosen && { "aria-activedescendant": `found-${found.indexOf(chosen)}` })}
          placeholder={words.placeholder}
          value={text}
          onInput={(event) => {
            setText(event.currentTarget.value);
            setAt(0);
          }}
        />
        <ul id="found" role="listbox" aria-label={words.find} ref={list}>
          {found.map((each, number) => (
            <li key={each.href} id={`found-${number}`} role="option" aria-selected={each === chosen}>
              <a href={each.href} tabIndex={-1} onClick={close}>
                {each.name} <small class="soft">{each.kind}</small>
              </a>
            </li>
          ))}
        </ul>
        {found.length === 0 && <p class="soft">{words.nothing}</p>}
      </div>
    </Dialog>
  );
}

function Help() {
  const keys = [
    ["Ctrl K", words.palette],
    ["/", words.filter],
    ["↑ ↓ Enter", words.rows],
    ["g s", common.stacks],
    ["g h", common.hosts],
    ["g c", common.containers],
    ["Esc", words.close],
    ["?", words.help],
  ] as const;
  return (
    <Dialog title={words.keys} onClose={close}>
      <dl class="keys">
        {keys.map(([key, what]) => (
          <div key={key}>
            <dt>
              <kbd>{key}</kbd>
            </dt>
            <dd>{what}</dd>
          </div>
        ))}
      </dl>
    </Dialog>
  );
}
