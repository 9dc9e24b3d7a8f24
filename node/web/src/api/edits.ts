/** What a form sends: only what its user has changed, so that it undoes nothing that others did meanwhile.  Pure. */

/** Return the fields of `mine` that differ from what the form showed at first. */
export function changedFields<T extends object>(first: T, mine: T): Partial<T> {
  return Object.fromEntries(
    Object.entries(mine).filter(([name, value]) => value !== first[name as keyof T]),
  ) as Partial<T>;
}

/** For lists that the API takes as a whole: return `current` with the changes that led from `first` to `mine`. */
export function withChanges<T>(
  first: readonly T[],
  mine: readonly T[],
  current: readonly T[],
  keyOf: (item: T) => string,
): T[] {
  const byKey = (items: readonly T[]) => new Map(items.map((item) => [keyOf(item), item]));
  const [before, wanted, merged] = [byKey(first), byKey(mine), byKey(current)];
  for (const key of before.keys()) if (!wanted.has(key)) merged.delete(key);
  for (const [key, item] of wanted) if (JSON.stringify(item) !== JSON.stringify(before.get(key))) merged.set(key, item);
  return [...merged.values()];
}

export const isSame = (one: unknown, other: unknown): boolean => JSON.stringify(one) === JSON.stringify(other);
const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Pairs are told apart by their names, and other entries by their content. */
const keyOfEntry = (entry: unknown): string => JSON.stringify(Array.isArray(entry) ? entry[0] : entry);

/** For the values of a form, at any depth: return `current` with the changes that led from `first` to `mine`. */
export function merged<T>(first: T, mine: T, current: T): T {
  if (isSame(mine, first)) return current;
  if (isSame(current, first)) return mine;
  if (Array.isArray(first) && Array.isArray(mine) && Array.isArray(current))
    return withChanges(first, mine, current, keyOfEntry) as T;
  if (!isRecord(first) || !isRecord(mine) || !isRecord(current)) return mine;
  const names = Object.keys({ ...current, ...mine });
  return Object.fromEntries(names.map((name) => [name, merged(first[name], mine[name], current[name])])) as T;
}
