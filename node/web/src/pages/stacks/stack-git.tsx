/** The branch that a stack follows, and its deployments with their logs. */

import { useState } from "preact/hooks";
import { post, put } from "../../api/client.ts";
import type { Environment, GitDeployment, GitSource } from "../../api/types.ts";
import { listUrl, mayCreate } from "../../context.ts";
import { ActionButton, Problem } from "../../parts/action.tsx";
import { Ask } from "../../parts/dialog.tsx";
import { Facts } from "../../parts/facts.tsx";
import { Copyable } from "../../parts/form.tsx";
import { useLoaded, useTurn } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { openRemedy } from "../../parts/remedy.tsx";
import { RowMenu } from "../../parts/row-menu.tsx";
import { common } from "../../words/common.ts";
import { formatTime, speak } from "../../words/index.ts";
import { GitFields, gitBodyOf, gitDraftOf, gitWords } from "./git-fields.tsx";

const words = speak(
  {
    title: "Deployments from git",
    deploy: "Deploy now",
    save: "Save and deploy",
    stop: "Stop following",
    key: "The repository must give this deploy key read access:",
    privileges: "Privileges on hosts",
    allowed: "Allowed",
    fetching: "Fetching the branch…",
    running: "Deploying",
    succeeded: "Succeeded",
    failed: "Failed",
  },
  {
    title: "Git 部署",
    deploy: "立即部署",
    save: "保存并部署",
    stop: "停止跟随",
    key: "仓库必须授予此部署密钥读取权限：",
    privileges: "主机特权",
    allowed: "已允许",
    fetching: "正在获取分支…",
    running: "部署中",
    succeeded: "成功",
    failed: "失败",
  },
);

export function StackGit({ stack }: { stack: Environment }) {
  const [isEditing, setEditing] = useState(false);
  const isBusy = ["requested", "running"].includes(stack.redeploy?.state ?? "");
  const versions = [stack, isEditing, useTurn(isBusy ? 1500 : 30_000)];
  const url = listUrl(`gitsources/${stack.gitSourceId}`);
  const { value: source, error } = useLoaded<GitSource>(url, versions);
  const rows = useLoaded<{ data: GitDeployment[] }>(`${url}/deployments`, versions).value?.data ?? [];
  if (!source) return <Problem error={error} />;
  const stopFollowing = () => (openRemedy.value = { action: "stop-following", resourceId: stack.id });
  const { redeploy } = stack.actions;
  const queuedFor = stack.redeploy?.services[0]?.message;
  return (
    <section class="stack" aria-label={words.title}>
      <div class="line">
        <h2 class="section">{words.title}</h2>
        <div class="line push">
          {redeploy && <ActionButton act={() => post(redeploy)}>{words.deploy}</ActionButton>}
          <RowMenu
            name={gitWords.url}
            items={[
              mayCreate("gitSource") && { label: `${common.edit}…`, act: () => setEditing(true) },
              mayCreate("gitSource") && { label: `${words.stop}…`, isBad: true, act: stopFollowing },
            ]}
          />
        </div>
      </div>
      <Facts
        facts={[
          [gitWords.url, source.url],
          [gitWords.branch, source.branch],
          [gitWords.path, source.path],
          [words.privileges, source.hostPrivileges && words.allowed],
        ]}
      />
      <Problem error={source.error ? new Error(source.error) : null} />
      {source.deployKey && (source.error || rows.length === 0) && (
        <div class="note stack">
          <p>{words.key}</p>
          <Copyable text={source.deployKey} />
        </div>
      )}
      {isBusy && rows.at(-1)?.state !== "running" && <p class="soft">{queuedFor ?? words.fetching}</p>}
      {[...rows].reverse().map((row, at) => (
        <Deployment key={row.number} row={row} isOpen={at === 0} />
      ))}
      {isEditing && <EditSource source={source} url={url} onClose={() => setEditing(false)} />}
    </section>
  );
}

function Deployment({ row, isOpen }: { row: GitDeployment; isOpen: boolean }) {
  return (
    <details class="git-deployment" open={isOpen}>
      <summary>
        <strong class={row.state === "failed" ? "bad" : ""}>{words[row.state]}</strong>{" "}
        <code>{row.commit.slice(0, 12)}</code> {row.commitSubject}{" "}
        <span class="soft">{[row.commitAuthor, row.createdTS && formatTime(row.createdTS)].join(", ")}</span>
      </summary>
      {row.message && <Message text={row.message} />}
      {row.log && (
        <div class="git-log card" role="log" tabIndex={0}>
          <pre>{row.log}</pre>
        </div>
      )}
    </details>
  );
}

function EditSource({ source, url, onClose }: { source: GitSource; url: string; onClose: () => void }) {
  const [value, setValue] = useState(gitDraftOf(source));
  const [token, setToken] = useState("");
  return (
    <Ask title={gitWords.url} verb={words.save} onClose={onClose} act={() => put(url, gitBodyOf(value, token))}>
      {(error) => (
        <GitFields
          value={value}
          onChange={(patch) => setValue({ ...value, ...patch })}
          token={token}
          onToken={setToken}
          error={error}
        />
      )}
    </Ask>
  );
}
