/**
 * Runs the operations on a store in batches, and retries those that fail. They run one at a time, except for the appends to
 * a store that accepts them at any time.
 */
import type { AnnalsError } from "annalsdb/browser";
import type { StoreWrite } from "./generated/annals/replica/v1/replica_pb.js";
import { Appends } from "./persistence/appends.js";
import { Records } from "./persistence/records.js";
import { within } from "./promises.js";
import { storageError } from "./stores/errors.js";
import { erase } from "./stores/fallbacks.js";
import type { Contents, Entry, OpenStore } from "./stores/store.js";

/** What happens to a store. None of these may throw. */
export interface PersistenceEvents {
  appended(entries: Entry[], error?: AnnalsError): void;
  /** `late` has the ids of the entries that were appended during the read, so that it may lack them. */
  read(contents: Contents, late: readonly string[]): void;
  /** This tab has read the store to its end, and has a new epoch unless the store is too full for that. */
  acquired(): void;
  written(number: bigint): void;
  /** Another tab has started an epoch. */
  fenced(): void;
  /** This tab or another has erased the store. Nothing is written afterwards. */
  signedOut(): void;
  /** A write has failed some time ago. */
  needsSnapshot(): void;
  /** Whether the records have nothing but what can be loaded again. */
  isDisposable(): boolean;
  /** An operation has ended, and `error` may have changed. */
  progressed(): void;
}

const RETRY_FIRST_MS = 200;
const RETRY_MAX_MS = 30_000;
/** How long updates wait for a store that does not answer. */
const CHECK_MS = 1000;

export class Persistence {
  readonly #appends: Appends;
  readonly #records: Records;
  readonly #tasks: (() => Promise<void>)[] = [];
  /** Called after the next read that starts. */
  readonly #checks: (() => void)[] = [];
  #reading?: "new" | "whole";
  #readError?: AnnalsError;
  #late?: string[];
  #role: "reader" | "acquiring" | "writer" = "reader";
  #hasEpoch = false;
  #running?: Promise<void>;
  #retry?: ReturnType<typeof setTimeout>;
  #retryMs = RETRY_FIRST_MS;
  #isClosed = false;
  #isSignedOut = false;

  constructor(
    private readonly store: OpenStore,
    private readonly events: PersistenceEvents,
  ) {
    this.#records = new Records(store, events.isDisposable, () => (this.#retryMs = RETRY_FIRST_MS));
    this.#appends = new Appends(store, (entries, error) => {
      for (const { id } of entries) this.#late?.push(id);
      this.read(); // After a failure, this finds out whether the user has signed out.
      events.appended(entries, error);
      events.progressed();
    });
  }

  get error(): AnnalsError | undefined {
    return this.#records.error ?? this.#readError ?? this.#appends.error;
  }

  /** Whether the store lacks a record, so that it needs a snapshot. */
  get hasGap(): boolean {
    return this.#role === "writer" && this.#records.error !== undefined;
  }

  get isReading(): boolean {
    return this.#late !== undefined;
  }

  /** Takes note of the read that precedes this object. */
  opened(contents: Contents): void {
    this.#records.read(contents);
  }

  append(entry: Entry): void {
    this.#appends.add(entry);
    if (this.#appends.isWaiting) this.#wake();
  }

  read(whole = false): void {
    this.#reading = whole ? "whole" : (this.#reading ?? "new");
    this.#wake();
  }

  /** Resolves after a new read, which reports `fenced` if that is due. It gives up on a store that fails or hangs. */
  checkEpoch(): Promise<void> | undefined {
    if (this.#readError) return undefined;
    this.read();
    return within(CHECK_MS, new Promise<void>((resolve) => this.#checks.push(resolve)));
  }

  acquire(): void {
    this.#role = "acquiring";
    this.read();
  }

  /** Stops writing records. The engine may be ahead of the store, so it must read all of it again. */
  resign(): void {
    this.#role = "reader";
    this.#records.reset();
    this.read(true);
  }

  write(write: StoreWrite): void {
    if (this.#role !== "writer") return;
    this.#records.add(write);
    this.#wake();
  }

  /** Erases the store. If there is a `check`, it is called when the store has been read to its end, and can throw. */
  erase(check?: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#tasks.push(() => this.#erase(check).then(resolve, (error) => reject(storageError(error))));
      this.#wake();
    });
  }

  /** Finishes the pending writes, unless they fail. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    await this.#appends.ended();
    await this.#running;
    await this.store.close();
  }

  #wake(): void {
    this.#running ??= Promise.resolve().then(() => this.#run());
  }

  async #run(): Promise<void> {
    // A failed read waits for its timer.
    const mustRead = () => this.#reading && !this.#isClosed && !(this.#readError && this.#retry);
    const read = () => (mustRead() ? this.#read() : undefined);
    const write = () => (this.#records.isWaiting ? this.#write() : undefined);
    const append = () => (this.#appends.isWaiting ? this.#appends.flush() : undefined);
    const task = () => this.#tasks.shift()?.();
    try {
      for (let isBusy = true; isBusy; ) {
        isBusy = false;
        for (const step of [append, task, read, append, write]) {
          const running = this.#isSignedOut && step !== task ? undefined : step();
          if (running) isBusy = await running.then(this.events.progressed).then(() => true);
        }
      }
    } finally {
      this.#running = undefined;
    }
  }

  async #read(): Promise<void> {
    const [whole, isAcquiring] = [this.#reading === "whole", this.#role === "acquiring"];
    const [late, checks] = [(this.#late = []), this.#checks.length];
    const endChecks = (count: number) => this.#checks.splice(0, count).forEach((resolve) => resolve());
    let contents, refusal;
    try {
      this.#reading = undefined;
      if (isAcquiring) refusal = await this.#acquire();
      if (refusal && refusal.code !== "DISK_FULL") throw refusal;
      contents = await this.store.read(whole);
    } catch (error) {
      this.#readError = storageError(error);
      endChecks(Infinity);
      this.read(whole);
      return this.#scheduleRetry();
    } finally {
      this.#late = undefined;
    }
    this.#readError = undefined;
    if (contents.signedOut) return this.#signedOut();
    // Another tab has written while this one had no epoch. Those records do not continue the engine's.
    if (this.#role === "writer" && !contents.whole && contents.records.length) return this.read(true);
    this.#records.read(contents);
    if (contents.fenced && this.#role !== "reader") this.events.fenced();
    this.events.read(contents, late);
    endChecks(checks);
    // A whole read that was requested meanwhile must come first.
    if (!isAcquiring || this.#role !== "acquiring" || this.#reading === "whole") return;
    this.#role = "writer";
    // Sending needs no epoch, and it may be the only way to make room.
    if (refusal) this.#records.failed(refusal);
    if (refusal) this.#scheduleRetry();
    this.events.acquired();
  }

  async #acquire(): Promise<AnnalsError | undefined> {
    const error = await this.store.acquire().then(() => undefined, storageError);
    this.#hasEpoch = !error;
    return error;
  }

  /** Starts the epoch that a full store has refused. Throws if the records cannot be written yet. */
  async #catchUp(): Promise<void> {
    if (this.#hasEpoch) return;
    const refusal = await this.#acquire();
    if (refusal) throw refusal;
    await this.#read();
    if (!this.#readError && this.#reading === "whole") await this.#read();
    if (!this.#readError) return;
    this.#hasEpoch = false;
    throw this.#readError;
  }

  async #write(): Promise<void> {
    const result = await this.#records.flush(() => this.#catchUp());
    if (this.#role !== "writer" || result === "obsolete") return;
    if (result === "fenced") return this.events.fenced();
    if (result === "failed") return this.#scheduleRetry();
    this.#appends.error = undefined;
    this.events.written(result);
  }

  async #erase(check?: () => void): Promise<void> {
    while (!this.#isSignedOut) {
      if (check) await this.#read();
      if (check && this.#readError) throw this.#readError;
      if (this.#isSignedOut || (check && this.#reading === "whole")) continue;
      check?.();
      if (await erase(this.store, check !== undefined)) this.#signedOut();
    }
  }

  #signedOut(): void {
    [this.#isSignedOut, this.#role] = [true, "reader"];
    this.#appends.discard();
    this.#records.reset();
    this.events.signedOut();
  }

  #scheduleRetry(): void {
    if (this.#retry || this.#isClosed) return;
    this.#retry = setTimeout(() => {
      this.#retry = undefined;
      if (this.hasGap) this.events.needsSnapshot();
      this.#wake();
    }, this.#retryMs);
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MAX_MS);
  }
}
