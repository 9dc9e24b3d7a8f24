/** Moves a volume to another host: shows first what moves with it, what stops, and what would be deleted there. */

import { useState } from "preact/hooks";
import { post } from "../api/client.ts";
import { nameOf } from "../api/hosts.ts";
import type { Volume } from "../api/types.ts";
import { store } from "../context.ts";
import { common } from "../words/common.ts";
import { formatBytes, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Ask } from "./dialog.tsx";
import { Facts } from "./facts.tsx";
import { Choice } from "./inputs.tsx";
import { useLoaded } from "./loaded.ts";
import { Message } from "./message.tsx";

const words = speak(
  {
    title: (name: string) => `Move ${name}`,
    verb: "Move",
    unused: "No service or container has had it on this host.",
    volumes: "Volumes that move",
    size: "Size",
    stop: "Containers that stop",
    says: "The data is copied while the containers run. Then they stop, the rest is copied, and they start on the new host. The old copy stays.",
    taken: (names: string) => `That host has ${names} already. The move deletes that, with its data.`,
  },
  {
    title: (name: string) => `迁移 ${name}`,
    verb: "迁移",
    unused: "此主机上没有服务或容器用过它。",
    volumes: "迁移的卷",
    size: "大小",
    stop: "将停止的容器",
    says: "容器运行期间先复制数据。随后容器停止，复制剩余部分，再在新主机上启动。旧副本会保留。",
    taken: (names: string) => `该主机上已有 ${names}。迁移会将其连同数据一起删除。`,
  },
);

export interface MovePlan {
  readonly moves: readonly {
    volumes: readonly string[];
    containers: readonly string[];
    why: string | null;
    bySnapshots?: boolean;
  }[];
}

/** An anonymous volume has 64 digits. */
export const listVolumes = (names: readonly string[]): string =>
  names.map((name) => name.replace(/^([0-9a-f]{12})[0-9a-f]{52}$/, "$1")).join(", ");

const actionsOf = (volume: Volume) => store.value?.row("hosts", volume.hostId)?.actions ?? {};
export const mayMove = (volume: Volume): boolean =>
  !volume.isHostPath && !volume.copy && !!volume.externalId && "movevolumes" in actionsOf(volume);

interface Props {
  readonly volume: Volume;
  readonly name: string;
  /** Of all hosts. */
  readonly all: readonly Volume[];
  readonly onClose: () => void;
}

export function MoveVolume({ volume, name, all, onClose }: Props) {
  const others = (store.value?.rows("hosts") ?? []).filter(
    ({ id, state }) => state === "active" && id !== volume.hostId,
  );
  const [hostId, setHostId] = useState(others[0]?.id ?? "");
  const { planvolumemoves = "", movevolumes = "" } = actionsOf(volume);
  // With the host as the key, the plan for one host is never shown for another.
  const { value, error } = useLoaded<MovePlan>(hostId, [], () =>
    post(planvolumemoves, { hostId, volumes: [volume.externalId] }),
  );
  const plan = value?.moves[0];
  const on = (id: string | null) =>
    all.filter((each) => each.hostId === id && plan?.volumes.includes(each.externalId ?? ""));
  const sizes = on(volume.hostId).map((each) => each.sizeBytes ?? Number.NaN);
  const size = sizes.reduce((sum, each) => sum + each, 0);
  const taken = listVolumes(on(hostId).map((each) => each.externalId ?? ""));
  const why = plan ? plan.why : value ? words.unused : common.loading;
  const act = () => post(movevolumes, { hostId, volumes: plan?.volumes, overwrite: !!taken });
  const danger = !why && taken ? { isBad: true, name } : {};
  const options = others.map((host) => ({ value: host.id, label: nameOf(host) }));
  return (
    <Ask title={words.title(name)} verb={words.verb} onClose={onClose} act={act} why={why} {...danger} isWide>
      <Choice label={common.host} value={hostId} onChange={setHostId} options={options} />
      <Problem error={error} />
      {why && !error && (
        <p class={value ? "problem" : "soft"}>
          <Message text={why} />
        </p>
      )}
      {plan && !why && (
        <>
          <Facts
            facts={[
              [words.volumes, listVolumes(plan.volumes)],
              [words.size, !Number.isNaN(size) && formatBytes(size)],
              [words.stop, plan.containers.join(", ")],
            ]}
          />
          <p>{words.says}</p>
          {taken && <p class="problem">{words.taken(taken)}</p>}
        </>
      )}
    </Ask>
  );
}
