/** The requests that make a service or an alias, with its links. */
import { post, remove } from "../api/client.ts";
import type { Environment, Service } from "../api/types.ts";
import { listUrl, store } from "../context.ts";

export interface Target {
  readonly serviceId: string;
  /** Under which name it is found; empty: its own. */
  readonly name: string;
}

export const stackNamed = (name: string): Environment | undefined =>
  store.value?.rows("environments").find((stack) => stack.name?.toLowerCase() === name.trim().toLowerCase());

/** Make a service in a stack, which is made first if there is none of that name. */
export async function createService(
  list: "services" | "dnsservices",
  stack: string,
  body: Readonly<Record<string, unknown>>,
  links: readonly Target[],
): Promise<Service> {
  const name = stack.trim();
  const environmentId = stackNamed(name)?.id ?? (await post<Environment>(listUrl("environments"), { name })).id;
  const service = await post<Service>(listUrl(list), { ...body, environmentId, startOnCreate: true });
  const serviceLinks = links.filter((link) => link.serviceId);
  if (serviceLinks.length === 0) return service;
  try {
    await post(service.actions["setservicelinks"] ?? "", { serviceLinks });
  } catch (error) {
    // A service without its links is not what was asked for.
    await remove(service.links["self"] ?? "").catch(() => {});
    throw error;
  }
  return service;
}
