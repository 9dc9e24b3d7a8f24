/** The hosts with their load.  It is no part of the state, so the cluster tells no changes of it: it is asked for now and then. */
import { useMemo } from "preact/hooks";
import { infoOf } from "../api/hosts.ts";
import type { Host } from "../api/types.ts";
import { clock, listUrl, store } from "../context.ts";
import { useLoaded } from "./loaded.ts";

export function useHostsWithLoad(): readonly Host[] {
  const path = store.value ? `${listUrl("hosts")}?limit=-1&fields=info` : undefined;
  const { value } = useLoaded<{ data: readonly Pick<Host, "id" | "info">[] }>(path, [clock.value]);
  const loads = useMemo(() => new Map(value?.data.map((each) => [each.id, each.info])), [value]);
  return (store.value?.rows("hosts") ?? []).map((host) => {
    const load = loads.get(host.id);
    return load ? { ...host, info: { ...load, corral: infoOf(host).corral } } : host;
  });
}
