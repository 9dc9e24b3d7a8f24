/** Rolls an upgrade back: at once if only containers change, else after the cluster's dry run has been shown. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { AskWithEffects, type Change, effectsOf } from "../../parts/dry-run.tsx";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Roll back the upgrade?",
    verb: "Roll back",
    says: "Ports go back with the containers. Rules of load balancers and links stay as they are now.",
  },
  {
    title: "回滚此升级？",
    verb: "回滚",
    says: "端口会随容器一起恢复。负载均衡规则和链接保持现状。",
  },
);

/** Return what starts the rollback with the URL of its action, and the dialog that the page must show for it. */
export function useRollback(): readonly [(url: string) => Promise<void>, ComponentChildren] {
  const [asked, setAsked] = useState<Change | null>(null);
  const start = async (url: string) => {
    const change: Change = { method: "POST", url };
    if ((await effectsOf(change)).some((each) => each.kind !== "container")) setAsked(change);
    else await post(url);
  };
  const close = () => setAsked(null);
  return [
    start,
    asked && (
      <AskWithEffects title={words.title} verb={words.verb} says={words.says} changes={[asked]} onClose={close} />
    ),
  ];
}
