/** The containers of a service; those that an upgrade keeps are marked. */
import { keptOf } from "../../api/services.ts";
import type { Service, ServiceExposeMap } from "../../api/types.ts";
import { store } from "../../context.ts";
import { ContainerTable } from "../../parts/containers.tsx";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    kept: "kept",
    keptWhy: "The upgrade keeps it for a rollback",
    none: "It has no containers now.",
    noMatch: "No container has these labels now.",
  },
  {
    kept: "已保留",
    keptWhy: "升级保留它以便回滚",
    none: "目前没有容器。",
    noMatch: "目前没有容器带有这些标签。",
  },
);

/** A host's name as a link. */
/** The containers that its selector finds: its name leads to them, but they are not its own. */
export function Selected({ service }: { service: Service }) {
  const path = `${service.links["serviceExposeMaps"]}?limit=-1`;
  const { value } = useLoaded<{ data: ServiceExposeMap[] }>(path, [service, useTurn(5000)]);
  const maps = (value?.data ?? []).filter((each) => !each.managed);
  const rows = maps.flatMap((each) => store.value?.row("containers", each.instanceId) ?? []);
  const empty = value && <p class="empty">{words.noMatch}</p>;
  return <ContainerTable rows={rows} without={["ports"]} name="selected-" empty={empty} />;
}

export function Containers({ service }: { service: Service }) {
  const rows = store.value?.where("containers", "serviceId", service.id) ?? [];
  const kept = keptOf(service, rows);
  return (
    <ContainerTable
      rows={rows}
      without={["service", "ports"]}
      name="containers-"
      empty={<p class="empty">{words.none}</p>}
      mark={(row) =>
        kept.has(row.id) && (
          <span class="badge" title={words.keptWhy}>
            {words.kept}
          </span>
        )
      }
    />
  );
}
