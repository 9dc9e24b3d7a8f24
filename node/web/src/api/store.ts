/** All that the pages know of one environment: lists that stay current.  Thrown away when another one is opened. */
import { computed, type ReadonlySignal, type Signal, signal } from "@preact/signals";
import { ApiError, request } from "./client.ts";
import { type Frame, Live } from "./live.ts";
import { type Row, Table } from "./table.ts";
import type {
  Account,
  ApiKey,
  Certificate,
  Container,
  Domain,
  Environment,
  Host,
  Password,
  Project,
  Registry,
  RegistryCredential,
  Secret,
  Service,
  Volume,
} from "./types.ts";

/** What rows of containers have: there may be 10,000 of them.  Pages ask for a whole container by its id. */
const CONTAINER_FIELDS = [
  "accountId",
  "condition",
  "createIndex",
  "environmentId",
  "exitCode",
  "exitReason",
  "healthState",
  "hostId",
  "hostPrivileges",
  "imageUuid",
  "movesToHostId",
  "name",
  "ports",
  "primaryIpAddress",
  "serviceId",
  "state",
  "transitioning",
  "transitioningMessage",
] as const satisfies readonly (keyof Container)[];

/** The lists, by the last part of their URL. */
export interface Lists {
  accounts: Account;
  apikeys: ApiKey;
  certificates: Certificate;
  containers: Pick<Container, "id" | "type" | (typeof CONTAINER_FIELDS)[number]>;
  domains: Domain;
  environments: Environment;
  hosts: Host;
  passwords: Password;
  projects: Project;
  registries: Registry;
  registrycredentials: RegistryCredential;
  secrets: Secret;
  services: Service;
  volumes: Volume;
}
export type ListName = keyof Lists;

/** Which list shows a resource type of which the cluster tells each change. */
const LIST_OF: Readonly<Record<string, ListName>> = {
  apiKey: "apikeys",
  certificate: "certificates",
  container: "containers",
  domain: "domains",
  environment: "environments",
  host: "hosts",
  password: "passwords",
  registry: "registries",
  registryCredential: "registrycredentials",
  secret: "secrets",
  service: "services",
  dnsService: "services",
  externalService: "services",
  loadBalancerService: "services",
};
/** Lists of which it tells nothing: they are read again now and then, as long as the environment is open. */
const READ_AGAIN: ReadonlySet<ListName> = new Set(["accounts", "projects", "volumes"]);
const READ_EVERY = 10_000;
/** Lists that are the same in each environment. */
const GLOBAL: ReadonlySet<ListName> = new Set(["accounts", "passwords", "projects"]);

interface KeptList<T> {
  readonly table: Table;
  /** Grows with each change, so that what shows the rows is drawn again. */
  readonly version: Signal<number>;
  readonly problem: Signal<Error | null>;
  sorted: { version: number; rows: readonly T[] } | null;
  readonly groups: Map<string, Groups<T>>;
}

/** The rows by the value of one field. */
interface Groups<T> {
  version: number;
  rows: ReadonlyMap<unknown, readonly T[]>;
  /** What shows one group is drawn again only if that one has changed. */
  readonly each: Map<unknown, ReadonlySignal<readonly T[]>>;
}
const NONE: readonly never[] = [];

/** Group rows by a field; a group that is as before stays the same array. */
function regroup<T>(
  rows: readonly T[],
  field: keyof T,
  before: ReadonlyMap<unknown, readonly T[]>,
): ReadonlyMap<unknown, readonly T[]> {
  const groups = Map.groupBy(rows, (row) => row[field]) as Map<unknown, readonly T[]>;
  for (const [value, now] of groups) {
    const old = before.get(value);
    if (old?.length === now.length && now.every((row, number) => row === old[number])) groups.set(value, old);
  }
  return groups;
}

export class Store {
  readonly projectId: string;
  readonly live: Live;
  /** The node answers, but not for this environment: it is gone or inactive, or the user is no member. */
  readonly isRefused = signal(false);
  readonly #lists = new Map<ListName, KeptList<never>>();
  /** Lists with changes that are not drawn yet.  No frame waits: the next picture may come only tomorrow. */
  readonly #changed = new Set<KeptList<never>>();
  readonly #timer: number;
  /** Whether lists may be read: once their changes come, or cannot be had.  Before that they would be read twice. */
  #mayRead = false;
  #isClosed = false;

  /** `onBreak` is called each time that there is no connection, and when it is there again. */
  constructor(projectId: string, onBreak: (isOver: boolean) => void) {
    this.projectId = projectId;
    let isFirst = true;
    const base = location.origin.replace(/^http/, "ws");
    const types = Object.keys(LIST_OF).join(",");
    const query = `eventNames=resource.change&corral=1&resourceTypes=${types}&fields.container=${CONTAINER_FIELDS}`;
    this.live = new Live(
      `${base}/v1/projects/${projectId}/subscribe?${query}`,
      () => {
        this.isRefused.value = false;
        this.#reload();
        if (!isFirst) onBreak(true);
        isFirst = false;
      },
      (frame) => this.#take(frame),
      // Only a request can tell that the session is over, or that the environment is.
      () => {
        if (!this.#mayRead) this.#reload();
        void request("GET", `/v1/projects/${projectId}/environments?limit=1&fields=name`).catch((error) => {
          if (error instanceof ApiError && error.status === 403) this.isRefused.value = true;
        });
        onBreak(false);
      },
    );
    this.#timer = setInterval(() => this.#readAgain(), READ_EVERY);
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
    this.live.close();
  }

  /** Return the rows of a list, oldest first; asks for them at the first use. */
  rows<N extends ListName>(name: N): readonly Lists[N][] {
    const list = this.#list(name);
    const version = list.version.value;
    if (list.sorted?.version !== version) {
      list.sorted = { version, rows: [...list.table.rows.values()] as unknown as Lists[N][] };
    }
    return list.sorted.rows;
  }

  /** Return one row, or undefined. */
  row<N extends ListName>(name: N, id: string | null | undefined): Lists[N] | undefined {
    const list = this.#list(name);
    void list.version.value;
    return id ? (list.table.rows.get(id) as unknown as Lists[N] | undefined) : undefined;
  }

  /** Return the rows whose field has a value, such as the containers of a service. */
  where<N extends ListName, F extends keyof Lists[N] & string>(
    name: N,
    field: F,
    value: Lists[N][F],
  ): readonly Lists[N][] {
    const list = this.#list(name);
    const groups = list.groups.get(field) ?? { version: -1, rows: new Map(), each: new Map() };
    list.groups.set(field, groups);
    let group = groups.each.get(value);
    if (group === undefined) {
      group = computed(() => {
        const version = list.version.value;
        if (groups.version !== version) {
          groups.rows = regroup(this.rows(name), field, groups.rows);
          // Else each service that was ever shown would stay.  What still shows an empty group keeps its signal.
          for (const known of groups.each.keys()) if (!groups.rows.has(known)) groups.each.delete(known);
        }
        groups.version = version;
        return groups.rows.get(value) ?? NONE;
      });
      groups.each.set(value, group);
    }
    return group.value;
  }

  /** Whether a list has come; until then it is empty. */
  isLoaded(name: ListName): boolean {
    const list = this.#list(name);
    void list.version.value;
    return list.table.isLoaded;
  }

  /** Why a list could not be had, if so. */
  problem(name: ListName): Error | null {
    return this.#list(name).problem.value;
  }

  /** Read a list again, after a change of one that the cluster tells nothing of. */
  async refresh(name: ListName): Promise<void> {
    await this.#load(name);
  }

  #list<N extends ListName>(name: N): KeptList<Lists[N]> {
    let list = this.#lists.get(name) as unknown as KeptList<Lists[N]> | undefined;
    if (list === undefined) {
      list = { table: new Table(), version: signal(0), problem: signal(null), sorted: null, groups: new Map() };
      this.#lists.set(name, list as unknown as KeptList<never>);
      // Not while something is being drawn.
      queueMicrotask(() => this.#mayRead && void this.#load(name));
    }
    return list;
  }

  #readAgain(): void {
    if (document.hidden) return;
    for (const [name, list] of this.#lists) if (READ_AGAIN.has(name) || list.problem.peek()) void this.#load(name);
  }

  #reload(): void {
    this.#mayRead = true;
    for (const name of this.#lists.keys()) void this.#load(name);
  }

  async #load(name: ListName): Promise<void> {
    const list = this.#list(name);
    const path = GLOBAL.has(name) ? `/v1/${name}` : `/v1/projects/${this.projectId}/${name}`;
    const fields = name === "containers" ? `&fields=${CONTAINER_FIELDS}` : "";
    list.table.startList();
    try {
      const { body, index } = await request<{ data: Row[] }>("GET", `${path}?limit=-1${fields}`);
      if (this.#isClosed) return;
      list.table.finishList(body.data, index);
      list.problem.value = null;
    } catch (error) {
      list.table.endList();
      list.problem.value = error as Error;
    }
    list.version.value++;
  }

  #take(frame: Frame): void {
    // A node may still send what it had on its way for another environment.
    const owner = frame.data?.resource.accountId;
    const name = LIST_OF[frame.resourceType];
    const list = name && this.#lists.get(name);
    if (!list || (owner && owner !== this.projectId && !GLOBAL.has(name))) return;
    // Without an index, a change counts as newer than each list.
    const index = frame.index ?? Number.POSITIVE_INFINITY;
    if (frame.data) list.table.change(frame.data.resource, index);
    else list.table.drop(frame.resourceId, index);
    const isScheduled = this.#changed.size > 0;
    this.#changed.add(list);
    if (isScheduled) return;
    // A hidden page is not drawn, so that it gets no animation frames.
    if (document.hidden) setTimeout(() => this.#show(), 500);
    else requestAnimationFrame(() => this.#show());
  }

  #show(): void {
    const changed = [...this.#changed];
    this.#changed.clear();
    for (const list of changed) list.version.value++;
  }
}
