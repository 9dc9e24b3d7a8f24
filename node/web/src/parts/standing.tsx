/** A line above the page while it is out of date, with the reason and since when. */
import { useEffect, useState } from "preact/hooks";
import { isSignedOut } from "../api/client.ts";
import type { Host } from "../api/types.ts";
import { me, store } from "../context.ts";
import { inTab } from "../memory.ts";
import { formatHour, speak } from "../words/index.ts";

const words = speak(
  {
    lost: (host: string, time: string) =>
      `${host} has not answered since ${time}. You see the state of then. Changes are off.`,
    stale: (time: string) =>
      `The cluster has no leader. You see the state of ${time}. Changes are off until one is elected.`,
    retry: "Try now",
    others: "Other hosts:",
    open: "Access control is off: every visitor of this page is an administrator.",
    turnOn: "Turn it on",
    hide: "Hide",
    warning: "Warning",
  },
  {
    lost: (host: string, time: string) => `${host} 自 ${time} 起无响应。当前显示的是当时的状态，暂时无法更改。`,
    stale: (time: string) => `集群没有 leader。当前显示的是 ${time} 的状态，选出 leader 之前无法更改。`,
    retry: "立即重试",
    others: "其他主机：",
    open: "访问控制已关闭：任何能打开此页面的人都可以管理整个集群。",
    turnOn: "立即开启",
    hide: "隐藏",
    warning: "警告",
  },
);

/** Short breaks are not shown.  A node waits a second itself before it says that it has no leader. */
const PATIENCE = { lost: 2000, stale: 1000 };

export function Standing() {
  const standing = store.value?.live.standing.value;
  // When this host is gone, it is too late to ask for the others.
  const hosts = store.value?.rows("hosts") ?? [];
  const since = standing?.lostSince ?? standing?.staleSince ?? null;
  const [isLong, setLong] = useState(false);
  useEffect(() => {
    setLong(false);
    if (since === null) return;
    const timer = setTimeout(() => setLong(true), standing?.lostSince ? PATIENCE.lost : PATIENCE.stale);
    return () => clearTimeout(timer);
  }, [since === null]);
  // A host that refuses the connection does answer.
  if (!standing || since === null || !isLong || store.value?.isRefused.value || isSignedOut.value) return null;
  const isLost = standing.lostSince !== null;
  return (
    <div class="standing" role="status">
      <i class="post is-bad" aria-hidden="true" />
      <span>{isLost ? words.lost(location.host, formatHour(since)) : words.stale(formatHour(since))}</span>
      {isLost && (
        <button type="button" class="link" onClick={() => store.value?.live.retry()}>
          {words.retry}
        </button>
      )}
      {isLost && <OtherHosts all={hosts} />}
    </div>
  );
}

const HIDDEN = "corral.open-warning";

/** Say that everybody is an administrator; hidden until the browser is closed, if the user wants that. */
export function OpenWarning() {
  const [isHidden, setHidden] = useState(inTab.get(HIDDEN) !== null);
  if (me.value?.security !== false || isHidden) return null;
  const hide = () => {
    inTab.set(HIDDEN, "1");
    setHidden(true);
  };
  return (
    <aside class="standing is-open" aria-label={words.warning}>
      <span>{words.open}</span>
      <a href="/admin/access">{words.turnOn}</a>
      <button type="button" class="link" onClick={hide}>
        {words.hide}
      </button>
    </aside>
  );
}

/** Links to this page on the other hosts; there, a new login is needed. */
function OtherHosts({ all }: { all: readonly Host[] }) {
  const hosts = all.filter((host) => host.agentIpAddress && host.agentIpAddress !== location.hostname);
  if (hosts.length === 0) return null;
  const port = location.port ? `:${location.port}` : "";
  const path = location.pathname + location.search;
  return (
    <span>
      {words.others}{" "}
      {hosts.slice(0, 5).map((host) => (
        <a key={host.id} href={`${location.protocol}//${host.agentIpAddress}${port}${path}`}>
          {host.name ?? host.hostname}{" "}
        </a>
      ))}
    </span>
  );
}
