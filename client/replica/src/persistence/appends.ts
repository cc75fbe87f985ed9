/** The entries on their way to the store's queue. Those of one tick share an append. */
import type { AnnalsError } from "annalsdb/browser";
import { PartialAppend, storageError } from "../stores/errors.js";
import type { Entry, OpenStore } from "../stores/store.js";

/** Each append syncs the disk, so beyond this number, the entries wait and share one. */
const RUNNING_MAX = 16;

export class Appends {
  /** The failure of the latest append. */
  error?: AnnalsError;
  readonly #entries: Entry[] = [];
  readonly #running = new Set<Promise<void>>();

  constructor(
    private readonly store: OpenStore,
    private readonly onEnd: (entries: Entry[], error?: AnnalsError) => void,
  ) {}

  /** Whether there are entries that wait for `flush`, which must be called when the store is idle. */
  get isWaiting(): boolean {
    return !this.store.appendsAnytime && this.#entries.length > 0;
  }

  add(entry: Entry): void {
    if (this.#entries.push(entry) === 1 && this.store.appendsAnytime) queueMicrotask(() => this.#start());
  }

  async flush(): Promise<void> {
    const entries = this.#entries.splice(0);
    let stored = new Set<string>();
    this.error = await this.store.append(entries).then(() => undefined, (error: unknown) => {
      if (error instanceof PartialAppend) stored = new Set(error.stored);
      return storageError(error instanceof PartialAppend ? error.cause : error);
    });
    if (stored.size) this.onEnd(entries.filter(({ id }) => stored.has(id)));
    this.onEnd(entries.filter(({ id }) => !stored.has(id)), this.error);
  }

  discard(): void {
    this.#entries.length = 0;
  }

  /** Resolves when the appends that need no `flush` have ended. */
  async ended(): Promise<void> {
    for (this.#start(); this.#running.size; ) await Promise.all(this.#running);
  }

  #start(): void {
    if (!this.store.appendsAnytime || !this.#entries.length || this.#running.size >= RUNNING_MAX) return;
    const running: Promise<void> = this.flush().finally(() => {
      this.#running.delete(running);
      this.#start();
    });
    this.#running.add(running);
  }
}
