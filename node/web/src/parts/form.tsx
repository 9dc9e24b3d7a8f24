/** Inputs with their labels, hints and errors. */
import { Check, Copy } from "lucide";
import type { ComponentChildren } from "preact";
import { useContext, useId, useState } from "preact/hooks";
import { ApiError } from "../api/client.ts";
import { common } from "../words/common.ts";
import { FormError, useShownAtField, withLabel } from "./field-errors.ts";
import { Icon } from "./icon.tsx";
import { Message } from "./message.tsx";

export interface FieldProps {
  readonly label: string;
  /** The field's name in the API: an error that names it is shown here, and nowhere else. */
  readonly name?: string;
  readonly error?: Error | null;
  readonly hint?: ComponentChildren;
  /** A tick box: its label comes behind it. */
  readonly isFlag?: boolean;
  /** Several inputs, each with a label of its own. */
  readonly isGroup?: boolean;
  readonly children: (attributes: Attributes) => ComponentChildren;
}

interface Attributes {
  readonly id: string;
  readonly "aria-labelledby"?: string;
  readonly "aria-describedby"?: string;
  readonly "aria-invalid"?: boolean;
}

/** One labelled input; `children` gets the attributes that connect it with its label and its error. */
export function Field({ label, name, error: given, hint, isFlag = false, isGroup = false, children }: FieldProps) {
  const id = useId();
  const ofForm = useContext(FormError);
  const error = given === undefined ? ofForm : given;
  const isWrong = name !== undefined && error instanceof ApiError && error.field === name;
  const isDescribed = isWrong || hint !== undefined;
  const said = isWrong ? withLabel(error.message, name, label) : hint;
  useShownAtField(isWrong ? error : null);
  const title = isGroup ? <span id={`${id}-label`}>{label}</span> : <label for={id}>{label}</label>;
  return (
    <div class={`field ${isFlag ? "is-flag" : ""} ${isWrong ? "is-wrong" : ""}`}>
      {!isFlag && title}
      {children({
        id,
        ...(isGroup && { "aria-labelledby": `${id}-label` }),
        ...(isDescribed && { "aria-describedby": `${id}-hint` }),
        ...(isWrong && { "aria-invalid": true }),
      })}
      {isFlag && title}
      {isDescribed && (
        <small id={`${id}-hint`} class={isWrong ? "bad" : "soft"} {...(isWrong && { role: "alert" as const })}>
          {typeof said === "string" ? <Message text={said} /> : said}
        </small>
      )}
    </div>
  );
}

interface TextProps extends Omit<FieldProps, "children"> {
  readonly value: string;
  readonly onChange: (value: string) => void;
  readonly type?: "text" | "password" | "number" | "search";
  readonly placeholder?: string;
  readonly isRequired?: boolean;
  readonly autocomplete?: string;
  readonly isMono?: boolean;
}

/** A labelled line of text. */
export function TextField({
  value,
  onChange,
  type = "text",
  placeholder = "",
  isRequired,
  autocomplete = "off",
  isMono,
  ...field
}: TextProps) {
  return (
    <Field {...field}>
      {(attributes) => (
        <input
          {...attributes}
          // The browser's own input for numbers drops what is none: `5 min` would be 5.
          type={type === "number" ? "text" : (type as "text")}
          {...(type === "number" && { inputMode: "decimal" })}
          value={value}
          placeholder={placeholder}
          required={isRequired ?? false}
          autocomplete={autocomplete}
          spellcheck={false}
          class={isMono ? "mono" : ""}
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

/** Copy text to the clipboard, also on pages that came over plain HTTP, where the browser's own function is missing. */
export async function copyText(text: string): Promise<void> {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const focused = document.activeElement;
  const area = document.createElement("textarea");
  area.value = text;
  // An open dialog keeps the focus inside.
  (document.querySelector("dialog[open]") ?? document.body).append(area);
  area.select();
  document.execCommand("copy");
  area.remove();
  if (focused instanceof HTMLElement) focused.focus();
}

/** Text to take along, such as a command, with a button that copies it. */
export function Copyable({ text, label = common.copy }: { text: string; label?: string }) {
  const [isCopied, setCopied] = useState(false);
  const copy = async () => {
    await copyText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 2000);
  };
  return (
    <div class="copyable">
      <pre tabIndex={0}>{text}</pre>
      <button type="button" class="button is-small" aria-label={label} onClick={() => void copy()}>
        <Icon of={isCopied ? Check : Copy} />
        {isCopied ? common.copied : common.copy}
      </button>
    </div>
  );
}
