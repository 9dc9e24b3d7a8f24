/** A list of volumes, of an environment, a host or a service, with their sizes and users; they are backed up, restored, moved and deleted here. */

import { HardDrive } from "lucide";
import { useState } from "preact/hooks";
import { ApiError, post } from "../api/client.ts";
import { nameOf as hostNameOf, isAway } from "../api/hosts.ts";
import type { Host, Mount, Volume } from "../api/types.ts";
import { clock, inEnvironment, listUrl, mayCreate, store } from "../context.ts";
import { common } from "../words/common.ts";
import { count, formatAgo, formatBytes, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { useRepositories } from "./backup-repository.tsx";
import { BackupSettings } from "./backup-schedule.tsx";
import { Ask } from "./dialog.tsx";
import { Choice, Flag } from "./inputs.tsx";
import { useLoaded } from "./loaded.ts";
import { Empty } from "./page.tsx";
import { openRemedy } from "./remedy.tsx";
import { type RowItem, RowMenu } from "./row-menu.tsx";
import { State, type Stateful, wordOf } from "./state.tsx";
import { type Column, Table } from "./table.tsx";
import { VolumeBackups } from "./volume-backups.tsx";
import { MoveVolume, mayMove } from "./volume-move.tsx";
import { RenameVolume, renameWords } from "./volume-rename.tsx";
import { VolumeTasks } from "./volume-tasks.tsx";

const words = speak(
  {
    anonymous: "anonymous",
    backUp: "Back up now",
    restore: "Restore",
    backups: "Backups",
    lastBackup: "Last backup",
    noBackup: "none",
    move: "Move to host",
    bind: "Use the copy on",
    bindTitle: (name: string) => `Which copy of ${name} do containers use?`,
    bindVerb: "Use this copy",
    bindSays: "Nothing is copied or deleted. A copy that containers have used so far is released.",
    empty: "Start without data on this host",
    hasCopy: (host: string) => `${host} (has a copy)`,
    inDocker: (name: string) => `in Docker: ${name}`,
    released: "released",
    unbound: "waits for a choice",
    copies: (hosts: string) => (hosts ? `copies on ${hosts}` : "no copy found"),
    incomplete: "incomplete copy",
    outdated: "outdated copy",
    deleteTitle: (n: number) => `Delete ${count(n, "volume")}?`,
    deleteSays: "Nothing uses this data. It cannot be brought back.",
    folder: "bind mount",
    folderStays: "its files stay; the cluster only forgets where they are",
    forRollback: "for a rollback",
    kind: "Kind",
    none: "No volumes yet",
    noneWhy: "A volume is created when a container first mounts it.",
    prune: "Delete unused",
    readOnly: "read-only",
    size: "Size",
    used: "Used by",
    volume: "volume",
    volumes: "Volumes",
  },
  {
    anonymous: "未命名",
    backUp: "立即备份",
    restore: "恢复",
    backups: "备份",
    lastBackup: "上次备份",
    noBackup: "无",
    move: "迁移到主机",
    bind: "使用指定主机上的副本",
    bindTitle: (name: string) => `容器使用 ${name} 的哪个副本？`,
    bindVerb: "使用此副本",
    bindSays: "不会复制或删除任何数据。容器此前使用的副本将被释放。",
    empty: "在此主机上以空数据启动",
    hasCopy: (host: string) => `${host}（有副本）`,
    inDocker: (name: string) => `Docker 中的名称：${name}`,
    released: "已释放",
    unbound: "等待选择",
    copies: (hosts: string) => (hosts ? `副本位于 ${hosts}` : "未找到副本"),
    incomplete: "不完整的副本",
    outdated: "过期的副本",
    deleteTitle: (n: number) => `删除 ${n} 个卷？`,
    deleteSays: "这些数据没有使用者。删除后无法恢复。",
    folder: "主机目录",
    folderStays: "文件会保留，集群只是不再记录其位置",
    forRollback: "用于回滚",
    kind: "类型",
    none: "还没有卷",
    noneWhy: "卷由声明它的容器创建。",
    prune: "删除未使用的卷",
    readOnly: "只读",
    size: "大小",
    used: "使用者",
    volume: "卷",
    volumes: "卷",
  },
);

/** A volume with its mounts; it is on one host, and so are all containers that use it. */
interface Used {
  readonly volume: Volume;
  readonly mounts: readonly Mount[];
}

interface User {
  readonly kind: "service" | "container";
  readonly id: string;
  readonly name: string;
  readonly forRollback: boolean;
}

/** People know an anonymous volume that a container has left by its description: that container, and the path in it. */
const nameOf = ({ volume }: Used): string => (volume.name && (volume.description ?? volume.alias ?? volume.name)) ?? "";
const titleOf = (row: Used): string => nameOf(row) || (row.volume.path ?? "");
const nameOfHost = (id: string | null): string => {
  const host = store.value?.row("hosts", id);
  return host ? hostNameOf(host) : "";
};
const hostOf = ({ volume }: Used): string => nameOfHost(volume.hostId);
function stateOf({ volume }: Used): Stateful {
  const host = store.value?.row("hosts", volume.hostId);
  return host && isAway(host) ? { state: "active", condition: "unknown" } : volume;
}
function kindOf({ volume }: Used): string {
  if (volume.copy === "incomplete" || volume.copy === "outdated") return words[volume.copy];
  if (volume.binding === "unbound" || volume.binding === "released") return words[volume.binding];
  return volume.isHostPath ? words.folder : volume.driver === "local" ? words.volume : volume.driver;
}
const usersOf = ({ volume }: Used): readonly User[] => volume.usedBy as unknown as readonly User[];
const sizeOf = ({ volume }: Used): string => (volume.sizeBytes === null ? "" : formatBytes(volume.sizeBytes));

function columnsOf(isOfHost: boolean, itemsOf: (row: Used) => readonly RowItem[]): readonly Column<Used>[] {
  return [
    {
      id: "name",
      head: common.name,
      class: "main",
      by: nameOf,
      cell: (row) => (
        <>
          {nameOf(row) || <span class="soft">{words.anonymous}</span>}
          {row.volume.alias && <span class="soft"> {words.inDocker(row.volume.name ?? "")}</span>}
        </>
      ),
    },
    { id: "state", head: common.state, by: (row) => wordOf(stateOf(row)), cell: (row) => <State row={stateOf(row)} /> },
    { id: "kind", head: words.kind, by: kindOf, cell: kindOf },
    ...(isOfHost
      ? []
      : [
          {
            id: "host",
            head: common.host,
            by: hostOf,
            cell: (row: Used) =>
              row.volume.hostId ? (
                <a href={inEnvironment(`infra/hosts/${row.volume.hostId}`)}>{hostOf(row)}</a>
              ) : (
                <span class="soft">{words.copies(row.volume.foundOn.map(nameOfHost).join(", "))}</span>
              ),
          },
        ]),
    { id: "size", head: words.size, by: (row) => row.volume.sizeBytes ?? -1, cell: sizeOf },
    {
      id: "backup",
      head: words.lastBackup,
      by: ({ volume }) => volume.lastBackupTS ?? 0,
      cell: ({ volume }) =>
        volume.lastBackupTS ? (
          formatAgo(Math.min(volume.lastBackupTS, clock.value), clock.value)
        ) : (
          <span class="soft">{words.noBackup}</span>
        ),
    },
    { id: "used", head: words.used, by: (row) => usersOf(row).length, cell: (row) => <Users row={row} /> },
    {
      id: "tools",
      head: "",
      class: "tools",
      cell: (row) => itemsOf(row).length > 0 && <RowMenu name={titleOf(row)} items={itemsOf(row)} />,
    },
  ];
}

function pathOf({ kind, id }: User): string {
  if (kind === "container") return `infra/containers/${id}`;
  return `apps/stacks/${store.value?.row("services", id)?.environmentId}/services/${id}`;
}

function Users({ row }: { row: Used }) {
  return (
    <ul class="users">
      {usersOf(row).map((user) => {
        const mount = row.mounts.find((each) => each.instanceId === user.id);
        const path = mount?.path ?? row.volume.path;
        return (
          <li key={user.id}>
            <a href={inEnvironment(pathOf(user))}>{user.name}</a> {path && <code class="soft">{path}</code>}
            {mount?.permissions === "ro" && <span class="soft"> {words.readOnly}</span>}
            {user.forRollback && <span class="soft"> {words.forRollback}</span>}
          </li>
        );
      })}
    </ul>
  );
}

function DeleteVolumes({ rows, onClose }: { rows: readonly Used[]; onClose: () => void }) {
  const [left] = useState(() => new Set(rows));
  const act = async () => {
    for (const row of left) {
      await post(row.volume.actions["remove"] ?? "");
      left.delete(row);
    }
  };
  const name = rows.length === 1 && rows[0] ? nameOf(rows[0]) : String(rows.length);
  return (
    <Ask title={words.deleteTitle(rows.length)} verb={common.delete} isBad name={name} onClose={onClose} act={act}>
      <p>{words.deleteSays}</p>
      <ul>
        {rows.map((row) => (
          <li key={row.volume.id}>
            <code>{`${hostOf(row)}:${nameOf(row)}`}</code> {row.volume.isHostPath ? words.folderStays : sizeOf(row)}
          </li>
        ))}
      </ul>
    </Ask>
  );
}

const hostsToBind = (): readonly Host[] =>
  (store.value?.rows("hosts") ?? []).filter((host) => host.actions["bindvolume"]);

/** The API refuses a host without the data, and only then is the user asked about an empty start. */
function BindVolume({ volume, name, onClose }: { volume: Volume; name: string; onClose: () => void }) {
  const hosts = hostsToBind();
  const [hostId, setHostId] = useState(volume.hostId ?? volume.foundOn[0] ?? hosts[0]?.id ?? "");
  const [emptyOn, setEmptyOn] = useState("");
  const empty = emptyOn === hostId;
  const url = hosts.find(({ id }) => id === hostId)?.actions["bindvolume"] ?? "";
  const options = hosts.map((host) => ({
    value: host.id,
    label: [volume.hostId, ...volume.foundOn].includes(host.id) ? words.hasCopy(hostNameOf(host)) : hostNameOf(host),
  }));
  const act = () => post(url, { name: volume.name, empty });
  return (
    <Ask title={words.bindTitle(name)} verb={words.bindVerb} onClose={onClose} act={act} isBad={empty}>
      {(error) => (
        <>
          <Choice label={common.host} value={hostId} onChange={setHostId} options={options} />
          <p>{words.bindSays}</p>
          {(empty || (error instanceof ApiError && error.field === "empty")) && (
            <Flag label={words.empty} value={empty} onChange={(isOn) => setEmptyOn(isOn ? hostId : "")} />
          )}
        </>
      )}
    </Ask>
  );
}

type Task = "backUp" | "restore" | "move" | "bind" | "rename";

function join(volumes: readonly Volume[], mounts: readonly Mount[]): readonly Used[] {
  const users = Map.groupBy(mounts, (mount) => mount.volumeId);
  return volumes.filter((each) => !each.removed).map((volume) => ({ volume, mounts: users.get(volume.id) ?? [] }));
}

const isOfService = (row: Used, serviceId: string): boolean =>
  usersOf(row).some(
    ({ kind, id }) => (kind === "service" ? id : store.value?.row("containers", id)?.serviceId) === serviceId,
  );

export function Volumes({ hostId, serviceId }: { hostId?: string; serviceId?: string }) {
  const [lastEnd, setLastEnd] = useState(0);
  const [chosen, setChosen] = useState<readonly Used[] | null>(null);
  const [open, setOpen] = useState<{ readonly what: Task; readonly row: Used } | null>(null);
  // The cluster tells no changes of volumes; they come and go with containers.
  const versions = [store.value?.rows("containers"), clock.value, chosen, lastEnd, open, openRemedy.value];
  const repositories = useRepositories([clock.value, open, openRemedy.value]);
  const repository = repositories.value?.data[0];
  const volumes = useLoaded<{ data: Volume[] }>(`${listUrl("volumes")}?limit=-1`, versions);
  const mounts = useLoaded<{ data: Mount[] }>(`${listUrl("mounts")}?limit=-1`, versions);
  const all = join(volumes.value?.data ?? [], mounts.value?.data ?? []);
  const rows = all.filter((row) => (serviceId ? isOfService(row, serviceId) : !hostId || row.volume.hostId === hostId));
  const unused = rows.filter(({ volume }) => volume.isPrunable && volume.actions["remove"]);
  const itemsOf = (row: Used): readonly RowItem[] => {
    const { volume } = row;
    const offer = (what: Task) => ({
      label: `${what === "rename" ? renameWords.verb : words[what]}…`,
      act: () => setOpen({ what, row }),
    });
    const hasBackups = repositories.value !== null && !volume.copy && volume.hostId && mayCreate("volumeTask");
    const mayBind = (volume.binding === "unbound" || volume.binding === "released") && hostsToBind().length > 0;
    return [
      ...(mayBind ? [offer("bind")] : []),
      ...(hasBackups ? [offer("backUp"), offer("restore")] : []),
      ...(mayMove(volume) ? [offer("move")] : []),
      ...(volume.actions["rename"] && !volume.copy ? [offer("rename")] : []),
      ...(volume.actions["remove"] ? [{ label: `${common.delete}…`, act: () => setChosen([row]), isBad: true }] : []),
    ];
  };
  const asked = open && { volume: open.row.volume, name: titleOf(open.row), onClose: () => setOpen(null) };
  return (
    <>
      <Problem error={volumes.error ?? mounts.error} />
      {repositories.value && !hostId && (
        <BackupSettings
          repository={repository}
          service={serviceId ? store.value?.row("services", serviceId) : undefined}
          volumes={rows.map((row) => row.volume)}
        />
      )}
      <Table
        label={words.volumes}
        name={hostId || serviceId ? "volumes-" : ""}
        rows={rows}
        isLoaded={(volumes.value ?? volumes.error) !== null}
        columns={columnsOf(hostId !== undefined, itemsOf)}
        keyOf={(row) => row.volume.id}
        textOf={(row) => [nameOf(row), hostOf(row), kindOf(row), ...usersOf(row).map((each) => each.name)].join("\n")}
        tools={
          unused.length > 0 && (
            <button type="button" class="button" onClick={() => setChosen(unused)}>
              {words.prune}…
            </button>
          )
        }
        empty={<Empty icon={HardDrive} title={words.none} says={words.noneWhy} />}
      />
      <VolumeTasks
        hostId={hostId}
        names={serviceId ? rows.map(({ volume }) => volume.externalId ?? volume.name) : undefined}
        version={open}
        onEnd={setLastEnd}
      />
      {asked && open.what === "move" && <MoveVolume {...asked} all={all.map((row) => row.volume)} />}
      {asked && open.what === "rename" && <RenameVolume {...asked} />}
      {asked && open.what === "bind" && <BindVolume {...asked} />}
      {asked && (open.what === "backUp" || open.what === "restore") && (
        <VolumeBackups {...asked} what={open.what} repository={repository} />
      )}
      {chosen && <DeleteVolumes rows={chosen} onClose={() => setChosen(null)} />}
    </>
  );
}

export const volumesTitle = (): string => words.volumes;
export const backupsTitle = (): string => words.backups;
