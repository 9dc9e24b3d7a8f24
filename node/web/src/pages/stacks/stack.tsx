/** One stack: its domains, services and releases, its graph and compose files, and what happened to it. */

import { useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import { commandLine } from "../../api/program.ts";
import { endpointUrls, isBuiltIn, keptOf, openUpgrade, sourceOf } from "../../api/services.ts";
import type { Environment, Service } from "../../api/types.ts";
import { inEnvironment, mayCreate, mayUse, schemas, store } from "../../context.ts";
import { ActionButton } from "../../parts/action.tsx";
import { CopyAs, copyAsTitle, quote } from "../../parts/copy-as.tsx";
import { ServiceGraph } from "../../parts/graph.tsx";
import { Logs } from "../../parts/logs.tsx";
import { Menu } from "../../parts/menu.tsx";
import { Message } from "../../parts/message.tsx";
import { Power } from "../../parts/power.tsx";
import { ServiceFence } from "../../parts/service-fence.tsx";
import { State, wordOf } from "../../parts/state.tsx";
import { SubjectRemedies } from "../../parts/subject-remedies.tsx";
import { type Column, Table } from "../../parts/table.tsx";
import { Tabs } from "../../parts/tabs.tsx";
import { Timeline, timelineTitle } from "../../parts/timeline.tsx";
import { useTitle } from "../../parts/title.ts";
import { go, type PageProps } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { NewPasswords, StackOrigin } from "../catalog/origin.tsx";
import { EditNames } from "../services/service-dialogs.tsx";
import { otherKinds, ServiceMenu, servicePath } from "../services/service-menu.tsx";
import { Ways } from "../services/service-upgrade.tsx";
import { CloneStack, cloneWords } from "./stack-clone.tsx";
import { Compose } from "./stack-compose.tsx";
import { DeleteStack, StopStack, stackWords, ToggleIsolation } from "./stack-dialogs.tsx";
import { StackDomains } from "./stack-domains.tsx";
import { StackGit } from "./stack-git.tsx";
import { LatestRelease, Releases, releaseWords } from "./stack-releases.tsx";
import { StackStandby, standbyWords } from "./stack-standby.tsx";
import { Webhooks, webhookWords } from "./stack-webhooks.tsx";

const words = speak(
  {
    stacks: "Stacks",
    gone: "Stack not found",
    goneWhy: "It may have been deleted.",
    toStacks: "Go to the stacks",
    none: "No services yet",
    addService: "Add service",
    startAll: "Start all",
    parts: "Parts of the stack",
    overview: "Overview",
    graph: "Graph",
    fromFiles: "Upgrade from files",
    warnings: (n: number) => `In its files, but without effect (${n})`,
    upgrades: "Upgrades of its services",
  },
  {
    stacks: "应用栈",
    gone: "没有这个应用栈",
    goneWhy: "它可能已被删除。",
    toStacks: "前往应用栈",
    none: "还没有服务",
    addService: "添加服务",
    startAll: "全部启动",
    parts: "应用栈的各部分",
    overview: "概览",
    graph: "关系图",
    fromFiles: "从文件升级",
    warnings: (n: number) => `文件中未生效的内容（${n}）`,
    upgrades: "其服务的升级",
  },
);

export default function StackPage({ params }: PageProps) {
  const known = store.value;
  const stack = known?.row("environments", params["stackId"]);
  useTitle(stack?.name ?? common.stack);
  if (!known?.isLoaded("environments")) return <p class="loading">{common.loading}</p>;
  if (!stack) {
    return (
      <div class="empty">
        <h2>{words.gone}</h2>
        <p>
          {words.goneWhy} <a href={inEnvironment("apps/stacks")}>{words.toStacks}</a>
        </p>
      </div>
    );
  }
  const services = known.where("services", "environmentId", stack.id);
  return (
    <>
      <Head stack={stack} services={services} />
      <StackOrigin stack={stack} />
      <NewPasswords stack={stack} />
      <LatestRelease stack={stack} />
      <SubjectRemedies id={stack.id} />
      {!["deploying", "rolling-back"].includes(stack.release?.state ?? "") && (
        <Upgrades stack={stack} services={services} />
      )}
      <Warnings texts={stack.warnings ?? []} />
      <Tabs
        label={words.parts}
        tabs={[
          { id: "list", label: words.overview, show: () => <Overview stack={stack} services={services} /> },
          { id: "graph", label: words.graph, show: () => <ServiceGraph services={services} /> },
          !!stack.actions["exportconfig"] &&
            !services.some(isBuiltIn) && { id: "compose", label: "Compose", show: () => <Compose stack={stack} /> },
          mayUse("environment", "logs") && {
            id: "logs",
            label: common.logs,
            show: () => <Logs list="environments" id={stack.id} />,
          },
          !services.some(isBuiltIn) && {
            id: "standby",
            label: standbyWords.title,
            show: () => <StackStandby key={stack.id} stack={stack} />,
          },
          !services.some(isBuiltIn) &&
            !!schemas.value?.has("webhook") && {
              id: "webhooks",
              label: webhookWords.title,
              show: () => <Webhooks key={stack.id} stack={stack} />,
            },
          {
            id: "timeline",
            label: timelineTitle(),
            show: () => <Timeline of={stack.id} versions={[stack, services]} />,
          },
        ]}
      />
    </>
  );
}

function Overview({ stack, services }: { stack: Environment; services: readonly Service[] }) {
  return (
    <div class="stack">
      <StackDomains services={services} />
      <Services services={services} />
      {stack.gitSourceId && <StackGit key={stack.id} stack={stack} />}
      {stack.release && <h2 class="section">{releaseWords.title}</h2>}
      {stack.release && <Releases stack={stack} />}
    </div>
  );
}

type Window = "clone" | "copy" | "edit" | "isolation" | "stop" | "delete" | null;

function Head({ stack, services }: { stack: Environment; services: readonly Service[] }) {
  const [window, setWindow] = useState<Window>(null);
  const close = () => setWindow(null);
  const name = stack.name ?? stack.id;
  const { activateservices, clone, deactivateservices, remove, update, upgrade } = stack.actions;
  // The stack of the built-in balancer is the cluster's.
  const isOpen = !services.some(isBuiltIn);
  return (
    <div class="page-head">
      <nav class="crumb">
        <a href={inEnvironment("apps/stacks")}>{words.stacks}</a> <span class="soft">/</span>
      </nav>
      <h1>{stack.name}</h1>
      <State row={stack} says />
      {stack.isolated && (
        <span class="tag" title={stackWords.isolatedSays}>
          {stackWords.isolated}
        </span>
      )}
      <div class="push">
        {activateservices && services.some((each) => each.actions["activate"]) && (
          <ActionButton act={() => post(activateservices)}>{words.startAll}</ActionButton>
        )}
        {isOpen && mayCreate("service") && (
          <a class="button is-main" href={inEnvironment(`apps/add-service?stackId=${stack.id}`)}>
            {words.addService}
          </a>
        )}
        <Menu
          label={`${common.more}: ${stack.name}`}
          class="button"
          items={[
            isOpen && update ? { label: `${common.edit}…`, act: () => setWindow("edit") } : null,
            isOpen && upgrade
              ? { label: words.fromFiles, href: inEnvironment(`apps/stacks/${stack.id}/upgrade`) }
              : null,
            isOpen && update
              ? {
                  label: `${stack.isolated ? stackWords.open : stackWords.isolate}…`,
                  act: () => setWindow("isolation"),
                }
              : null,
            isOpen && clone ? { label: `${cloneWords.verb}…`, act: () => setWindow("clone") } : null,
            ...(isOpen ? otherKinds(stack.id) : []),
            { label: copyAsTitle(), isLocal: true, act: () => setWindow("copy") },
            deactivateservices && services.some((each) => each.actions["deactivate"])
              ? { label: `${common.stop}…`, act: () => setWindow("stop") }
              : null,
            remove ? { label: `${common.delete}…`, act: () => setWindow("delete"), isBad: true } : null,
          ]}
        />
      </div>
      {stack.description && <p class="soft crumb">{stack.description}</p>}
      {window === "copy" && (
        <CopyAs
          self={stack.links["self"] ?? ""}
          commands={[commandLine(`stack inspect ${quote(name)}`), commandLine(`stack export ${quote(name)}`)]}
          onClose={close}
        />
      )}
      {window === "clone" && <CloneStack stack={stack} onClose={close} />}
      {window === "edit" && <EditNames row={stack} onClose={close} />}
      {window === "isolation" && <ToggleIsolation stack={stack} onClose={close} />}
      {window === "stop" && <StopStack stacks={[stack]} onClose={close} />}
      {window === "delete" && (
        <DeleteStack stacks={[stack]} onClose={close} onDone={() => go(inEnvironment("apps/stacks"))} />
      )}
    </div>
  );
}

/** What the stack's files ask for in vain; a long list is folded. */
function Warnings({ texts }: { texts: readonly string[] }) {
  if (texts.length === 0) return null;
  return (
    <details class="note stack-warnings" open={texts.length <= 5}>
      <summary>{words.warnings(texts.length)}</summary>
      <ul>
        {texts.map((text, at) => (
          <li key={at}>
            <Message text={text} />
          </li>
        ))}
      </ul>
    </details>
  );
}

/** The ways on for all upgrades of the stack at once. */
function Upgrades({ stack, services }: { stack: Environment; services: readonly Service[] }) {
  const upgrading = services.filter((each) => openUpgrade(each));
  // An upgrade from files also waits for its end if it has changed no service.
  if (upgrading.length === 0 && !stack.actions["finishupgrade"]) return null;
  const kept = upgrading.map((each) => keptOf(each, store.value?.where("containers", "serviceId", each.id) ?? []).size);
  return (
    <section class="turn card" aria-label={words.upgrades}>
      <header>
        <h2>{words.upgrades}</h2>
        <span class="soft">{upgrading.map((each) => each.name).join(", ")}</span>
      </header>
      <Ways actions={stack.actions} kept={kept.reduce((sum, each) => sum + each, 0)} />
    </section>
  );
}

const containersOf = (service: Service) => store.value?.where("containers", "serviceId", service.id) ?? [];

function Services({ services }: { services: readonly Service[] }) {
  return (
    <Table
      label={common.services}
      name="services-"
      rows={services}
      isLoaded={store.value?.isLoaded("services") ?? false}
      columns={columns()}
      keyOf={(row) => row.id}
      {...(services.length > 10 && {
        textOf: (row: Service) => `${row.name} ${wordOf(row)} ${sourceOf(row)}`,
      })}
      empty={<p class="empty">{words.none}</p>}
    />
  );
}

/** The first address, and how many others there are: each host has the same ports. */
function Endpoints({ urls }: { urls: readonly string[] }) {
  const [first, ...others] = urls;
  if (!first) return null;
  return (
    <>
      <a href={first} target="_blank" rel="noopener noreferrer">
        {first.replace("http://", "")}
      </a>
      {others.length > 0 && (
        <span class="soft" title={others.join("\n")}>
          {" "}
          +{others.length}
        </span>
      )}
    </>
  );
}

const columns = (): readonly Column<Service>[] => [
  {
    id: "name",
    head: common.name,
    class: "main",
    by: (row) => row.name ?? "",
    cell: (row) => (
      <>
        <a href={servicePath(row)}>{row.name}</a>
        <Power row={row} />
      </>
    ),
  },
  { id: "state", head: common.state, by: wordOf, cell: (row) => <State row={row} says /> },
  {
    id: "containers",
    head: common.running,
    class: "nowrap",
    by: (row) => containersOf(row).length,
    cell: (row) => <ServiceFence service={row} />,
  },
  {
    id: "image",
    head: common.image,
    by: (row) => sourceOf(row),
    class: "image",
    cell: (row) => <code>{sourceOf(row)}</code>,
  },
  {
    id: "ports",
    head: common.ports,
    class: "nowrap",
    cell: (row) => <Endpoints urls={endpointUrls(row)} />,
  },
  { id: "tools", head: "", class: "tools", cell: (row) => <ServiceMenu service={row} /> },
];
