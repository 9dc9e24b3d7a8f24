/**
 * What the form of a container shows, and how its changes get into a launchConfig.  Pure.
 *
 * Only fields that a person has changed are written.  All others stay as they are, also those that the form does not show:
 * a service that is upgraded or cloned loses nothing.
 */
import { secretOf } from "../api/catalog.ts";
import { isSame, merged } from "../api/edits.ts";
import type { SecretMount } from "../api/types.ts";
import { pastedImage } from "./names.ts";
import { joinWords, splitWords } from "./shell.ts";

export type Config = Readonly<Record<string, unknown>>;
export type Pairs = readonly (readonly [string, string])[];

/** One field of the form: how to find it in a launchConfig, and how to write it there. */
interface Codec<T> {
  readonly read: (config: Config) => T;
  readonly write: (config: Config, value: T) => Config;
}

/** Return the config with another value; without the field, if there is none. */
function put(config: Config, field: string, value: unknown): Config {
  const { [field]: _, ...rest } = config;
  const isNothing = value === undefined || value === "" || (Array.isArray(value) && value.length === 0);
  return isNothing ? rest : { ...rest, [field]: value };
}

/** A field that is converted by two functions.  What cannot be read is sent as it is: the API says what is wrong. */
const field = <T>(name: string, read: (raw: unknown) => T, write: (value: T) => unknown): Codec<T> => ({
  read: (config) => read(config[name] ?? undefined),
  write: (config, value) => put(config, name, write(value)),
});
const text = (name: string) =>
  field<string>(
    name,
    (raw) => String(raw ?? ""),
    (value) => value.trim(),
  );
const flag = (name: string) =>
  field<boolean>(
    name,
    (raw) => raw === true,
    (value) => value,
  );
const list = (name: string) =>
  field<readonly string[]>(
    name,
    (raw) => (raw as string[]) ?? [],
    (value) => value.map((each) => each.trim()).filter(Boolean),
  );
const words = (name: string) =>
  field<string>(
    name,
    (raw) => (typeof raw === "string" ? raw : joinWords((raw as string[]) ?? [])),
    (value) => splitWords(value) ?? value,
  );
const number = (name: string, unit = 1) =>
  field<string>(name, (raw) => (raw === undefined ? "" : String(Number(raw) / unit)), numberOf(unit));

/** Return a function that reads `0.5` as 500, if the unit is 1000. */
function numberOf(unit = 1): (text: string) => unknown {
  return (text) => {
    const value = Number(text);
    return text.trim() === "" || Number.isNaN(value) ? text.trim() : Math.round(value * unit * 1e6) / 1e6;
  };
}

const UNITS = ["", "k", "m", "g", "t"];

/** Return a number of bytes as people write it, `512m`; exactly, or as the number. */
export function sizeText(bytes: number): string {
  let power = 0;
  let value = bytes;
  while (value && value % 1024 === 0 && power < UNITS.length - 1) {
    value /= 1024;
    power++;
  }
  return `${value}${UNITS[power]}`;
}

/** Read `512m` or `1.5 GB`; return the text if it is no size. */
export function sizeOf(text: string): number | string {
  const [, value, unit = ""] = /^([0-9.]+) ?([kmgt]?)i?b?$/i.exec(text.trim()) ?? [];
  const bytes = Math.trunc(Number(value) * 1024 ** UNITS.indexOf(unit.toLowerCase()));
  return Number.isNaN(bytes) ? text.trim() : bytes;
}

const size = (name: string) =>
  field<string>(name, (raw) => (typeof raw === "number" ? sizeText(raw) : String(raw ?? "")), sizeOf);

const pairsOf = (raw: unknown): Pairs => Object.entries((raw ?? {}) as Record<string, string>);
const mapOf = (pairs: Pairs): Record<string, string> | undefined => {
  const named = pairs.filter(([name]) => name.trim());
  return named.length > 0 ? Object.fromEntries(named.map(([name, value]) => [name.trim(), value])) : undefined;
};

// Labels of the scheduler have fields of their own, so that users need not know their names.

const GLOBAL = "io.rancher.scheduler.global";
const ONCE = "io.rancher.container.start_once";
const RULE = /^io\.rancher\.scheduler\.affinity:(host_label|container_label|container)(|_ne|_soft|_soft_ne)$/;

export type RuleKind = "host_label" | "container_label" | "container";
export type RuleWish = "" | "_ne" | "_soft" | "_soft_ne";
export interface Rule {
  readonly kind: RuleKind;
  readonly wish: RuleWish;
  /** `ssd=true`, or the name of a container. */
  readonly value: string;
}

/** The rule that no two containers of the service share a host. */
export const APART: Rule = {
  kind: "container_label",
  wish: "_ne",
  // The cluster fills in both names.
  value: "io.rancher.stack_service.name=$" + "{stack_name}/$" + "{service_name}",
};

const isOrdinary = (name: string): boolean => name !== GLOBAL && name !== ONCE && !RULE.test(name);

/** Return the config with other labels in place of those that a field is about. */
function putLabels(config: Config, isMine: (name: string) => boolean, mine: Pairs): Config {
  const others = pairsOf(config["labels"]).filter(([name]) => !isMine(name));
  return put(config, "labels", mapOf([...others, ...mine]));
}

const labelFlag = (label: string): Codec<boolean> => ({
  read: (config) => pairsOf(config["labels"]).some(([name, value]) => name === label && value.toLowerCase() === "true"),
  write: (config, value) => putLabels(config, (name) => name === label, value ? [[label, "true"]] : []),
});

const rules: Codec<readonly Rule[]> = {
  read: (config) =>
    pairsOf(config["labels"]).flatMap(([name, text]) => {
      const [, kind, wish] = RULE.exec(name) ?? [];
      const values = text.split(",").map((each) => each.trim());
      return kind ? values.filter(Boolean).map((value) => ({ kind, wish, value }) as Rule) : [];
    }),
  write: (config, value) => {
    const texts = new Map<string, string[]>();
    for (const rule of value.filter((each) => each.value.trim())) {
      const name = `io.rancher.scheduler.affinity:${rule.kind}${rule.wish}`;
      texts.set(name, [...(texts.get(name) ?? []), rule.value.trim()]);
    }
    const mine = [...texts].map(([name, values]) => [name, values.join(",")] as const);
    return putLabels(config, (name) => RULE.test(name), mine);
  },
};

/** A health check; times in milliseconds, as in compose files.  Without a port there is none. */
export interface Health {
  readonly port: string;
  /** `/ping`, or a complete request line. */
  readonly request: string;
  readonly interval: string;
  readonly responseTimeout: string;
  readonly healthyThreshold: string;
  readonly unhealthyThreshold: string;
  readonly initializingTimeout: string;
  readonly strategy: string;
  readonly quorum: string;
}

const HEALTH: { readonly [K in keyof Health]: Codec<string> } = {
  port: number("port"),
  request: field(
    "requestLine",
    (raw) => /^GET (\/\S*) HTTP\/1\.0$/.exec(String(raw ?? ""))?.[1] ?? String(raw ?? ""),
    (value) => (value.trim().startsWith("/") ? `GET ${value.trim()} HTTP/1.0` : value.trim()),
  ),
  interval: number("interval"),
  responseTimeout: number("responseTimeout"),
  healthyThreshold: number("healthyThreshold"),
  unhealthyThreshold: number("unhealthyThreshold"),
  initializingTimeout: number("initializingTimeout"),
  strategy: text("strategy"),
  quorum: field(
    "recreateOnQuorumStrategyConfig",
    (raw) => String((raw as { quorum?: number } | undefined)?.quorum ?? ""),
    (value) => (value ? { quorum: numberOf()(value) } : undefined),
  ),
};

const health: Codec<Health> = {
  read: (config) => readAll(HEALTH, (config["healthCheck"] ?? {}) as Config),
  write: (config, value) => {
    const known = (config["healthCheck"] ?? {}) as Config;
    return put(config, "healthCheck", value.port ? writeAll(HEALTH, known, value) : undefined);
  },
};

const log = { driver: text("driver"), options: field<Pairs>("config", pairsOf, mapOf) };
const logging: Codec<{ readonly driver: string; readonly options: Pairs }> = {
  read: (config) => readAll(log, (config["logConfig"] ?? {}) as Config),
  write: (config, value) => {
    const made = writeAll(log, (config["logConfig"] ?? {}) as Config, value);
    return put(config, "logConfig", value.driver || value.options.length > 0 ? made : undefined);
  },
};

// Variables that stand for a secret have a field of their own, so that users need not know how to refer to one.

const referenceTo = (secret: string): string => `$\{secret:${secret}}`;
const referencesOf = (config: Config): readonly string[] => (config["secretReferences"] ?? []) as string[];

/** Return the variables whose whole value is a secret, or all the others. */
const variablesOf = (config: Config, ofSecrets: boolean): Pairs =>
  pairsOf(config["environment"]).filter(
    ([, text]) => referencesOf(config).includes(secretOf(text) ?? "") === ofSecrets,
  );

const environment: Codec<Pairs> = {
  read: (config) => variablesOf(config, false),
  write: (config, value) => put(config, "environment", mapOf([...variablesOf(config, true), ...value])),
};

/** Each variable with the name of its secret. */
const secretVariables: Codec<Pairs> = {
  read: (config) => variablesOf(config, true).map(([name, text]) => [name, secretOf(text) ?? ""]),
  write: (config, value) => {
    const mine = value.map(([name, secret]) => [name, referenceTo(secret)] as const);
    const made = put(config, "environment", mapOf([...variablesOf(config, false), ...mine]));
    const isTakenOut = (secret: string) =>
      JSON.stringify(config).includes(referenceTo(secret)) && !JSON.stringify(made).includes(referenceTo(secret));
    const kept = referencesOf(config).filter((secret) => !isTakenOut(secret));
    return put(made, "secretReferences", [...new Set([...kept, ...value.map(([, secret]) => secret)])]);
  },
};

const mountsOf = (config: Config): readonly SecretMount[] => (config["secrets"] ?? []) as SecretMount[];
/** The other kinds are what compose has sent from a project's folder. */
const isFile = (mount: SecretMount): boolean => (mount.kind ?? "file") === "file";

/** Each path with the name of its secret.  A file keeps its owner and its mode if either of both changes. */
const secretFiles: Codec<Pairs> = {
  read: (config) =>
    mountsOf(config)
      .filter(isFile)
      .map((mount) => [mount.target, mount.name]),
  write: (config, value) => {
    const files = mountsOf(config).filter(isFile);
    const mine = value.map(([path, name]) => {
      const old = files.find((each) => each.target === path.trim()) ?? files.find((each) => each.name === name);
      return { ...old, name, target: path.trim() };
    });
    return put(config, "secrets", [...mountsOf(config).filter((each) => !isFile(each)), ...mine]);
  },
};

const CODECS = {
  image: field<string>(
    "imageUuid",
    (raw) => String(raw ?? "").replace(/^docker:/, ""),
    (value) => (value.trim() ? `docker:${pastedImage(value)}` : undefined),
  ),
  ports: list("ports"),
  command: words("command"),
  entryPoint: words("entryPoint"),
  workingDir: text("workingDir"),
  user: text("user"),
  tty: flag("tty"),
  stdinOpen: flag("stdinOpen"),
  runsOnce: labelFlag(ONCE),
  environment,
  secretVariables,
  secretFiles,
  dataVolumes: list("dataVolumes"),
  dataVolumesFromLaunchConfigs: list("dataVolumesFromLaunchConfigs"),
  volumeDriver: text("volumeDriver"),
  networkMode: text("networkMode"),
  networkLaunchConfig: text("networkLaunchConfig"),
  hostname: text("hostname"),
  domainName: text("domainName"),
  dns: list("dns"),
  dnsSearch: list("dnsSearch"),
  extraHosts: list("extraHosts"),
  publishAllPorts: flag("publishAllPorts"),
  privileged: flag("privileged"),
  readOnly: flag("readOnly"),
  pidMode: text("pidMode"),
  capAdd: list("capAdd"),
  capDrop: list("capDrop"),
  devices: list("devices"),
  securityOpt: list("securityOpt"),
  memory: size("memory"),
  memorySwap: size("memorySwap"),
  memoryReservation: size("memoryReservation"),
  milliCpuReservation: number("milliCpuReservation", 1000),
  cpuShares: number("cpuShares"),
  cpuSet: text("cpuSet"),
  health,
  logging,
  isGlobal: labelFlag(GLOBAL),
  rules,
  requestedHostId: text("requestedHostId"),
  labels: {
    read: (config) => pairsOf(config["labels"]).filter(([name]) => isOrdinary(name)),
    write: (config, value) => putLabels(config, isOrdinary, value),
  } as Codec<Pairs>,
};

type Values<C> = { readonly [K in keyof C]: C[K] extends Codec<infer T> ? T : never };
export type LaunchForm = Values<typeof CODECS>;
/** What a person has changed, and nothing else: this is what a draft keeps. */
export type Changes = { readonly [K in keyof LaunchForm]?: LaunchForm[K] };

interface AnyCodec {
  readonly read: (config: Config) => unknown;
  readonly write: (config: Config, value: never) => Config;
}
type AnyCodecs = Readonly<Record<string, AnyCodec>>;

function readAll<C extends AnyCodecs>(codecs: C, config: Config): Values<C> {
  const entries = Object.entries(codecs).map(([name, codec]) => [name, codec.read(config)]);
  return Object.fromEntries(entries) as Values<C>;
}

function writeAll<C extends AnyCodecs>(codecs: C, config: Config, values: Partial<Values<C>>): Config {
  let made = config;
  for (const [name, codec] of Object.entries(codecs)) {
    const value = (values as Record<string, unknown>)[name];
    const isChanged = value !== undefined && !isSame(value, codec.read(config));
    if (isChanged) made = codec.write(made, value as never);
  }
  return made;
}

export { isSame };

/** Return what the form shows of a launchConfig. */
export const formOf = (config: Config, changes: Changes = {}): LaunchForm =>
  ({ ...readAll(CODECS, config), ...changes }) as LaunchForm;

/** Return the launchConfig with the changes. */
export const configOf = (config: Config, changes: Changes): Config => writeAll(CODECS, config, changes);

/** Return the changes that do to `current` what `changes` did to `first`, and undo nothing else. */
export function rebased(first: Config, changes: Changes, current: Config): Changes {
  const form = merged(formOf(first), formOf(first, changes), formOf(current));
  return Object.fromEntries(Object.entries(form).filter(([name]) => name in changes));
}
