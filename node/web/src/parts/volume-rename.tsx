/** Gives a volume the name by which changed compose files know it. */
import { useState } from "preact/hooks";
import { post } from "../api/client.ts";
import type { Volume } from "../api/types.ts";
import { common } from "../words/common.ts";
import { speak } from "../words/index.ts";
import { Ask } from "./dialog.tsx";
import { TextField } from "./form.tsx";

export const renameWords = speak(
  {
    verb: "Rename",
    title: (name: string) => `Rename ${name}`,
    says: (name: string) =>
      `Compose files then find its data under the new name. Nothing is copied or restarted: in Docker and in backups it stays ${name}.`,
  },
  {
    verb: "重命名",
    title: (name: string) => `重命名 ${name}`,
    says: (name: string) =>
      `之后 compose 文件可通过新名称找到其数据。不会复制或重启任何内容：在 Docker 和备份中它仍叫 ${name}。`,
  },
);
const words = renameWords;

export function RenameVolume({ volume, name, onClose }: { volume: Volume; name: string; onClose: () => void }) {
  const [wanted, setWanted] = useState(name);
  const act = () => post(volume.actions["rename"] ?? "", { name: wanted.trim() });
  return (
    <Ask title={words.title(name)} verb={words.verb} onClose={onClose} act={act}>
      <TextField label={common.name} value={wanted} onChange={setWanted} isRequired isMono />
      <p>{words.says(volume.name ?? name)}</p>
    </Ask>
  );
}
