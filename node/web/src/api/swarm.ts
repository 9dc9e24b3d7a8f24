/** What the pages need of Docker's API of a swarm, and what they make of it.  Pure. */
import { quote } from "../launch/shell.ts";
import type { Look } from "./kubernetes.ts";

interface Port {
  readonly PublishedPort?: number;
  readonly TargetPort: number;
  readonly Protocol: string;
  readonly PublishMode: string;
}

export interface SwarmService {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: {
    readonly Name: string;
    readonly Labels?: Readonly<Record<string, string>>;
    readonly Mode: { readonly Replicated?: { readonly Replicas: number }; readonly Global?: object };
    readonly TaskTemplate: { readonly ContainerSpec?: { readonly Image: string } };
  };
  readonly Endpoint?: { readonly Ports?: readonly Port[] };
  readonly UpdateStatus?: { readonly State: string; readonly Message: string };
}

export interface Task {
  readonly ID: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly CreatedAt: string;
  readonly DesiredState: string;
  readonly Status: {
    readonly State: string;
    readonly Err?: string;
    readonly PortStatus?: { readonly Ports?: readonly Port[] };
  };
}

export interface SwarmNode {
  readonly ID: string;
  readonly Spec: { readonly Role: string; readonly Availability: string };
  readonly Description: { readonly Hostname?: string; readonly Engine?: { readonly EngineVersion?: string } };
  readonly Status: { readonly State: string; readonly Addr?: string; readonly Message?: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
}

export const stackOf = (service: SwarmService): string => service.Spec.Labels?.["com.docker.stack.namespace"] ?? "";
export const imageOf = (service: SwarmService): string =>
  service.Spec.TaskTemplate.ContainerSpec?.Image.split("@")[0] ?? "";
export const isWanted = (task: Task): boolean => task.DesiredState === "running" || task.DesiredState === "ready";
export const isRunning = (task: Task): boolean => isWanted(task) && task.Status.State === "running";

export function taskLook({ Status: { State: word, Err: why = "" } }: Task): Look {
  if (word === "running") return { word, tone: "good", why };
  if (why || ["failed", "rejected", "orphaned"].includes(word)) return { word, tone: "bad", why };
  return { word, tone: ["complete", "shutdown", "remove"].includes(word) ? "off" : "busy", why };
}

/** How a service is, by its own tasks.  While some are missing, the newest error says why: Swarm replaces a failed task. */
export function serviceLook(service: SwarmService, tasks: readonly Task[]): Look {
  const { Replicated, Global } = service.Spec.Mode;
  const isJob = !Replicated && !Global;
  const have = tasks.filter((task) => (isJob ? task.Status.State === "complete" : isRunning(task))).length;
  const wanted =
    Replicated?.Replicas ?? tasks.filter((task) => isWanted(task) || task.DesiredState === "complete").length;
  const word = `${have}/${wanted}`;
  const update = service.UpdateStatus;
  if (update?.State.endsWith("paused")) return { word, tone: "bad", why: update.Message };
  if (have >= wanted) return { word, tone: wanted === 0 || isJob ? "off" : "good", why: "" };
  const failed = tasks.filter((task) => task.Status.Err).sort((a, b) => b.CreatedAt.localeCompare(a.CreatedAt));
  const why = failed[0]?.Status.Err ?? "";
  return { word, tone: why ? "bad" : "busy", why };
}

export function nodeLook({ Spec, Status, ManagerStatus }: SwarmNode): Look {
  if (Status.State !== "ready") return { word: Status.State, tone: "bad", why: Status.Message ?? "" };
  if (ManagerStatus?.Reachability === "unreachable") return { word: "unreachable", tone: "bad", why: "" };
  return { word: Spec.Availability, tone: Spec.Availability === "active" ? "good" : "off", why: "" };
}

/** Return the published ports, each with an address where it answers: a host's port only beside a task. */
export function portsOf(service: SwarmService, tasks: readonly Task[], nodes: readonly SwarmNode[]) {
  const task = tasks.find(isRunning);
  const address = nodes.find((node) => node.ID === task?.NodeID)?.Status.Addr;
  return (service.Endpoint?.Ports ?? []).map(({ PublishedPort, TargetPort, Protocol }) => {
    const port =
      PublishedPort ?? task?.Status.PortStatus?.Ports?.find((each) => each.TargetPort === TargetPort)?.PublishedPort;
    return { address, port, target: TargetPort, protocol: Protocol };
  });
}

/** The answer to the action `clientconfig`. */
export interface ClientFiles {
  readonly name: string;
  readonly url: string;
  readonly files: Readonly<Record<string, string>>;
}

/** Return a shell script that adds the context to Docker's client, as `node swarm context` prints it. */
export function contextScript({ name, url, files }: ClientFiles): string {
  const parts = ["ca", "cert", "key"].filter((part) => files[`${part}.pem`]);
  const endpoint = [`host=${url.replace("https:", "tcp:")}`, ...parts.map((part) => `${part}=./${part}.pem`)].join();
  return [
    `(set -e; folder=$(mktemp -d); trap 'rm -r "$folder"' EXIT; cd "$folder"`,
    ...parts.map((part) => `printf %s ${quote(files[`${part}.pem`] ?? "")} > ${part}.pem`),
    `docker context create --docker ${quote(endpoint)} -- ${quote(name)})\n`,
  ].join("\n");
}
