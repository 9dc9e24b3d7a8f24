/** The login.  It lies above the page, which goes on where it was: a form that was being filled in is still there. */
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/client.ts";
import { checkMe, me, provider, signIn } from "../context.ts";
import { place } from "../router.ts";
import { speak } from "../words/index.ts";
import { Problem, useAction } from "./action.tsx";
import { CodeField } from "./code-field.tsx";
import { FirstLogin } from "./first-login.tsx";
import { TextField } from "./form.tsx";
import { Mark } from "./frame.tsx";
import { Flag } from "./inputs.tsx";
import { Message } from "./message.tsx";

const words = speak(
  {
    title: "Log in",
    ended: "Your session has ended. Log in again to go on where you were.",
    noLogin:
      "Create the first account with the access key and the secret key that `corral start` printed, or run `corral access-control enable` on a host. In a container, `docker exec corral cat /run/corral/welcome` shows the keys.",
    first: "Create admin account",
    login: "Username",
    password: "Password",
    plain: "This page came without encryption: others on the network can read the password.",
    wait: (seconds: number) => `Wait ${seconds} s`,
    either: (name: string) => `With your account in ${name}, or a local one.`,
    namesake: (name: string) => `Ask ${name}, even if a local account has this name`,
    through: (name: string) => `Log in with ${name}`,
    local: "Use a local account",
    expired: "The login took too long, or began in another browser. Try again.",
    refused: "The provider has refused the login, or it was canceled.",
    forbidden: "You may not use this site. Ask an administrator for access.",
    unavailable: "The provider or the cluster gave no answer. Try again; administrators find why in the audit log.",
  },
  {
    title: "登录",
    ended: "会话已结束。重新登录后可继续之前的操作。",
    noLogin:
      "还没有任何账号。用 `corral start` 显示的 access key 和 secret key 创建第一个管理员账号，或在主机上运行 `corral access-control enable`。若以容器运行，`docker exec corral cat /run/corral/welcome` 会显示密钥。",
    first: "创建管理员账号",
    login: "用户名",
    password: "密码",
    plain: "此页面未加密：网络上的其他人可以读取密码。",
    wait: (seconds: number) => `请等待 ${seconds} 秒`,
    either: (name: string) => `使用 ${name} 账号或本地账号。`,
    namesake: (name: string) => `即使有同名的本地账号，也通过 ${name} 登录`,
    through: (name: string) => `使用 ${name} 登录`,
    local: "使用本地账号",
    expired: "登录超时，或是在其他浏览器中发起的。请重试。",
    refused: "提供方拒绝了登录，或登录已取消。",
    forbidden: "你无权使用本站点。请向管理员申请。",
    unavailable: "提供方或集群没有响应。请重试；管理员可在审计日志中查看原因。",
  },
);

const LOOK_EVERY = 3000;
const REASONS = ["expired", "refused", "forbidden", "unavailable"] as const;

export function Login() {
  const hasNoLogin = me.value?.security === true && !me.value.enabled;
  // The first login may be made on a host meanwhile.
  useEffect(() => {
    if (!hasNoLogin) return;
    const timer = setInterval(() => void checkMe().catch(() => {}), LOOK_EVERY);
    return () => clearInterval(timer);
  }, [hasNoLogin]);
  const element = useRef<HTMLDialogElement>(null);
  // Above other dialogs, whose forms wait for the login.
  const show = () => element.current?.showModal();
  useEffect(show, []);
  // Browsers close it at the second Esc, whatever the page says.
  return (
    <dialog ref={element} class="login" onCancel={(event) => event.preventDefault()} onClose={show}>
      <div class="card stack">
        <h1 class="line">
          <Mark /> Corral
        </h1>
        {hasNoLogin ? (
          <>
            <p>
              <Message text={words.noLogin} />
            </p>
            <FirstLogin verb={words.first} needsKey />
          </>
        ) : (
          <>
            {me.value?.accountId && <p>{words.ended}</p>}
            {provider.value?.isDirectory === false ? <Elsewhere name={provider.value.name} /> : <WithPassword />}
          </>
        )}
      </div>
    </dialog>
  );
}

/** The browser goes to the provider, and comes back to this page, or to `/login` with the reason of a failure. */
function Elsewhere({ name }: { name: string }) {
  const [isLocal, setLocal] = useState(false);
  const reason = REASONS.find((each) => each === place.value.query.get("failed"));
  const next = encodeURIComponent(reason ? "/" : location.pathname + location.search);
  return (
    <>
      <Problem error={reason && !isLocal ? new Error(words[reason]) : null} />
      <a class={`button ${isLocal ? "" : "is-main"}`} href={`/v1/login?next=${next}`}>
        {words.through(name)}
      </a>
      {isLocal ? (
        <WithPassword />
      ) : (
        <button type="button" class="link" onClick={() => setLocal(true)}>
          {words.local}
        </button>
      )}
    </>
  );
}

function WithPassword() {
  const [login, setLogin] = useState("");
  const [password, setPassword] = useState("");
  /** Null until the cluster asks for one. */
  const [code, setCode] = useState<string | null>(null);
  /** Null until a login has failed. */
  const [isNamesake, setNamesake] = useState<boolean | null>(null);
  const directory = provider.value?.isDirectory ? provider.value : null;
  const [isAsked, error, run] = useAction(async () => {
    // Unless a provider is named, the password of a local account never reaches the directory.
    const more = { authProvider: isNamesake ? directory?.type : null, secondFactor: code };
    await signIn(login, password, more).catch((problem: ApiError) => {
      if (problem.code === "SecondFactorRequired") return setCode("");
      if (problem.status === 401 && code === null) setNamesake(isNamesake ?? false);
      throw problem;
    });
  });
  // While the codes of the app have to wait, a recovery code works.
  const wait = useCountdown(error instanceof ApiError && code === null ? error.retryAfter : null);
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => form.current?.querySelectorAll("input")[code === null ? 0 : 2]?.focus(), [code === null]);
  const submit = (event: Event) => {
    event.preventDefault();
    if (wait === 0) void run();
  };
  const rename = (text: string) => {
    setLogin(text);
    setCode(null);
  };
  return (
    <form ref={form} class="stack" onSubmit={submit} aria-label={words.title}>
      {directory && <p class="soft">{words.either(directory.name)}</p>}
      <TextField label={words.login} value={login} onChange={rename} autocomplete="username" isRequired />
      <TextField
        label={words.password}
        type="password"
        value={password}
        onChange={setPassword}
        autocomplete="current-password"
        isRequired
      />
      {code !== null && <CodeField value={code} onChange={setCode} />}
      <Problem error={error} />
      {directory && isNamesake !== null && (
        <Flag label={words.namesake(directory.name)} value={isNamesake} onChange={setNamesake} />
      )}
      <button class="button is-main" disabled={isAsked || wait > 0}>
        {wait > 0 ? words.wait(wait) : words.title}
      </button>
      {location.protocol === "http:" && location.hostname !== "localhost" && <p class="soft">{words.plain}</p>}
    </form>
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
