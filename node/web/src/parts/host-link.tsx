import { inEnvironment, store } from "../context.ts";
import { hostName } from "./host-name.ts";

/** A link to the page of a host; a removed one has none. */
export function HostLink({ id }: { id: string | null }) {
  if (!id) return <span class="soft">–</span>;
  if (!store.value?.row("hosts", id)) return <span class="soft">{hostName(id)}</span>;
  return <a href={inEnvironment(`infra/hosts/${id}`)}>{hostName(id)}</a>;
}
