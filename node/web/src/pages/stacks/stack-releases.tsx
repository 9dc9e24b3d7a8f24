/** A stack's releases, with their changes, the log of a failure, and the way back. */
import { useState } from "preact/hooks";
import { ApiError } from "../../api/client.ts";
import type { Environment, Release } from "../../api/types.ts";
import { AbandonData } from "../../parts/abandon-data.tsx";
import { Problem } from "../../parts/action.tsx";
import { AskWithEffects } from "../../parts/dry-run.tsx";
import { Flag } from "../../parts/inputs.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { common } from "../../words/common.ts";
import { formatTime, speak } from "../../words/index.ts";

export const releaseWords = speak(
  {
    title: "Releases",
    release: "Release",
    author: "Author",
    changes: "Changes",
    asItRan: "As it ran",
    deploying: "Deploying",
    succeeded: "Succeeded",
    "rolling-back": "Rolling back",
    failed: "Failed",
    superseded: "Superseded",
    restores: (n: number) => `Rollback to release ${n}`,
    rollBack: "Roll back",
    rollBackTitle: (n: number) => `Roll back to release ${n}?`,
    says: "Images, settings, config files and secrets go back. Data and scale do not. Services that were added since are stopped.",
    downgrade: "Roll back despite this risk",
  },
  {
    title: "发布记录",
    release: "发布",
    author: "发起人",
    changes: "变更",
    asItRan: "当时的运行状态",
    deploying: "部署中",
    succeeded: "成功",
    "rolling-back": "回滚中",
    failed: "失败",
    superseded: "已被取代",
    restores: (n: number) => `回滚到发布 ${n}`,
    rollBack: "回滚",
    rollBackTitle: (n: number) => `回滚到发布 ${n}？`,
    says: "镜像、设置、配置文件和密钥会恢复，数据和容器数量不会。此后添加的服务将被停止。",
    downgrade: "接受此风险并回滚",
  },
);
const words = releaseWords;

/** A note on the latest release, while it is under way or after it has failed. */
export function LatestRelease({ stack: { release } }: { stack: Environment }) {
  if (!release || release.state === "succeeded" || release.state === "superseded") return null;
  return (
    <p class="note" role="status">
      <strong>{`${words.release} ${release.number}: ${words[release.state]}`}</strong>{" "}
      <Message text={release.message ?? ""} />
    </p>
  );
}

export function Releases({ stack }: { stack: Environment }) {
  const [asked, setAsked] = useState<Release | null>(null);
  const { value, error } = useLoaded<{ data: Release[] }>(stack.links["releases"], [stack]);
  return (
    <div class="stack">
      <Problem error={error} />
      <Table
        label={words.title}
        name="releases-"
        rows={[...(value?.data ?? [])].reverse()}
        isLoaded={value !== null}
        columns={columns(stack, setAsked)}
        keyOf={(row) => String(row.number)}
        empty={null}
      />
      {asked && <RollBack stack={stack} number={asked.number} onClose={() => setAsked(null)} />}
    </div>
  );
}

function RollBack({ stack, number, onClose }: { stack: Environment; number: number; onClose: () => void }) {
  const [downgrade, setDowngrade] = useState(false);
  const [abandonData, setAbandonData] = useState<readonly string[]>([]);
  return (
    <AskWithEffects
      title={words.rollBackTitle(number)}
      verb={words.rollBack}
      says={words.says}
      changes={[{ method: "POST", url: stack.actions["restorerelease"] ?? "" }]}
      body={{ number, downgrade, abandonData }}
      onClose={onClose}
    >
      {(error) => (
        <>
          <AbandonData error={error} value={abandonData} onChange={setAbandonData} />
          {(downgrade || (error instanceof ApiError && error.field === "downgrade")) && (
            <Flag label={words.downgrade} value={downgrade} onChange={setDowngrade} />
          )}
        </>
      )}
    </AskWithEffects>
  );
}

function Changes({ row }: { row: Release }) {
  const commit = row.commitSubject && `${row.commitSubject} (${row.commitAuthor})`;
  const lines = [row.restores ? words.restores(row.restores) : commit, ...row.changes, row.message];
  return (
    <>
      {lines.map(
        (line) =>
          line && (
            <div key={line}>
              <Message text={line} />
            </div>
          ),
      )}
      {!!row.log?.length && (
        <details>
          <summary>{common.logs}</summary>
          <pre>{row.log.join("\n")}</pre>
        </details>
      )}
    </>
  );
}

const columns = (stack: Environment, onRollBack: (row: Release) => void): readonly Column<Release>[] => [
  {
    id: "number",
    head: words.release,
    cell: (row) => (
      <>
        {row.number} {row.commit && <code>{row.commit}</code>}
      </>
    ),
  },
  { id: "state", head: common.state, class: "nowrap", cell: (row) => words[row.state] },
  { id: "created", head: common.created, class: "nowrap", cell: (row) => row.createdTS && formatTime(row.createdTS) },
  { id: "author", head: words.author, cell: (row) => (row.key ? row.author : words.asItRan) },
  { id: "changes", head: words.changes, cell: (row) => <Changes row={row} /> },
  {
    id: "tools",
    head: "",
    class: "tools",
    cell: (row) =>
      row.state === "succeeded" &&
      row.number !== stack.release?.number &&
      stack.actions["restorerelease"] && (
        <button type="button" class="button" onClick={() => onRollBack(row)}>
          {words.rollBack}…
        </button>
      ),
  },
];
