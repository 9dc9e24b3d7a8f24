/** What is remembered in the browser.  Some browsers keep nothing, or are full: then it lasts until the page is left. */

class Memory {
  readonly #open: () => Storage;
  /** What the browser did not take. */
  readonly #spare = new Map<string, string>();

  /** Even to ask for the storage may fail. */
  constructor(open: () => Storage) {
    this.#open = open;
  }

  get(name: string): string | null {
    return this.#spare.get(name) ?? this.#try((storage) => storage.getItem(name)) ?? null;
  }

  set(name: string, value: string): void {
    this.#spare.set(name, value);
    this.#try((storage) => {
      storage.setItem(name, value);
      this.#spare.delete(name);
    });
  }

  drop(name: string): void {
    this.#spare.delete(name);
    this.#try((storage) => storage.removeItem(name));
  }

  clear(): void {
    this.#spare.clear();
    this.#try((storage) => storage.clear());
  }

  #try<T>(act: (storage: Storage) => T): T | undefined {
    try {
      return act(this.#open());
    } catch {
      return undefined;
    }
  }
}

/** Choices, in all tabs. */
export const inBrowser = new Memory(() => localStorage);
/** What belongs to one tab, until that is closed. */
export const inTab = new Memory(() => sessionStorage);
