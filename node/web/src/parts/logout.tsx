/** Logging out.  The browser forgets its half of the session in any case, and says so if the cluster could not end it. */
import { signal } from "@preact/signals";
import { ApiError, request } from "../api/client.ts";
import { dropSession } from "../api/session.ts";
import { forgetAll, store } from "../context.ts";
import { inTab } from "../memory.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";

const words = speak(
  {
    title: "Logged out in this browser only",
    says: "The cluster could not end your session. A copy of it would work until it expires, or you change your password.",
    again: "Log in again",
  },
  {
    title: "仅在此浏览器中退出了登录",
    says: "集群未能结束你的会话。在会话过期或你修改密码之前，它的副本仍然有效。",
    again: "重新登录",
  },
);

/** Why the session could not be ended; while there is a reason, nothing else is shown. */
export const logoutFailure = signal<Error | null>(null);

export async function logOut(): Promise<void> {
  const failure = await request("DELETE", "/v1/token", undefined, true).then(
    () => null,
    (error: Error) => (error instanceof ApiError && error.status === 401 ? null : error),
  );
  dropSession();
  if (!failure) return forgetAll();
  inTab.clear();
  store.value?.close();
  logoutFailure.value = failure;
}

export function FailedLogout() {
  return (
    <main class="login is-page">
      <div class="card stack">
        <h1>{words.title}</h1>
        <p>{words.says}</p>
        <Problem error={logoutFailure.value} />
        <button type="button" class="button is-main" onClick={() => forgetAll()}>
          {words.again}
        </button>
      </div>
    </main>
  );
}
