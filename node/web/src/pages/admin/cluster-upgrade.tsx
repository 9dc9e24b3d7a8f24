/** How far the upgrade of Corral itself is on each host, with the buttons that finish it or take it back. */
import { useEffect, useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import type { Cluster, ClusterUpgrade, HostUpgrade } from "../../api/types.ts";
import { Ask } from "../../parts/dialog.tsx";
import { Message } from "../../parts/message.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: (version: string) => `Upgrade to ${version}`,
    version: "Version",
    upgrading: "Hosts install the release, and then restart one at a time. Containers go on.",
    upgraded: "New features stay off until you finish the upgrade. Until then you can roll back.",
    finished: "The upgrade is finished.",
    "rolling-back": "Hosts go back to their previous release, one at a time.",
    "rolled-back": "The upgrade was rolled back.",
    stopped: (why: string) => `The upgrade has stopped. ${why}`,
    waiting: "preparing",
    ready: "queued",
    restarting: "restarting",
    done: "done",
    failed: "failed",
    manual: "manual",
    skipped: "left out",
    finishupgrade: "Finish upgrade",
    rollback: "Roll back",
    finishupgradeSays: "Hosts delete their previous release. After that there is no way back.",
    rollbackSays: "Each upgraded host restarts with its previous release. Containers go on.",
  },
  {
    title: (version: string) => `升级到 ${version}`,
    version: "版本",
    upgrading: "各主机先安装新版本，然后逐台重启。容器继续运行。",
    upgraded: "完成升级之前，新功能保持关闭，并且可以回滚。",
    finished: "升级已完成。",
    "rolling-back": "各主机正在逐台回到之前的版本。",
    "rolled-back": "升级已回滚。",
    stopped: (why: string) => `升级已停止。${why}`,
    waiting: "准备中",
    ready: "等待重启",
    restarting: "重启中",
    done: "已完成",
    failed: "失败",
    manual: "需手动处理",
    skipped: "已跳过",
    finishupgrade: "完成升级",
    rollback: "回滚",
    finishupgradeSays: "各主机将删除之前的版本，此后无法回滚。",
    rollbackSays: "每台已升级的主机将以之前的版本重启。容器继续运行。",
  },
);

const TONES = {
  waiting: "busy",
  ready: "off",
  restarting: "busy",
  done: "good",
  failed: "bad",
  manual: "off",
  skipped: "off",
} as const;
const EVERY = 1000;
type Verb = "finishupgrade" | "rollback";

const columns = (): readonly Column<HostUpgrade>[] => [
  { id: "host", head: common.host, class: "main", by: (row) => row.hostName, cell: (row) => row.hostName },
  { id: "version", head: words.version, cell: (row) => row.version },
  {
    id: "state",
    head: common.state,
    cell: ({ status }) => (
      <span class={`state is-${TONES[status]}`}>
        <i class="post" aria-hidden="true" />
        <span>{words[status]}</span>
      </span>
    ),
  },
];

interface Props {
  readonly upgrade: ClusterUpgrade;
  readonly actions: Cluster["actions"];
  readonly reload: () => void;
}

export function UpgradeProgress({ upgrade, actions, reload }: Props) {
  const [asked, setAsked] = useState<Verb | null>(null);
  const { state } = upgrade;
  const isMoving = state === "upgrading" || state === "rolling-back";
  useEffect(() => {
    if (!isMoving) return;
    const timer = setInterval(reload, EVERY);
    return () => clearInterval(timer);
  }, [isMoving]);
  const verbs: Verb[] =
    state === "upgraded"
      ? ["rollback", "finishupgrade"]
      : state === "upgrading" || state === "failed"
        ? ["rollback"]
        : [];
  const title = words.title(upgrade.version);
  return (
    <section class="stack" aria-label={title}>
      <header class="line">
        <h2>{title}</h2>
        {verbs
          .filter((verb) => actions[verb])
          .map((verb, place) => (
            <button key={verb} type="button" class={place ? "button" : "button push"} onClick={() => setAsked(verb)}>
              {words[verb]}
            </button>
          ))}
      </header>
      <p class={state === "failed" ? "is-bad" : "soft"} role="status">
        <Message text={state === "failed" ? words.stopped(upgrade.message ?? "") : words[state]} />
      </p>
      <Table label={title} rows={upgrade.hosts} columns={columns()} keyOf={(row) => row.hostId} />
      {upgrade.hosts
        .filter((row) => row.message && row.status !== "failed")
        .map((row) => (
          <p key={row.hostId} class="soft">
            {row.hostName}: <Message text={row.message} />
          </p>
        ))}
      {asked && (
        <Ask
          title={title}
          verb={words[asked]}
          onClose={() => setAsked(null)}
          act={() => post(actions[asked] ?? "").then(reload)}
        >
          <p>{words[`${asked}Says`]}</p>
        </Ask>
      )}
    </section>
  );
}
