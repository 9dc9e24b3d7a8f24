/** The containers of a service; those that an upgrade keeps are marked. */
import { keptOf } from "../../api/services.ts";
import type { Service } from "../../api/types.ts";
import { inEnvironment, store } from "../../context.ts";
import { ContainerTable } from "../../parts/containers.tsx";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    kept: "kept",
    keptWhy: "The upgrade keeps it for a rollback",
    none: "It has no containers now.",
  },
  {
    kept: "已保留",
    keptWhy: "升级保留它以便回滚",
    none: "目前没有容器。",
  },
);

/** A host's name as a link. */
export function HostLink({ id }: { id: string | null }) {
  if (!id) return <span class="soft">–</span>;
  return <a href={inEnvironment(`infra/hosts/${id}`)}>{store.value?.row("hosts", id)?.name ?? id}</a>;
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
