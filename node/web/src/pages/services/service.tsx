/** One service: how it is, how many containers it has, and all that can be done with it. */

import type { ComponentType } from "preact";
import { post } from "../../api/client.ts";
import {
  digestOf,
  endpointUrls,
  imageOf,
  isAlias,
  isBalancer,
  isExternal,
  isGlobal,
  mayHaveDomains,
  openUpgrade,
  runsContainers,
  sourceOf,
} from "../../api/services.ts";
import type { Service } from "../../api/types.ts";
import { inEnvironment, mayUse, store } from "../../context.ts";
import { reachWords } from "../../launch/reach.tsx";
import { ActionButton } from "../../parts/action.tsx";
import { Usage } from "../../parts/chart.tsx";
import { Logs } from "../../parts/logs.tsx";
import { Power } from "../../parts/power.tsx";
import { Scale } from "../../parts/scale.tsx";
import { ServiceFence } from "../../parts/service-fence.tsx";
import { State, toneOf } from "../../parts/state.tsx";
import { SubjectRemedies } from "../../parts/subject-remedies.tsx";
import { type Tab, Tabs, withSections } from "../../parts/tabs.tsx";
import { Timeline, timelineTitle } from "../../parts/timeline.tsx";
import { useTitle } from "../../parts/title.ts";
import { backupsTitle, Volumes } from "../../parts/volumes.tsx";
import type { PageProps } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { Traffic } from "../balancers/balancer-traffic.tsx";
import { Configuration, configWords } from "./service-config.tsx";
import { Containers, Selected } from "./service-containers.tsx";
import { AddDomainButton, Domains } from "./service-domains.tsx";
import { Links } from "./service-links.tsx";
import { hasRules, restart, ServiceMenu, servicePath, serviceWords } from "./service-menu.tsx";
import { Placement, placementTitle } from "./service-placement.tsx";
import { isBehind, ServiceProblem, Waiting } from "./service-problem.tsx";
import { Runs, runWords, ScheduleFacts } from "./service-runs.tsx";
import { Labels, Ports } from "./service-settings.tsx";
import { UpgradeInProgress } from "./service-upgrade.tsx";
import { Versions, versionsTitle } from "./service-versions.tsx";

const words = speak(
  {
    gone: "Service not found",
    goneWhy: "It may have been deleted.",
    toStacks: "Go to the stacks",
    alias: "An alias: its name leads to other services",
    external: "An external service: its name leads out of the cluster",
    traffic: "Rules and targets",
    selected: "Selected containers",
    selectorLink: "Links to services with",
    selectorContainer: "Leads to containers with",
    healthCheck: "Health check",
    onEachHost: "one on each host",
    running: (running: number, scale: number) => `${running}/${scale} running`,
    open: "Open",
    none: "no open ports",
    links: "Links",
    parts: "Parts of the service",
  },
  {
    gone: "没有这个服务",
    goneWhy: "它可能已被删除。",
    toStacks: "前往应用栈",
    alias: "别名：其名称指向其他服务",
    external: "外部服务：其名称指向集群之外",
    traffic: "规则与目标",
    selected: "选中的容器",
    selectorLink: "所链接服务的标签",
    selectorContainer: "所指向容器的标签",
    healthCheck: "健康检查",
    onEachHost: "每台主机一个",
    running: (running: number, scale: number) => `${running}/${scale} 运行中`,
    open: "访问",
    none: "没有开放的端口",
    links: "链接",
    parts: "服务的各部分",
  },
);

export default function ServicePage({ params }: PageProps) {
  const known = store.value;
  const service = known?.row("services", params["serviceId"]);
  useTitle(service?.name ?? common.service);
  if (!known?.isLoaded("services")) return <p class="loading">{common.loading}</p>;
  if (!service) return <Gone />;
  return (
    <>
      <Head service={service} />
      <ServiceProblem service={service} />
      <SubjectRemedies id={service.id} />
      <UpgradeInProgress service={service} />
      {isAlias(service) && <p class="soft section">{words.alias}</p>}
      {isExternal(service) && <p class="soft section">{words.external}</p>}
      <Facts service={service} />
      {mayHaveDomains(service) && <Domains service={service} />}
      <Tabs label={words.parts} tabs={tabsOf(service)} />
    </>
  );
}

function Gone() {
  return (
    <div class="empty">
      <h2>{words.gone}</h2>
      <p>
        {words.goneWhy} <a href={inEnvironment("apps/stacks")}>{words.toStacks}</a>
      </p>
    </div>
  );
}

function tabsOf(service: Service): (Tab | false)[] {
  const containers = store.value?.where("containers", "serviceId", service.id) ?? [];
  const runs = runsContainers(service);
  const launches = [service.launchConfig, ...(service.secondaryLaunchConfigs ?? [])];
  const hasVolumes = !!service.anonymousVolumes || launches.some((each) => each?.dataVolumes?.length);
  const { usage, placement, launchVersions } = service.links;
  const part = (id: string, label: string, Content: ComponentType<{ service: Service }>): Tab => ({
    id,
    label,
    show: () => <Content key={service.id} service={service} />,
  });
  return [
    isBalancer(service) && { id: "traffic", label: words.traffic, show: () => <Traffic service={service} /> },
    !!service.schedule && part("runs", runWords.title, Runs),
    withSections(
      runs && part("containers", common.containers, Containers),
      !!service.selectorContainer && part("selected", words.selected, Selected),
      runs && !!usage && { id: "usage", label: configWords.usage, show: () => <Usage history={usage} /> },
      runs && !!placement && part("placement", placementTitle(), Placement),
    ),
    runs &&
      mayUse("service", "logs") && {
        id: "logs",
        label: common.logs,
        show: () => <Logs list="services" id={service.id} />,
      },
    withSections(
      runs && part("configuration", configWords.title, Configuration),
      runs && part("ports", common.ports, Ports),
      part("links", words.links, Links),
      !!service.launchConfig && part("labels", common.labels, Labels),
      runs && !!launchVersions && part("versions", versionsTitle(), Versions),
    ),
    hasVolumes && { id: "backups", label: backupsTitle(), show: () => <Volumes serviceId={service.id} /> },
    {
      id: "timeline",
      label: timelineTitle(),
      show: () => <Timeline of={service.id} versions={[service, containers]} />,
    },
  ];
}

function Head({ service }: { service: Service }) {
  const { activate, restart: mayRestart, run, upgrade } = service.actions;
  const stack = store.value?.row("environments", service.environmentId);
  return (
    <div class="page-head">
      <nav class="crumb">
        <a href={inEnvironment(`apps/stacks/${service.environmentId}`)}>{stack?.name ?? service.environmentId}</a>{" "}
        <span class="soft">/</span>
      </nav>
      <h1>{service.name}</h1>
      <State row={service} says={toneOf(service) !== "bad" && !openUpgrade(service) && !isBehind(service)} />
      <Power row={service} />
      <Waiting service={service} />
      <div class="push">
        {activate && <ActionButton act={() => post(activate)}>{common.start}</ActionButton>}
        {run && <ActionButton act={() => post(run)}>{runWords.runNow}</ActionButton>}
        {mayRestart && runsContainers(service) && !service.schedule && (
          <ActionButton act={() => restart(service)}>{serviceWords.restart}</ActionButton>
        )}
        <AddDomainButton service={service} />
        {upgrade && runsContainers(service) && (
          <a
            class={openUpgrade(service) || isBalancer(service) ? "button" : "button is-main"}
            href={`${servicePath(service)}/upgrade`}
          >
            {serviceWords.upgrade}
          </a>
        )}
        {hasRules(service) && (
          <a class={openUpgrade(service) ? "button" : "button is-main"} href={`${servicePath(service)}/rules`}>
            {serviceWords.rules}
          </a>
        )}
        <ServiceMenu service={service} isShort />
      </div>
      {service.description && <p class="soft crumb">{service.description}</p>}
    </div>
  );
}

function Facts({ service }: { service: Service }) {
  const check = isExternal(service) && service.healthCheck;
  const facts = [
    [reachWords.addresses, isExternal(service) && sourceOf(service)],
    [words.healthCheck, check && `:${check.port} ${check.requestLine ?? ""}`],
    [reachWords.stable, service.vip],
    [words.selectorLink, service.selectorLink],
    [words.selectorContainer, service.selectorContainer],
  ].filter(([, text]) => text);
  if (!runsContainers(service) && facts.length === 0) return null;
  return (
    <dl class="facts card">
      {runsContainers(service) && <ContainerFacts service={service} />}
      {facts.map(([name, text]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>
            <code>{text}</code>
          </dd>
        </div>
      ))}
    </dl>
  );
}

function ScaleFacts({ service }: { service: Service }) {
  const mayScale = !!service.actions["update"];
  return (
    <>
      <div>
        <dt>{common.scale}</dt>
        <dd>
          {isGlobal(service) ? words.onEachHost : mayScale ? <Scale service={service} /> : service.scale}
          {!isGlobal(service) && <span class="soft">{words.running(service.currentScale ?? 0, service.scale)}</span>}
        </dd>
      </div>
      <div>
        <dt>{common.containers}</dt>
        <dd>
          <ServiceFence service={service} hasFigures={isGlobal(service)} />
        </dd>
      </div>
    </>
  );
}

function ContainerFacts({ service }: { service: Service }) {
  const urls = endpointUrls(service);
  return (
    <>
      {service.schedule ? <ScheduleFacts service={service} /> : <ScaleFacts service={service} />}
      <div>
        <dt>{common.image}</dt>
        <dd>
          <code>{imageOf(service.launchConfig)}</code>
        </dd>
      </div>
      {digestOf(service) && (
        <div>
          <dt>{common.digest}</dt>
          <dd>
            <code>{digestOf(service)}</code>
          </dd>
        </div>
      )}
      <div>
        <dt>{words.open}</dt>
        <dd>
          {urls.length === 0 && <span class="soft">{words.none}</span>}
          {urls.map((url) => (
            <a key={url} href={url} target="_blank" rel="noopener noreferrer">
              {url.replace("http://", "")} ↗
            </a>
          ))}
        </dd>
      </div>
    </>
  );
}
