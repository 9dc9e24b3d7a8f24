/** Approves a `node login --browser`: the command gets a session of the account that is logged in here. */
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { me } from "../../context.ts";
import { ActionButton } from "../../parts/action.tsx";
import { useTitle } from "../../parts/title.ts";
import { queryOf } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Log in the command line",
    asks: (user: string) => `A command line asks to act as ${user} for 16 hours. It must show this code:`,
    warning:
      "Approve only if you have just run the command yourself. If somebody sent you this address, they would be logged in as you.",
    approve: "Approve",
    done: "Approved. Go back to the terminal; you can close this page.",
    broken: "This address is not complete. Copy all of it from the terminal.",
  },
  {
    title: "登录命令行",
    asks: (user: string) => `有命令行请求以 ${user} 的身份操作 16 小时。它必须显示以下代码：`,
    warning: "仅当命令是你刚刚亲自运行的才可批准。如果此地址是别人发给你的，对方将以你的身份登录。",
    approve: "批准",
    done: "已批准。请回到终端，此页面可以关闭。",
    broken: "此地址不完整。请从终端复制完整的地址。",
  },
);

export default function CliLogin() {
  const request = queryOf("request");
  const [approved, setApproved] = useState<string | null>(null);
  useTitle(words.title);
  const approve = async () => {
    await post("/v1/loginapprovals", { request });
    setApproved(request);
  };
  return (
    <div class="panels">
      <h1>{words.title}</h1>
      <section class="card stack">
        {!/^[0-9a-f]{32}$/.test(request) ? (
          <p>{words.broken}</p>
        ) : approved === request ? (
          <p role="status">{words.done}</p>
        ) : (
          <>
            <p>{words.asks(me.value?.user ?? "…")}</p>
            <code class="login-code">{`${request.slice(0, 4)}-${request.slice(4, 8)}`.toUpperCase()}</code>
            <b>{words.warning}</b>
            <div class="line">
              <ActionButton kind="main" act={approve}>
                {words.approve}
              </ActionButton>
              <a class="button" href="/">
                {common.cancel}
              </a>
            </div>
          </>
        )}
      </section>
    </div>
  );
}
