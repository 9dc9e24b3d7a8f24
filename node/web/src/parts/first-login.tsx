/** Makes the first login, that of an administrator, and logs in with it.  Turns access control on if it is off. */

import { useState } from "preact/hooks";
import { ApiError, request } from "../api/client.ts";
import { signIn } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Problem, useAction } from "./action.tsx";
import { TextField } from "./form.tsx";

const words = speak(
  {
    accessKey: "Access key",
    secretKey: "Secret key",
    login: "Username",
    fullName: "Name",
    password: "Password",
    again: "Confirm password",
    differ: "The passwords do not match",
    wrongKey: "This is not the key of an administrator: copy both parts as `corral start` printed them.",
  },
  {
    accessKey: "Access key",
    secretKey: "Secret key",
    login: "用户名",
    fullName: "姓名",
    password: "密码",
    again: "再次输入密码",
    differ: "两次输入的密码不一致",
    wrongKey: "这不是管理员的密钥：请完整复制 `corral start` 显示的两个值。",
  },
);

/** With `needsKey`, it has to be proven that this is an administrator, who has no login yet. */
export function FirstLogin({ verb, needsKey = false }: { verb: string; needsKey?: boolean }) {
  const [access, setAccess] = useState("");
  const [secret, setSecret] = useState("");
  const [login, setLogin] = useState("");
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [again, setAgain] = useState("");
  const [isAsked, error, run] = useAction(async () => {
    const username = login.trim();
    const wish = { enabled: true, accessMode: "unrestricted", username, name: name.trim() || username, password };
    const key = needsKey ? `${access.trim()}:${secret.trim()}` : undefined;
    await request("POST", "/v1/localauthconfigs", wish, needsKey, key).catch((problem: unknown) => {
      const isRefused = problem instanceof ApiError && (problem.status === 401 || problem.status === 403);
      throw needsKey && isRefused ? new Error(words.wrongKey) : problem;
    });
    await signIn(username, password);
  });
  const isDifferent = again !== "" && again !== password;
  const submit = (event: Event) => {
    event.preventDefault();
    if (again === password) void run();
  };
  const field = { error, isRequired: true };
  return (
    <form class="stack" onSubmit={submit} aria-label={verb}>
      {needsKey && (
        <>
          <TextField label={words.accessKey} value={access} onChange={setAccess} isRequired isMono />
          <TextField label={words.secretKey} type="password" value={secret} onChange={setSecret} isRequired />
        </>
      )}
      <TextField
        {...field}
        label={words.login}
        name="username"
        value={login}
        onChange={setLogin}
        autocomplete="username"
      />
      <TextField label={words.fullName} name="name" error={error} value={name} onChange={setName} autocomplete="name" />
      <TextField
        {...field}
        label={words.password}
        name="password"
        type="password"
        value={password}
        onChange={setPassword}
        autocomplete="new-password"
      />
      <TextField
        label={words.again}
        type="password"
        value={again}
        onChange={setAgain}
        autocomplete="new-password"
        isRequired
        {...(isDifferent && { hint: words.differ })}
      />
      <Problem error={error} />
      <div class="line">
        <button class="button is-main" disabled={isAsked || again !== password}>
          {isAsked ? common.asked : verb}
        </button>
      </div>
    </form>
  );
}
