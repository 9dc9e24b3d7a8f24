/** Who may use the cluster: everybody, or those with a login. */
import { useState } from "preact/hooks";
import { get, post } from "../../api/client.ts";
import { PROVIDERS } from "../../api/providers.ts";
import type { LocalAuthConfig } from "../../api/types.ts";
import { me, provider, readMe } from "../../context.ts";
import { Ask } from "../../parts/dialog.tsx";
import { FirstLogin } from "../../parts/first-login.tsx";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Access control",
    local: "Local logins",
    others: "Login providers",
    oneOnly: "One can be on at a time. Local logins work beside it, also while it is down.",
    inUse: "on",
    notInUse: "off",
    isOff: "Off: every caller of a host's API is an administrator.",
    isOn: "On: people log in, and programs need an API key.",
    first: "Create an admin account. You are logged in with it at once.",
    turnOn: "Turn on access control",
    turnOff: "Turn off…",
    turnOffTitle: "Turn access control off?",
    turnOffSays: "Every caller of the API is then an administrator. Logins and keys are kept.",
    off: "Turn off",
    more: "Add others under",
    accounts: "Accounts",
  },
  {
    title: "访问控制",
    local: "本地账号",
    others: "登录提供方",
    oneOnly: "同一时间只能开启一个。本地账号始终可用，即使提供方出现故障。",
    inUse: "已开启",
    notInUse: "未开启",
    isOff: "已关闭：任何能访问主机 8080 端口的人都可以管理集群。",
    isOn: "已开启：用户需要登录，程序需要 API key。",
    first: "第一个账号是管理员账号。开启后会立即用它登录。",
    turnOn: "开启访问控制",
    turnOff: "关闭…",
    turnOffTitle: "关闭访问控制？",
    turnOffSays: "关闭后，任何能访问 API 的人都可以管理集群。账号和 key 会保留。",
    off: "关闭",
    more: "在此添加其他人：",
    accounts: "账号",
  },
);

export default function Access() {
  const [isAsking, setAsking] = useState(false);
  const isOn = me.value?.security === true;
  const turnOff = async () => {
    const { data } = await get<{ data: LocalAuthConfig[] }>("/v1/localauthconfigs");
    await post("/v1/localauthconfigs", { ...data[0], enabled: false });
    await readMe();
  };
  return (
    <>
      <div class="page-head">
        <h1>{words.title}</h1>
      </div>
      <div class="access stack">
        <section class="card stack" aria-label={words.local}>
          <h2>{words.local}</h2>
          <p>
            <i class={`post ${isOn ? "is-good" : "is-bad"}`} aria-hidden="true" /> {isOn ? words.isOn : words.isOff}
          </p>
          {isOn ? (
            <>
              <p>
                {words.more} <a href="/admin/accounts">{words.accounts}</a>
              </p>
              <div class="line">
                <button type="button" class="button is-bad" onClick={() => setAsking(true)}>
                  {words.turnOff}
                </button>
              </div>
            </>
          ) : (
            <>
              <p class="soft">{words.first}</p>
              <FirstLogin verb={words.turnOn} />
            </>
          )}
        </section>
        <section class="card stack" aria-label={words.others}>
          <h2>{words.others}</h2>
          <p class="soft">{words.oneOnly}</p>
          <div class="providers">
            {PROVIDERS.map((each) => (
              <a key={each.type} class="card" href={`/admin/access/${each.page}`}>
                <b>{each.name}</b>
                <span class={`state ${each === provider.value ? "is-good" : "is-off"}`}>
                  <i class="post" aria-hidden="true" /> {each === provider.value ? words.inUse : words.notInUse}
                </span>
              </a>
            ))}
          </div>
        </section>
      </div>
      {isAsking && (
        <Ask
          title={words.turnOffTitle}
          verb={words.off}
          isBad
          name="off"
          onClose={() => setAsking(false)}
          act={turnOff}
        >
          <p>{words.turnOffSays}</p>
        </Ask>
      )}
    </>
  );
}
