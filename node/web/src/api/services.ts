/** What pages work out of services and their containers.  Pure: it neither asks nor draws. */
import type { Container, LaunchConfig, PublicEndpoint, Service } from "./types.ts";

/** `docker:nginx:1.8` → `nginx:1.8`. */
export const imageOf = (config: LaunchConfig | null | undefined): string =>
  (config?.imageUuid ?? "").replace(/^docker:/, "");

/** The digest of the image of a service or a version, with as many digits as Docker shows; empty until it is known. */
export const digestOf = (row: Pick<Service, "launchConfig" | "imageDigests">): string =>
  (row.imageDigests?.[imageOf(row.launchConfig)] ?? "").slice(0, "sha256:".length + 12);

/** Whether it is only a name that leads to other services, without containers of its own. */
export const isAlias = (service: Service): boolean => service.launchConfig === null;

/** Whether a service has one container on each host, whatever its scale says. */
export const isGlobal = (service: Service): boolean =>
  service.launchConfig?.labels?.["io.rancher.scheduler.global"] === "true";

/** Where a published port answers; IPv6 addresses need brackets. */
export function endpointUrl(endpoint: PublicEndpoint): string {
  const address = endpoint.ipAddress.includes(":") ? `[${endpoint.ipAddress}]` : endpoint.ipAddress;
  return `http://${address}:${endpoint.port}`;
}

/** Return the addresses of a service, each once. */
export function endpointUrls(service: Service): readonly string[] {
  return [...new Set((service.publicEndpoints ?? []).map(endpointUrl))];
}

type Made = Pick<Container, "id" | "name" | "createIndex">;

/** Whether an upgrade that is not over made a container; all others are as before it. */
export function isNew(service: Pick<Service, "upgrade">, container: Made): boolean {
  const strategy = service.upgrade?.inServiceStrategy;
  const index = container.createIndex ?? 0;
  return !!strategy && index > (strategy.newAfterIndex ?? 0) && index <= (strategy.newUntilIndex ?? Infinity);
}

/** Return the ids of the old containers that have been replaced, and are kept for a rollback. */
export function keptOf(service: Pick<Service, "upgrade">, containers: readonly Made[]): ReadonlySet<string> {
  const replaced = new Set(containers.filter((each) => isNew(service, each)).map((each) => each.name));
  const kept = containers.filter((each) => !isNew(service, each) && replaced.has(each.name));
  return new Set(kept.map((each) => each.id));
}

/** Return how much of its scale some containers of a service are: a container and its sidekicks count as one. */
export const countUnits = (service: Pick<Service, "secondaryLaunchConfigs">, containers: readonly unknown[]): number =>
  Math.ceil(containers.length / (1 + (service.secondaryLaunchConfigs?.length ?? 0)));

/** Return the first free name for a copy: `nginx` → `nginx-2`. */
export function copyName(name: string, taken: readonly (string | null)[]): string {
  const stem = name.replace(/-\d+$/, "");
  let number = 2;
  while (taken.includes(`${stem}-${number}`)) number++;
  return `${stem}-${number}`;
}
