/** The code of a second factor. */
import { speak } from "../words/index.ts";
import { TextField } from "./form.tsx";

const words = speak(
  { code: "Code", hint: "From your authenticator app, or a recovery code." },
  { code: "验证码", hint: "来自身份验证器应用，也可以使用恢复码。" },
);

interface Props {
  readonly value: string;
  readonly onChange: (value: string) => void;
  readonly hint?: string;
}

export function CodeField({ hint = words.hint, ...input }: Props) {
  return <TextField label={words.code} hint={hint} autocomplete="one-time-code" isMono isRequired {...input} />;
}
