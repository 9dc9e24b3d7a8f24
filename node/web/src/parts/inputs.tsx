/** Inputs for more than a line of text: choices, lists, names with values, and groups that fold. */
import { ChevronDown, ChevronRight, X } from "lucide";
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useState } from "preact/hooks";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Field, type FieldProps } from "./form.tsx";
import { Icon } from "./icon.tsx";

const words = speak(
  {
    oneEach: "One per line",
    value: "Value",
    remove: (name: string) => `Remove ${name || "this line"}`,
    paste: "Paste many NAME=VALUE lines at once into a name.",
  },
  {
    oneEach: "每行一个",
    value: "值",
    remove: (name: string) => `移除 ${name || "此行"}`,
    paste: "可以把多行 NAME=VALUE 一次粘贴到名称中。",
  },
);

interface Props<T> extends Omit<FieldProps, "children"> {
  readonly value: T;
  readonly onChange: (value: T) => void;
}

/** Yes or no. */
export function Flag({ label, hint, value, onChange, name, error }: Props<boolean>) {
  return (
    <Field label={label} hint={hint} isFlag {...(name !== undefined && { name })} {...(error && { error })}>
      {(attributes) => (
        <input
          {...attributes}
          type="checkbox"
          checked={value}
          onChange={(event) => onChange(event.currentTarget.checked)}
        />
      )}
    </Field>
  );
}

export interface Option {
  readonly value: string;
  readonly label: string;
}

/** One of several. */
export function Choice({ value, onChange, options, ...field }: Props<string> & { options: readonly Option[] }) {
  return (
    <Field {...field}>
      {(attributes) => (
        <select {...attributes} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
          {options.map((option) => (
            <option key={option.value} value={option.value}>
              {option.label}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

/** A list, one entry in each line. */
export function Lines({
  value,
  onChange,
  placeholder = "",
  ...field
}: Props<readonly string[]> & { placeholder?: string }) {
  return (
    <Field hint={words.oneEach} {...field}>
      {(attributes) => (
        <textarea
          {...attributes}
          class="mono"
          rows={Math.min(8, Math.max(2, value.length + 1))}
          spellcheck={false}
          placeholder={placeholder}
          value={value.join("\n")}
          onInput={(event) => onChange(event.currentTarget.value ? event.currentTarget.value.split("\n") : [])}
        />
      )}
    </Field>
  );
}

/** Some of many. */
export function Several({
  value,
  onChange,
  options,
  labelOf = String,
  ...field
}: Props<readonly string[]> & { options: readonly string[]; labelOf?: (option: string) => string }) {
  return (
    <Field {...field}>
      {(attributes) => (
        <div class="several">
          {value.map((each) => (
            <button
              key={each}
              type="button"
              class="chip"
              aria-label={words.remove(labelOf(each))}
              onClick={() => onChange(value.filter((other) => other !== each))}
            >
              {labelOf(each)} <Icon of={X} />
            </button>
          ))}
          <select {...attributes} value="" onChange={(event) => onChange([...value, event.currentTarget.value])}>
            <option value="">{common.add}…</option>
            {options
              .filter((option) => !value.includes(option))
              .map((option) => (
                <option key={option} value={option}>
                  {labelOf(option)}
                </option>
              ))}
          </select>
        </div>
      )}
    </Field>
  );
}

export type Pairs = readonly (readonly [string, string])[];

/** Read lines such as `MODE=fast`, as `docker run --env-file` does: without comments, and nothing is quoted. */
export function readPairs(text: string): Pairs {
  return text
    .split(/\r?\n/)
    .map((line) => line.trimStart())
    .filter((line) => line && !line.startsWith("#"))
    .map((line) => {
      const at = line.indexOf("=");
      return at < 0 ? ([line, ""] as const) : ([line.slice(0, at), line.slice(at + 1)] as const);
    });
}

/** Move on to the next input when the sign between both is typed, as in `MODE=fast`. */
export function moveOn(event: KeyboardEvent & { currentTarget: HTMLInputElement }, sign: string): void {
  const next = event.currentTarget.parentElement?.querySelectorAll<HTMLElement>("input, textarea")[1];
  if (event.key !== sign || !event.currentTarget.value || !next) return;
  event.preventDefault();
  next.focus();
}

/** Names with values.  There is always an empty line for the next one. */
export function PairsField({ label, value, onChange, name, error = null, hint }: Props<Pairs>) {
  const rows: Pairs = [...value, ["", ""]];
  const put = (at: number, pairs: Pairs) => onChange([...value.slice(0, at), ...pairs, ...value.slice(at + 1)]);
  const paste = (at: number) => (event: ClipboardEvent) => {
    const text = event.clipboardData?.getData("text") ?? "";
    if (!/[\r\n=]/.test(text.trim())) return;
    event.preventDefault();
    put(at, readPairs(text));
  };
  return (
    <Field label={label} hint={hint ?? words.paste} error={error} isGroup {...(name !== undefined && { name })}>
      {(attributes) => (
        <div {...attributes} role="group" class="pairs">
          {rows.map(([key, text], at) => (
            <div key={at} class="pair">
              <input
                class="mono"
                aria-label={`${common.name} ${at + 1}`}
                placeholder={common.name}
                spellcheck={false}
                autocomplete="off"
                value={key}
                onPaste={paste(at)}
                onKeyDown={(event) => moveOn(event, "=")}
                onInput={(event) => put(at, [[event.currentTarget.value, text]])}
              />
              <textarea
                class="mono"
                rows={1}
                aria-label={`${words.value} ${at + 1}`}
                placeholder={words.value}
                spellcheck={false}
                value={text}
                onInput={(event) => put(at, [[key, event.currentTarget.value]])}
              />
              <Remove name={key} isHidden={at === value.length} onRemove={() => put(at, [])} />
            </div>
          ))}
        </div>
      )}
    </Field>
  );
}

/** The cross behind a line; the empty last line has none, but keeps its place. */
export function Remove({
  name,
  onRemove,
  isHidden = false,
}: {
  name: string;
  onRemove: () => void;
  isHidden?: boolean;
}) {
  if (isHidden) return <span class="cross" />;
  return (
    <button type="button" class="link cross" aria-label={words.remove(name)} onClick={onRemove}>
      <Icon of={X} />
    </button>
  );
}

interface FoldProps {
  readonly title: string;
  /** What is inside, in a few words, so that it can stay closed. */
  readonly says?: string;
  /** It opens when this becomes true, such as for an error inside. */
  readonly isOpen?: boolean;
  readonly children: ComponentChildren;
}

/** A group of inputs that most people leave alone. */
export function Fold({ title, says = "", isOpen = false, children }: FoldProps) {
  const [isUnfolded, setUnfolded] = useState(isOpen);
  const id = useId();
  // Before others look for what is inside.
  useLayoutEffect(() => {
    if (isOpen) setUnfolded(true);
  }, [isOpen]);
  return (
    <section class="fold" aria-labelledby={id}>
      <h2>
        <button type="button" id={id} aria-expanded={isUnfolded} onClick={() => setUnfolded(!isUnfolded)}>
          <Icon of={isUnfolded ? ChevronDown : ChevronRight} />
          {title}
          {says && !isUnfolded && <span class="soft"> {says}</span>}
        </button>
      </h2>
      {isUnfolded && <div class="fold-inside">{children}</div>}
    </section>
  );
}
