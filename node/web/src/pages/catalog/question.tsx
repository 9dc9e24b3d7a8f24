/** The input for one question of a template.  It names the limits; the cluster checks them with each plan. */
import { useState } from "preact/hooks";
import { type Question, secretOf } from "../../api/catalog.ts";
import { store } from "../../context.ts";
import { copyText, Field, type FieldProps, TextField } from "../../parts/form.tsx";
import { Choice, Flag } from "../../parts/inputs.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { catalogWords } from "./origin.tsx";

const words = speak(
  {
    choose: "Choose…",
    length: (range: string) => `Length: ${range}.`,
    number: (range: string) => `Number: ${range}.`,
    only: (chars: string) => `Only ${chars}.`,
    without: (chars: string) => `Without ${chars}.`,
    unchanged: "unchanged",
    sealed: (name: string) => `It is in the secret ${name}, and stays unless you type another.`,
  },
  {
    choose: "请选择…",
    length: (range: string) => `长度：${range}。`,
    number: (range: string) => `数值：${range}。`,
    only: (chars: string) => `只能包含 ${chars}。`,
    without: (chars: string) => `不能包含 ${chars}。`,
    unchanged: "保持不变",
    sealed: (name: string) => `它保存在密文 ${name} 中；不填写则保持不变。`,
  },
);

interface Props {
  readonly question: Question;
  readonly value: string;
  /** The stack's answer so far. */
  readonly kept: string | undefined;
  readonly error: Error | null;
  readonly onChange: (value: string) => void;
}

export const isSecret = (question: Question, kept: string | undefined): boolean =>
  question.type === "password" || secretOf(kept) !== undefined;

export function QuestionField({ question, value, kept, error, onChange }: Props) {
  const { type, variable } = question;
  const secret = secretOf(kept);
  const hint = [question.description, ...limitsOf(question), secret && words.sealed(secret)].filter(Boolean).join(" ");
  const isOwn = error?.message.startsWith(`${variable}:`) || error?.message.startsWith(`${variable} (`);
  const label = question.required && type !== "boolean" ? `${question.label} *` : question.label;
  const field = { label, name: "environment", error: isOwn ? error : null, hint: hint || undefined, value, onChange };
  const choices = choicesOf(question);
  if (secret)
    return (
      <Password
        {...field}
        value={value === kept ? "" : value}
        onChange={(text) => onChange(text || (kept ?? ""))}
        placeholder={words.unchanged}
      />
    );
  if (type === "password") return <Password {...field} />;
  if (type === "boolean")
    return <Flag {...field} value={value.toLowerCase() === "true"} onChange={(isOn) => onChange(String(isOn))} />;
  if (choices) {
    // An empty answer is sent as it is, so it is a choice wherever it is allowed.
    const all = new Set([...(question.required && value ? [] : [""]), ...choices, value]);
    const none = question.required ? words.choose : common.none;
    return <Choice {...field} options={[...all].map((each) => ({ value: each, label: each || none }))} />;
  }
  if (type !== "multiline" && !question.default.includes("\n")) {
    return <TextField {...field} type={type === "int" || type === "float" ? "number" : "text"} />;
  }
  return (
    <Field {...field}>
      {(attributes) => (
        <textarea
          {...attributes}
          class="mono"
          rows={4}
          spellcheck={false}
          value={value}
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

function limitsOf({ type, min, max, minLength, maxLength, validChars, invalidChars }: Question) {
  const range = (least: number | null = null, most: number | null = null) =>
    least === null ? most !== null && `≤\u00a0${most}` : most === null ? `≥\u00a0${least}` : `${least} – ${most}`;
  const [size, length] = [(type === "int" || type === "float") && range(min, max), range(minLength, maxLength)];
  return [
    size && words.number(size),
    length && words.length(length),
    validChars && words.only(validChars),
    invalidChars && words.without(invalidChars),
  ];
}

function choicesOf({ type, options }: Question): readonly string[] | undefined {
  const known = store.value;
  if (type === "enum") return options;
  if (type === "service") {
    return known?.rows("services").map((each) => `${known.row("environments", each.environmentId)?.name}/${each.name}`);
  }
  if (type !== "certificate" && type !== "secret" && type !== "host") return undefined;
  return known?.rows(`${type}s`).map((each) => each.name ?? "");
}

type PasswordProps = Omit<FieldProps, "children"> &
  Pick<Props, "value" | "onChange"> & { readonly placeholder?: string };

function Password({ value, onChange, placeholder = "", ...field }: PasswordProps) {
  const [isShown, setShown] = useState(false);
  const [copied, setCopied] = useState("");
  const button = (text: string, act: () => void) => (
    <button type="button" class="button" aria-label={`${text}: ${field.label}`} disabled={!value} onClick={act}>
      {text}
    </button>
  );
  return (
    <Field {...field}>
      {(attributes) => (
        <div class="password-line">
          <input
            {...attributes}
            type={isShown ? "text" : ("password" as "text")}
            class="mono"
            autocomplete="new-password"
            spellcheck={false}
            placeholder={placeholder}
            value={value}
            onInput={(event) => onChange(event.currentTarget.value)}
          />
          {button(isShown ? catalogWords.hide : catalogWords.show, () => setShown(!isShown))}
          {button(
            value && copied === value ? common.copied : common.copy,
            () => void copyText(value).then(() => setCopied(value)),
          )}
        </div>
      )}
    </Field>
  );
}
