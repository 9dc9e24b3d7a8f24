/** One container: how it is and why, what it uses, how it was made, and what can be done to it. */

import { useState } from "preact/hooks";
import { localPath, post } from "../../api/client.ts";
import type { LogFrame } from "../../api/loglines.ts";
import { commandLine } from "../../api/program.ts";
import type { Container, Mount } from "../../api/types.ts";
import { inEnvironment, listUrl, mayCreate, store } from "../../context.ts";
import { ActionButton, Problem } from "../../parts/action.tsx";
import { plainOf } from "../../parts/ansi.ts";
import { Usage } from "../../parts/chart.tsx";
import {
  AskFor,
  containerWords,
  imageOf,
  menuItems,
  nameOf,
  ownerOf,
  portText,
  type Question,
} from "../../parts/containers.tsx";
import { CopyAs, copyAsTitle, quote } from "../../parts/copy-as.tsx";
import { Facts, Pairs } from "../../parts/facts.tsx";
import { HostLink } from "../../parts/host-link.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { Logs } from "../../parts/logs.tsx";
import { Menu } from "../../parts/menu.tsx";
import { Message } from "../../parts/message.tsx";
import { Power } from "../../parts/power.tsx";
import { State, stateWord, toneOf } from "../../parts/state.tsx";
import { Tabs } from "../../parts/tabs.tsx";
import { Timeline, timelineTitle, When } from "../../parts/timeline.tsx";
import { useTitle } from "../../parts/title.ts";
import type { PageProps } from "../../router.ts";
import { common } from "../../words/common.ts";
import { formatBytes, speak } from "../../words/index.ts";
import { Clone } from "./clone-container.tsx";
import { Move, moveTitle } from "./move-container.tsx";

const words = speak(
  {
    allLogs: "All lines",
    clone: "Clone",
    command: "Command",
    ended: "Ended",
    gone: "This container is gone.",
    goneWhy: "Its service may have replaced it.",
    health: "Health",
    lastWords: "Recent logs",
    memory: "Memory limit",
    moves: "Moves to",
    overview: "Overview",
    processors: "CPUs",
    restarts: "Starts",
    saidNothing: "No output.",
    started: "Started",
    usage: "Usage",
    variables: "Variables",
    volumes: "Volumes",
    noVolumes: "no volumes",
  },
  {
    allLogs: "全部日志",
    clone: "克隆",
    command: "命令",
    ended: "结束时间",
    gone: "该容器已不存在。",
    goneWhy: "可能已被所属服务替换。",
    health: "健康状态",
    lastWords: "最后的日志",
    memory: "内存上限",
    moves: "迁移至",
    overview: "概览",
    processors: "处理器",
    restarts: "启动次数",
    saidNothing: "没有任何输出。",
    started: "启动时间",
    usage: "资源使用",
    variables: "环境变量",
    volumes: "卷",
    noVolumes: "没有卷",
  },
);

export default function ContainerPage({ params }: PageProps) {
  const id = params["containerId"] ?? "";
  // The row of the list is current; what only the whole container has is asked for again when that changes.
  const row = store.value?.row("containers", id);
  const { value: whole, error } = useLoaded<Container>(`${listUrl("containers")}/${id}`, [row]);
  useTitle(whole ? nameOf(whole) : id);
  if (error || (whole && whole.state === "removed")) {
    return (
      <div class="empty">
        <h2>{words.gone}</h2>
        <p>{words.goneWhy}</p>
        <a href={inEnvironment("infra/containers")}>{common.containers}</a>
      </div>
    );
  }
  if (!whole) return <p class="soft">{common.loading}</p>;
  const container = { ...whole, ...row };
  const hasFailed = toneOf(container) === "bad" && container.condition !== "unknown";
  return (
    <div class="container-page">
      <Head container={container} />
      {hasFailed && <LastWords container={container} />}
      <Tabs
        label={nameOf(container)}
        tabs={[
          { id: "overview", label: words.overview, show: () => <Overview container={container} /> },
          !!container.links["logFile"] && {
            id: "logs",
            label: common.logs,
            show: () => <Logs list="containers" id={id} />,
          },
          {
            id: "variables",
            label: words.variables,
            show: () => <Pairs pairs={container.environment ?? {}} areSecret />,
          },
          { id: "labels", label: common.labels, show: () => <Pairs pairs={container.labels ?? {}} /> },
          { id: "timeline", label: timelineTitle(), show: () => <Timeline of={id} versions={[row]} /> },
        ]}
      />
    </div>
  );
}

type Window = "clone" | "copy" | "move" | null;

function Head({ container }: { container: Container }) {
  const [question, setQuestion] = useState<Question>(null);
  const [window, setWindow] = useState<Window>(null);
  const [error, setError] = useState<Error | null>(null);
  const { start, restart, execute } = container.actions;
  const name = nameOf(container);
  const act = (url: string) => void post(url).then(() => setError(null), setError);
  // What has a button of its own is not in the menu again.
  const { start: _, restart: __, execute: ___, logs: ____, ...others } = container.actions;
  return (
    <>
      <div class="page-head">
        <h1>{name}</h1>
        <State row={container} says={!container.exitReason || container.condition === "unknown"} />
        <Power row={container} />
        <div class="push">
          {execute && (
            <a class="button" href={inEnvironment(`infra/console?instanceId=${container.id}`)}>
              {containerWords.shell}
            </a>
          )}
          {restart && <ActionButton act={() => post(restart)}>{containerWords.restart}</ActionButton>}
          {start && (
            <ActionButton kind="main" act={() => post(start)}>
              {common.start}
            </ActionButton>
          )}
          <Menu
            label={`${common.more}: ${name}`}
            class="button"
            items={[
              ...menuItems({ ...container, actions: others }, setQuestion, act),
              !!container.actions["migrate"] && { label: moveTitle(), act: () => setWindow("move") },
              mayCreate("container") && { label: `${words.clone}…`, act: () => setWindow("clone") },
              { label: copyAsTitle(), isLocal: true, act: () => setWindow("copy") },
            ]}
          />
        </div>
      </div>
      <Problem error={error} />
      <AskFor question={question} onClose={() => setQuestion(null)} />
      {window === "clone" && <Clone container={container} onClose={() => setWindow(null)} />}
      {window === "move" && <Move container={container} onClose={() => setWindow(null)} />}
      {window === "copy" && (
        <CopyAs
          self={container.links["self"] ?? ""}
          commands={[commandLine(`container inspect ${quote(name)}`), commandLine(`logs --follow ${quote(name)}`)]}
          onClose={() => setWindow(null)}
        />
      )}
    </>
  );
}

/** Why a container does not run, and what it wrote last. */
function LastWords({ container }: { container: Container }) {
  const file = container.links["logFile"];
  const { value, error } = useLoaded<readonly LogFrame[]>(file && `${localPath(file)}?lines=10&format=json`, [
    container.state,
  ]);
  const lines = (value ?? []).filter((frame) => frame.line !== undefined);
  return (
    <section class="card last-words" aria-label={words.lastWords}>
      <b>
        <Message text={container.exitReason ?? container.transitioningMessage} />
      </b>
      {lines.length > 0 && <pre>{lines.map((frame) => plainOf(frame.line ?? "")).join("\n")}</pre>}
      {value && lines.length === 0 && <p class="soft">{words.saidNothing}</p>}
      <Problem error={error} />
      {lines.length > 0 && (
        <a href={inEnvironment(`infra/container-log?instanceId=${container.id}`)}>{words.allLogs}</a>
      )}
    </section>
  );
}

function Overview({ container }: { container: Container }) {
  const owner = ownerOf(container);
  const { milliCpuReservation: cpu, memory } = container;
  return (
    <>
      <Facts
        facts={[
          [common.image, <code key="image">{imageOf(container)}</code>],
          [
            common.service,
            owner ? (
              <a href={inEnvironment(`apps/stacks/${container.environmentId}/services/${container.serviceId}`)}>
                {owner}
              </a>
            ) : (
              containerWords.alone
            ),
          ],
          [common.host, container.hostId && <HostLink id={container.hostId} />],
          [words.moves, container.movesToHostId && <HostLink id={container.movesToHostId} />],
          [common.address, container.primaryIpAddress],
          [common.ports, (container.ports ?? []).map(portText).join(", ")],
          [words.health, container.healthState && stateWord(container.healthState)],
          [
            words.command,
            container.command && (
              <code key="command" class="is-long">
                {container.command.map(quote).join(" ")}
              </code>
            ),
          ],
          [common.created, container.createdTS && <When at={container.createdTS} />],
          [words.started, container.startedAtTS && <When at={container.startedAtTS} />],
          [words.ended, container.exitReason && container.finishedAtTS && <When at={container.finishedAtTS} />],
          [words.restarts, (container.startCount ?? 0) > 1 && container.startCount],
          [words.memory, memory && formatBytes(memory)],
          [words.processors, cpu && cpu / 1000],
        ]}
      />
      {container.state === "running" && container.condition !== "unknown" && container.links["containerStats"] && (
        <section>
          <h2>{words.usage}</h2>
          <Usage
            history={container.links["usage"]}
            link={container.links["containerStats"]}
            id={container.id}
            memory={memory}
          />
        </section>
      )}
      <Volumes container={container} />
    </>
  );
}

/** Where a container keeps data: folders in it, with the volume or the folder of the host that is there. */
function Volumes({ container }: { container: Container }) {
  const mounts = useLoaded<{ data: Mount[] }>(container.links["mounts"] && localPath(container.links["mounts"]), [
    container.state,
  ]);
  const wished = (container.dataVolumes ?? []).map((text) => text.split(":"));
  const pairs = (mounts.value?.data ?? []).map((mount) => {
    const [source] = wished.find((parts) => parts[1] === mount.path) ?? [];
    return [mount.path ?? "", `${source ?? words.volumes}${mount.permissions === "ro" ? " (ro)" : ""}`] as const;
  });
  return (
    <section>
      <h2>{words.volumes}</h2>
      <Problem error={mounts.error} />
      {pairs.length > 0 && <Pairs pairs={Object.fromEntries(pairs)} />}
      {mounts.value && pairs.length === 0 && <p class="soft">{words.noVolumes}</p>}
    </section>
  );
}
