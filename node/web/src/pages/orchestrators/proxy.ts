/** How the pages of Kubernetes and Swarm read through the proxy.  Browsers have six connections to a host for all tabs. */
import { useEffect, useState } from "preact/hooks";
import { accepted } from "../../api/client.ts";
import type { LogSource } from "../../api/logstream.ts";
import { RawLog } from "../../api/rawlogs.ts";
import { projectId } from "../../context.ts";
import type { Loaded } from "../../parts/loaded.ts";
import { queryOf } from "../../router.ts";

export const swarmUrl = (path: string): string => `/r/projects/${projectId.value}/swarm/${path}`;
export const kubeUrl = (path: string): string => `/r/projects/${projectId.value}/kubernetes/${path}`;

/** Return a name from the address's query, or nothing if it could lead a request elsewhere. */
export const queryName = (name: string, fallback = ""): string =>
  /^\w[\w.-]*$/.test(queryOf(name, fallback)) ? queryOf(name, fallback) : "";

const PAUSE = 2000;
const PATIENCE = 20_000;
const readers = new Set<() => Promise<void>>();

/** Read all that is shown at once; call this after a change. */
export const readAgain = (): Promise<unknown> => Promise.all([...readers].map((read) => read()));

/** Keep the answers to some URLs current while the page is seen.  One is asked after the other, and then comes a pause. */
export function usePolled<T extends readonly unknown[]>(urls: readonly string[]): Loaded<T> {
  const key = urls.join(" ");
  const [shown, setShown] = useState<Loaded<T> & { key: string }>({ value: null, error: null, key });
  useEffect(() => {
    let asking = new AbortController();
    let timer = 0;
    const stop = () => {
      clearTimeout(timer);
      asking.abort();
    };
    const read = async () => {
      stop();
      asking = new AbortController();
      const { signal } = asking;
      const answer = await readEach(urls, signal).then(
        (value) => ({ value: value as unknown as T, error: null }),
        (error: Error) => ({ error }),
      );
      if (signal.aborted) return;
      setShown((known) => ({ value: known.key === key ? known.value : null, ...answer, key }));
      timer = setTimeout(() => void whenSeen(signal).then(read), PAUSE);
    };
    readers.add(read);
    void read();
    return () => {
      readers.delete(read);
      stop();
    };
  }, [key]);
  return shown.key === key ? shown : { value: null, error: null };
}

async function readEach(urls: readonly string[], left: AbortSignal): Promise<unknown[]> {
  const answers = [];
  for (const url of urls) {
    const signal = AbortSignal.any([left, AbortSignal.timeout(PATIENCE)]);
    answers.push(await (await accepted("GET", url, undefined, { signal })).json());
  }
  return answers;
}

function whenSeen(signal: AbortSignal): Promise<unknown> {
  if (!document.hidden) return Promise.resolve();
  return new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true, signal }));
}

/** Follow a log while the page is seen.  `urlOf` gets the time of the newest line that is known. */
export const followed =
  (urlOf: (since: string | undefined) => string): LogSource =>
  async (after, take, left) => {
    const latest = { ...after };
    for (;;) {
      await whenSeen(left);
      const hidden = new AbortController();
      const signal = AbortSignal.any([left, hidden.signal]);
      document.addEventListener("visibilitychange", () => hidden.abort(), { signal });
      const known = { ...latest };
      try {
        const response = await accepted("GET", urlOf(Object.values(known).sort().at(-1)), undefined, { signal });
        const [reader, log] = [response.body?.getReader(), new RawLog()];
        take([]);
        for (let piece = await reader?.read(); piece?.value; piece = await reader?.read()) {
          const frames = log.add(piece.value).filter(({ id, time }) => !time || time > (known[id ?? ""] ?? ""));
          for (const { id, time } of frames) if (id && time) latest[id] = time;
          take(frames);
        }
      } catch (error) {
        if (!hidden.signal.aborted) throw error;
      } finally {
        hidden.abort();
      }
      // The container has ended, and may start again.
      await new Promise((resolve) => setTimeout(resolve, PAUSE));
    }
  };
