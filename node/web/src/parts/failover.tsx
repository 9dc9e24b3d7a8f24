/** Starts a stack on the host of its standby copy: without a loss while its own host is up, else from the last copy. */
import { useState } from "preact/hooks";
import { post } from "../api/client.ts";
import { failOver, followMove } from "../api/data-tasks.ts";
import { isAway } from "../api/hosts.ts";
import type { Standby } from "../api/types.ts";
import { clock, listUrl, store } from "../context.ts";
import { holdPage } from "../router.ts";
import { common } from "../words/common.ts";
import { formatAgo, formatTime, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Ask } from "./dialog.tsx";
import { Facts } from "./facts.tsx";
import { hostName } from "./host-name.ts";
import { Flag } from "./inputs.tsx";
import { type Loaded, useLoaded, useTurn } from "./loaded.ts";
import { Message } from "./message.tsx";
import { type RemedyProps, remedyLabel } from "./remedy.tsx";
import { listVolumes, type MovePlan } from "./volume-move.tsx";

export const failoverWords = speak(
  {
    verb: "Fail over",
    noCopy: "This stack has no standby copy yet.",
    from: "Data on",
    to: "Copy on",
    copied: "Last copy",
    volumes: "Volumes",
    lacking: "Not in the copy",
    isLossless: (host: string) =>
      `The containers stop, the last changes are sent, and they start on ${host}. Nothing is lost.`,
    loses: (host: string, age: string) => `It starts on ${host} from the copy of ${age}. Later writes are lost.`,
    cutOff: (host: string) => `If ${host} may only be cut off, turn it off first: clients may still reach it.`,
    wait: "If it is only restarting, wait: that loses nothing.",
    obstacle: "It will not start yet:",
    useCopy: "Use the last copy all the same",
    without: (names: string) => `Start without ${names}`,
    withoutHint:
      "Its services need this data, and it is not in the copy. A rescue of the host restores it from backups.",
    noSnapshots: "One of the two pools takes no snapshots.",
  },
  {
    verb: "故障转移",
    noCopy: "此应用栈还没有备用副本。",
    from: "数据所在主机",
    to: "副本所在主机",
    copied: "最近的副本",
    volumes: "卷",
    lacking: "不在副本中",
    isLossless: (host: string) => `容器将停止，发送最后的更改，然后在 ${host} 上启动。不会丢失数据。`,
    loses: (host: string, age: string) => `它将在 ${host} 上从 ${age} 的副本启动。之后写入的数据会丢失。`,
    cutOff: (host: string) => `如果 ${host} 可能只是网络中断，请先将其关机：客户端可能仍能访问它。`,
    wait: "如果它只是在重启，请等待：这样不会丢失数据。",
    obstacle: "它暂时还无法启动：",
    useCopy: "仍然使用最近的副本",
    without: (names: string) => `在没有 ${names} 的情况下启动`,
    withoutHint: "其服务需要这些数据，但副本中没有。抢救主机可以从备份恢复它们。",
    noSnapshots: "两个存储池中有一个不支持快照。",
  },
);
const words = failoverWords;

const EVERY = 3000;

/** `9 Jan 2027, 12:00:00 (5 min ago)`. */
export const formatAge = (at: number): string =>
  `${formatTime(at)} (${formatAgo(at, Math.max(clock.value, at + 1000))})`;

/** Ask for the standbys of the open environment.  The cluster tells no changes of them. */
export const useStandbys = (versions: readonly unknown[] = []): Loaded<{ data: Standby[] }> =>
  useLoaded(`${listUrl("standbys")}?limit=-1`, [useTurn(EVERY), ...versions]);

export function StandbyFacts({ standby }: { standby: Standby }) {
  return (
    <Facts
      facts={[
        [words.from, standby.hostId && hostName(standby.hostId)],
        [words.to, standby.copyHostId && hostName(standby.copyHostId)],
        [words.copied, standby.copiedTS && formatAge(standby.copiedTS)],
        [words.volumes, listVolumes(standby.volumes)],
        [words.lacking, listVolumes(standby.lacking)],
      ]}
    />
  );
}

/** Plan the move of a stack whose host is up; `why` says why there is none. */
function useMove(standby: Standby | undefined) {
  const source = standby?.copyHostId && !standby.isHostDown ? store.value?.row("hosts", standby.hostId) : undefined;
  const hostId = standby?.copyHostId;
  const { value, error } = useLoaded<MovePlan>(source?.actions["planvolumemoves"], [hostId, source], (url) =>
    post(url, { hostId, volumes: standby?.volumes.slice(0, 1) }),
  );
  const plan = value?.moves[0];
  const why = plan ? (plan.why ?? (plan.bySnapshots ? null : words.noSnapshots)) : (error?.message ?? common.loading);
  const start = () => post(source?.actions["movevolumes"] ?? "", { hostId, volumes: plan?.volumes });
  return { why, isRefused: why !== null && (value ?? error) !== null, isSilent: !!source && isAway(source), start };
}

export function FailOver({ remedy, onClose }: RemedyProps) {
  const { value, error } = useStandbys();
  const standby = value?.data.find((each) => each.environmentId === remedy.resourceId && each.copyHostId);
  const move = useMove(standby);
  const [isForced, setForced] = useState(false);
  const isLossy = !!standby?.isHostDown || isForced;
  const needed = listVolumes(standby?.needed ?? []);
  const takeOver = async () => {
    if (!standby) return;
    if (isLossy) return failOver(standby, isForced);
    await move.start();
    await followMove(standby);
  };
  const act = () => holdPage(takeOver);
  const missing = value ? words.noCopy : common.loading;
  const why = !standby ? missing : !isLossy ? move.why : needed && !isForced ? words.withoutHint : null;
  return (
    <Ask title={remedyLabel(remedy)} verb={words.verb} onClose={onClose} act={act} why={why} isBad={isLossy} isWide>
      <Problem error={error} />
      {standby ? <StandbyFacts standby={standby} /> : !error && <p class="soft">{missing}</p>}
      {standby && isLossy && <Loss standby={standby} />}
      {standby && !isLossy && !move.why && <p>{words.isLossless(hostName(standby.copyHostId))}</p>}
      {standby && !isLossy && move.isRefused && <Problem error={new Error(move.why ?? "")} />}
      {standby && (standby.isHostDown ? needed : move.isRefused || isForced || move.isSilent) && (
        <Flag
          label={needed ? words.without(needed) : words.useCopy}
          hint={needed ? words.withoutHint : undefined}
          value={isForced}
          onChange={setForced}
        />
      )}
    </Ask>
  );
}

function Loss({ standby }: { standby: Standby }) {
  return (
    <>
      <p class="problem">{words.loses(hostName(standby.copyHostId), formatAge(standby.copiedTS ?? 0))}</p>
      {standby.isHostDown && <p>{`${words.wait} ${words.cutOff(hostName(standby.hostId))}`}</p>}
      {standby.obstacle && (
        <p class="note">
          {words.obstacle} <Message text={standby.obstacle} />
        </p>
      )}
    </>
  );
}
