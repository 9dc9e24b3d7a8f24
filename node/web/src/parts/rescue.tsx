/** Gives up a dead host, and brings its data back from standby copies and backups, as the cluster plans it. */
import { useState } from "preact/hooks";
import { ApiError, get, post, remove } from "../api/client.ts";
import { failOver, restore, type Snapshot } from "../api/data-tasks.ts";
import { isAway, nameOf } from "../api/hosts.ts";
import type { Host, RescuePlan, Standby } from "../api/types.ts";
import { listUrl, store } from "../context.ts";
import { holdPage } from "../router.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Ask } from "./dialog.tsx";
import { failoverWords, formatAge } from "./failover.tsx";
import { hostName } from "./host-name.ts";
import { Choice, Flag } from "./inputs.tsx";
import { useLoaded } from "./loaded.ts";
import { Message } from "./message.tsx";
import { type RemedyProps, remedyLabel } from "./remedy.tsx";

const words = speak(
  {
    verb: "Rescue",
    says: (host: string) => `Only if ${host} is lost for good. If it is only restarting, wait: that loses nothing.`,
    target: "Restore its backups on",
    noTarget: "No other host is active. Add one first.",
    fromCopy: (stack: string, host: string, age: string) =>
      `${stack} starts on ${host} from its standby copy of ${age}`,
    fromBackup: (volume: string, host: string, age: string) => `${volume} comes to ${host} from its backup of ${age}`,
    isLive: " — taken live, so a database in it may be corrupt",
    afterwards: (host: string) =>
      `Later writes are lost. Then ${host} is removed from the cluster, with its standalone containers. Keep this page open until then.`,
    nothing: "None of its data has a standby copy or a backup that can be restored there.",
    needs: (stack: string, host: string) => `${stack} starts on ${host}, and needs more data there: choose ${host}.`,
    giveUp: "Give up the data that cannot be restored",
    giveUpHint: (names: string) => `This data is lost: ${names}. If a service uses it, that service starts empty.`,
  },
  {
    verb: "抢救",
    says: (host: string) => `仅当 ${host} 已永久丢失时使用。如果它只是在重启，请等待：这样不会丢失数据。`,
    target: "将其备份恢复到",
    noTarget: "没有其他可用的主机。请先添加一台。",
    fromCopy: (stack: string, host: string, age: string) => `${stack} 将在 ${host} 上从 ${age} 的备用副本启动`,
    fromBackup: (volume: string, host: string, age: string) => `${volume} 将从 ${age} 的备份恢复到 ${host}`,
    isLive: "——备份时容器仍在运行，其中的数据库可能已损坏",
    afterwards: (host: string) =>
      `之后写入的数据会丢失。随后 ${host} 及其独立容器将从集群中移除。完成之前请不要关闭此页面。`,
    nothing: "它的数据都没有备用副本，也没有能在该主机上恢复的备份。",
    needs: (stack: string, host: string) => `${stack} 将在 ${host} 上启动，并在那里需要更多数据：请选择 ${host}。`,
    giveUp: "放弃无法恢复的数据",
    giveUpHint: (names: string) => `这些数据将丢失：${names}。如有服务使用它们，该服务将以空数据启动。`,
  },
);

interface Plan extends Pick<RescuePlan, "lost" | "warnings"> {
  readonly snapshots: readonly Snapshot[];
  readonly standbys: readonly Standby[];
}

async function planRescue(deadId: string, hostId: string): Promise<Plan> {
  const plan = await post<RescuePlan>(listUrl(`hosts/${deadId}?action=planrescue`), { hostId });
  const standbys = await Promise.all(plan.standbyIds.map((id) => get<Standby>(listUrl(`standbys/${id}`))));
  return { ...plan, snapshots: plan.snapshots as readonly Snapshot[], standbys };
}

/** A restore removes the dead host by itself. */
async function rescue(plan: Plan, deadHostId: string, hostId: string, loseData: boolean): Promise<void> {
  for (const standby of plan.standbys) await failOver(standby);
  const snapshots = Object.fromEntries(plan.snapshots.map((each) => [each.volume, each.id]));
  if (plan.snapshots.length > 0) return restore(hostId, snapshots, { deadHostId, loseData });
  const url = listUrl(`hosts/${deadHostId}`);
  const { deactivate } = (await get<Host>(url)).actions;
  if (deactivate) await post(deactivate);
  await remove(loseData ? `${url}?loseData=true` : url);
}

/** Return why a plan cannot be carried out with this target, if it cannot. */
function obstacleOf({ snapshots, standbys }: Plan, hostId: string): string | null {
  if (snapshots.length + standbys.length === 0) return words.nothing;
  const apart = standbys.find((each) => each.needed.length > 0 && each.copyHostId !== hostId);
  return apart ? words.needs(apart.name ?? "", hostName(apart.copyHostId)) : null;
}

export function Rescue({ remedy, onClose }: RemedyProps) {
  const { resourceId: deadId, resourceName: name = deadId } = remedy;
  const targets = (store.value?.rows("hosts") ?? []).filter((host) => host.state === "active" && !isAway(host));
  const [chosen, setChosen] = useState("");
  const hostId = chosen || (targets[0]?.id ?? "");
  const [failures, setFailures] = useState(0);
  // With the target as the key, the plan for one host is never shown for another.
  const { value: plan, error } = useLoaded(hostId, [failures], () => planRescue(deadId, hostId));
  const [loseData, setLoseData] = useState(false);
  const act = async () => {
    try {
      if (plan) await holdPage(() => rescue(plan, deadId, hostId, loseData));
    } catch (failure) {
      setFailures(failures + 1); // What is done already leaves the plan.
      throw failure;
    }
  };
  const obstacle = !hostId && store.value?.isLoaded("hosts") ? words.noTarget : plan && obstacleOf(plan, hostId);
  const why = obstacle ?? (!plan ? common.loading : plan.lost.length > 0 && !loseData ? words.giveUp : null);
  const options = targets.map((host) => ({ value: host.id, label: nameOf(host) }));
  return (
    <Ask title={remedyLabel(remedy)} verb={words.verb} onClose={onClose} act={act} why={why} name={name} isBad isWide>
      {(refusal) => (
        <>
          <p>{`${words.says(name)} ${failoverWords.cutOff(name)}`}</p>
          {hostId && <Choice label={words.target} value={hostId} onChange={setChosen} options={options} />}
          <Problem error={error} />
          {obstacle ? <p class="problem">{obstacle}</p> : !plan && !error && <p class="soft">{common.loading}</p>}
          {plan && !obstacle && <Steps plan={plan} dead={name} target={hostName(hostId)} />}
          {plan && !obstacle && (plan.lost.length > 0 || loseData || needsConsent(refusal)) && (
            <Flag
              label={words.giveUp}
              hint={plan.lost.length > 0 ? words.giveUpHint(plan.lost.join(", ")) : undefined}
              value={loseData}
              onChange={setLoseData}
            />
          )}
        </>
      )}
    </Ask>
  );
}

const needsConsent = (error: Error | null): boolean => error instanceof ApiError && error.field === "loseData";

function Steps({ plan, dead, target }: { plan: Plan; dead: string; target: string }) {
  return (
    <>
      <ul class="goes">
        {plan.standbys.map((each) => (
          <li key={each.id}>
            {words.fromCopy(each.name ?? "", hostName(each.copyHostId), formatAge(each.copiedTS ?? 0))}
          </li>
        ))}
        {plan.snapshots.map((each) => (
          <li key={each.volume}>
            {words.fromBackup(each.volume, target, formatAge(each.time))}
            {each.mode === "live" && <span class="bad">{words.isLive}</span>}
          </li>
        ))}
      </ul>
      {[...plan.warnings, ...plan.standbys.flatMap((each) => each.obstacle ?? [])].map((text) => (
        <p key={text} class="note">
          <Message text={text} />
        </p>
      ))}
      <p>{words.afterwards(dead)}</p>
    </>
  );
}
