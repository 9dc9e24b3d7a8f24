/** The command line that makes the same service as the form.  Pure. */
import { type Config, isSame, sizeText } from "./form.ts";
import { joinWords, quote } from "./shell.ts";

export interface ServiceWish {
  readonly stack: string;
  readonly isNewStack: boolean;
  readonly name: string;
  readonly description: string;
  readonly scale: number;
  /** Whether a container that replaces another gets its address. */
  readonly retainIp: boolean;
  readonly config: Config;
  readonly domains?: readonly string[];
  readonly assignServiceIpAddress?: boolean;
  readonly schedule?: { readonly cron: string; readonly timezone: string; readonly timeoutMillis: number };
  readonly selectorLink?: string | null;
  readonly selectorContainer?: string | null;
}

/** Values that a config shows although they were not given. */
const DEFAULTS: Config = {
  type: "launchConfig",
  kind: "container",
  networkMode: "managed",
  privileged: false,
  publishAllPorts: false,
  readOnly: false,
  startOnCreate: true,
  stdinOpen: false,
  tty: false,
  vcpu: 1,
  version: "0",
};
const HEALTH_DEFAULTS: Config = {
  type: "instanceHealthCheck",
  healthyThreshold: 2,
  unhealthyThreshold: 3,
  strategy: "recreate",
};

const each = (option: string, values: unknown): string[] =>
  ((values ?? []) as string[]).flatMap((value) => [option, value]);
const pairs = (option: string, values: unknown): string[] =>
  Object.entries((values ?? {}) as Record<string, string>).flatMap(([name, value]) => [option, `${name}=${value}`]);

/** Return the options for a health check; null if the command cannot say it. */
function healthOptions(check: Config | undefined): string[] | null {
  if (!check) return [];
  const { port, requestLine, interval, ...rest } = check;
  const path = /^GET (\/\S*) HTTP\/1\.0$/.exec(String(requestLine ?? ""))?.[1];
  const isMore = Object.entries(rest).some(([name, value]) => value !== null && !isSame(value, HEALTH_DEFAULTS[name]));
  if (isMore || (requestLine && !path)) return null;
  return [
    ...["--health-port", String(port)],
    ...(path ? ["--health-path", path] : []),
    ...(interval ? ["--health-interval", String(Number(interval) / 1000)] : []),
  ];
}

/** Return the command line, and the names of the fields that it has no option for. */
export function createCommand(wish: ServiceWish): { readonly line: string; readonly missing: readonly string[] } {
  const { imageUuid, ports, environment, labels, dataVolumes, command, healthCheck, ...rest } = wish.config;
  const { memoryReservation, milliCpuReservation, ...others } = rest;
  const { "io.rancher.scheduler.global": everywhere, ...otherLabels } = (labels ?? {}) as Record<string, string>;
  const isGlobal = everywhere?.toLowerCase() === "true";
  const health = healthOptions(healthCheck as Config | undefined);
  const { schedule } = wish;
  const options = [
    ...(wish.isNewStack ? ["--create-stack"] : []),
    ...(isGlobal ? ["--global"] : wish.scale === 1 ? [] : ["--scale", String(wish.scale)]),
    ...(wish.description ? ["--description", wish.description] : []),
    ...(wish.retainIp ? ["--retain-ip"] : []),
    ...(wish.assignServiceIpAddress ? ["--vip"] : []),
    ...(wish.selectorLink ? ["--selector-link", wish.selectorLink] : []),
    ...(wish.selectorContainer ? ["--selector-container", wish.selectorContainer] : []),
    ...(schedule ? ["--schedule", schedule.cron, "--timezone", schedule.timezone] : []),
    ...(schedule ? ["--run-timeout", `${schedule.timeoutMillis / 1000}s`] : []),
    ...each("--domain", wish.domains),
    ...each("--port", ports),
    ...pairs("--env", environment),
    ...pairs("--label", otherLabels),
    ...each("--volume", dataVolumes),
    ...(health ?? []),
    ...(memoryReservation ? ["--reserve-memory", sizeText(Number(memoryReservation))] : []),
    ...(milliCpuReservation ? ["--reserve-cpu", String(Number(milliCpuReservation) / 1000)] : []),
  ];
  const image = String(imageUuid ?? "").replace(/^docker:/, "");
  const words = ["corral", "service", "create", `${wish.stack}/${wish.name}`, image, ...options];
  const line = [...words.map(quote), ...(Array.isArray(command) ? ["--", joinWords(command)] : [])].join(" ");
  const unsaid = Object.keys(others).filter((name) => others[name] !== null && !isSame(others[name], DEFAULTS[name]));
  return { line, missing: [...unsaid, ...(health === null ? ["healthCheck"] : [])].sort() };
}
