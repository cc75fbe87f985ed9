/** A store in memory. */
import { AnnalsError } from "annalsdb/browser";
import type { Change, Contents, Entry, OpenStore, Store } from "./store.js";

/** Returns a store that lasts as long as the returned object. One replica per user and database can use it at a time. */
export function memoryStore(): Store {
  const parts = new Map<string, MemoryPart>();
  return {
    async open(name) {
      const part = parts.get(name) ?? new MemoryPart();
      if (part.isOpen) throw new AnnalsError("conflict", "DATA_DIR_LOCKED", "another replica has the store open");
      parts.set(name, Object.assign(part, { isOpen: true }));
      return part;
    },
  };
}

/** The queue of a store that has a single user. */
export class Queue {
  readonly #entries = new Map<string, Entry>();
  #unread: Entry[] = [];

  /** Returns the entries that are left after removing some. */
  without(ids: readonly string[]): Entry[] {
    const removed = new Set(ids);
    return [...this.#entries.values()].filter(({ id }) => !removed.has(id));
  }

  append(entries: readonly Entry[]): void {
    for (const entry of entries) this.#unread.push(entry);
    for (const entry of entries) this.#entries.set(entry.id, entry);
  }

  remove(ids: readonly string[]): void {
    for (const id of ids) this.#entries.delete(id);
  }

  read(whole: boolean): Entry[] {
    const entries = whole ? this.without([]) : this.#unread;
    this.#unread = [];
    return entries;
  }
}

class MemoryPart implements OpenStore {
  isOpen = false;
  #records: Uint8Array[] = [];
  readonly #queue = new Queue();

  async read(whole: boolean): Promise<Contents> {
    return { whole, records: whole ? [...this.#records] : [], entries: this.#queue.read(whole) };
  }

  async append(entries: readonly Entry[]): Promise<void> {
    this.#queue.append(entries);
  }

  async acquire(): Promise<void> {}

  async write({ replace, records, dequeue }: Change): Promise<boolean> {
    this.#records = (replace ? [] : this.#records).concat(records);
    this.#queue.remove(dequeue);
    return true;
  }

  async close(): Promise<void> {
    this.isOpen = false;
  }
}
