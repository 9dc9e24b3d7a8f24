/** The containers of a service in figures and as a fence; those that an upgrade keeps are only counted. */
import { countUnits, isAlias, isExternal, isGlobal, keptOf, runsContainers } from "../api/services.ts";
import type { Service } from "../api/types.ts";
import { store } from "../context.ts";
import { speak } from "../words/index.ts";
import { Fence } from "./fence.tsx";

const words = speak(
  {
    alias: "alias",
    external: "external",
    selector: "by labels",
    kept: (n: number) => `+ ${n} kept`,
    why: "An upgrade keeps them for a rollback",
  },
  {
    alias: "别名",
    external: "外部服务",
    selector: "按标签",
    kept: (n: number) => `+ 保留 ${n} 个`,
    why: "升级保留它们以便回滚",
  },
);

export function ServiceFence({ service, hasFigures = true }: { service: Service; hasFigures?: boolean }) {
  if (isAlias(service)) return <span class="soft">{words.alias}</span>;
  if (!runsContainers(service))
    return <span class="soft">{isExternal(service) ? words.external : words.selector}</span>;
  if (service.schedule) return <code class="soft">{service.schedule.cron}</code>;
  const containers = store.value?.where("containers", "serviceId", service.id) ?? [];
  const kept = keptOf(service, containers);
  const shown = containers.filter((each) => !kept.has(each.id));
  const wanted = isGlobal(service) ? countUnits(service, shown) : service.scale;
  return (
    <>
      {hasFigures && (
        <span class="figures">
          {service.currentScale ?? 0}/{wanted}
        </span>
      )}
      {(shown.length > 0 || !hasFigures) && <Fence rows={shown} />}
      {kept.size > 0 && (
        <small class="soft nowrap" title={words.why}>
          {" "}
          {words.kept(kept.size)}
        </small>
      )}
    </>
  );
}
