/** The login.  It lies above the page, which goes on where it was: a form that was being filled in is still there. */
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/client.ts";
import { checkMe, me, signIn } from "../context.ts";
import { speak } from "../words/index.ts";
import { Problem, useAction } from "./action.tsx";
import { FirstLogin } from "./first-login.tsx";
import { TextField } from "./form.tsx";
import { Mark } from "./frame.tsx";

const words = speak(
  {
    title: "Log in",
    ended: "Your session has ended. Log in again to go on where you were.",
    noLogin:
      "There is no login yet. Make the first one, for an administrator: with the access key and the secret key that “corral start” printed, or with “corral access-control enable” on a host. In a container: docker exec corral cat /run/corral/welcome",
    first: "Make the first login",
    login: "Login",
    password: "Password",
    plain: "This page came without encryption: others on the network can read the password.",
    wait: (seconds: number) => `Wait ${seconds} s`,
  },
  {
    title: "登录",
    ended: "会话已结束。重新登录后可继续之前的操作。",
    noLogin:
      "还没有任何账号。用 “corral start” 显示的 access key 和 secret key 创建第一个管理员账号，或在主机上运行 “corral access-control enable”。若以容器运行：docker exec corral cat /run/corral/welcome",
    first: "创建第一个账号",
    login: "用户名",
    password: "密码",
    plain: "此页面未加密：网络上的其他人可以读取密码。",
    wait: (seconds: number) => `请等待 ${seconds} 秒`,
  },
);

const LOOK_EVERY = 3000;

export function Login() {
  const [login, setLogin] = useState("");
  const [password, setPassword] = useState("");
  const [isAsked, error, run] = useAction(() => signIn(login, password));
  const wait = useCountdown(error instanceof ApiError ? error.retryAfter : null);
  const hasNoLogin = me.value?.security === true && !me.value.enabled;
  // The first login may be made on a host meanwhile.
  useEffect(() => {
    if (!hasNoLogin) return;
    const timer = setInterval(() => void checkMe().catch(() => {}), LOOK_EVERY);
    return () => clearInterval(timer);
  }, [hasNoLogin]);
  const element = useRef<HTMLDialogElement>(null);
  // Above other dialogs, whose forms wait for the login.
  useEffect(() => element.current?.showModal(), []);
  const submit = (event: Event) => {
    event.preventDefault();
    if (wait === 0) void run();
  };
  return (
    <dialog ref={element} class="login" onCancel={(event) => event.preventDefault()}>
      {hasNoLogin && (
        <div class="card stack">
          <h1 class="line">
            <Mark /> Corral
          </h1>
          <p>{words.noLogin}</p>
          <FirstLogin verb={words.first} needsKey />
        </div>
      )}
      <form class="card stack" hidden={hasNoLogin} onSubmit={submit} aria-label={words.title}>
        <h1 class="line">
          <Mark /> Corral
        </h1>
        {me.value?.accountId && <p>{words.ended}</p>}
        <TextField label={words.login} value={login} onChange={setLogin} autocomplete="username" isRequired />
        <TextField
          label={words.password}
          type="password"
          value={password}
          onChange={setPassword}
          autocomplete="current-password"
          isRequired
        />
        <Problem error={error} />
        <button class="button is-main" disabled={isAsked || wait > 0}>
          {wait > 0 ? words.wait(wait) : words.title}
        </button>
        {location.protocol === "http:" && location.hostname !== "localhost" && <p class="soft">{words.plain}</p>}
      </form>
    </dialog>
  );
}

/** Count seconds down to 0. */
function useCountdown(seconds: number | null): number {
  const [left, setLeft] = useState(0);
  useEffect(() => {
    setLeft(seconds ?? 0);
    if (!seconds) return;
    const end = performance.now() + seconds * 1000;
    const timer = setInterval(() => setLeft(Math.max(0, Math.ceil((end - performance.now()) / 1000))), 250);
    return () => clearInterval(timer);
  }, [seconds]);
  return left;
}
