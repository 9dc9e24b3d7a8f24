/** Finds things by parts of their names, best first.  Pure. */

export interface Find {
  readonly kind: string;
  readonly name: string;
  /** What else it is known by: its id, its address. */
  readonly words: string;
  readonly href: string;
}

const MOST = 12;

/** Return how well a text fits: 0 if not at all; an equal name beats one that begins so, and that one that contains it. */
function fit(find: Find, text: string): number {
  const name = find.name.toLowerCase();
  if (name === text || find.words.split(" ").includes(text)) return 4;
  if (name.startsWith(text) || name.includes(`/${text}`)) return 3;
  if (name.includes(text)) return 2;
  const parts = text.split(/\s+/);
  const all = `${name} ${find.words} ${find.kind}`.toLowerCase();
  return parts.every((part) => all.includes(part)) ? 1 : 0;
}

/** Return what fits best; without a text, the first ones. */
export function search(all: readonly Find[], said: string): readonly Find[] {
  const text = said.trim().toLowerCase();
  if (!text) return all.slice(0, MOST);
  const fitting = all.map((find) => [fit(find, text), find] as const).filter(([value]) => value > 0);
  fitting.sort(([a, first], [b, second]) => b - a || first.name.length - second.name.length);
  return fitting.slice(0, MOST).map(([, find]) => find);
}
