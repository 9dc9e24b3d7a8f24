/** What runs where, at one glance: each host is a box with its containers; a second view has the links of services. */
import { nameOf, standingOf } from "../../api/hosts.ts";
import { endpointUrl } from "../../api/services.ts";
import type { Lists } from "../../api/store.ts";
import type { Host } from "../../api/types.ts";
import { inEnvironment, store } from "../../context.ts";
import { Fence } from "../../parts/fence.tsx";
import { ServiceGraph } from "../../parts/graph.tsx";
import { Message } from "../../parts/message.tsx";
import { State } from "../../parts/state.tsx";
import { Tabs } from "../../parts/tabs.tsx";
import { useTitle } from "../../parts/title.ts";
import { queryOf, setQuery } from "../../router.ts";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Map",
    links: "Links",
    views: "Views",
    empty: "no containers",
    nowhere: "Without a host",
    nowhereWhy: "These wait for a host that can have them.",
    noMatch: "No results.",
  },
  {
    title: "地图",
    links: "链接",
    views: "视图",
    empty: "没有容器",
    nowhere: "没有主机",
    nowhereWhy: "这些容器正在等待合适的主机。",
    noMatch: "没有匹配的内容。",
  },
);

type Container = Lists["containers"];

/** The containers of a service on one host; a stand-alone container is by itself. */
interface Group {
  readonly id: string;
  readonly name: string;
  readonly href: string;
  readonly containers: readonly Container[];
}

export default function MapPage() {
  useTitle(words.title);
  const known = store.value;
  if (!known) return null;
  return (
    <>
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
      </div>
      <Tabs
        label={words.views}
        tabs={[
          { id: "hosts", label: common.hosts, show: () => <Hosts /> },
          { id: "links", label: words.links, show: () => <Links /> },
        ]}
      />
    </>
  );
}

const filterOf = (): string => queryOf("filter").toLowerCase();

function groupsOf(containers: readonly Container[]): readonly Group[] {
  const found = Map.groupBy(containers, (each) => each.serviceId ?? each.id);
  const groups = [...found].map(([id, rows]): Group => {
    const service = store.value?.row("services", id);
    const stack = store.value?.row("environments", service?.environmentId);
    if (service) {
      const href = inEnvironment(`apps/stacks/${service.environmentId}/services/${id}`);
      return { id, href, name: `${stack?.name ?? "…"}/${service.name}`, containers: rows };
    }
    return { id, href: inEnvironment(`infra/containers/${rows[0]?.id}`), name: rows[0]?.name ?? id, containers: rows };
  });
  return groups.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Return what is on a host, or what waits for one. */
function groupsOn(hostId: string | null): readonly Group[] {
  return groupsOf(store.value?.where("containers", "hostId", hostId) ?? []);
}

function Hosts() {
  const filter = filterOf();
  const matches = (name: string) => name.toLowerCase().includes(filter);
  // Without a filter, only the box of a host depends on its containers.
  const hosts = (store.value?.rows("hosts") ?? []).filter(
    (host) => !filter || matches(nameOf(host)) || groupsOn(host.id).some((group) => matches(group.name)),
  );
  const nowhere = groupsOn(null).filter((group) => matches(group.name));
  if (!store.value?.isLoaded("hosts")) return <p class="soft">{common.loading}</p>;
  if (hosts.length + nowhere.length === 0) return <p class="empty">{words.noMatch}</p>;
  return (
    <div class="map">
      {nowhere.length > 0 && (
        <section class="map-host is-nowhere" aria-label={words.nowhere}>
          <h2>{words.nowhere}</h2>
          <p class="soft">{words.nowhereWhy}</p>
          <Groups groups={nowhere} />
        </section>
      )}
      {hosts.map((host) => (
        <Box key={host.id} host={host} />
      ))}
    </div>
  );
}

function Box({ host }: { host: Host }) {
  const groups = groupsOn(host.id);
  const standing = standingOf(host);
  return (
    <section class="map-host card" aria-label={nameOf(host)}>
      <header>
        <h2>
          <a class="clip" href={inEnvironment(`infra/hosts/${host.id}`)} title={nameOf(host)}>
            {nameOf(host)}
          </a>
        </h2>
        <State row={standing} />
      </header>
      {standing.transitioningMessage && (
        <p class="bad">
          <Message text={standing.transitioningMessage} />
        </p>
      )}
      {groups.length === 0 ? <p class="soft">{words.empty}</p> : <Groups groups={groups} host={host} />}
    </section>
  );
}

function Groups({ groups, host }: { groups: readonly Group[]; host?: Host }) {
  const filter = filterOf();
  return (
    <ul>
      {groups.map((group) => (
        <li key={group.id} class={filter && group.name.toLowerCase().includes(filter) ? "is-found" : ""}>
          <a class="clip" href={group.href} title={group.name}>
            {group.name}
          </a>
          {host && <Ports host={host} group={group} />}
          <Fence rows={group.containers} />
        </li>
      ))}
    </ul>
  );
}

/** The ports under which a service answers on a host. */
function Ports({ host, group }: { host: Host; group: Group }) {
  const ids = new Set(group.containers.map((each) => each.id));
  const ports = (host.publicEndpoints ?? []).filter((port) => ids.has(port.instanceId));
  return (
    <span class="map-ports">
      {ports.map((port) => (
        <a
          key={port.port}
          href={endpointUrl(store.value?.row("services", port.serviceId), port)}
          target="_blank"
          rel="noreferrer"
        >
          :{port.port}
        </a>
      ))}
    </span>
  );
}

/** The links of all services, over all stacks. */
function Links() {
  const filter = filterOf();
  const services = (store.value?.rows("services") ?? []).filter((service) => {
    const stack = store.value?.row("environments", service.environmentId);
    return `${stack?.name}/${service.name}`.toLowerCase().includes(filter);
  });
  return services.length > 0 ? <ServiceGraph services={services} hasStacks /> : <p class="empty">{words.noMatch}</p>;
}
