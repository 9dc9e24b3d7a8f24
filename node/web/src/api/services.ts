/** What pages work out of services and their containers.  Pure: it neither asks nor draws. */
import type {
  Container,
  ExternalService,
  LaunchConfig,
  LoadBalancerService,
  PublicEndpoint,
  Service,
} from "./types.ts";

/** `docker:nginx:1.30` → `nginx:1.30`. */
export const imageOf = (config: LaunchConfig | null | undefined): string =>
  (config?.imageUuid ?? "").replace(/^docker:/, "");

/** The digest of the image of a service or a version, with as many digits as Docker shows; empty until it is known. */
export const digestOf = (row: Pick<Service, "launchConfig" | "imageDigests">): string =>
  (row.imageDigests?.[imageOf(row.launchConfig)] ?? "").slice(0, "sha256:".length + 12);

/** Whether it is only a name that leads to other services, without containers of its own. */
export const isAlias = (service: Service): boolean => service.type === "dnsService";

export type Balancer = Service & LoadBalancerService;
export const isBalancer = (service: Service): service is Balancer => service.type === "loadBalancerService";

/** Whether it is the balancer that the cluster makes for the domains of an environment. */
export const isBuiltIn = (service: Service): boolean => isBalancer(service) && service.builtIn;

/** Whether it is a name for something outside the cluster. */
export const isExternal = (service: Service): service is Service & ExternalService =>
  service.type === "externalService";

/** Whether an image stands for none: the service leads only to what its selectors find. */
export const isNoImage = (image: string): boolean => /^rancher\/none(:|$)/.test(image);

/** Whether it has containers of its own.  The others may have a launchConfig too, for their labels. */
export const runsContainers = (service: Service): boolean =>
  !isAlias(service) && !isExternal(service) && !isNoImage(imageOf(service.launchConfig));

/** Return what a service is made of: its image, or where it leads if it has no containers. */
export function sourceOf(service: Service): string {
  if (isExternal(service)) return service.hostname ?? (service.externalIpAddresses ?? []).join(", ");
  return runsContainers(service)
    ? imageOf(service.launchConfig)
    : (service.selectorContainer ?? service.selectorLink ?? "");
}

/** Whether it is worth asking for its domains: they come from its field, or from labels for Traefik. */
export const mayHaveDomains = (service: Service): boolean =>
  !!service.domains?.length || Object.keys(service.launchConfig?.labels ?? {}).some((name) => /^traefik\./i.test(name));

/** Whether a balancer speaks HTTPS on a port. */
function isSecure(service: Service | undefined, port: number | null): boolean {
  if (!service || !isBalancer(service) || port === null) return false;
  const rule = service.portRules?.find((each) => each.sourcePort === port);
  const listed = service.builtIn ? "443" : (service.launchConfig?.labels?.["io.rancher.loadbalancer.ssl.ports"] ?? "");
  return rule ? rule.protocol === "https" : listed.split(",").map(Number).includes(port);
}

/** Whether a service has one container on each host, whatever its scale says. */
export const isGlobal = (service: Service): boolean =>
  service.launchConfig?.labels?.["io.rancher.scheduler.global"] === "true";

/** Where a published port answers; IPv6 addresses need brackets. */
export function endpointUrl(service: Service | undefined, endpoint: PublicEndpoint): string {
  const address = endpoint.ipAddress.includes(":") ? `[${endpoint.ipAddress}]` : endpoint.ipAddress;
  return `${isSecure(service, endpoint.port) ? "https" : "http"}://${address}:${endpoint.port}`;
}

/** Return the addresses of a service, each once. */
export function endpointUrls(service: Service): readonly string[] {
  return [...new Set((service.publicEndpoints ?? []).map((each) => endpointUrl(service, each)))];
}

type Made = Pick<Container, "id" | "name" | "createIndex">;

/** Return a service's upgrade while it can be finished or rolled back; the API also shows a finished one. */
export const openUpgrade = ({ upgrade }: Pick<Service, "upgrade">): Service["upgrade"] =>
  upgrade?.finished ? null : upgrade;

/** Whether an upgrade that is not over made a container; all others are as before it. */
export function isNew(service: Pick<Service, "upgrade">, container: Made): boolean {
  const strategy = openUpgrade(service)?.inServiceStrategy;
  const index = container.createIndex ?? 0;
  return !!strategy && index > (strategy.newAfterIndex ?? 0) && index <= (strategy.newUntilIndex ?? Infinity);
}

/** The number that ends a name.  What is before it changes when the stack or the service is renamed. */
const slotOf = (container: Made): string | undefined => container.name?.split("_").at(-1);

/** Return the ids of the old containers that have been replaced, and are kept for a rollback. */
export function keptOf(service: Pick<Service, "upgrade">, containers: readonly Made[]): ReadonlySet<string> {
  const replaced = new Set(containers.filter((each) => isNew(service, each)).map(slotOf));
  const kept = containers.filter((each) => !isNew(service, each) && replaced.has(slotOf(each)));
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

/** Return those of the services of its stack that a service waits for; a sidekick stands for its service. */
export function dependenciesOf(service: Service, ofStack: readonly Service[]): readonly Service[] {
  const names = new Set(Object.keys(service.dependsOn ?? {}).map((name) => name.toLowerCase()));
  const isMeant = (part: { readonly name: string | null }) => names.has(part.name?.toLowerCase() ?? "");
  return ofStack.filter(
    (each) => each.id !== service.id && [each, ...(each.secondaryLaunchConfigs ?? [])].some(isMeant),
  );
}
