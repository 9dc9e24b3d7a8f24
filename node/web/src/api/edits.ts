/** What a form sends: only what its user has changed, so that it undoes nothing that others did meanwhile.  Pure. */

/** Return the fields of `mine` that differ from what the form showed at first. */
export function changedFields<T extends object>(first: T, mine: T): Partial<T> {
  return Object.fromEntries(
    Object.entries(mine).filter(([name, value]) => !isSame(value, first[name as keyof T])),
  ) as Partial<T>;
}

/** For lists that the API takes as a whole: return `current` with the changes that led from `first` to `mine`. */
export function withChanges<T>(
  first: readonly T[],
  mine: readonly T[],
  current: readonly T[],
  keyOf: (item: T) => string,
): T[] {
  if (isSame(current, first)) return [...mine];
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

type Entry = Record<string, unknown>;

/** Return the share of the fields that are set in either entry in which both agree. */
function likeness(one: Entry, other: Entry): number {
  const names = Object.keys({ ...one, ...other }).filter((name) => one[name] || other[name]);
  return names.length === 0 ? 1 : names.filter((name) => isSame(one[name], other[name])).length / names.length;
}

/** An entry with less in common with an earlier one is a new entry. */
const LEAST_LIKENESS = 0.5;

/** Rules and ports have no ids: return for each entry of `edited` the one of `first` that it came from, likest first. */
function originsOf(first: readonly Entry[], edited: readonly Entry[]): Map<Entry, Entry> {
  const pairs = edited
    .flatMap((entry) => first.map((origin) => ({ entry, origin, share: likeness(origin, entry) })))
    .filter(({ share }) => share >= LEAST_LIKENESS)
    .sort((one, other) => other.share - one.share);
  const origins = new Map<Entry, Entry>();
  const unused = new Set(first);
  for (const { entry, origin } of pairs) if (!origins.has(entry) && unused.delete(origin)) origins.set(entry, origin);
  return origins;
}

/** An entry that both have edited gets the changes of both.  One that I have edited stays, even if others removed it. */
function mergedEntries(first: readonly Entry[], mine: readonly Entry[], current: readonly Entry[]): Entry[] {
  const [myOrigins, theirOrigins] = [originsOf(first, mine), originsOf(first, current)];
  const myVersions = new Map([...myOrigins].map(([entry, origin]) => [origin, entry]));
  const kept = current.flatMap((entry) => {
    const origin = theirOrigins.get(entry);
    if (!origin) return [entry];
    const myVersion = myVersions.get(origin);
    return myVersion ? [merged(origin, myVersion, entry)] : [];
  });
  const remaining = new Set(theirOrigins.values());
  const onlyMine = mine.filter((entry) => {
    const origin = myOrigins.get(entry);
    return !origin || !(remaining.has(origin) || isSame(entry, origin));
  });
  return [...kept, ...onlyMine.filter((entry) => !kept.some((other) => isSame(entry, other)))];
}

/** For the values of a form, at any depth: return `current` with the changes that led from `first` to `mine`. */
export function merged<T>(first: T, mine: T, current: T): T {
  if (isSame(mine, first)) return current;
  if (isSame(current, first)) return mine;
  if (Array.isArray(first) && Array.isArray(mine) && Array.isArray(current)) {
    const hasFields = [...first, ...mine, ...current].every(isRecord);
    return (hasFields ? mergedEntries(first, mine, current) : withChanges(first, mine, current, keyOfEntry)) as T;
  }
  if (!isRecord(first) || !isRecord(mine) || !isRecord(current)) return mine;
  const names = Object.keys({ ...current, ...mine });
  return Object.fromEntries(names.map((name) => [name, merged(first[name], mine[name], current[name])])) as T;
}
