/** The rows of one type, made of a list and of the changes that come meanwhile.  Pure: it neither asks nor draws. */

export interface Row {
  readonly id: string;
  readonly state?: string;
}

const GONE: ReadonlySet<string> = new Set(["removed", "purged"]);

export class Table {
  readonly rows = new Map<string, Row>();
  isLoaded = false;
  /** What changed since the list was asked for, with the log index of each change; null if no list is on its way. */
  #changed: Map<string, number> | null = null;
  /** How many lists are on their way, and the index of the newest that has overtaken them. */
  #asked = 0;
  #newest = 0;

  /** Call this before the list is asked for. */
  startList(): void {
    this.#changed ??= new Map();
    this.#asked++;
  }

  /** Call this instead of `finishList` if no list comes. */
  endList(): void {
    if (--this.#asked > 0) return;
    this.#changed = null;
    this.#newest = 0;
  }

  /** Take a list of the state at `index`; rows that have changed later stay, rows that it lacks go. */
  finishList(list: readonly Row[], index: number): void {
    if (index >= this.#newest) this.#takeList(list, index);
    this.endList();
  }

  #takeList(list: readonly Row[], index: number): void {
    const changed = this.#changed ?? new Map<string, number>();
    const isNewer = (id: string) => (changed.get(id) ?? -1) > index;
    const listed = new Set(list.map((row) => row.id));
    for (const id of [...this.rows.keys()]) if (!listed.has(id) && !isNewer(id)) this.rows.delete(id);
    for (const row of list) if (!isNewer(row.id)) this.#put(row);
    this.#newest = index;
    this.isLoaded = true;
  }

  /** Take a changed row. */
  change(row: Row, index: number): void {
    this.#changed?.set(row.id, index);
    this.#put(row);
  }

  /** Forget a row. */
  drop(id: string, index: number): void {
    this.#changed?.set(id, index);
    this.rows.delete(id);
  }

  #put(row: Row): void {
    if (GONE.has(row.state ?? "")) this.rows.delete(row.id);
    else this.rows.set(row.id, row);
  }
}
