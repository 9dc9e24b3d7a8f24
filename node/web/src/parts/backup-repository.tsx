/** The form for an environment's backup repository.  The cluster tries the repository before it stores it. */
import { useState } from "preact/hooks";
import { post } from "../api/client.ts";
import type { BackupRepository } from "../api/types.ts";
import { listUrl } from "../context.ts";
import { speak } from "../words/index.ts";
import { Ask } from "./dialog.tsx";
import { TextField } from "./form.tsx";
import { Choice, Flag, Lines } from "./inputs.tsx";
import { type Loaded, useLoaded } from "./loaded.ts";

const words = speak(
  {
    title: "Repository for backups",
    verb: "Test and save",
    says: "Backups are encrypted with restic. A host opens the repository first, or creates it if there is none.",
    replaces: (location: string) => `The cluster forgets ${location} and its password. The backups there stay.`,
    kind: "Storage",
    s3: "S3 bucket",
    sftp: "SFTP server",
    folder: "Shared folder",
    location: "Location",
    s3Hint: "s3:HOST/BUCKET, or s3:http://HOST:PORT/BUCKET without TLS",
    sftpHint: "sftp://USER@HOST//FOLDER, or with :PORT after the host",
    folderHint: "It must have the same files on every host, as a mount of NFS has.",
    accessKey: "Access key",
    secretKey: "Secret key",
    region: "Region",
    optional: "Optional",
    sshKey: "Private SSH key",
    sshKeyHint: "Without a passphrase. Empty: root's key on each host.",
    knownHosts: "Keys of the server",
    knownHostsHint: "As ssh-keyscan prints them.",
    password: "Password of the repository",
    passwordHint: "A new one is proposed. For a repository that exists, enter its own.",
    isKept: "I have a copy of the password outside the cluster",
    isKeptHint: "It is not shown again, and no backup can be read without it.",
  },
  {
    title: "备份仓库",
    verb: "测试并保存",
    says: "备份由 restic 加密。主机会先打开仓库；若不存在则创建。",
    replaces: (location: string) => `集群将不再记录 ${location} 及其密码。其中的备份会保留。`,
    kind: "存储类型",
    s3: "S3 存储桶",
    sftp: "SFTP 服务器",
    folder: "共享目录",
    location: "位置",
    s3Hint: "s3:HOST/BUCKET；不使用 TLS 时为 s3:http://HOST:PORT/BUCKET",
    sftpHint: "sftp://USER@HOST//FOLDER；可在主机名后加 :PORT",
    folderHint: "它在每台主机上的内容必须相同，例如 NFS 挂载。",
    accessKey: "访问密钥 ID",
    secretKey: "私有访问密钥",
    region: "区域",
    optional: "可选",
    sshKey: "SSH 私钥",
    sshKeyHint: "不能带口令。留空则使用各主机上 root 的密钥。",
    knownHosts: "服务器的公钥",
    knownHostsHint: "即 ssh-keyscan 的输出。",
    password: "仓库密码",
    passwordHint: "这是新生成的密码。若仓库已存在，请输入它自己的密码。",
    isKept: "我已在集群之外保存此密码",
    isKeptHint: "它不会再次显示；没有它就无法读取任何备份。",
  },
);

const EXAMPLES = { s3: "s3:s3.example.com/backups", sftp: "sftp://backup@nas//srv/restic", folder: "/mnt/backups" };
type Kind = keyof typeof EXAMPLES;
const NO_KEYS = { accessKey: "", secretKey: "", region: "", sshKey: "", knownHosts: "" };
type Keys = typeof NO_KEYS;
const KEYS_OF: Readonly<Record<Kind, readonly (keyof Keys)[]>> = {
  s3: ["accessKey", "secretKey", "region"],
  sftp: ["sshKey", "knownHosts"],
  folder: [],
};

/** Ask for the repository of the open environment: `data` has it, or nothing. */
export const useRepositories = (versions: readonly unknown[] = []): Loaded<{ data: BackupRepository[] }> =>
  useLoaded(`${listUrl("backuprepositories")}?removed_null=true`, versions);

const newPassword = (): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");

interface Props {
  readonly onClose: () => void;
  /** If given, it is called in place of `onClose` once the repository is set. */
  readonly onSaved?: (made: BackupRepository) => void;
}

export function RepositoryForm({ onClose, onSaved }: Props) {
  const present = useRepositories().value?.data[0];
  const [kind, setKind] = useState<Kind>("s3");
  const [location, setLocation] = useState("");
  const [keys, setKeys] = useState(NO_KEYS);
  const [password, setPassword] = useState(newPassword);
  const [isKept, setKept] = useState(false);
  const act = async () => {
    const own = Object.fromEntries(KEYS_OF[kind].map((name) => [name, keys[name]]));
    const body = { location: location.trim(), password, ...own };
    const made = await post<BackupRepository>(listUrl("backuprepositories"), body);
    onSaved?.(made);
  };
  const kinds = (Object.keys(EXAMPLES) as Kind[]).map((value) => ({ value, label: words[value] }));
  return (
    <Ask
      title={words.title}
      verb={words.verb}
      onClose={onClose}
      act={act}
      why={isKept ? null : words.isKeptHint}
      staysOpen={!!onSaved}
    >
      <p>{words.says}</p>
      {present && <p class="note">{words.replaces(present.location)}</p>}
      <Choice label={words.kind} value={kind} onChange={(chosen) => setKind(chosen as Kind)} options={kinds} />
      <TextField
        label={words.location}
        value={location}
        onChange={setLocation}
        placeholder={EXAMPLES[kind]}
        hint={words[`${kind}Hint`]}
        isRequired
        isMono
      />
      {kind === "s3" && <S3Keys keys={keys} onChange={setKeys} />}
      {kind === "sftp" && <SshKeys keys={keys} onChange={setKeys} />}
      <TextField
        label={words.password}
        value={password}
        onChange={setPassword}
        hint={words.passwordHint}
        isRequired
        isMono
      />
      <Flag label={words.isKept} hint={words.isKeptHint} value={isKept} onChange={setKept} />
    </Ask>
  );
}

interface KeysProps {
  readonly keys: Keys;
  readonly onChange: (keys: Keys) => void;
}

function S3Keys({ keys, onChange }: KeysProps) {
  const input = (name: keyof Keys) => ({
    label: words[name],
    value: keys[name],
    onChange: (text: string) => onChange({ ...keys, [name]: text.trim() }),
  });
  return (
    <>
      <TextField {...input("accessKey")} />
      <TextField {...input("secretKey")} type="password" autocomplete="new-password" />
      <TextField {...input("region")} placeholder={words.optional} />
    </>
  );
}

function SshKeys({ keys, onChange }: KeysProps) {
  return (
    <>
      {(["sshKey", "knownHosts"] as const).map((name) => (
        <Lines
          key={name}
          label={words[name]}
          hint={words[`${name}Hint`]}
          value={keys[name].split("\n")}
          onChange={(lines) => onChange({ ...keys, [name]: lines.join("\n") })}
        />
      ))}
    </>
  );
}
