/** Backs a volume up now, or lists its snapshots with the command that restores one. */
import { useState } from "preact/hooks";
import { post } from "../api/client.ts";
import type { BackupRepository, Volume } from "../api/types.ts";
import { listUrl, projectId } from "../context.ts";
import { joinWords } from "../launch/shell.ts";
import { common } from "../words/common.ts";
import { formatTime, speak } from "../words/index.ts";
import { Problem } from "./action.tsx";
import { Ask, Dialog } from "./dialog.tsx";
import { Copyable } from "./form.tsx";
import { Choice } from "./inputs.tsx";
import { useLoaded } from "./loaded.ts";

const words = speak(
  {
    backUp: (name: string) => `Back up ${name}`,
    snapshots: (name: string) => `Snapshots of ${name}`,
    verb: "Back up now",
    noRepository: "This environment has no repository for backups yet. Give it one:",
    uncovered: "This volume cannot be backed up: no container keeps data in it, or it has a driver or options.",
    to: (location: string) => `Its host copies it to ${location}.`,
    mode: "Its containers meanwhile",
    labels: "as their labels say; without any, they are paused briefly",
    live: "run (not safe for databases)",
    paused: "are paused briefly",
    stopped: "are stopped, and started again",
    none: "No snapshots yet.",
    snapshot: "Snapshot, the newest first",
    restore: "To restore it, run this. It shows a plan and asks first.",
  },
  {
    backUp: (name: string) => `备份 ${name}`,
    snapshots: (name: string) => `${name} 的快照`,
    verb: "立即备份",
    noRepository: "此环境还没有备份仓库。请先设置：",
    uncovered: "此卷无法备份：没有容器在其中保存数据，或它带有驱动或选项。",
    to: (location: string) => `其主机会将它复制到 ${location}。`,
    mode: "备份期间其容器",
    labels: "按其标签处理；没有标签则短暂暂停",
    live: "继续运行（对数据库不安全）",
    paused: "短暂暂停",
    stopped: "停止，之后重新启动",
    none: "还没有快照。",
    snapshot: "快照（最新的在前）",
    restore: "运行此命令即可恢复。它会先显示计划并询问。",
  },
);

/** `volume` is what snapshots call it, `name` what Docker does. */
type Known = Readonly<Record<"volume" | "name" | "hostId" | "host", string>>;
type Snapshot = Readonly<Record<"id" | "host", string> & { time: number }>;

interface Props {
  readonly what: "backUp" | "snapshots";
  readonly volume: Volume;
  readonly name: string;
  readonly repository: BackupRepository | undefined;
  readonly onClose: () => void;
}

export function VolumeBackups({ what, volume, name, repository, onClose }: Props) {
  const [mode, setMode] = useState("");
  const { value, error } = useLoaded<{ volumes: Known[] }>(repository?.actions["volumes"], [], post);
  const known = value?.volumes.find(
    (each) => each.hostId === volume.hostId && each.name === (volume.externalId ?? volume.name),
  );
  const title = words[what](name);
  if (!repository || !known || what === "snapshots") {
    return (
      <Dialog title={title} onClose={onClose} isWide>
        <div class="stack">
          <Problem error={error} />
          {!known && !error && <p>{!repository ? words.noRepository : value ? words.uncovered : common.loading}</p>}
          {!repository && <Copyable text={`node volume repository set LOCATION --env ${projectId.value}`} />}
          {known && <Snapshots url={repository?.actions["snapshots"]} known={known} />}
        </div>
      </Dialog>
    );
  }
  const task = { operation: "backup", hostId: known.hostId, volumes: [known.volume], ...(mode && { mode }) };
  const modes = (["live", "paused", "stopped"] as const).map((each) => ({ value: each, label: words[each] }));
  return (
    <Ask title={title} verb={words.verb} onClose={onClose} act={() => post(listUrl("volumetasks"), task)} isWide>
      <p>{words.to(repository.location)}</p>
      <Choice
        label={words.mode}
        value={mode}
        onChange={setMode}
        options={[{ value: "", label: words.labels }, ...modes]}
      />
    </Ask>
  );
}

function Snapshots({ url, known }: { url: string | undefined; known: Known }) {
  const [chosen, setChosen] = useState("");
  const { value, error } = useLoaded<{ snapshots: Snapshot[] }>(url, [], (path) =>
    post(path, { volume: known.volume }),
  );
  if (!value?.snapshots[0]) return error ? <Problem error={error} /> : <p>{value ? words.none : common.loading}</p>;
  const options = value.snapshots.map(({ id, time, host }) => ({
    value: id.slice(0, 8),
    label: `${formatTime(time)} · ${host} · ${id.slice(0, 8)}`,
  }));
  // Other hosts may have other data under the same name.
  const id = chosen || (value.snapshots.find(({ host }) => host === known.host) ?? value.snapshots[0]).id.slice(0, 8);
  const command = [known.volume, "--snapshot", id, "--host", known.hostId, "--env", projectId.value];
  return (
    <>
      <Choice label={words.snapshot} value={id} onChange={setChosen} options={options} />
      <p>{words.restore}</p>
      <Copyable text={`node volume restore ${joinWords(command)}`} />
    </>
  );
}
