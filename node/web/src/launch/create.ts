/** The requests that make a service of any kind, with its links. */
import { ApiError, post, remove, request } from "../api/client.ts";
import { copyName } from "../api/services.ts";
import type { Environment, Service } from "../api/types.ts";
import { listUrl, store } from "../context.ts";

export interface Target {
  readonly serviceId: string;
  /** Under which name it is found; empty: its own. */
  readonly name: string;
}

export const stackNamed = (name: string): Environment | undefined =>
  store.value
    ?.rows("environments")
    .find((stack) => stack.state !== "removing" && stack.name?.toLowerCase() === name.trim().toLowerCase());

/** Return a name that is free in the stack. */
export function proposeName(stack: string, name: string): string {
  const taken = store.value?.where("services", "environmentId", stackNamed(stack)?.id ?? "") ?? [];
  const names = taken.map((service) => service.name);
  return names.includes(name) ? copyName(name, names) : name;
}

/** Make a service in a stack, which is made first if there is none of that name.  If it is refused, that stack goes again. */
export async function createService(
  list: "services" | "dnsservices" | "externalservices" | "loadbalancerservices",
  stack: string,
  body: Readonly<Record<string, unknown>>,
  links: readonly Target[],
): Promise<Service> {
  const known = stackNamed(stack);
  const { id: environmentId } = known ?? (await createStack(stack.trim()));
  let service: Service | undefined;
  try {
    service = await post<Service>(listUrl(list), { ...body, environmentId, startOnCreate: true });
    const serviceLinks = links.filter((link) => link.serviceId);
    if (serviceLinks.length > 0) await post(service.actions["setservicelinks"] ?? "", { serviceLinks });
    return service;
  } catch (error) {
    // A service without its links is not what was asked for.
    if (service) await remove(service.links["self"] ?? "").catch(() => {});
    if (!known) await removeIfEmpty(environmentId, service?.id, error).catch(() => {});
    throw error;
  }
}

/** In the form the stack's name is the field `environmentId`; `name` is that of the service. */
async function createStack(name: string): Promise<Environment> {
  try {
    return await post<Environment>(listUrl("environments"), { name });
  } catch (error) {
    if (!(error instanceof ApiError && error.field === "name")) throw error;
    throw new ApiError(error.status, error.code, error.message, "environmentId");
  }
}

/** Remove a stack that was just made, unless a service other than `refused` may be in it. */
async function removeIfEmpty(id: string, refused: string | undefined, why: unknown): Promise<void> {
  if (!(why instanceof ApiError) || why.mayHaveHappened) return;
  const path = `${listUrl("environments")}/${id}`;
  const { body } = await request<{ data: Service[] }>("GET", `${path}/services?limit=2&fields=name`);
  if (body.data.every((each) => each.id === refused)) await remove(path);
}
