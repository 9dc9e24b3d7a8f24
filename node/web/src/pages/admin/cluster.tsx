/** How the cluster itself is: who leads, who votes, who lags behind, and what each host can say about its health. */

import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import type { Cluster, ClusterMember, DoctorReport } from "../../api/types.ts";
import { clock, inEnvironment } from "../../context.ts";
import { Problem, useAction } from "../../parts/action.tsx";
import { type Finding, Findings } from "../../parts/doctor.tsx";
import { copyText } from "../../parts/form.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Message } from "../../parts/message.tsx";
import { RowMenu } from "../../parts/row-menu.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { formatSpan } from "../../parts/timeline.tsx";
import { useTitle } from "../../parts/title.ts";
import { common } from "../../words/common.ts";
import { formatNumber, speak } from "../../words/index.ts";
import { StateBackups } from "./cluster-backups.tsx";
import { Rotations } from "./cluster-rotations.tsx";
import { UpgradeProgress } from "./cluster-upgrade.tsx";

const words = speak(
  {
    title: "Cluster",
    leader: "leader",
    voter: "voter",
    learner: "learner",
    unknown: "not a member yet",
    alive: "alive",
    suspect: "unreachable",
    dead: "down",
    left: "left",
    role: "Role",
    version: "Version",
    lag: "Lag",
    lagSays: "Changes that it may still lack",
    heard: (span: string) => `heard ${span} ago`,
    onlyLeader: (name: string) => `Only the leader ${name} knows who lags behind.`,
    lead: "Make leader",
    needs: (voters: number, may: number) =>
      may === 0
        ? `${voters} hosts vote: none of them may fail, or the cluster takes no changes.`
        : `${voters} hosts vote: ${may} of them may fail, and the cluster still takes changes.`,
    silent: (voters: number, silent: number, may: number) =>
      `${voters} hosts vote, and ${silent} of them ${silent === 1 ? "does" : "do"} not answer: ` +
      (may < 0
        ? "the cluster takes no changes."
        : may === 0
          ? "if one more fails, the cluster takes no changes."
          : `${may} more may fail.`),
    one: "One host votes: while it is down, the cluster takes no changes. With three hosts, one may fail.",
    doctor: "Doctor",
    doctorSays: "All hosts check themselves and the connections between them.",
    check: "Run checks",
    checking: "checking…",
    fine: "Everything is fine.",
    passed: (count: number) => `${count} checks passed`,
    copy: "Copy the report",
    alarms: "Problems",
  },
  {
    title: "集群",
    leader: "leader",
    voter: "投票成员",
    learner: "学习成员",
    unknown: "尚未加入",
    alive: "正常",
    suspect: "无响应",
    dead: "宕机",
    left: "已离开",
    role: "角色",
    version: "版本",
    lag: "落后",
    lagSays: "可能还缺少的更改数",
    heard: (span: string) => `${span} 前收到消息`,
    onlyLeader: (name: string) => `只有 leader ${name} 知道谁落后。`,
    lead: "让它成为 leader",
    needs: (voters: number, may: number) =>
      may === 0
        ? `${voters} 台主机参与投票：任何一台宕机，集群都无法接受更改。`
        : `${voters} 台主机参与投票：其中 ${may} 台宕机时，集群仍可接受更改。`,
    silent: (voters: number, silent: number, may: number) =>
      `${voters} 台主机参与投票，其中 ${silent} 台无响应：` +
      (may < 0
        ? "集群无法接受更改。"
        : may === 0
          ? "再有一台宕机，集群就无法接受更改。"
          : `还可以容忍 ${may} 台宕机。`),
    one: "只有一台主机参与投票：它宕机时集群无法接受更改。有三台主机时，可以容忍一台宕机。",
    doctor: "诊断",
    doctorSays: "所有主机会检查自身以及彼此之间的连接。",
    check: "立即检查",
    checking: "检查中…",
    fine: "一切正常。",
    passed: (count: number) => `${count} 项检查通过`,
    copy: "复制报告",
    alarms: "问题",
  },
);

export default function ClusterPage() {
  const [turn, setTurn] = useState(0);
  const { value, error } = useLoaded<{ data: Cluster[] }>("/v1/clusters", [clock.value, turn]);
  useTitle(words.title);
  const cluster = value?.data[0];
  if (!cluster) return error ? <Problem error={error} /> : <p class="soft">{common.loading}</p>;
  const nameOf = (node: string | null) => cluster.members.find((member) => member.nodeId === node)?.hostName;
  const leader = cluster.leader === cluster.nodeId ? undefined : nameOf(cluster.leader);
  const reload = () => setTurn((known) => known + 1);
  const voters = cluster.voters.length;
  const silent = Math.floor((voters - 1) / 2) - cluster.spareVoters;
  return (
    <div class="stack api-page">
      <div>
        <h1>{words.title}</h1>
        {silent > 0 ? (
          <p class="is-bad">{words.silent(voters, silent, cluster.spareVoters)}</p>
        ) : (
          <p class="soft">{voters === 1 ? words.one : words.needs(voters, cluster.spareVoters)}</p>
        )}
      </div>
      <Problem error={error} />
      {cluster.alarms.length > 0 && (
        <ul class="problem" aria-label={words.alarms}>
          {cluster.alarms.map((alarm) => (
            <li key={alarm}>
              <Message text={alarm} />
            </li>
          ))}
        </ul>
      )}
      <section class="stack">
        <Table
          label={words.title}
          rows={cluster.members}
          columns={columns(cluster, reload)}
          keyOf={(row) => row.nodeId}
        />
        {leader && <p class="soft">{words.onlyLeader(leader)}</p>}
      </section>
      {cluster.upgrade && <UpgradeProgress upgrade={cluster.upgrade} actions={cluster.actions} reload={reload} />}
      <StateBackups cluster={cluster} reload={reload} />
      <Rotations cluster={cluster} reload={reload} />
      {cluster.actions["doctor"] && <Doctor url={cluster.actions["doctor"]} />}
    </div>
  );
}

/** What gossip says of a node, as a post of the fence. */
const TONES = { alive: "good", suspect: "busy", dead: "bad", left: "off" } as const;

function roleOf(cluster: Cluster, row: ClusterMember): string {
  if (row.nodeId === cluster.leader) return words.leader;
  return words[row.role ?? "unknown"];
}

function columns(cluster: Cluster, after: () => void): readonly Column<ClusterMember>[] {
  const { transferleader } = cluster.actions;
  const lead = (row: ClusterMember) => async () => {
    await post(transferleader ?? "", { hostId: row.hostId });
    after();
  };
  return [
    {
      id: "host",
      head: common.host,
      class: "main",
      by: (row) => row.hostName ?? row.nodeId,
      cell: (row) =>
        row.hostId ? <a href={inEnvironment(`infra/hosts/${row.hostId}`)}>{row.hostName}</a> : row.hostName,
    },
    {
      id: "state",
      head: common.state,
      by: (row) => row.status ?? "",
      cell: ({ status }) =>
        status && (
          <span class={`state is-${TONES[status]}`}>
            <i class="post" aria-hidden="true" />
            <span>{words[status]}</span>
          </span>
        ),
    },
    { id: "role", head: words.role, by: (row) => roleOf(cluster, row), cell: (row) => roleOf(cluster, row) },
    { id: "address", head: common.address, by: (row) => row.address ?? "", cell: (row) => row.address },
    { id: "version", head: words.version, by: (row) => row.version ?? "", cell: (row) => row.version },
    {
      id: "lag",
      head: words.lag,
      cell: (row) =>
        row.lag !== null && (
          <span title={words.lagSays}>
            {formatNumber(row.lag)}
            {!!row.heardAgo && <span class="soft"> · {words.heard(formatSpan(row.heardAgo))}</span>}
          </span>
        ),
    },
    {
      id: "tools",
      head: "",
      class: "tools",
      cell: (row) => (
        <RowMenu
          name={row.hostName ?? row.nodeId}
          items={[
            transferleader !== undefined &&
              row.role === "voter" &&
              row.hostId !== null &&
              row.nodeId !== cluster.leader && { label: words.lead, act: lead(row) },
          ]}
        />
      ),
    },
  ];
}

function Doctor({ url }: { url: string }) {
  const [findings, setFindings] = useState<readonly Finding[] | null>(null);
  const [isCopied, setCopied] = useState(false);
  const [isAsked, error, run] = useAction(async () => {
    const report = await post<DoctorReport>(url);
    setFindings(report.findings as readonly Finding[]);
    setCopied(false);
  });
  const bad = findings?.filter((each) => each.level !== "ok") ?? [];
  const report = (findings ?? [])
    .map((each) => [each.level, each.check, each.where, each.detail].join("\t"))
    .join("\n");
  return (
    <section class="stack" aria-label={words.doctor}>
      <header class="line">
        <h2>{words.doctor}</h2>
        <span class="soft">{words.doctorSays}</span>
        <button type="button" class="button push" disabled={isAsked} onClick={() => void run()}>
          {isAsked ? words.checking : words.check}
        </button>
      </header>
      <Problem error={error} />
      {findings && (
        <div class="line" role="status">
          {bad.length === 0 && <b>{words.fine}</b>}
          <span class="soft">{words.passed(findings.length - bad.length)}</span>
          <button type="button" class="link" onClick={() => void copyText(report).then(() => setCopied(true))}>
            {isCopied ? common.copied : words.copy}
          </button>
        </div>
      )}
      {findings && <Findings findings={findings} hasPlaces />}
    </section>
  );
}
