/** Restores and moves of volumes that a dialog follows to their end, because its next step depends on them. */
import { listUrl } from "../context.ts";
import { get, post } from "./client.ts";
import type { Host, Standby, VolumeTask } from "./types.ts";

const EVERY = 1000;

/** One backup of one volume, as a `snapshotList` has it. */
export type Snapshot = Readonly<
  Record<"id" | "host" | "mode" | "environment" | "volume" | "backup", string> & { time: number; isTorn: boolean }
>;

/** An entry of a host's `volumeMoves`. */
export interface Move {
  readonly uuid: string;
  readonly toHostId: string;
  readonly volumes: readonly string[];
  readonly step: "waiting" | "copying" | "stopping" | "done" | "failed";
  readonly sentBytes: number;
  readonly error: string | null;
}

async function poll<T>(ask: () => Promise<T>, hasEnded: (answer: T) => boolean): Promise<T> {
  for (;;) {
    const answer = await ask();
    if (hasEnded(answer)) return answer;
    await new Promise((resolve) => setTimeout(resolve, EVERY));
  }
}

/** Restore snapshots, whose ids are given by volume, on a host.  Throws if that fails. */
export async function restore(hostId: string, snapshots: Record<string, string>, more: object = {}): Promise<void> {
  const task = { operation: "restore", hostId, volumes: Object.keys(snapshots), snapshots, ...more };
  const { id } = await post<VolumeTask>(listUrl("volumetasks"), task);
  const ended = await poll(
    () => get<VolumeTask>(listUrl(`volumetasks/${id}`)),
    (row) => row.transitioning !== "yes",
  );
  if (ended.state === "error") throw new Error(ended.transitioningMessage ?? ended.state);
}

/** Wait for the latest move of a standby's volumes away from its primary.  Throws if that fails. */
export async function followMove({ hostId, volumes }: Standby): Promise<void> {
  const latest = async () => {
    const moves = (await get<Host>(listUrl(`hosts/${hostId}`))).volumeMoves as readonly Move[];
    return moves.findLast((move) => move.volumes.some((name) => volumes.includes(name)));
  };
  const ended = await poll(latest, (move) => !move || move.step === "done" || move.step === "failed");
  if (ended?.step === "failed") throw new Error(ended.error ?? ended.step);
}

/** Start a stack from its standby copy, which gives up the later writes.  Throws if that fails. */
export async function failOver(standby: Standby, force = false): Promise<void> {
  await post(standby.actions["failover"] ?? "", { loseAfter: standby.copiedTS, force });
  await followMove(standby);
}
