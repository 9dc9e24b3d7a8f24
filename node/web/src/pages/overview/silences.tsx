/** The receivers and silences that concern the open environment, and how alerts are silenced. */
import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import type { AlertReceiver, AlertSilence, Problem } from "../../api/types.ts";
import { clock, isAdmin, listUrl, projectId, projects, schemas } from "../../context.ts";
import { Ask } from "../../parts/dialog.tsx";
import { TextField } from "../../parts/form.tsx";
import { Choice } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { count, speak } from "../../words/index.ts";

export const alertWords = speak(
  {
    silence: "Silence",
    silenceAll: "Silence all",
    why: "No alerts are sent for it meanwhile. It stays in the list.",
    all: "All problems",
    duration: "Duration",
    hours: (n: number) => (n < 24 ? count(n, "hour") : count(n / 24, "day")),
    reason: "Reason",
    scope: "Scope",
    cluster: "Whole cluster",
    environment: "This environment",
  },
  {
    silence: "静默",
    silenceAll: "全部静默",
    why: "在此期间不再为它发送告警，但它仍会留在列表中。",
    all: "所有问题",
    duration: "时长",
    hours: (n: number) => (n < 24 ? `${n} 小时` : `${n / 24} 天`),
    reason: "原因",
    scope: "范围",
    cluster: "整个集群",
    environment: "此环境",
  },
);
const words = alertWords;

const HOURS = [1, 4, 12, 24, 7 * 24];

export interface Alerting {
  /** Null until they have come. */
  readonly receivers: readonly AlertReceiver[] | null;
  /** The cluster has a receiver, which only administrators see. */
  readonly hasHiddenReceiver: boolean;
  readonly silences: readonly AlertSilence[];
  readonly error: Error | null;
  /** Owners and administrators may. */
  readonly mayChange: boolean;
  readonly reload: () => void;
}

/** Return the URL of the cluster's list, or of the open environment's. */
export const alertsUrl = (list: string, isOfCluster: boolean): string => (isOfCluster ? `/v1/${list}` : listUrl(list));

export function useAlerting(): Alerting {
  const [turn, setTurn] = useState(0);
  const useRows = <T extends AlertReceiver | AlertSilence>(list: string) => {
    const path = schemas.value ? `${alertsUrl(list, isAdmin())}?limit=-1` : undefined;
    const { value, error } = useLoaded<{ data: T[] }>(path, [clock.value, turn]);
    const rows = value?.data.filter((row) => row.state === "active" && [null, projectId.value].includes(row.accountId));
    return { rows, error };
  };
  const receivers = useRows<AlertReceiver>("alertreceivers");
  const silences = useRows<AlertSilence>("alertsilences");
  const project = projects.value?.find((each) => each.id === projectId.value);
  return {
    receivers: receivers.rows ?? null,
    hasHiddenReceiver: !isAdmin() && !!project?.hasClusterReceiver,
    silences: silences.rows ?? [],
    error: receivers.error ?? silences.error,
    mayChange: isAdmin() || !!project?.actions["setmembers"],
    reload: () => setTurn((known) => known + 1),
  };
}

/** Return when the last silence ends that holds for a problem; 0 without any. */
export function silencedUntil(row: Problem, silences: readonly AlertSilence[]): number {
  const holds = ({ problem, accountId }: AlertSilence) =>
    problem ? problem === row.id : accountId === null || accountId === row.accountId;
  return Math.max(0, ...silences.filter(holds).map((each) => each.untilTS ?? 0));
}

/** Only administrators have the choice. */
export function Scope({ isOfCluster, onChange }: { isOfCluster: boolean; onChange: (isOfCluster: boolean) => void }) {
  if (!isAdmin()) return null;
  const options = (["cluster", "environment"] as const).map((value) => ({ value, label: words[value] }));
  const value = isOfCluster ? "cluster" : "environment";
  return (
    <Choice label={words.scope} value={value} options={options} onChange={(next) => onChange(next === "cluster")} />
  );
}

/** Silence one problem with all that it causes, or without one, all. */
export function Silence({ problem, onClose }: { problem?: Problem; onClose: () => void }) {
  const [hours, setHours] = useState("1");
  const [description, setDescription] = useState("");
  const [isOfCluster, setOfCluster] = useState(isAdmin() && problem?.accountId === null);
  const act = () =>
    post(alertsUrl("alertsilences", isOfCluster), { problem: problem?.id, seconds: Number(hours) * 3600, description });
  const options = HOURS.map((n) => ({ value: String(n), label: words.hours(n) }));
  return (
    <Ask title={problem ? words.silence : words.silenceAll} verb={words.silence} act={act} onClose={onClose}>
      {problem ? (
        <div>
          <h3>
            <Message text={problem.what} />
          </h3>
          <p class="soft">{words.why}</p>
        </div>
      ) : (
        <Scope isOfCluster={isOfCluster} onChange={setOfCluster} />
      )}
      <Choice label={words.duration} value={hours} options={options} onChange={setHours} />
      <TextField label={words.reason} value={description} onChange={setDescription} />
    </Ask>
  );
}
