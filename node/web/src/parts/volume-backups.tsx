/** Backs a volume up now, or restores one of its snapshots. */

import { useState } from "preact/hooks";
import { post } from "../api/client.ts";
import type { Snapshot } from "../api/data-tasks.ts";
import { commandLine } from "../api/program.ts";
import type { BackupRepository, Volume } from "../api/types.ts";
import { listUrl, projectId, projects } from "../context.ts";
import { joinWords } from "../launch/shell.ts";
import { common } from "../words/common.ts";
import { formatTime, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { RepositoryForm } from "./backup-repository.tsx";
import { modeOptions, scheduleWords } from "./backup-schedule.tsx";
import { Ask, Dialog } from "./dialog.tsx";
import { Copyable } from "./form.tsx";
import { Choice } from "./inputs.tsx";
import { useLoaded } from "./loaded.ts";

const words = speak(
  {
    backUp: (name: string) => `Back up ${name}`,
    restore: (name: string) => `Restore ${name}`,
    verb: "Back up now",
    uncovered: "This volume cannot be backed up: no container keeps data in it, or it has a driver or options.",
    to: (location: string) => `Its host copies it to ${location}.`,
    labels: "as their backup settings say; by default they are paused briefly",
    none: "No snapshots yet.",
    noCommon: (names: string) => `No backup has all of ${names}. See ${commandLine("volume restore --help")}.`,
    snapshot: "Snapshot, the newest first",
    restoreVerb: "Restore",
    choose: "Choose a snapshot",
    replaces: (name: string, host: string, time: string) => `${name} on ${host} goes back to its files of ${time}.`,
    kept: (name: string) => `What it has now is kept as ${name}.before-…`,
    restarts: (names: string) => `These restart: ${names}`,
    left: (names: string) => `Not restored: ${names}. Volumes of different times corrupt a database that spans them.`,
    isLive: "This snapshot was taken live, so it is not crash-consistent: a database in it may be corrupt.",
    isTorn: "This snapshot is torn: its backup has not finished, so files may be missing.",
    isForeign: "This snapshot is of ANOTHER environment.",
    command: "The same on the command line:",
  },
  {
    backUp: (name: string) => `备份 ${name}`,
    restore: (name: string) => `恢复 ${name}`,
    verb: "立即备份",
    uncovered: "此卷无法备份：没有容器在其中保存数据，或它带有驱动或选项。",
    to: (location: string) => `其主机会将它复制到 ${location}。`,
    labels: "按其备份设置处理；默认短暂暂停",
    none: "还没有快照。",
    noCommon: (names: string) => `没有同时包含 ${names} 的备份。请参阅 ${commandLine("volume restore --help")}。`,
    snapshot: "快照（最新的在前）",
    restoreVerb: "恢复",
    choose: "请选择快照",
    replaces: (name: string, host: string, time: string) => `${host} 上的 ${name} 将恢复为 ${time} 的文件。`,
    kept: (name: string) => `现有数据会保留为 ${name}.before-…`,
    restarts: (names: string) => `以下将重启：${names}`,
    left: (names: string) => `不会恢复：${names}。时间点不同的卷会损坏跨越这些卷的数据库。`,
    isLive: "此快照是在容器运行时生成的，不具备崩溃一致性：其中的数据库可能已损坏。",
    isTorn: "此快照不完整：其备份没有完成，可能缺少文件。",
    isForeign: "此快照来自另一个环境。",
    command: "等效的命令：",
  },
);

/** `volume` is what snapshots call it, `name` what Docker does. */
type Known = Readonly<
  Record<"volume" | "name" | "hostId" | "host" | "consistencyGroup", string> & Record<"users" | "writers", string[]>
>;

interface Props {
  readonly what: "backUp" | "restore";
  readonly volume: Volume;
  readonly name: string;
  readonly repository: BackupRepository | undefined;
  readonly onClose: () => void;
}

/** Without a repository, its form comes first. */
export function VolumeBackups({ repository, ...rest }: Props) {
  const [made, setMade] = useState<BackupRepository | null>(null);
  const usable = made ?? repository;
  if (!usable) return <RepositoryForm onClose={rest.onClose} onSaved={setMade} />;
  return <WithRepository {...rest} repository={usable} />;
}

function WithRepository({ what, volume, name, repository, onClose }: Props & { repository: BackupRepository }) {
  const [mode, setMode] = useState("");
  const { value, error } = useLoaded<{ volumes: Known[] }>(repository.actions["volumes"], [], post);
  const known = value?.volumes.find(
    (each) => each.hostId === volume.hostId && each.name === (volume.externalId ?? volume.name),
  );
  const title = words[what](name);
  if (!known) {
    return (
      <Dialog title={title} onClose={onClose} isWide>
        <div class="stack">
          <Problem error={error} />
          {!error && <p>{value ? words.uncovered : common.loading}</p>}
        </div>
      </Dialog>
    );
  }
  const others =
    value?.volumes.filter((each) => each !== known && each.consistencyGroup === known.consistencyGroup) ?? [];
  if (what === "restore") {
    const isPerHost = !!value?.volumes.some((each) => each !== known && each.volume === known.volume);
    const writers = new Set([known, ...others].flatMap((each) => each.writers));
    const left = (value?.volumes ?? [])
      .filter((each) => each.hostId === known.hostId && each.consistencyGroup !== known.consistencyGroup)
      .filter((each) => each.writers.some((writer) => writers.has(writer)));
    return (
      <Restore
        url={repository.actions["snapshots"]}
        known={known}
        others={others}
        left={left.map((each) => each.volume)}
        isPerHost={isPerHost}
        onClose={onClose}
      />
    );
  }
  const volumes = [known, ...others].map((each) => each.volume);
  const task = { operation: "backup", hostId: known.hostId, volumes, ...(mode && { mode }) };
  return (
    <Ask title={title} verb={words.verb} onClose={onClose} act={() => post(listUrl("volumetasks"), task)} isWide>
      <p>{words.to(repository.location)}</p>
      <Choice
        label={scheduleWords.mode}
        value={mode}
        onChange={setMode}
        options={[{ value: "", label: words.labels }, ...modeOptions()]}
      />
    </Ask>
  );
}

interface RestoreProps {
  readonly url: string | undefined;
  readonly known: Known;
  /** The other volumes of the same containers, which are restored from the same backup. */
  readonly others: readonly Known[];
  /** The volumes that these containers also write to, and that are not restored. */
  readonly left: readonly string[];
  /** Whether other hosts have other data under the same name. */
  readonly isPerHost: boolean;
  readonly onClose: () => void;
}

function Restore({ url, known, others, left, isPerHost, onClose }: RestoreProps) {
  const { volume, hostId, host } = known;
  const users = [...new Set([known, ...others].flatMap((each) => each.users))];
  const [id, setId] = useState("");
  const { value, error } = useLoaded<{ snapshots: Snapshot[] }>(url, [], (path) =>
    post(path, others.length > 0 ? {} : { volume }),
  );
  const listed = value?.snapshots ?? [];
  const partnersOf = ({ backup }: Snapshot) =>
    listed.filter((each) => backup && each.backup === backup && others.some((other) => other.volume === each.volume));
  const all = listed.filter((each) => each.volume === volume && partnersOf(each).length === others.length);
  const volumes = [known, ...others].map((each) => each.volume);
  const project = projects.value?.find((each) => each.id === projectId.value);
  const isOurs = (each: Snapshot) => each.environment === project?.uuid;
  const chosen = all.find((each) =>
    id ? each.id === id : isOurs(each) && !each.isTorn && (!isPerHost || each.host === host),
  );
  const options = all.map((each) => ({
    value: each.id,
    label: `${formatTime(each.time)} · ${each.host} · ${each.id.slice(0, 8)}`,
  }));
  const act = () =>
    post(listUrl("volumetasks"), {
      operation: "restore",
      hostId,
      volumes,
      ...(left.length > 0 && { isPartial: true }),
      snapshots: chosen && Object.fromEntries([chosen, ...partnersOf(chosen)].map((each) => [each.volume, each.id])),
    });
  const command = [volume, "--snapshot", chosen?.id.slice(0, 8) ?? "", "--host", hostId, "--env", projectId.value];
  return (
    <Ask
      title={words.restore(volume)}
      verb={words.restoreVerb}
      onClose={onClose}
      act={act}
      isBad
      isWide
      {...(chosen ? { name: volume } : { why: words.choose })}
    >
      <Problem error={error} />
      {all.length === 0 && !error && (
        <p>{!value ? common.loading : others.length > 0 ? words.noCommon(volumes.join(", ")) : words.none}</p>
      )}
      {all.length > 0 && (
        <Choice
          label={words.snapshot}
          value={chosen?.id ?? ""}
          onChange={setId}
          options={chosen ? options : [{ value: "", label: words.choose }, ...options]}
        />
      )}
      {chosen && (
        <>
          {[known, ...others].map((each) => (
            <p key={each.volume}>
              {words.replaces(each.volume, host, formatTime(chosen.time))} {words.kept(each.name)}
            </p>
          ))}
          {users.length > 0 && <p>{words.restarts(users.join(", "))}</p>}
          {left.length > 0 && <p class="problem">{words.left(left.join(", "))}</p>}
          {chosen.mode === "live" && <p class="problem">{words.isLive}</p>}
          {chosen.isTorn && <p class="problem">{words.isTorn}</p>}
          {!isOurs(chosen) && <p class="problem">{words.isForeign}</p>}
          <p class="soft">{words.command}</p>
          <Copyable text={commandLine(`volume restore ${joinWords(command)}`)} />
        </>
      )}
    </Ask>
  );
}
