/** The containers of a service as a fence; those that an upgrade keeps are only counted. */
import { isAlias, keptOf } from "../api/services.ts";
import type { Service } from "../api/types.ts";
import { store } from "../context.ts";
import { speak } from "../words/index.ts";
import { Fence } from "./fence.tsx";

const words = speak(
  {
    alias: "alias",
    kept: (n: number) => `+ ${n} kept`,
    why: "An upgrade keeps them for a rollback",
  },
  {
    alias: "别名",
    kept: (n: number) => `+ 保留 ${n} 个`,
    why: "升级保留它们以便回滚",
  },
);

export function ServiceFence({ service }: { service: Service }) {
  if (isAlias(service)) return <span class="soft">{words.alias}</span>;
  const containers = store.value?.where("containers", "serviceId", service.id) ?? [];
  const kept = keptOf(service, containers);
  return (
    <>
      <Fence rows={containers.filter((each) => !kept.has(each.id))} />
      {kept.size > 0 && (
        <small class="soft nowrap" title={words.why}>
          {" "}
          {words.kept(kept.size)}
        </small>
      )}
    </>
  );
}
