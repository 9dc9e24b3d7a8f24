import { nameOf } from "../api/hosts.ts";
import { store } from "../context.ts";

/** Return the name of a host of the open environment, or its id if it is gone. */
export function hostName(id: string | null): string {
  const host = store.value?.row("hosts", id);
  return host ? nameOf(host) : (id ?? "");
}
