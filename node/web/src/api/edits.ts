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
