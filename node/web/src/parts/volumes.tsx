/** A list of volumes, of an environment or of a host, with the containers that use them. */
import type { ComponentChildren } from "preact";
import { nameOf as hostNameOf } from "../api/hosts.ts";
import type { Mount, Volume } from "../api/types.ts";
import { clock, inEnvironment, listUrl, store } from "../context.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { useLoaded } from "./loaded.ts";
import { State } from "./state.tsx";
import { type Column, Table } from "./table.tsx";

const words = speak(
  {
    anonymous: "without a name",
    folder: "folder of the host",
    kind: "Kind",
    none: "No volumes yet",
    noneWhy: "Containers that name volumes make them.",
    readOnly: "read-only",
    used: "Used by",
    volume: "volume",
    volumes: "Volumes",
  },
  {
    anonymous: "未命名",
    folder: "主机目录",
    kind: "类型",
    none: "还没有卷",
    noneWhy: "卷由声明它的容器创建。",
    readOnly: "只读",
    used: "使用者",
    volume: "卷",
    volumes: "卷",
  },
);

/** A volume with its mounts; it is on one host, and so are all containers that use it. */
interface Used {
  readonly volume: Volume;
  readonly mounts: readonly Mount[];
  readonly hostId: string | null;
}

const nameOf = ({ volume }: Used): string => volume.name ?? "";
const hostOf = ({ hostId }: Used): string => {
  const host = store.value?.row("hosts", hostId);
  return host ? hostNameOf(host) : "";
};
const kindOf = ({ volume }: Used): string =>
  volume.isHostPath ? words.folder : volume.driver === "local" ? words.volume : volume.driver;
const containerName = (mount: Mount): string =>
  store.value?.row("containers", mount.instanceId)?.name ?? mount.instanceId ?? "";

function columnsOf(isOfHost: boolean): readonly Column<Used>[] {
  return [
    {
      id: "name",
      head: common.name,
      class: "main",
      by: nameOf,
      cell: (row) => row.volume.name ?? <span class="soft">{words.anonymous}</span>,
    },
    { id: "state", head: common.state, by: (row) => row.volume.state, cell: (row) => <State row={row.volume} /> },
    { id: "kind", head: words.kind, by: kindOf, cell: kindOf },
    ...(isOfHost
      ? []
      : [
          {
            id: "host",
            head: common.host,
            by: hostOf,
            cell: (row: Used) => row.hostId && <a href={inEnvironment(`infra/hosts/${row.hostId}`)}>{hostOf(row)}</a>,
          },
        ]),
    { id: "used", head: words.used, by: (row) => row.mounts.length, cell: (row) => <Users mounts={row.mounts} /> },
  ];
}

function Users({ mounts }: { mounts: readonly Mount[] }) {
  return (
    <ul class="users">
      {mounts.map((mount) => (
        <li key={mount.id}>
          <a href={inEnvironment(`infra/containers/${mount.instanceId}`)}>{containerName(mount)}</a>{" "}
          <code class="soft">{mount.path}</code>
          {mount.permissions === "ro" && <span class="soft"> {words.readOnly}</span>}
        </li>
      ))}
    </ul>
  );
}

function join(volumes: readonly Volume[], mounts: readonly Mount[]): readonly Used[] {
  const users = Map.groupBy(mounts, (mount) => mount.volumeId);
  return volumes.map((volume) => {
    const used = users.get(volume.id) ?? [];
    const hostId = store.value?.row("containers", used[0]?.instanceId)?.hostId ?? null;
    return { volume, mounts: used, hostId };
  });
}

export function Volumes({ hostId, tools }: { hostId?: string; tools?: ComponentChildren }) {
  // The cluster tells no changes of volumes; they come and go with containers.
  const versions = [store.value?.rows("containers"), clock.value];
  const volumes = useLoaded<{ data: Volume[] }>(`${listUrl("volumes")}?limit=-1`, versions);
  const mounts = useLoaded<{ data: Mount[] }>(`${listUrl("mounts")}?limit=-1`, versions);
  const rows = join(volumes.value?.data ?? [], mounts.value?.data ?? []);
  return (
    <>
      <Problem error={volumes.error ?? mounts.error} />
      <Table
        label={words.volumes}
        name={hostId ? "volumes-" : ""}
        rows={hostId ? rows.filter((row) => row.hostId === hostId) : rows}
        isLoaded={(volumes.value ?? volumes.error) !== null}
        columns={columnsOf(hostId !== undefined)}
        keyOf={(row) => row.volume.id}
        textOf={(row) => [nameOf(row), hostOf(row), kindOf(row), ...row.mounts.map(containerName)].join("\n")}
        tools={tools}
        empty={
          <div class="empty">
            <h2>{words.none}</h2>
            <p>{words.noneWhy}</p>
          </div>
        }
      />
    </>
  );
}

export const volumesTitle = (): string => words.volumes;
