/** The problems of the open environment.  The cluster tells no changes of them, so they are asked for while the tab is seen. */
import { computed, effect, signal } from "@preact/signals";
import { accepted, isSignedOut } from "../api/client.ts";
import { parseAnswer } from "../api/parse.ts";
import type { Problem } from "../api/types.ts";
import { isReadOnly, projectId } from "../context.ts";

const EVERY = 3000;
/** Without an answer for this long, the one before no longer counts. */
const PATIENCE = 10_000;

interface Feed {
  /** What came last, the worst first; it stays while no newer can be had. */
  readonly rows: readonly Problem[];
  readonly state: "asking" | "current" | "failed";
}

const feed = signal<Feed>({ rows: [], state: "asking" });

export const problems = computed(() => feed.value.rows.filter((row) => row.severity !== "notice"));
/** Advice that does not count as a problem. */
export const notices = computed(() => feed.value.rows.filter((row) => row.severity === "notice"));

/** Whether the list is known to be true now: only then does an empty one mean that all is well. */
export const certainty = computed(() => (isReadOnly.value || isSignedOut.value ? "failed" : feed.value.state));

async function ask(id: string, left: AbortSignal): Promise<Feed> {
  const { rows } = feed.peek();
  try {
    const signal = AbortSignal.any([left, AbortSignal.timeout(PATIENCE)]);
    const answer = await accepted("GET", `/v1/projects/${id}/problems?limit=-1`, undefined, { signal });
    const { data } = parseAnswer(await answer.text()) as { data: Problem[] };
    // The same rows draw nothing again.
    return { rows: JSON.stringify(data) === JSON.stringify(rows) ? rows : data, state: "current" };
  } catch {
    return { rows, state: "failed" };
  }
}

const isSeen = signal(!document.hidden);
document.addEventListener("visibilitychange", () => (isSeen.value = !document.hidden));

let askedOf = "";
effect(() => {
  const id = projectId.value;
  // What came before a break says nothing of the time after it.
  void isReadOnly.value;
  feed.value = { rows: id === askedOf ? feed.peek().rows : [], state: "asking" };
  askedOf = id;
  if (!id || !isSeen.value || isSignedOut.value) return;
  const left = new AbortController();
  let timer = 0;
  const turn = async () => {
    const next = await ask(id, left.signal);
    if (left.signal.aborted) return;
    feed.value = next;
    timer = setTimeout(() => void turn(), EVERY);
  };
  void turn();
  return () => {
    left.abort();
    clearTimeout(timer);
  };
});

/** Return what is wrong in few words, and why: that follows a colon, unless only a name stands before it. */
export function headlineOf({ what }: Problem): readonly [string, string] {
  const at = what.indexOf(": ", what.indexOf(" "));
  return at < 0 ? [what, ""] : [what.slice(0, at), what.slice(at + 2)];
}

/** Return the problems that have no cause in the list, each with those that follow from it. */
export function byCause(rows: readonly Problem[]): readonly (readonly [Problem, readonly Problem[]])[] {
  const ids = new Set(rows.map((row) => row.id));
  // A cause may be one that the caller may not see.
  const effects = Map.groupBy(rows, (row) => (row.cause && ids.has(row.cause) ? row.cause : null));
  return (effects.get(null) ?? []).map((row) => [row, effects.get(row.id) ?? []]);
}
