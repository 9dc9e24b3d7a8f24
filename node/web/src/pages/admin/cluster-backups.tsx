/** Backups of the cluster's state: the last one, a new one as a download, and the schedule. */

import { useState } from "preact/hooks";
import { ApiError, download } from "../../api/client.ts";
import { commandLine } from "../../api/program.ts";
import type { Cluster, Setting } from "../../api/types.ts";
import { clock } from "../../context.ts";
import { Problem } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { Copyable, TextField } from "../../parts/form.tsx";
import { Flag, Fold } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { formatAgo, formatBytes, formatTime, speak } from "../../words/index.ts";
import { SettingForm } from "./settings.tsx";

const words = speak(
  {
    title: "Backups of the state",
    none: "No backup has been made yet.",
    last: (ago: string, host: string) => `Last backup: ${ago}, by ${host}`,
    tried: (ago: string, host: string) => `The attempt of ${host}, ${ago}, has a problem:`,
    downloaded: "downloaded",
    create: "Create backup",
    says: "One encrypted file with the state and all keys of the cluster. The data in volumes is not in it.",
    passphrase: "Passphrase",
    passphraseSays: "Nothing else opens the file.",
    again: "Confirm passphrase",
    differ: "Type the same passphrase twice",
    plain: "Over plain HTTP others could read a passphrase. Open this page with https, or give a public key.",
    incomplete: "Save it although it is incomplete",
    schedule: "Schedule",
    restore: "Restore",
    restoreSays: "On a machine that is no host. This only shows the plan; add --key-file for a backup with a key.",
    to: "Destination",
    toSays: "A folder that all hosts have, or restic:1a5 for the repository of that environment. Empty: no schedule.",
    recipient: "Public key",
    recipientSays: "`corral backup keygen FILE` prints it. Keep that file away from the cluster.",
    every: "Interval",
    everySays: "Such as 30m, 6h or 1d.",
    keep: "Backups to keep",
    keepSays: "Only complete ones count.",
  },
  {
    title: "状态备份",
    none: "还没有备份。",
    last: (ago: string, host: string) => `上次备份：${ago}，由 ${host} 创建`,
    tried: (ago: string, host: string) => `${host} 的尝试（${ago}）有问题：`,
    downloaded: "已下载",
    create: "创建备份",
    says: "一个加密文件，包含集群的状态和所有密钥，不含卷中的数据。",
    passphrase: "口令",
    passphraseSays: "只有它能打开此文件。",
    again: "再次输入口令",
    differ: "请输入两次相同的口令",
    plain: "通过明文 HTTP 发送的口令可能被他人读取。请用 https 打开此页面，或提供公钥。",
    incomplete: "即使不完整也保存",
    schedule: "定时备份",
    restore: "恢复",
    restoreSays: "在不是主机的机器上运行。此命令只显示计划；用密钥加密的备份需加上 --key-file。",
    to: "保存位置",
    toSays: "所有主机都有的目录，或用 restic:1a5 表示该环境的仓库。留空则不定时备份。",
    recipient: "公钥",
    recipientSays: "由`corral backup keygen FILE`输出。请将该文件保存在集群之外。",
    every: "间隔",
    everySays: "例如 30m、6h 或 1d。",
    keep: "保留份数",
    keepSays: "只计算完整的备份。",
  },
);

export function StateBackups({ cluster, reload }: { cluster: Cluster; reload: () => void }) {
  const [isAsked, setAsked] = useState(false);
  const url = cluster.actions["backup"];
  if (!cluster.backups || !url) return null;
  const [good, latest] = [cluster.backups.findLast((each) => !each.problem), cluster.backups.at(-1)];
  const ago = (at: number | null) => formatAgo(at ?? 0, clock.value);
  return (
    <section class="stack" aria-label={words.title}>
      <header class="line">
        <h2>{words.title}</h2>
        <button type="button" class="button push" onClick={() => setAsked(true)}>
          {words.create}…
        </button>
      </header>
      {!latest && <p class="soft">{words.none}</p>}
      {good && (
        <p title={formatTime(good.createdTS ?? 0)}>
          {words.last(ago(good.createdTS), good.hostName)}
          <span class="soft">{` · ${formatBytes(good.bytes)} · ${good.place ?? words.downloaded}`}</span>
        </p>
      )}
      {latest?.problem && (
        <p class="problem">
          <Message text={`${words.tried(ago(latest.createdTS), latest.hostName)} ${latest.problem}`} />
        </p>
      )}
      <div class="folds">
        <Fold title={words.schedule}>
          <Schedule reload={reload} />
        </Fold>
        <Fold title={words.restore}>
          <p class="soft">{words.restoreSays}</p>
          <Copyable text={commandLine("backup restore FILE --dry-run")} />
        </Fold>
      </div>
      {isAsked && <CreateBackup url={url} reload={reload} onClose={() => setAsked(false)} />}
    </section>
  );
}

function Schedule({ reload }: { reload: () => void }) {
  const [turn, setTurn] = useState(0);
  const { value, error } = useLoaded<{ data: Setting[] }>("/v1/settings?limit=-1", [turn]);
  const after = () => {
    setTurn((known) => known + 1);
    reload();
  };
  return (
    <>
      <Problem error={error} />
      {(["recipient", "to", "every", "keep"] as const).map((name) => {
        const row = value?.data.find((each) => each.name === `backup.${name}`);
        return (
          row && <SettingForm key={name} row={row} label={words[name]} hint={words[`${name}Says`]} after={after} />
        );
      })}
    </>
  );
}

/** The node refuses a passphrase over plain HTTP, but by then it has travelled: so none is asked for there. */
function CreateBackup({ url, reload, onClose }: { url: string; reload: () => void; onClose: () => void }) {
  const [text, setText] = useState("");
  const [again, setAgain] = useState("");
  const [allowIncomplete, setIncomplete] = useState(false);
  const name = isSecureContext ? "passphrase" : "recipient";
  const act = () => download(url, { [name]: isSecureContext ? text : text.trim(), allowIncomplete }).then(reload);
  const why = !text ? words[name] : isSecureContext && text !== again ? words.differ : null;
  const kind = isSecureContext ? ({ type: "password", autocomplete: "new-password" } as const) : { isMono: true };
  return (
    <Ask title={words.create} verb={words.create} onClose={onClose} act={act} why={why}>
      {(error) => (
        <>
          <p>{words.says}</p>
          {!isSecureContext && <p>{words.plain}</p>}
          <TextField {...kind} label={words[name]} hint={words[`${name}Says`]} value={text} onChange={setText} />
          {isSecureContext && <TextField {...kind} label={words.again} value={again} onChange={setAgain} />}
          {(allowIncomplete || (error instanceof ApiError && error.field === "allowIncomplete")) && (
            <Flag label={words.incomplete} value={allowIncomplete} onChange={setIncomplete} />
          )}
        </>
      )}
    </Ask>
  );
}
