/** Choose passwords, and change the own one.  That ends all sessions of the account, so that this page has to log in again. */
import { useState } from "preact/hooks";
import { ApiError, get, isSignedOut, replaceSession, request } from "../api/client.ts";
import type { Password, SecondFactor } from "../api/types.ts";
import { me, signIn } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { CodeField } from "./code-field.tsx";
import { Ask } from "./dialog.tsx";
import { TextField } from "./form.tsx";
import { useLoaded } from "./loaded.ts";

const words = speak(
  {
    title: "Change password",
    now: "Current password",
    next: "New password",
    again: "Confirm new password",
    differ: "The new passwords do not match",
    ends: "This ends your sessions in other browsers.",
  },
  {
    title: "修改密码",
    now: "当前密码",
    next: "新密码",
    again: "再次输入新密码",
    differ: "两次输入的新密码不一致",
    ends: "此操作会结束你在其他浏览器中的会话。",
  },
);

interface NewProps {
  readonly error: Error | null;
  /** Gets null until both inputs agree. */
  readonly onChange: (password: string | null) => void;
}

/** A new password, typed twice. */
export function NewPassword({ error, onChange }: NewProps) {
  const [next, setNext] = useState("");
  const [again, setAgain] = useState("");
  const take = (first: string, second: string) => {
    setNext(first);
    setAgain(second);
    onChange(first && first === second ? first : null);
  };
  return (
    <>
      <TextField
        label={words.next}
        name={error instanceof ApiError && error.field === "secretValue" ? "secretValue" : "newSecret"}
        error={error}
        type="password"
        value={next}
        onChange={(text) => take(text, again)}
        autocomplete="new-password"
        isRequired
      />
      <TextField
        label={words.again}
        type="password"
        value={again}
        onChange={(text) => take(next, text)}
        autocomplete="new-password"
        isRequired
        {...(again && next !== again && { hint: words.differ })}
      />
    </>
  );
}

export function ChangePassword({ accountId, onClose }: { accountId: string; onClose: () => void }) {
  const [now, setNow] = useState("");
  const [next, setNext] = useState<string | null>(null);
  const [code, setCode] = useState("");
  const hasFactor = useLoaded<SecondFactor>(`/v1/secondfactors/${accountId}`).value?.enabled;
  const change = async () => {
    const { data } = await get<{ data: Password[] }>(`/v1/passwords?accountId=${accountId}`);
    const body = { oldSecret: now, newSecret: next, ...(hasFactor && { secondFactor: code }) };
    await replaceSession(async () => {
      // Not to wait for a login in here, where none is asked for.
      await request("POST", data[0]?.actions["changesecret"] ?? "", body, true);
      // A code works only once: the login has to ask for the next one.
      if (hasFactor) isSignedOut.value = true;
      else await signIn(me.value?.user ?? "", next ?? "");
    });
  };
  return (
    <Ask title={words.title} verb={common.save} onClose={onClose} act={change} why={next === null ? "" : null}>
      {(error) => (
        <>
          <TextField
            label={words.now}
            name="oldSecret"
            error={error}
            type="password"
            value={now}
            onChange={setNow}
            autocomplete="current-password"
            isRequired
          />
          <NewPassword error={error} onChange={setNext} />
          {hasFactor && <CodeField value={code} onChange={setCode} />}
          <p class="soft">{words.ends}</p>
        </>
      )}
    </Ask>
  );
}
