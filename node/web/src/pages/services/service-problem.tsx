/** Why a service is in problem: what the cluster says, and the last lines of a container that is ill. */

import { countUnits, isBalancer, isGlobal, openUpgrade } from "../../api/services.ts";
import type { Lists } from "../../api/store.ts";
import type { Service } from "../../api/types.ts";
import { inEnvironment, listUrl, store } from "../../context.ts";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { toneOf } from "../../parts/state.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    why: "See why, host by host",
    lastLines: (name: string) => `The last lines of ${name}:`,
    timeline: "What happened",
    problem: "What is wrong",
  },
  {
    why: "各主机的原因",
    lastLines: (name: string) => `${name} 的最后几行日志：`,
    timeline: "发生了什么",
    problem: "出了什么问题",
  },
);

const LINES = 10;

/** Why a service waits for a host, if it does: that may never come. */
export function Waiting({ service }: { service: Service }) {
  const isWaiting = service.transitioning === "yes" && !openUpgrade(service) && service.transitioningMessage;
  const containers = store.value?.where("containers", "serviceId", service.id) ?? [];
  const isPlaced =
    !isGlobal(service) &&
    countUnits(
      service,
      containers.filter((each) => each.hostId),
    ) >= service.scale;
  if (!isWaiting || isPlaced || !service.links["placement"]) return null;
  return <a href="?tab=placement">{words.why}</a>;
}

/** Whether a balancer runs, but not as it should: mostly HAProxy has refused a change, and serves on as before. */
export const isBehind = (service: Service): boolean =>
  isBalancer(service) && service.condition === "ok" && !openUpgrade(service) && !!service.transitioningMessage;

export function ServiceProblem({ service }: { service: Service }) {
  const containers = store.value?.where("containers", "serviceId", service.id) ?? [];
  if (toneOf(service) !== "bad" && !isBehind(service)) return null;
  const ill = containers.filter((each) => toneOf(each) === "bad");
  const own = service.transitioningMessage;
  const messages = own ? [own] : ill.map((each) => each.transitioningMessage);
  const first = ill.find((each) => each.hostId && each.condition !== "unknown");
  return (
    <section class="problem service-problem" aria-label={words.problem}>
      {[...new Set(messages)].slice(0, 4).map(
        (message) =>
          message && (
            <p key={message}>
              <Message text={message} />
            </p>
          ),
      )}
      {first && <LastLines container={first} />}
      <p class="line">
        <a href="?tab=timeline">{words.timeline}</a>
      </p>
    </section>
  );
}

interface LogLine {
  readonly line?: string;
}

function LastLines({ container }: { container: Lists["containers"] }) {
  const path = `${listUrl("containers")}/${container.id}/logfile?lines=${LINES}&format=json`;
  const { value } = useLoaded<readonly LogLine[]>(path, [container]);
  const lines = (value ?? []).map((each) => each.line).filter((line) => line !== undefined);
  if (lines.length === 0) return null;
  return (
    <>
      <p class="soft">
        {words.lastLines(container.name ?? container.id)}{" "}
        <a href={inEnvironment(`infra/container-log?instanceId=${container.id}`)}>{common.logs}</a>
      </p>
      <pre class="last-lines" tabIndex={0}>
        {lines.join("\n")}
      </pre>
    </>
  );
}
