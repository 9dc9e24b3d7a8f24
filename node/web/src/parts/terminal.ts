/** xterm.js under this page's policy, with its colours.  Only pages that import this load it. */
import { FitAddon } from "@xterm/addon-fit";
import { type ITheme, Terminal } from "@xterm/xterm";
import { speak } from "../words/index.ts";

const LINES_KEPT = 10_000;
const SHOWN_OF_LINK = 300;
const words = speak({ input: "Terminal input" }, { input: "终端输入" });

export interface OpenTerminal {
  readonly terminal: Terminal;
  /** Take other colours, after the page has. */
  readonly paint: () => void;
  readonly close: () => void;
}

/** Open a terminal in an element; it always fills it.  `ask` is asked before a link opens. */
export function openTerminal(place: HTMLElement, ask: (link: string) => string): OpenTerminal {
  Terminal.strings.promptLabel = words.input;
  const terminal = new Terminal({
    allowProposedApi: false,
    cursorBlink: !matchMedia("(prefers-reduced-motion: reduce)").matches,
    fontFamily: getComputedStyle(place).fontFamily,
    fontSize: 14,
    scrollback: LINES_KEPT,
    theme: themeOf(place),
    // Programs write links, and may say one thing and mean another.
    linkHandler: {
      activate: (_, link) => {
        if (/^https?:/i.test(link) && confirm(ask(link.slice(0, SHOWN_OF_LINK)))) {
          open(link, "_blank", "noopener,noreferrer");
        }
      },
    },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  withoutStyleElements(() => terminal.open(place));
  // All keys are for the shell, but those with Ctrl and Shift.
  terminal.attachCustomKeyEventHandler((event) => {
    if (!event.ctrlKey || !event.shiftKey) return true;
    if (event.type === "keydown" && event.code === "KeyC" && terminal.hasSelection()) {
      event.preventDefault();
      document.execCommand("copy");
    }
    return false;
  });
  const keepKeys = (event: KeyboardEvent) => {
    if (!(event.ctrlKey && event.shiftKey)) event.stopPropagation();
  };
  place.addEventListener("keydown", keepKeys);
  const sizes = new ResizeObserver(() => fit.fit());
  sizes.observe(place);
  fit.fit();
  return {
    terminal,
    paint: () => {
      terminal.options.theme = themeOf(place);
    },
    close: () => {
      sizes.disconnect();
      place.removeEventListener("keydown", keepKeys);
      terminal.dispose();
    },
  };
}

/**
 * xterm.js writes its rules into `style` elements, which the policy forbids.  While it opens, it gets other elements,
 * which pass the rules on to a style sheet of the document.
 */
function withoutStyleElements(act: () => void): void {
  const create = document.createElement.bind(document);
  const instead = (name: string, options?: ElementCreationOptions) =>
    name === "style" ? sheetElement(create("span")) : create(name, options);
  document.createElement = instead as typeof document.createElement;
  try {
    act();
  } finally {
    // The document's own function is that of its prototype.
    Reflect.deleteProperty(document, "createElement");
  }
}

function sheetElement(element: HTMLElement): HTMLElement {
  const sheet = new CSSStyleSheet();
  document.adoptedStyleSheets.push(sheet);
  element.hidden = true;
  Object.defineProperty(element, "textContent", { set: (rules: string) => sheet.replaceSync(rules) });
  element.remove = () => {
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((each) => each !== sheet);
    element.parentNode?.removeChild(element);
  };
  return element;
}

/** Return the colours of tokens.css as they are now. */
function themeOf(place: HTMLElement): ITheme {
  const probe = document.createElement("span");
  place.append(probe);
  const colour = (name: string): string => {
    probe.style.color = `var(--${name})`;
    return getComputedStyle(probe).color;
  };
  const names = ["red", "green", "yellow", "blue", "magenta", "cyan"] as const;
  const six = Object.fromEntries(names.map((name) => [name, colour(name)]));
  const bright = Object.fromEntries(
    names.map((name) => [`bright${name[0]?.toUpperCase()}${name.slice(1)}`, colour(name)]),
  );
  const theme: ITheme = {
    ...six,
    ...bright,
    background: colour("card"),
    foreground: colour("ink"),
    cursor: colour("accent"),
    cursorAccent: colour("card"),
    selectionBackground: colour("line"),
    black: colour("shade"),
    brightBlack: colour("soft"),
    white: colour("ink"),
    brightWhite: colour("ink"),
  };
  probe.remove();
  return theme;
}
