/** What is in no live list, such as histories: asked for when it is shown, and again when something has changed. */
import { useEffect, useRef, useState } from "preact/hooks";
import { get } from "../api/client.ts";

export interface Loaded<T> {
  /** What came last; it stays while newer is on its way. */
  readonly value: T | null;
  readonly error: Error | null;
}

/** Between two questions, however fast things change. */
const PAUSE = 1000;

/** Ask for `path`, and again whenever one of `versions` is another one: rows of a list that the answer depends on. */
export function useLoaded<T>(
  path: string | undefined,
  versions: readonly unknown[] = [],
  load: (path: string) => Promise<T> = get,
): Loaded<T> {
  const [shown, setShown] = useState<Loaded<T> & { path?: string | undefined; turn: number }>({
    value: null,
    error: null,
    turn: 0,
  });
  const last = useRef({ at: -PAUSE, turn: 0 });
  useEffect(() => {
    if (!path) return;
    const ask = async () => {
      last.current.at = performance.now();
      const turn = ++last.current.turn;
      const answer = await load(path).then(
        (value) => ({ value, error: null }),
        (error: Error) => ({ error }),
      );
      setShown((known) => (turn < known.turn ? known : { value: null, ...keep(known, path), ...answer, path, turn }));
    };
    const timer = setTimeout(() => void ask(), Math.max(0, last.current.at + PAUSE - performance.now()));
    return () => clearTimeout(timer);
  }, [path, ...versions]);
  return shown.path === path ? shown : { value: null, error: null };
}

/** Return a number that grows every so many milliseconds while the page is seen: a version of what nobody tells of. */
export function useTurn(every: number): number {
  const [turn, setTurn] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => document.hidden || setTurn((known) => known + 1), every);
    return () => clearInterval(timer);
  }, [every]);
  return turn;
}

const keep = <T>(known: Loaded<T> & { path?: string | undefined }, path: string) =>
  known.path === path ? { value: known.value } : {};
