/** Requests to the API of the node that served this page. */
import { signal } from "@preact/signals";
import { parseAnswer } from "./parse.ts";
import { keepSession, SESSION_HEADER, sessionHalf } from "./session.ts";
import type { Remedy } from "./types.ts";

/** Why a request failed; `status` 0 means that this node did not answer. */
export class ApiError extends Error {
  readonly status: number;
  readonly code: string;
  /** The name of the field that is wrong, as in the request. */
  readonly field: string | null;
  readonly retryAfter: number | null;
  /** It was a change, and nothing says that it failed: the answer is lost, or the leader is. */
  mayHaveHappened = false;
  /** The names that the list `field` lacks for the request to be accepted. */
  missing: readonly string[] = [];
  remedies: readonly Remedy[] = [];
  /** The answers, as `VARIABLE=REFERENCE`, that fit the data which an earlier stack has left. */
  keptAnswers: readonly string[] = [];

  constructor(
    status: number,
    code: string,
    detail: string,
    field: string | null = null,
    retryAfter: number | null = null,
  ) {
    super(detail);
    this.status = status;
    this.code = code;
    this.field = field;
    this.retryAfter = retryAfter;
  }
}

/** Whether the API wants a login now.  Requests wait for it and then go on, so that no form is lost. */
export const isSignedOut = signal(false);
let waiting: (() => void)[] = [];
/** Counts this page's logins: a refusal of a request from before the last one says nothing of the present session. */
let logins = 0;
let isReplacingSession = false;

/** Repeat what was refused for want of a login. */
export function continueSignedIn(): void {
  logins++;
  isSignedOut.value = false;
  const waited = waiting;
  waiting = [];
  for (const go of waited) go();
}

/** Run `replace`, which ends the session and logs in again.  What is refused between both waits, and asks for no login. */
export async function replaceSession(replace: () => Promise<void>): Promise<void> {
  isReplacingSession = true;
  try {
    await replace();
  } finally {
    isReplacingSession = false;
    if (waiting.length > 0) isSignedOut.value = true;
  }
}

export interface Answer<T> {
  readonly body: T;
  /** The Raft log index of the state that the answer shows; 0 if the node did not say. */
  readonly index: number;
}

type Method = "GET" | "POST" | "PUT" | "PATCH" | "DELETE";

interface Extras {
  readonly isLogin?: boolean;
  readonly key?: string | undefined;
  /** That of a body that is text already; others are sent as JSON. */
  readonly type?: string;
  readonly signal?: AbortSignal;
}

/**
 * Send a request; `path` may be a link or an action of a resource.  Throws ApiError.
 * With `isLogin`, a refusal is an error, and not a reason to ask for a login; `key` is `ACCESS:SECRET` of an API key.
 */
export async function request<T>(
  method: Method,
  path: string,
  body?: unknown,
  isLogin = false,
  key?: string,
): Promise<Answer<T>> {
  const response = await accepted(method, path, body, { isLogin, key });
  return { body: (await contentOf(response)) as T, index: Number(response.headers.get("X-Corral-Index") ?? 0) };
}

/** Return the answer to a request before its body is read.  Throws ApiError. */
export async function accepted(method: Method, path: string, body: unknown, extras: Extras = {}): Promise<Response> {
  for (;;) {
    const login = logins;
    const response = await send(method, localPath(path), body, extras);
    const half = response.headers.get(SESSION_HEADER);
    if (half) keepSession(half);
    if (response.ok) return response;
    if (response.status !== 401 || extras.isLogin)
      throw marked(errorOf(response, await contentOf(response)), method, path);
    if (login !== logins) continue;
    if (!isReplacingSession) isSignedOut.value = true;
    await new Promise<void>((resolve) => waiting.push(resolve));
  }
}

const contentOf = (response: Response): Promise<unknown> =>
  response
    .text()
    .then(parseAnswer)
    .catch(() => null);

/** Have the browser save the answer to an action, under the name that the node gives it. */
export async function download(path: string, body: unknown): Promise<void> {
  const response = await accepted("POST", path, body);
  save(await response.blob(), /filename="(.*)"/.exec(response.headers.get("Content-Disposition") ?? "")?.[1] ?? "");
}

/** Have the browser save a file. */
export function save(content: Blob, name: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

export const get = async <T>(path: string): Promise<T> => (await request<T>("GET", path)).body;
export const getText = async (path: string): Promise<string> => (await accepted("GET", path, undefined)).text();
export const post = async <T>(path: string, body: unknown = {}): Promise<T> =>
  (await request<T>("POST", path, body)).body;
export const put = async <T>(path: string, body: unknown): Promise<T> => (await request<T>("PUT", path, body)).body;
export const remove = async <T>(path: string): Promise<T> => (await request<T>("DELETE", path)).body;

/** Links are absolute, with a name by which this browser may not know the node: keep the path only. */
export function localPath(link: string): string {
  const url = new URL(link, location.origin);
  return url.pathname + url.search;
}

async function send(method: Method, path: string, body: unknown, { key, type, signal }: Extras): Promise<Response> {
  const headers: Record<string, string> = { Accept: "application/json", "X-API-No-Challenge": "true" };
  if (body !== undefined) headers["Content-Type"] = type ?? "application/json";
  if (key) headers["Authorization"] = `Basic ${btoa(key)}`;
  const cookie = /(?:^|; )CSRF=([^;]*)/.exec(document.cookie)?.[1];
  if (cookie) headers["X-API-CSRF"] = cookie;
  const half = sessionHalf();
  if (half) headers[SESSION_HEADER] = half;
  try {
    const text = body === undefined ? null : type ? String(body) : JSON.stringify(body);
    return await fetch(path, { method, headers, body: text, signal: signal ?? null });
  } catch {
    throw marked(new ApiError(0, "Unreachable", `${location.host} does not answer`), method, path);
  }
}

/** Without an answer, and from proxies that got none. */
const UNDECIDED: ReadonlySet<number> = new Set([0, 502, 503, 504]);
/** Requests that are sent by POST, but only read, or log in. */
const READS = /^\/v1\/token|[?&](dryRun=|action=(logs|execute|exportconfig|doctor)\b)/;

function marked(error: ApiError, method: Method, path: string): ApiError {
  error.mayHaveHappened = method !== "GET" && !READS.test(path) && UNDECIDED.has(error.status);
  return error;
}

function errorOf(response: Response, content: unknown): ApiError {
  const said = (content ?? {}) as {
    code?: string | number;
    reason?: string;
    detail?: string;
    message?: string;
    fieldName?: string;
    missing?: string[];
    remedies?: Remedy[];
    keptAnswers?: string[];
  };
  const wait = Number(response.headers.get("Retry-After")) || null;
  // Without a detail, the message is the code again: `NotFound` is to be read as words.
  const message =
    said.message === said.code
      ? said.message?.replace(/(?<=[a-z])[A-Z]/g, (it) => ` ${it.toLowerCase()}`)
      : said.message;
  const detail = said.detail || message || response.statusText || `HTTP ${response.status}`;
  // The code of Kubernetes is the status again.
  const code = typeof said.code === "number" ? said.reason : said.code;
  const error = new ApiError(response.status, code ?? `HTTP${response.status}`, detail, said.fieldName ?? null, wait);
  error.missing = said.missing ?? [];
  error.remedies = said.remedies ?? [];
  error.keptAnswers = said.keptAnswers ?? [];
  return error;
}
