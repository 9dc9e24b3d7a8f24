/** What differs between two settings of a service, field by field.  Pure. */

export interface Difference {
  /** `environment.MODE` for the entry of a map. */
  readonly field: string;
  /** Null: it is not there. */
  readonly before: string | null;
  readonly after: string | null;
}

/** Return the fields that differ, in their order; what is empty on both sides counts as equal. */
export function differences(before: object, after: object): readonly Difference[] {
  const old = flatten(before);
  const now = flatten(after);
  return [...new Set([...old.keys(), ...now.keys()])]
    .map((field) => ({ field, before: old.get(field) ?? null, after: now.get(field) ?? null }))
    .filter((each) => each.before !== each.after)
    .sort((a, b) => (a.field < b.field ? -1 : 1));
}

const IGNORED: ReadonlySet<string> = new Set(["type", "links", "actions", "version"]);

function flatten(config: object, prefix = ""): Map<string, string> {
  const found = new Map<string, string>();
  for (const [name, value] of Object.entries(config)) {
    if (prefix === "" && IGNORED.has(name)) continue;
    if (value === null || value === undefined || value === "" || value === false) continue;
    if (Array.isArray(value)) {
      if (value.length > 0) found.set(prefix + name, value.map(textOf).join("\n"));
    } else if (typeof value === "object") {
      for (const [inner, text] of flatten(value, `${prefix}${name}.`)) found.set(inner, text);
    } else {
      found.set(prefix + name, textOf(value));
    }
  }
  return found;
}

const textOf = (value: unknown): string => (typeof value === "string" ? value : JSON.stringify(value));

/** Return a value of a plan as it is shown: a line for each entry of a list; null for nothing. */
export function planText(value: unknown): string | null {
  const lines = value === null || value === undefined ? [] : Array.isArray(value) ? value : [value];
  return lines.length === 0 ? null : lines.map(textOf).join("\n");
}
