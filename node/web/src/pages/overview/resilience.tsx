/** One line that says whether the environment survives the loss of any one host, and unfolds to what would not. */
import { useState } from "preact/hooks";
import { isAway } from "../../api/hosts.ts";
import type { Forecast, Host } from "../../api/types.ts";
import { listUrl, store } from "../../context.ts";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    survives: "Survives the loss of any one host",
    fails: (hosts: string) => `Would not survive the loss of ${hosts}`,
    or: " or ",
    check: "Check whether it survives the loss of a host",
  },
  {
    survives: "任意一台主机故障都不会中断服务",
    fails: (hosts: string) => `无法承受 ${hosts} 的故障`,
    or: " 或 ",
    check: "检查是否能承受主机故障",
  },
);

/** With more hosts than this, the simulation is costly and runs only on request. */
const MOST_HOSTS = 10;
const REFRESH_MS = 300_000;

export function Resilience({ hosts }: { hosts: readonly Host[] }) {
  const [isAsked, setAsked] = useState(false);
  const isWanted = isAsked || hosts.length <= MOST_HOSTS;
  const services = (store.value?.rows("services") ?? []).filter((row) => row.transitioning !== "yes");
  const shape = [
    hosts.map((host) => [host.state, isAway(host)]),
    services.map((row) => [row.id, row.state, row.scale]),
  ];
  const versions = [useTurn(REFRESH_MS), isAsked ? "" : JSON.stringify(shape)];
  const { value, error } = useLoaded<{ data: Forecast[] }>(isWanted ? listUrl("forecasts") : undefined, versions);
  if (!isWanted)
    return (
      <p>
        <button type="button" class="link" onClick={() => setAsked(true)}>
          {words.check}
        </button>
      </p>
    );
  if (error) return isAsked ? <p class="soft">{error.message}</p> : null;
  if (!value?.data.length) return null;
  const fatal = value.data.filter((row) => row.outages > 0);
  if (fatal.length === 0) return <p class="soft">{words.survives}</p>;
  const outages = fatal.flatMap((row) => row.effects.filter((each) => each.outage).map((each) => ({ row, ...each })));
  return (
    <details>
      <summary class="soft">{words.fails(fatal.flatMap((row) => row.hostNames).join(words.or))}</summary>
      <ul class="stack">
        {outages.map(({ row, what, advice }) => (
          <li key={`${row.id} ${what}`}>
            <b>{row.hostNames.join(", ")}</b>: <Message text={what} />
            <p class="soft">
              <Message text={advice ?? ""} />
            </p>
          </li>
        ))}
      </ul>
    </details>
  );
}
