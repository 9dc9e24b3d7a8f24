/** One file of YAML, typed, pasted or chosen.  An error such as `docker-compose.yml:3:5: …` is shown at its line. */
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/client.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { ChooseFile } from "./choose-file.tsx";
import type { Editor, Fault } from "./editor.ts";
import { useShownAtField } from "./field-errors.ts";
import { Field } from "./form.tsx";
import { plainMessage } from "./message.tsx";

const words = speak(
  {
    at: (line: number, message: string) => `Line ${line}: ${message}`,
    notLoaded: "The editor could not be loaded. Reload the page: what you have typed is kept.",
  },
  {
    at: (line: number, message: string) => `第 ${line} 行：${message}`,
    notLoaded: "无法加载编辑器。请刷新页面，已填写的内容会保留。",
  },
);

interface Props {
  readonly label: string;
  readonly name: string;
  readonly rows: number;
  readonly hint?: string;
  /** Why the form was refused: it takes the keyboard to its line. */
  readonly error: Error | null;
  /** What is found while the user types: it is only marked. */
  readonly found?: Error | null;
  readonly value: string;
  readonly onChange: (value: string) => void;
}

const isAbout = (name: string, error: Error | null): error is ApiError =>
  error instanceof ApiError && error.field === name;

/** The second form is Docker's. */
function faultOf({ message }: Error): Fault | null {
  const at = /(?:\.yml:|yaml: line )(\d+)(?::\d+)?: /.exec(message);
  return at && { line: Number(at[1]), message: plainMessage(message.slice(at.index + at[0].length)) };
}

function useEditor(onChange: (value: string) => void) {
  const place = useRef<HTMLDivElement>(null);
  const latest = useRef(onChange);
  latest.current = onChange;
  const [editor, setEditor] = useState<Editor | null>(null);
  const [isMissing, setMissing] = useState(false);
  useEffect(() => {
    import("./editor.ts").then(
      ({ Editor }) => place.current && setEditor(new Editor(place.current, (text) => latest.current(text))),
      () => setMissing(true),
    );
  }, []);
  useEffect(() => () => editor?.close(), [editor]);
  return { place, editor, isMissing };
}

export function FileField({ label, name, rows, hint, error, found = null, value, onChange }: Props) {
  const { place, editor, isMissing } = useEditor(onChange);
  const wrong = [error, found].find((each) => isAbout(name, each));
  const fault = wrong ? faultOf(wrong) : null;
  const description = fault ? words.at(fault.line, fault.message) : plainMessage(wrong?.message ?? hint);
  useShownAtField(editor && fault && wrong === error ? error : null);
  // At once: a later effect would undo the keys that have come meanwhile.
  useLayoutEffect(() => editor?.setText(value), [editor, value]);
  // At once, too: the editor is in the page already, and has no accessible name until then.
  useLayoutEffect(() => editor?.describe(label, description, !!wrong), [editor, label, description, wrong]);
  useEffect(() => editor?.mark(fault), [editor, wrong]);
  useEffect(() => {
    if (isAbout(name, error)) editor?.focus(fault);
  }, [editor, error]);
  return (
    <Field label={label} name={name} hint={hint} error={fault ? null : error} isGroup>
      {() => (
        <>
          <div ref={place} class="editor" style={{ "--editor-height": `${rows * 1.25 + 0.5}rem` }} />
          <Problem error={isMissing ? new Error(words.notLoaded) : null} />
          <ChooseFile label={label} onChoose={async (file) => onChange(await file.text())} />
        </>
      )}
    </Field>
  );
}
