/**
 * CodeMirror for YAML; loaded only by forms with files.  Tab is left to the browser, so that it leads on.
 * In a shadow root it uses style sheets instead of `style` elements, which the policy forbids.
 */
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { yamlLanguage } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { Compartment, type Line, StateEffect, StateField } from "@codemirror/state";
import { Decoration, type DecorationSet, EditorView, keymap, lineNumbers, WidgetType } from "@codemirror/view";
import { tags } from "@lezer/highlight";

export interface Fault {
  /** From 1. */
  readonly line: number;
  readonly message: string;
}

/** The colours are those of tokens.css, which reach into the shadow root. */
const LOOK = [
  EditorView.theme({
    "&": { maxHeight: "60vh", fontSize: "var(--text-s)" },
    "&.cm-focused": { outline: "none" },
    ".cm-scroller": { overflow: "auto", fontFamily: "var(--mono)", lineHeight: "1.25rem" },
    ".cm-content, .cm-gutter": { minHeight: "var(--editor-height)" },
    ".cm-content": { caretColor: "var(--ink)" },
    ".cm-gutters": { border: "none", background: "var(--page)", color: "var(--soft)" },
    ".cm-lineNumbers .cm-gutterElement": { minWidth: "2.25rem", padding: "0 var(--gap-s)" },
    ".is-wrong, .fault": { background: "var(--bad-wash)", boxShadow: "inset 2px 0 var(--bad)" },
    ".fault": { padding: "var(--gap-hair) var(--gap-tight)", color: "var(--bad)", fontFamily: "var(--font)" },
    ".is-wrong span": { color: "inherit" },
  }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.propertyName, color: "var(--blue)" },
      { tag: tags.string, color: "var(--green)" },
      { tag: [tags.labelName, tags.typeName], color: "var(--magenta)" },
      { tag: tags.comment, color: "var(--soft)", fontStyle: "italic" },
    ]),
  ),
];

class FaultNote extends WidgetType {
  readonly message: string;

  constructor(message: string) {
    super();
    this.message = message;
  }

  toDOM(): HTMLElement {
    return Object.assign(document.createElement("div"), { className: "fault", textContent: this.message });
  }
}

const marksOf = ({ from, to }: Line, message: string): DecorationSet =>
  Decoration.set([
    Decoration.line({ class: "is-wrong" }).range(from),
    Decoration.widget({ widget: new FaultNote(message), block: true, side: 1 }).range(to),
  ]);

const setMarks = StateEffect.define<DecorationSet>();

/** They move with their line, and go when it is changed. */
const marks = StateField.define<DecorationSet>({
  create: () => Decoration.none,
  update(before, { changes, effects, startState }) {
    const given = effects.find((each) => each.is(setMarks));
    if (given) return given.value;
    if (before.size === 0) return before;
    const { from, to } = startState.doc.lineAt(before.iter().from);
    return changes.touchesRange(from, to) ? Decoration.none : before.map(changes);
  },
  provide: (field) => EditorView.decorations.from(field),
});

/** Left to Chromium, typing over a selection makes `style` attributes, which the policy forbids. */
const typingOver = EditorView.domEventHandlers({
  beforeinput({ inputType, data }, view) {
    if (inputType !== "insertText" || !data) return false;
    // The editor may not have heard of the selection yet; only Chromium tells that of a shadow root.
    const shown = (view.root as Partial<Document>).getSelection?.();
    if (view.state.selection.main.empty && shown?.anchorNode && shown.focusNode) {
      const anchor = view.posAtDOM(shown.anchorNode, shown.anchorOffset);
      const head = view.posAtDOM(shown.focusNode, shown.focusOffset);
      if (anchor !== head) view.dispatch({ selection: { anchor, head } });
    }
    if (view.state.selection.main.empty) return false;
    view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
    return true;
  },
});

export class Editor {
  readonly #view: EditorView;
  readonly #attributes = new Compartment();
  #text = "";

  /** `onChange` hears only of what the user does. */
  constructor(place: HTMLElement, onChange: (text: string) => void) {
    const root = place.attachShadow({ mode: "open" });
    const listener = EditorView.updateListener.of(({ docChanged, state }) => {
      if (!docChanged || state.doc.eq(state.toText(this.#text))) return;
      this.#text = state.doc.toString();
      onChange(this.#text);
    });
    const keys = keymap.of([...defaultKeymap, ...historyKeymap]);
    const basics = [LOOK, yamlLanguage, lineNumbers(), EditorView.lineWrapping, history(), keys, typingOver];
    this.#view = new EditorView({ root, parent: root, extensions: [basics, marks, listener, this.#attributes.of([])] });
  }

  setText(text: string): void {
    if (text === this.#text) return;
    this.#text = text;
    this.#view.dispatch({ changes: { from: 0, to: this.#view.state.doc.length, insert: text } });
  }

  /** For screen readers: ids of the page cannot be named in a shadow root. */
  describe(label: string, description: string, isWrong: boolean): void {
    const said = { "aria-label": label, "aria-description": description, "aria-invalid": String(isWrong) };
    const attributes = EditorView.contentAttributes.of({ ...said, tabindex: "0" });
    this.#view.dispatch({ effects: this.#attributes.reconfigure(attributes) });
  }

  mark(fault: Fault | null): void {
    this.#view.dispatch({ effects: setMarks.of(fault ? marksOf(this.#line(fault), fault.message) : Decoration.none) });
  }

  /** Take the keyboard, at the end of the line of a fault if there is one. */
  focus(fault: Fault | null): void {
    this.#view.focus();
    if (!fault) return;
    const anchor = this.#line(fault).to;
    this.#view.dispatch({ selection: { anchor }, effects: EditorView.scrollIntoView(anchor, { yMargin: 80 }) });
  }

  close(): void {
    this.#view.destroy();
  }

  /** What is missing at the end of a file is told of the line after its last. */
  #line({ line }: Fault): Line {
    const { doc } = this.#view.state;
    return doc.line(Math.max(1, Math.min(line, doc.lines)));
  }
}
