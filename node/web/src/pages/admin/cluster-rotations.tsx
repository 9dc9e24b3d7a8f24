/** What an administrator has to know of the CA, and how far the rotations of the cluster's keys are. */

import { useEffect } from "preact/hooks";
import type { Cluster } from "../../api/types.ts";
import { Message } from "../../parts/message.tsx";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "CA and keys",
    install: "Hosts get new keys for gossip and sessions (step 1 of 2).",
    use: "Hosts begin to use the new keys for gossip and sessions (step 2 of 2).",
    waiting: (hosts: string) => `Waiting for ${hosts}.`,
  },
  {
    title: "CA 和密钥",
    install: "各主机正在获取 gossip 和会话的新密钥（第 1 步，共 2 步）。",
    use: "各主机开始使用 gossip 和会话的新密钥（第 2 步，共 2 步）。",
    waiting: (hosts: string) => `正在等待 ${hosts}。`,
  },
);

const EVERY = 2000;

export function Rotations({ cluster, reload }: { cluster: Cluster; reload: () => void }) {
  const { authority, keyRotation: keys } = cluster;
  const step = keys && keys.step !== "done" ? keys.step : null;
  const isMoving = step !== null || !!authority?.progress;
  useEffect(() => {
    if (!isMoving) return;
    const timer = setInterval(reload, EVERY);
    return () => clearInterval(timer);
  }, [isMoving]);
  // The advice has the progress of a new CA, too.
  const advice = authority?.advice ?? [];
  if (!step && advice.length === 0) return null;
  return (
    <section class="stack" aria-label={words.title}>
      <h2>{words.title}</h2>
      {advice.map((each) => (
        <p key={each} class={authority?.progress ? "" : "problem"} role="status">
          <Message text={each} />
        </p>
      ))}
      {step && (
        <p role="status">
          {words[step]} {!!keys?.waitingFor.length && words.waiting(keys.waitingFor.join(", "))}
        </p>
      )}
    </section>
  );
}
