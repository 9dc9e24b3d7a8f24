/** The containers of a service as a fence; those that an upgrade keeps, or that are missing, are only counted. */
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
    missing: (n: number) => `${n} missing`,
    why: "An upgrade keeps them for a rollback",
  },
  {
    alias: "别名",
    external: "外部服务",
    selector: "按标签",
    kept: (n: number) => `+ 保留 ${n} 个`,
    missing: (n: number) => `缺少 ${n} 个`,
    why: "升级保留它们以便回滚",
  },
);

/** States in which a service wants as many containers as its scale says. */
const GROWING: ReadonlySet<string> = new Set(["activating", "active", "updating-active"]);

export function ServiceFence({ service }: { service: Service }) {
  if (isAlias(service)) return <span class="soft">{words.alias}</span>;
  if (!runsContainers(service))
    return <span class="soft">{isExternal(service) ? words.external : words.selector}</span>;
  const containers = store.value?.where("containers", "serviceId", service.id) ?? [];
  const kept = keptOf(service, containers);
  const shown = containers.filter((each) => !kept.has(each.id));
  const missing = GROWING.has(service.state) && !isGlobal(service) ? service.scale - countUnits(service, shown) : 0;
  return (
    <>
      <Fence rows={shown} />
      {missing > 0 && shown.length > 0 && <small class="soft nowrap"> {words.missing(missing)}</small>}
      {kept.size > 0 && (
        <small class="soft nowrap" title={words.why}>
          {" "}
          {words.kept(kept.size)}
        </small>
      )}
    </>
  );
}
