/** What all pages share: the environment that is open, who is using it, and whether changes are possible now. */
import { computed, effect, signal } from "@preact/signals";
import { ApiError, continueSignedIn, get, isSignedOut, request } from "./api/client.ts";
import { clusterNow } from "./api/clock.ts";
import { PROVIDERS } from "./api/providers.ts";
import { Store } from "./api/store.ts";
import type { Identity, Project, Schema } from "./api/types.ts";
import { inBrowser, inTab } from "./memory.ts";
import { leaving } from "./router.ts";

/** Who uses this page, as `GET /v1/token` says. */
export interface Me {
  /** Whether access control is on; while it is off, everybody is an administrator. */
  readonly security: boolean;
  /** Whether anybody can log in: a new cluster has only API keys. */
  readonly enabled: boolean;
  readonly accountId: string | null;
  readonly user: string | null;
  readonly userType: string | null;
  readonly authProvider: string | null;
  /** The account; if it is one of a provider, then its person and their groups. */
  readonly identities: readonly Identity[] | null;
  /** Whether other clients would refuse this page's certificate, while the node also takes plain HTTP. */
  readonly clientsUseHttp: boolean;
}
export const me = signal<Me | null>(null);
/** The address for lines that people copy into other clients. */
export const clientOrigin = (): string =>
  me.value?.clientsUseHttp ? location.origin.replace(/^https/, "http") : location.origin;
/** The login provider that is on. */
export const provider = computed(() => PROVIDERS.find((each) => each.type === me.value?.authProvider));

export async function readMe(): Promise<Me | null> {
  const { data } = await get<{ data: Me[] }>("/v1/token");
  me.value = data[0] ?? null;
  return me.value;
}

/** Start again for the next person: nothing that this tab knows may stay, not even the question about a form. */
export function forgetAll(page = "/"): void {
  inTab.clear();
  leaving.value = null;
  location.assign(page);
}

/** Read again who uses this page; start again for another account, which must not see what the first one saw. */
export async function checkMe(): Promise<boolean> {
  const { data } = await get<{ data: Me[] }>("/v1/token");
  const before = me.value?.accountId;
  const now = data[0] ?? null;
  const isOther = Boolean(before && now?.accountId && before !== now.accountId);
  if (isOther) forgetAll();
  // After the end of a session, the page still belongs to its account.
  else if (!before || now?.accountId || !now?.security) me.value = now;
  return !isOther;
}

export const store = signal<Store | null>(null);
/** What the caller may do in the open environment, by type. */
export const schemas = signal<ReadonlyMap<string, Schema> | null>(null);
/** All environments that the caller may open. */
export const projects = signal<readonly Project[] | null>(null);

/** Read which environments there are; call this after each change of one. */
export async function readProjects(): Promise<readonly Project[]> {
  const { data } = await get<{ data: Project[] }>("/v1/projects?limit=-1");
  projects.value = data;
  return data;
}

// The cluster tells nothing of environments that others add, rename or remove.
setInterval(() => {
  if (projects.value && !document.hidden && !isSignedOut.value) void readProjects().catch(() => {});
}, 30_000);

const KEPT = "corral.environment";

/** Open an environment; everything known of the one before is thrown away. */
export async function openEnvironment(projectId: string): Promise<void> {
  if (store.value?.projectId === projectId) return;
  store.value?.close();
  schemas.value = null;
  // While the connection was away, an owner may have changed the caller's role, or another tab may have logged in again.
  const opened: Store = new Store(projectId, (isOver) => {
    void checkMe().catch(() => {});
    if (isOver) void readRights(opened).catch(() => {});
  });
  store.value = opened;
  inBrowser.set(KEPT, projectId);
  await readRights(opened);
}

const TRY_AGAIN = 2000;

/** Read what the caller may do; again if this node could not say, since pages offer nothing until then. */
async function readRights(opened: Store): Promise<void> {
  if (store.value !== opened) return;
  try {
    const { data } = await get<{ data: Schema[] }>(`/v1/projects/${opened.projectId}/schemas`);
    if (store.value === opened) schemas.value = new Map(data.map((schema) => [schema.id, schema]));
  } catch (error) {
    const isRefused = error instanceof ApiError && error.status >= 400 && error.status < 500;
    if (isRefused) throw error;
    setTimeout(() => void readRights(opened).catch(() => {}), TRY_AGAIN);
  }
}

/** Return the environment to open where the address names none: the last one, else the first that is active. */
export function defaultEnvironment(known: readonly Project[]): Project | undefined {
  const last = inBrowser.get(KEPT);
  const active = known.filter((project) => project.state === "active");
  return active.find((project) => project.id === last) ?? active[0] ?? known[0];
}

/** Open some environment, if none is open or if the open one is gone. */
export async function openAny(): Promise<void> {
  const known = projects.value ?? (await readProjects());
  if (known.some((project) => project.id === store.value?.projectId && project.state === "active")) return;
  const next = defaultEnvironment(known);
  if (next) await openEnvironment(next.id);
}

/** Whether the caller may make resources of a type. */
export const mayCreate = (type: string): boolean =>
  schemas.value?.get(type)?.collectionMethods.includes("POST") ?? false;

/** Whether the caller may use an action of a type, in the states that offer it. */
export const mayUse = (type: string, action: string): boolean =>
  action in (schemas.value?.get(type)?.resourceActions ?? {});

/** Whether the caller is an administrator. */
export const isAdmin = (): boolean => schemas.value?.has("localAuthConfig") ?? false;

/** The id of the open environment, for addresses. */
export const projectId = computed(() => store.value?.projectId ?? "");

const listed = computed(() => projects.value?.find((each) => each.id === projectId.value));
/** Administrators also open environments that are not among their own. */
const unlisted = signal<Project | null>(null);
effect(() => {
  if (!projects.value || !projectId.value || listed.value) return;
  void get<Project>(`/v1/projects/${projectId.value}`).then(
    (found) => (unlisted.value = found),
    () => {},
  );
});

/** What runs the containers of the open environment; nothing until that is known. */
export const orchestration = computed(
  () => [listed.value, unlisted.value].find((each) => each?.id === projectId.value)?.orchestration,
);

/** Return the address of the page that an environment opens on. */
export const homeOf = ({ id }: Project): string => `/env/${id}/overview`;

/** Return the address of a page in the open environment: `inEnvironment("infra/hosts")`. */
export const inEnvironment = (path: string): string => `/env/${projectId.value}/${path}`;

/** Return the URL of a list in the open environment. */
export const listUrl = (name: string): string => `/v1/projects/${projectId.value}/${name}`;

/** Whether the cluster would refuse changes now: it has no leader, or this node does not answer. */
export const isReadOnly = computed(() => {
  const standing = store.value?.live.standing.value;
  return standing !== undefined && (standing.lostSince !== null || standing.staleSince !== null);
});

/** The time, for all that says how long ago something was; grows every ten seconds. */
export const clock = signal(clusterNow());
const tick = () => {
  clock.value = clusterNow();
};
setInterval(tick, 10_000);
// Also as soon as the browser's clock turns out to be wrong.
effect(tick);

/** Begin a session, whose secret stays in a cookie that no script can read, and go on with what waited for it. */
export async function signIn(login: string, password: string, more: object = {}): Promise<void> {
  const code = `${login}:${password}`;
  await request("POST", "/v1/token", { code, authProvider: "localauthconfig", cookie: true, ...more }, true);
  if (!(await checkMe())) return;
  continueSignedIn();
  store.value?.live.retry();
}
