/** What pages know of a host beyond its plain fields: how it is and why, how far its drain is, and its hardware. */
import type { Host } from "./types.ts";

const MIB = 1024 * 1024;
/** The cluster sets these labels itself. */
const FACTS = /^io\.rancher\.host\./;

export interface DrainedContainer {
  readonly id: string;
  readonly name: string;
  readonly progress: "moving" | "waiting" | "staying" | "stopped";
  readonly why: string | null;
}
export interface Drain {
  readonly state: "draining" | "drained";
  readonly deadline: number | null;
  readonly containers: readonly DrainedContainer[];
}

interface Info {
  readonly osInfo?: {
    readonly dockerVersion?: string;
    readonly kernelVersion?: string;
    readonly operatingSystem?: string;
  };
  readonly cpuInfo?: {
    readonly count?: number;
    readonly modelName?: string;
    readonly cpuCoresPercentages?: readonly number[];
  };
  readonly memoryInfo?: { readonly memTotal?: number; readonly memAvailable?: number };
  readonly diskInfo?: {
    readonly dockerStorageDriver?: string;
    readonly mountPoints?: Readonly<Record<string, { readonly total: number; readonly used: number }>>;
    readonly fileSystems?: Readonly<Record<string, { readonly capacity: number }>>;
  };
  readonly corral?: { readonly reachable?: boolean; readonly version?: string; readonly overlay?: string };
}

export const infoOf = (host: Host): Info => (host.info ?? {}) as Info;
export const drainOf = (host: Host): Drain | null => host.drain as Drain | null;
export const nameOf = (host: Host): string => host.name ?? host.hostname ?? host.id;

/** Whether nothing at all answers there. */
export const isSilent = (host: Host): boolean => infoOf(host).corral?.reachable === false;

/** Whether the host or its Docker does not answer: what is known of its load is no longer true. */
export const isAway = (host: Host): boolean => host.agentState !== null && host.agentState !== "active";

/** Return how a host is in one word, and the reason if something is wrong. */
export function standingOf(host: Host): { readonly state: string; readonly transitioningMessage: string | null } {
  const { transitioningMessage } = host;
  const drain = drainOf(host);
  // Only its daemon or its Docker may be in trouble: then its containers go on.
  if (isAway(host)) return { state: isSilent(host) ? "reconnecting" : "degraded", transitioningMessage };
  if (host.state === "inactive" && drain) return { state: drain.state, transitioningMessage };
  return { state: host.state === "active" && transitioningMessage ? "degraded" : host.state, transitioningMessage };
}

/** Return the labels that people have set. */
export const labelsOf = (host: Host): readonly (readonly [string, string])[] =>
  Object.entries(host.labels).filter(([name]) => !FACTS.test(name));

export interface Use {
  readonly used: number | null;
  readonly total: number | null;
}

/** Processors: how many are there, and how many are busy. */
export function processorsOf(host: Host): Use {
  const { count = null, cpuCoresPercentages: cores = [] } = infoOf(host).cpuInfo ?? {};
  const busy = cores.reduce((sum, each) => sum + each, 0) / 100;
  return { total: count, used: cores.length && !isAway(host) ? busy : null };
}

/** Memory in bytes. */
export function memoryOf(host: Host): Use {
  const { memTotal, memAvailable } = infoOf(host).memoryInfo ?? {};
  if (memTotal === undefined) return { used: null, total: null };
  const isKnown = memAvailable !== undefined && !isAway(host);
  return { used: isKnown ? (memTotal - memAvailable) * MIB : null, total: memTotal * MIB };
}

/** All disks together, in bytes. */
export function disksOf(host: Host): Use {
  const { mountPoints = {}, fileSystems = {} } = infoOf(host).diskInfo ?? {};
  const capacity = Object.values(fileSystems).reduce((sum, each) => sum + each.capacity, 0);
  const used = Object.values(mountPoints).reduce((sum, each) => sum + each.used, 0);
  const isKnown = Object.keys(mountPoints).length > 0 && !isAway(host);
  return { used: isKnown ? used * MIB : null, total: capacity ? capacity * MIB : null };
}

/** `Docker version 1.10.3, build 20f81dd` → `1.10.3`. */
export const dockerOf = (host: Host): string =>
  (infoOf(host).osInfo?.dockerVersion ?? "").replace(/^Docker version /, "").replace(/,.*/, "");
