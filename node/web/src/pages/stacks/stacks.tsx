/** All stacks of the environment with their services: what runs, and what does not. */

import { useState } from "preact/hooks";
import type { Origin } from "../../api/catalog.ts";
import { post } from "../../api/client.ts";
import { endpointUrl, isBuiltIn, runsContainers, sourceOf } from "../../api/services.ts";
import type { Environment, Service } from "../../api/types.ts";
import { inEnvironment, mayCreate, mayUse, store } from "../../context.ts";
import { ActionButton } from "../../parts/action.tsx";
import { Fence } from "../../parts/fence.tsx";
import { Menu } from "../../parts/menu.tsx";
import { Message } from "../../parts/message.tsx";
import { Power } from "../../parts/power.tsx";
import { problems } from "../../parts/problem-feed.ts";
import { ServiceFence } from "../../parts/service-fence.tsx";
import { State, worstFirst } from "../../parts/state.tsx";
import { queryOf, setQuery } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { catalogWords, UpgradeAvailable, useOrigins } from "../catalog/origin.tsx";
import { useRollback } from "../services/rollback.tsx";
import { FirstDomain } from "../services/service-domains.tsx";
import { otherKinds, ServiceMenu, servicePath, serviceWords } from "../services/service-menu.tsx";
import { DeleteStack, StopStack, stackWords } from "./stack-dialogs.tsx";

const words = speak(
  {
    title: "Stacks",
    noHosts: "This environment has no hosts yet: services wait until it has one.",
    addHost: "Add host",
    addService: "Add service",
    addOther: "Add another kind of service",
    addStack: "Add stack",
    none: "No stacks yet",
    noneWhy:
      "A stack is a group of services that belong together. Launch one from the catalog, or begin with a service: its stack is made with it.",
    noServices: "no services yet",
    noMatch: (text: string) => `No stack and no service is called “${text}”.`,
    show: (name: string) => `Services of ${name}`,
    choose: (name: string) => `Select ${name}`,
    chosen: (what: string) => `${what} selected`,
    chooseAll: "Select all",
    chooseNone: "Clear selection",
  },
  {
    title: "应用栈",
    noHosts: "此环境还没有主机：服务会等到有主机后才运行。",
    addHost: "添加主机",
    addService: "添加服务",
    addOther: "添加其他类型的服务",
    addStack: "添加应用栈",
    none: "还没有应用栈",
    noneWhy: "应用栈是一组相关的服务。可以从应用商店启动，或从添加服务开始：应用栈会一并创建。",
    noServices: "还没有服务",
    noMatch: (text: string) => `没有名为“${text}”的应用栈或服务。`,
    show: (name: string) => `${name} 的服务`,
    choose: (name: string) => `选择 ${name}`,
    chosen: (what: string) => `已选择 ${what}`,
    chooseAll: "全选",
    chooseNone: "取消选择",
  },
);

type Window = { readonly kind: "stop" | "delete"; readonly stacks: readonly Environment[] } | null;

/** More stacks than these are folded: one line for each. */
const FEW = 15;

export default function Stacks() {
  const known = store.value;
  const [window, setWindow] = useState<Window>(null);
  const [chosen, setChosen] = useState<ReadonlySet<string>>(new Set());
  const origins = useOrigins(known?.rows("environments") ?? []);
  if (!known) return null;
  const filter = queryOf("filter").toLowerCase();
  const all = known.rows("environments");
  const stacks = troubledFirst(all.filter((stack) => matches(stack, filter)));
  const picked = all.filter((stack) => chosen.has(stack.id));
  const toggle = (id: string) =>
    setChosen(new Set(chosen.has(id) ? [...chosen].filter((each) => each !== id) : [...chosen, id]));
  return (
    <>
      <Head />
      {known.isLoaded("environments") && all.length === 0 && (
        <div class="empty">
          <h2>{words.none}</h2>
          <p>{words.noneWhy}</p>
          <p>
            <FromCatalog />
          </p>
          <NoHosts />
        </div>
      )}
      {all.length > 0 && stacks.length === 0 && <p class="empty">{words.noMatch(queryOf("filter"))}</p>}
      {stacks.map((stack) => (
        <StackCard
          key={stack.id}
          stack={stack}
          origin={origins.get(stack.id)}
          isFolded={stacks.length > FEW}
          isChosen={chosen.has(stack.id)}
          onChoose={() => toggle(stack.id)}
          onAsk={(kind) => setWindow({ kind, stacks: [stack] })}
        />
      ))}
      {picked.length > 0 && (
        <Chosen
          stacks={picked}
          onAsk={(kind) => setWindow({ kind, stacks: picked })}
          onAll={() => setChosen(new Set(stacks.map((stack) => stack.id)))}
          onNone={() => setChosen(new Set())}
        />
      )}
      {window?.kind === "stop" && <StopStack stacks={window.stacks} onClose={() => setWindow(null)} />}
      {window?.kind === "delete" && <DeleteStack stacks={window.stacks} onClose={() => setWindow(null)} />}
    </>
  );
}

/** The way on for an environment without hosts: services would wait for one. */
function NoHosts() {
  const known = store.value;
  const count = known?.rows("hosts").length ?? 0;
  if (count > 0 || !known?.isLoaded("hosts") || !mayCreate("registrationToken")) return null;
  return (
    <p>
      {words.noHosts} <a href={inEnvironment("infra/hosts/add")}>{words.addHost}</a>
    </p>
  );
}

function FromCatalog() {
  if (!mayCreate("environment")) return null;
  return (
    <a class="button" href={inEnvironment("catalog")}>
      {catalogWords.from}
    </a>
  );
}

function Head() {
  return (
    <div class="page-head">
      <h1>{words.title}</h1>
      <input
        type="search"
        class="filter"
        placeholder={common.filter}
        aria-label={common.filter}
        data-key="/"
        value={queryOf("filter")}
        onInput={(event) => setQuery("filter", event.currentTarget.value)}
      />
      <div class="push">
        <FromCatalog />
        {mayCreate("environment") && (
          <a class="button" href={inEnvironment("apps/stacks/add")}>
            {words.addStack}
          </a>
        )}
        {mayCreate("service") && (
          <a class="button is-main" href={inEnvironment("apps/add-service")}>
            {words.addService}
          </a>
        )}
        <Menu label={words.addOther} class="button" items={otherKinds()} />
      </div>
    </div>
  );
}

/** A stack's own state comes at once; the list of problems also knows of those whose containers all run. */
function troubledFirst(stacks: readonly Environment[]): readonly Environment[] {
  const named = new Set(problems.value.map((each) => store.value?.row("services", each.subjectId)?.environmentId));
  return worstFirst(stacks, (stack) => (named.has(stack.id) ? { state: "error" } : stack));
}

/** A stack fits if its name does, or that of one of its services. */
function matches(stack: Environment, filter: string): boolean {
  const services = store.value?.where("services", "environmentId", stack.id) ?? [];
  return !filter || [stack, ...services].some((row) => (row.name ?? "").toLowerCase().includes(filter));
}

type OnAsk = (kind: "stop" | "delete") => void;

/** What can be done with all stacks that are chosen. */
interface ChosenProps {
  readonly stacks: readonly Environment[];
  readonly onAsk: OnAsk;
  readonly onAll: () => void;
  readonly onNone: () => void;
}

function Chosen({ stacks, onAsk, onAll, onNone }: ChosenProps) {
  const startAll = async () => {
    for (const stack of stacks) await post(stack.actions["activateservices"] ?? "");
  };
  return (
    <div class="chosen line" role="toolbar" aria-label={words.chosen(stackWords.countStacks(stacks.length))}>
      <b>{words.chosen(stackWords.countStacks(stacks.length))}</b>
      <button type="button" class="link" onClick={onAll}>
        {words.chooseAll}
      </button>
      <button type="button" class="link" onClick={onNone}>
        {words.chooseNone}
      </button>
      <span class="line push">
        {stacks.every((stack) => stack.actions["activateservices"]) && (
          <ActionButton act={startAll}>{common.start}</ActionButton>
        )}
        {stacks.every((stack) => stack.actions["deactivateservices"]) && (
          <button type="button" class="button" onClick={() => onAsk("stop")}>
            {common.stop}…
          </button>
        )}
        {stacks.every((stack) => stack.actions["remove"]) && (
          <button type="button" class="button is-bad" onClick={() => onAsk("delete")}>
            {common.delete}…
          </button>
        )}
      </span>
    </div>
  );
}

interface CardProps {
  readonly stack: Environment;
  readonly origin: Origin | undefined;
  readonly isFolded: boolean;
  readonly isChosen: boolean;
  readonly onChoose: () => void;
  readonly onAsk: OnAsk;
}

function StackCard({ stack, origin, isFolded, isChosen, onChoose, onAsk }: CardProps) {
  const [isOpen, setOpen] = useState<boolean | null>(null);
  const services = store.value?.where("services", "environmentId", stack.id) ?? [];
  const isShown = isOpen ?? !isFolded;
  const name = stack.name ?? stack.id;
  return (
    <section class={`card stack-card ${isFolded ? "is-folded" : ""}`} aria-label={name}>
      <header>
        {stack.actions["remove"] && (
          <input type="checkbox" checked={isChosen} aria-label={words.choose(name)} onChange={onChoose} />
        )}
        {isFolded && (
          <button
            type="button"
            class="link stack-fold"
            aria-expanded={isShown}
            aria-label={words.show(name)}
            onClick={() => setOpen(!isShown)}
          >
            {isShown ? "▾" : "▸"}
          </button>
        )}
        <h2>
          <a href={inEnvironment(`apps/stacks/${stack.id}`)}>{name}</a>
        </h2>
        <State row={stack} says />
        <UpgradeAvailable stack={stack} origin={origin} />
        {!isShown && (
          <span>
            <Fence rows={store.value?.where("containers", "environmentId", stack.id) ?? []} />
          </span>
        )}
        {!isShown && <span class="soft">{common.countServices(services.length)}</span>}
        <StackMenu stack={stack} services={services} onAsk={onAsk} />
      </header>
      {isShown && services.length === 0 && <p class="soft">{words.noServices}</p>}
      {isShown && services.length > 0 && <ColumnHeads />}
      {isShown && (
        <ul>
          {services.map((service) => (
            <ServiceLine key={service.id} service={service} />
          ))}
        </ul>
      )}
    </section>
  );
}

function StackMenu({ stack, services, onAsk }: { stack: Environment; services: readonly Service[]; onAsk: OnAsk }) {
  const { activateservices, deactivateservices, finishupgrade, rollback, remove } = stack.actions;
  const mayStart = activateservices && services.some((each) => each.actions["activate"]);
  const mayStop = deactivateservices && services.some((each) => each.actions["deactivate"]);
  const isOpen = !services.some(isBuiltIn);
  const [rollBack, rollbackDialog] = useRollback();
  return (
    <div class="push">
      <Menu
        label={`${common.more}: ${stack.name}`}
        items={[
          mayStart ? { label: common.start, act: () => post(activateservices) } : null,
          finishupgrade ? { label: serviceWords.finish, act: () => post(finishupgrade) } : null,
          rollback ? { label: serviceWords.rollback, act: () => rollBack(rollback) } : null,
          isOpen && mayCreate("service")
            ? { label: words.addService, href: inEnvironment(`apps/add-service?stackId=${stack.id}`) }
            : null,
          ...(isOpen ? otherKinds(stack.id) : []),
          services.length && mayUse("environment", "logs")
            ? { label: common.logs, href: inEnvironment(`infra/container-log?stackId=${stack.id}`) }
            : null,
          mayStop ? { label: `${common.stop}…`, act: () => onAsk("stop") } : null,
          remove ? { label: `${common.delete}…`, act: () => onAsk("delete"), isBad: true } : null,
        ]}
      />
      {rollbackDialog}
    </div>
  );
}

const ColumnHeads = () => (
  <div class="service-line is-heads" aria-hidden="true">
    {[common.service, common.state, common.running, common.image, common.ports].map((head) => (
      <span key={head}>{head}</span>
    ))}
  </div>
);

function ServiceLine({ service }: { service: Service }) {
  const ports = new Map((service.publicEndpoints ?? []).map((each) => [each.port, endpointUrl(service, each)]));
  const message = service.transitioningMessage;
  return (
    <li class="service-line">
      <span class="service-title">
        <a class="service-name" href={servicePath(service)}>
          {service.name}
        </a>
        <Power row={service} />
      </span>
      <State row={service} />
      <span class="service-posts">
        <ServiceFence service={service} />
      </span>
      <code class="soft clip is-end service-image" title={sourceOf(service)}>
        <bdi dir="ltr">{sourceOf(service)}</bdi>
      </code>
      <span class="line service-ways">
        <FirstDomain service={service} />
        {[...ports].map(([port, url]) => (
          <a key={port} href={url} target="_blank" rel="noopener noreferrer">
            {port}
          </a>
        ))}
      </span>
      <span class="line service-tools">
        {mayUse("service", "logs") && runsContainers(service) && (
          <a href={inEnvironment(`infra/container-log?serviceId=${service.id}`)}>{common.logs}</a>
        )}
        <ServiceMenu service={service} />
      </span>
      {message && (
        <p class="service-reason">
          <Message text={message} />
        </p>
      )}
    </li>
  );
}
