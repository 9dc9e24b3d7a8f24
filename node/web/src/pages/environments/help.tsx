/** The first steps, with what is done already, and the words that the pages use. */
import { Circle, CircleCheck } from "lucide";
import type { ComponentChildren } from "preact";
import type { Cluster } from "../../api/types.ts";
import { inEnvironment, mayCreate, orchestration, store } from "../../context.ts";
import { Icon } from "../../parts/icon.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { useTitle } from "../../parts/title.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Help",
    steps: "First steps",
    host: "Add a host",
    hostWhy:
      "One command to run on any Linux machine with Docker. Containers start on all hosts, and reach each other.",
    service: "Add a service",
    serviceWhy: "Say which image to run and how many containers of it. The cluster finds the hosts.",
    catalog: "Or launch a template",
    catalogWhy: "The catalog has whole stacks, such as WordPress with its database.",
    words: "Glossary",
    environment: "Environment",
    environmentIs:
      "Hosts with the stacks that run on them, and the people who may use them: one for development, one for customers.",
    hostIs: "A machine with Docker and Corral. Each one serves these pages.",
    stackIs: "Services that belong together, such as a shop with its database. It is what a compose file describes.",
    serviceIs:
      "Containers that do the same work under one name. Others reach them as “service”, or “service.stack” from other stacks.",
    scaleIs: "How many containers a service has. Those that fail are replaced, on other hosts if need be.",
    containerIs:
      "A dot in the lists: full if it runs, half while it starts, barred if it is in trouble, hollow if stopped.",
    container: "Container",
    about: "About",
    version: (version: string, host: string) => `These pages come from Corral ${version} on ${host}.`,
    program: "Get the command line",
    keys: "Press ? for the keys that work on all pages, and Ctrl K to go to anything by its name.",
  },
  {
    title: "帮助",
    steps: "开始使用",
    host: "添加主机",
    hostWhy: "在任意装有 Docker 的 Linux 机器上粘贴一行命令。容器可在所有主机上运行并互相访问。",
    service: "添加服务",
    serviceWhy: "指定镜像和容器数量，集群会自动选择主机。",
    catalog: "或从模板启动",
    catalogWhy: "应用商店提供完整的应用栈，例如带数据库的 WordPress。",
    words: "名词",
    environment: "环境",
    environmentIs: "一组主机、运行在其上的应用栈，以及可以使用它们的人。例如开发环境和生产环境。",
    hostIs: "装有 Docker 和 Corral 的机器。每台主机都提供这些页面。",
    stackIs: "一组相关的服务，例如商店及其数据库，对应一个 compose 文件。",
    serviceIs: "同名、做同样工作的一组容器。其他容器用“服务名”访问，其他应用栈用“服务名.应用栈名”访问。",
    scaleIs: "服务的容器数量。出故障的容器会被替换，必要时换到其他主机。",
    containerIs: "列表中的一个圆点：实心表示运行中，一半表示启动中，带横杠表示异常，空心表示已停止。",
    container: "容器",
    about: "关于",
    version: (version: string, host: string) => `这些页面来自 ${host} 上的 Corral ${version}。`,
    program: "获取命令行工具",
    keys: "按 ? 查看所有页面可用的快捷键，按 Ctrl K 可按名称跳转到任意对象。",
  },
);

export default function Help() {
  useTitle(words.title);
  const glossary = [
    [words.environment, words.environmentIs],
    [common.host, words.hostIs],
    [common.stack, words.stackIs],
    [common.service, words.serviceIs],
    [common.scale, words.scaleIs],
    [words.container, words.containerIs],
  ] as const;
  return (
    <>
      <div class="page-head">
        <h1>{words.title}</h1>
      </div>
      <FirstSteps />
      <section class="help" aria-label={words.words}>
        <h2>{words.words}</h2>
        <dl>
          {glossary.map(([word, meaning]) => (
            <div key={word}>
              <dt>{word}</dt>
              <dd>{meaning}</dd>
            </div>
          ))}
        </dl>
        <p class="soft">{words.keys}</p>
      </section>
      <About />
    </>
  );
}

export function FirstSteps() {
  const known = store.value;
  const hasHosts = (known?.rows("hosts").length ?? 0) > 0;
  const hasServices = (known?.rows("services").length ?? 0) > 0;
  return (
    <section class="help" aria-label={words.steps}>
      <h2>{words.steps}</h2>
      <ol>
        <Step isDone={hasHosts} why={words.hostWhy}>
          {mayCreate("registrationToken") ? <a href={inEnvironment("infra/hosts/add")}>{words.host}</a> : words.host}
        </Step>
        {orchestration.value === "cattle" && (
          <Step isDone={hasServices} why={words.serviceWhy}>
            {mayCreate("service") ? <a href={inEnvironment("apps/add-service")}>{words.service}</a> : words.service}
          </Step>
        )}
        {orchestration.value === "cattle" && (
          <Step isDone={hasServices} why={words.catalogWhy}>
            <a href={inEnvironment("catalog")}>{words.catalog}</a>
          </Step>
        )}
      </ol>
    </section>
  );
}

function About() {
  const { value } = useLoaded<Cluster>("/v1/clusters/cluster?fields=members,nodeId");
  const here = value?.members?.find((member) => member.nodeId === value.nodeId);
  return (
    <section class="help" aria-label={words.about}>
      <h2>{words.about}</h2>
      {here && <p>{words.version(here.version ?? "", here.hostName ?? "")}</p>}
      <p>
        <a href={inEnvironment("api?open=command-line")}>{words.program}</a>
      </p>
    </section>
  );
}

function Step({ isDone, why, children }: { isDone: boolean; why: string; children: ComponentChildren }) {
  return (
    <li class="card">
      <span class={isDone ? "is-good" : "is-off"}>
        <Icon of={isDone ? CircleCheck : Circle} />
      </span>
      <h3>{children}</h3>
      <p class="soft">{why}</p>
    </li>
  );
}
