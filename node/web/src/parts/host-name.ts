/** The names of hosts by their ids.  Histories also mention removed hosts, whose names only their own history has. */
import { signal } from "@preact/signals";
import { get } from "../api/client.ts";
import { nameOf } from "../api/hosts.ts";
import type { HistoryEvent } from "../api/types.ts";
import { listUrl, store } from "../context.ts";

const removed = signal<Readonly<Record<string, string>>>({});
const asked = new Set<string>();

async function readRemoved(id: string): Promise<void> {
  asked.add(id);
  const { data } = await get<{ data: HistoryEvent[] }>(`${listUrl("historyevents")}?of=${id}&limit=1`);
  removed.value = { ...removed.value, [id]: data[0]?.resourceName ?? id };
}

/** Return the name of a host; its id until the name is known. */
export function hostName(id: string | null): string {
  if (!id) return "";
  const host = store.value?.row("hosts", id);
  if (host) return nameOf(host);
  if (store.value?.isLoaded("hosts") && !asked.has(id)) void readRemoved(id).catch(() => asked.delete(id));
  return removed.value[id] ?? id;
}
