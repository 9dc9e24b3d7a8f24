/** What the pages need of Kubernetes' objects, and what they make of them.  Pure. */
import type { Tone } from "../parts/state.tsx";

/** How a thing is: in the orchestrator's own word, and with its reason. */
export interface Look {
  readonly word: string;
  readonly tone: Tone;
  readonly why: string;
}

/** An object, whose fields may all be missing. */
export interface Item<Spec = object, Status = object> {
  /** Of the list that it came in. */
  readonly kind: string;
  readonly metadata: {
    readonly name: string;
    readonly namespace?: string;
    readonly uid: string;
    readonly creationTimestamp: string;
    readonly deletionTimestamp?: string;
  };
  readonly spec: Readonly<Partial<Spec>>;
  readonly status: Readonly<Partial<Status & { phase: string; conditions: readonly Condition[] }>>;
}

type Condition = { type: string; status: string; reason?: string; message?: string };
type Containers = readonly { name: string; image: string }[];
type Template = { spec: { containers: Containers } };
type Reason = { reason?: string; message?: string; exitCode?: number };
type Statuses = readonly {
  ready: boolean;
  restartCount: number;
  state: { waiting?: Reason; terminated?: Reason };
  lastState?: { terminated?: Reason };
}[];

export type Workload = Item<
  {
    replicas: number;
    completions: number;
    schedule: string;
    suspend: boolean;
    template: Template;
    jobTemplate: { spec: { template: Template } };
  },
  { readyReplicas: number; numberReady: number; desiredNumberScheduled: number; succeeded: number }
>;
export type Pod = Item<
  { nodeName: string; containers: Containers; initContainers: Containers },
  {
    reason: string;
    message: string;
    hostIP: string;
    podIP: string;
    containerStatuses: Statuses;
    initContainerStatuses: Statuses;
  }
>;
export type KubeService = Item<{
  type: string;
  clusterIP: string;
  ports: readonly { port: number; nodePort?: number; protocol: string }[];
}>;
export type Claim = Item<{ resources: { requests?: { storage?: string } } }>;
export interface KubeEvent extends Item {
  readonly type: string;
  readonly reason?: string;
  readonly message?: string;
  readonly count?: number;
  readonly lastTimestamp?: string | null;
  readonly involvedObject: { readonly kind: string; readonly name: string };
}
export interface Rule {
  readonly verbs: readonly string[];
  readonly apiGroups?: readonly string[];
  readonly resources?: readonly string[];
  readonly resourceNames?: readonly string[];
}

const GROUPS: Readonly<Record<string, string>> = {
  Deployment: "apps",
  StatefulSet: "apps",
  DaemonSet: "apps",
  Job: "batch",
  CronJob: "batch",
};
export const WORKLOADS = Object.keys(GROUPS);
const pluralOf = (kind: string): string => `${kind.toLowerCase()}s`;

/** Return the path of the objects of a kind that the pages list; without a namespace, of all. */
export function pathOf(kind: string, namespace = ""): string {
  const group = GROUPS[kind];
  return `${group ? `apis/${group}` : "api"}/v1/${namespace && `namespaces/${namespace}/`}${pluralOf(kind)}`;
}

/** Whether rules allow a verb on all objects of a kind, or on a part of them such as `/exec`. */
export function allows(rules: readonly Rule[], verb: string, kind: string, part = ""): boolean {
  const has = (names: readonly string[] | undefined, name: string) => names?.includes("*") || names?.includes(name);
  return rules.some(
    (rule) =>
      !rule.resourceNames?.length &&
      has(rule.verbs, verb) &&
      has(rule.apiGroups, GROUPS[kind] ?? "") &&
      has(rule.resources, pluralOf(kind) + part),
  );
}

export const imagesOf = ({ spec }: Workload): string =>
  (spec.template ?? spec.jobTemplate?.spec.template)?.spec.containers.map((each) => each.image).join(", ") ?? "";

export function workloadLook({ kind, spec, status }: Workload): Look {
  if (kind === "CronJob") return { word: spec.schedule ?? "", tone: spec.suspend ? "off" : "good", why: "" };
  const have = status.readyReplicas ?? status.numberReady ?? status.succeeded ?? 0;
  const wanted = spec.replicas ?? status.desiredNumberScheduled ?? spec.completions ?? 1;
  const word = `${have}/${wanted}`;
  const failure = status.conditions?.find((each) =>
    ["ReplicaFailure True", "Failed True", "Progressing False"].includes(`${each.type} ${each.status}`),
  );
  if (failure) return { word, tone: "bad", why: failure.message ?? "" };
  return { word, tone: have < wanted ? "busy" : wanted === 0 || kind === "Job" ? "off" : "good", why: "" };
}

const ON_ITS_WAY = ["ContainerCreating", "PodInitializing"];
const endOf = (end: Reason | undefined): string =>
  end ? `${end.reason ?? "Error"} (${end.exitCode}) ${end.message ?? ""}`.trim() : "";

/** How a pod is, and why it does not run. */
export function podLook({ metadata, status }: Pod): Look {
  if (metadata.deletionTimestamp) return { word: "Terminating", tone: "busy", why: "" };
  if (status.phase === "Succeeded") return { word: "Completed", tone: "off", why: "" };
  if (status.reason) return { word: status.reason, tone: "bad", why: status.message ?? "" };
  const all = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
  for (const {
    state: { waiting, terminated },
    lastState,
  } of all) {
    if (terminated?.exitCode) return { word: "Error", tone: "bad", why: endOf(terminated) };
    if (!waiting?.reason || ON_ITS_WAY.includes(waiting.reason)) continue;
    const last = waiting.reason === "CrashLoopBackOff" ? endOf(lastState?.terminated) : "";
    return { word: waiting.reason, tone: "bad", why: last || (waiting.message ?? "") };
  }
  const unmet = (type: string) => status.conditions?.find((each) => each.type === type && each.status !== "True");
  const unplaced = unmet("PodScheduled");
  if (unplaced) return { word: unplaced.reason ?? "Pending", tone: "bad", why: unplaced.message ?? "" };
  if (status.phase !== "Running")
    return { word: status.phase ?? "Pending", tone: status.phase === "Failed" ? "bad" : "busy", why: "" };
  const unready = unmet("Ready");
  return unready
    ? { word: "NotReady", tone: "busy", why: unready.message ?? "" }
    : { word: "Running", tone: "good", why: "" };
}

export const phaseLook = ({ metadata, status: { phase = "" } }: Item): Look => ({
  word: metadata.deletionTimestamp ? "Terminating" : phase,
  tone: phase === "Lost" ? "bad" : phase === "Pending" || metadata.deletionTimestamp ? "busy" : "good",
  why: "",
});
