/**
 * This page's half of the session; the other half is in a cookie that no script can read.  Browsers send cookies to all
 * ports of a host, containers included, but keep the storage of each port apart.
 */
import { inBrowser } from "../memory.ts";

export const SESSION_HEADER = "X-API-Session";
const NAME = "session";

export const sessionHalf = (): string | null => inBrowser.get(NAME);
export const keepSession = (half: string): void => inBrowser.set(NAME, half);
export const dropSession = (): void => inBrowser.drop(NAME);

/** After a login at a provider, the half comes in the address. */
export function takeSessionFromAddress(): void {
  const half = new URLSearchParams(location.hash.slice(1)).get(NAME);
  if (!half) return;
  keepSession(half);
  history.replaceState(null, "", location.pathname + location.search);
}

/** Add the half to the URL of a download, a picture or a websocket, which can send no header. */
export function withSession(url: string): string {
  const half = sessionHalf();
  return half ? `${url}${url.includes("?") ? "&" : "?"}token=${encodeURIComponent(half)}` : url;
}
