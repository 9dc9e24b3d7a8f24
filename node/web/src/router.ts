/** Which page an address shows.  The address alone decides: environment, object, tab, filter and order are in it. */
import { signal } from "@preact/signals";
import type { ComponentType } from "preact";

export type Params = Readonly<Record<string, string>>;
export interface PageProps {
  readonly params: Params;
}
export interface Route {
  /** `/env/:projectId/apps/stacks/:stackId`; the parts with a colon become `params`. */
  readonly path: string;
  readonly load: () => Promise<{ readonly default: ComponentType<PageProps> }>;
}

const read = () => ({ path: location.pathname, query: new URLSearchParams(location.search) });
export const place = signal(read());

/** Asked before the page is left; returns why not, if something would be lost. */
export const leaving = signal<(() => string | null) | null>(null);

/** Something would be lost with the page: nothing leads away from it, not even the Back button, and a reload asks first. */
export const isPageHeld = signal(false);

/** Hold the page, and the `Ask` that began it, during work whose next step or outcome only this page knows. */
export async function holdPage<T>(work: () => Promise<T>): Promise<T> {
  isPageHeld.value = true;
  try {
    return await work();
  } finally {
    isPageHeld.value = false;
  }
}

/** Show another address; `replace` for what should not be a step for the Back button. */
export function go(to: string, replace = false): void {
  if (!replace && !mayLeave()) return;
  if (replace) history.replaceState(null, "", to);
  else history.pushState(null, "", to);
  const known = place.value.path;
  place.value = read();
  if (place.value.path !== known) scrollTo(0, 0);
}

function mayLeave(): boolean {
  if (isPageHeld.value) return false;
  const why = leaving.value?.();
  if (why && !confirm(why)) return false;
  leaving.value = null;
  return true;
}

addEventListener("popstate", () => {
  // The step cannot be refused, only taken back.
  const { path, query } = place.value;
  if (isPageHeld.value) history.pushState(null, "", query.size ? `${path}?${query}` : path);
  else place.value = read();
});
addEventListener("beforeunload", (event) => {
  if (isPageHeld.value || leaving.value?.()) event.preventDefault();
});
// Links are plain links: they open in new tabs, and can be copied.
addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  const isOther = event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
  if (!link || isOther || event.defaultPrevented || link.target || link.origin !== location.origin) return;
  if (/^\/(v1|static)(\/|$)/.test(link.pathname) || link.hasAttribute("download")) return;
  event.preventDefault();
  go(link.pathname + link.search + link.hash);
});

/** Return the parameters if a path fits, else null. */
export function matchPath(pattern: string, path: string): Params | null {
  const wanted = pattern.split("/");
  const given = path.replace(/\/$/, "").split("/");
  if (wanted.length !== given.length) return null;
  const params: Record<string, string> = {};
  for (const [number, part] of wanted.entries()) {
    const have = given[number] ?? "";
    if (part.startsWith(":")) params[part.slice(1)] = have;
    else if (part !== have) return null;
  }
  return params;
}

/** That of the page that is shown: it stays until the next one is loaded, and must not act on that one's query. */
export const shownPath = signal(place.value.path);
let shownQuery = place.value.query;

/** Return a value from the query of the page that is shown. */
export function queryOf(name: string, fallback = ""): string {
  if (place.value.path === shownPath.value) shownQuery = place.value.query;
  return shownQuery.get(name) ?? fallback;
}

/**
 * Return the id of a resource from the address's query, or nothing if it is none.  Anybody may have written the address,
 * and the id becomes a part of URLs: `../hosts/1h1?_method=DELETE` would lead a request elsewhere.
 */
export function queryId(name: string): string {
  const said = queryOf(name);
  return /^\w+$/.test(said) ? said : "";
}

/** Change a value in the query without a step for the Back button; the fallback is left out. */
export function setQuery(name: string, value: string, fallback = ""): void {
  const query = new URLSearchParams(place.value.query);
  if (value === fallback) query.delete(name);
  else query.set(name, value);
  const text = query.toString();
  go(text ? `${place.value.path}?${text}` : place.value.path, true);
}
