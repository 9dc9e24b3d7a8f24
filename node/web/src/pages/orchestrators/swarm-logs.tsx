/** The log of a service of the swarm, or of one of its tasks: `?service=web&task=ID`. */
import { LogsOf } from "../../parts/logs.tsx";
import { useTitle } from "../../parts/title.ts";
import { queryId } from "../../router.ts";
import { common } from "../../words/common.ts";
import { Below, pageOf } from "./lists.tsx";
import { followed, queryName, swarmUrl } from "./proxy.ts";
import { Only } from "./start.tsx";

export default function SwarmLog() {
  const [task, service] = [queryId("task"), queryName("service")];
  const name = task ? `${service} · ${task.slice(0, 12)}` : service;
  useTitle(`${name} – ${common.logs}`);
  const url = swarmUrl(
    `${task ? `tasks/${task}` : `services/${service}`}/logs?follow=1&stdout=1&stderr=1&timestamps=1&details=1&tail=1000`,
  );
  const source = followed((since) => (since ? `${url}&since=${Math.floor(Date.parse(since) / 1000)}` : url));
  return (
    <Only of="swarm">
      <Below href={pageOf("swarm", { tab: task ? "tasks" : "services" })} parent="Swarm" title={name} />
      <LogsOf url={url} name={service} source={source} hasNames={!task} />
    </Only>
  );
}
