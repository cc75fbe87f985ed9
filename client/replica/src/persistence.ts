/**
 * Runs the operations on a store one at a time, in batches, and retries those that fail.
 *
 * Records are written in order and without gaps: after a failure, none is written until a snapshot replaces them all.
 */
import { AnnalsError } from "annalsdb/browser";
import { decode } from "annalsdb/internal";
import type { StoreWrite } from "./generated/annals/replica/v1/replica_pb.js";
import type { Change, Contents, Entry, OpenStore } from "./stores/store.js";

/** What happens to a store. None of these may throw. */
export interface PersistenceEvents {
  appended(entries: Entry[], error?: AnnalsError): void;
  read(contents: Contents): void;
  /** This tab has a new epoch, and has read the store to its end. */
  acquired(): void;
  written(number: bigint): void;
  /** Another tab has started an epoch. */
  fenced(): void;
  /** A write has failed some time ago. */
  needsSnapshot(): void;
  /** An operation has ended, and `error` may have changed. */
  progressed(): void;
}

const RETRY_FIRST_MS = 200;
const RETRY_MAX_MS = 30_000;

export class Persistence {
  readonly #errors: { append?: AnnalsError; read?: AnnalsError; write?: AnnalsError } = {};
  readonly #entries: Entry[] = [];
  #reading?: "new" | "whole";
  #role: "reader" | "acquiring" | "writer" = "reader";
  #change?: Change & { number: bigint };
  /** Whether a record is missing from the store. */
  #hasGap = false;
  #running?: Promise<void>;
  #retry?: ReturnType<typeof setTimeout>;
  #retryMs = RETRY_FIRST_MS;
  #isClosed = false;

  constructor(
    private readonly store: OpenStore,
    private readonly events: PersistenceEvents,
  ) {}

  get error(): AnnalsError | undefined {
    return this.#errors.write ?? this.#errors.read ?? this.#errors.append;
  }

  append(entry: Entry): void {
    this.#entries.push(entry);
    this.#wake();
  }

  read(whole = false): void {
    this.#reading = whole ? "whole" : (this.#reading ?? "new");
    this.#wake();
  }

  acquire(): void {
    this.#role = "acquiring";
    this.read();
  }

  /** Stops writing records. The engine may be ahead of the store, so it must read all of it again. */
  resign(): void {
    [this.#role, this.#change, this.#errors.write] = ["reader", undefined, undefined];
    this.read(true);
  }

  /** The engine requests a snapshot before the records outgrow their bounds, which also bounds a batch. */
  write({ record, isSnapshot, dequeue, number }: StoreWrite): void {
    if (this.#role !== "writer" || (this.#hasGap && !isSnapshot && !this.#change)) return;
    const change = (this.#change ??= { replace: false, records: [], dequeue: [], number });
    if (isSnapshot) [change.replace, change.records] = [true, []];
    change.records.push(record.slice()); // The field is a view of the whole output.
    for (const id of dequeue) change.dequeue.push(decode.uuid(id).text);
    change.number = number;
    this.#wake();
  }

  /** Finishes the pending writes, unless they fail. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    await this.#running;
    await this.store.close();
  }

  #wake(): void {
    this.#running ??= Promise.resolve().then(() => this.#run());
  }

  async #run(): Promise<void> {
    // A failed read waits for its timer.
    const mustRead = () => this.#reading && !this.#isClosed && !(this.#errors.read && this.#retry);
    try {
      while (this.#entries.length || this.#change || mustRead()) {
        if (this.#entries.length) await this.#append().then(this.events.progressed);
        if (mustRead()) await this.#read().then(this.events.progressed);
        if (this.#change) await this.#write(this.#change).then(this.events.progressed);
      }
    } finally {
      this.#running = undefined;
    }
  }

  async #append(): Promise<void> {
    const entries = this.#entries.splice(0);
    this.#errors.append = await this.store.append(entries).then(() => undefined, storageError);
    if (!this.#errors.append) this.#reading ??= "new";
    this.events.appended(entries, this.#errors.append);
  }

  async #read(): Promise<void> {
    const [whole, isAcquiring] = [this.#reading === "whole", this.#role === "acquiring"];
    let contents;
    try {
      this.#reading = undefined;
      if (isAcquiring) await this.store.acquire();
      contents = await this.store.read(whole);
    } catch (error) {
      this.#errors.read = storageError(error);
      this.read(whole);
      return this.#scheduleRetry();
    }
    this.#errors.read = undefined;
    if (contents.whole) [this.#change, this.#hasGap, this.#errors.write] = [undefined, false, undefined];
    if (contents.fenced && this.#role !== "reader") this.events.fenced();
    this.events.read(contents);
    // A whole read that was requested meanwhile must come first.
    if (!isAcquiring || this.#role !== "acquiring" || this.#reading === "whole") return;
    this.#role = "writer";
    this.events.acquired();
  }

  async #write(change: Change & { number: bigint }): Promise<void> {
    [this.#change, this.#hasGap] = [undefined, false];
    const result = await this.store.write(change).catch(storageError);
    if (this.#role !== "writer") return;
    if (result === false) return this.events.fenced();
    if (result === true) {
      [this.#errors.write, this.#errors.append, this.#retryMs] = [undefined, undefined, RETRY_FIRST_MS];
      return this.events.written(change.number);
    }
    const later = this.#change as Change | undefined;
    [this.#errors.write, this.#hasGap] = [result, true];
    if (!later?.replace) this.#change = undefined;
    this.#scheduleRetry();
  }

  #scheduleRetry(): void {
    if (this.#retry || this.#isClosed) return;
    this.#retry = setTimeout(() => {
      this.#retry = undefined;
      if (this.#hasGap && this.#role === "writer") this.events.needsSnapshot();
      this.#wake();
    }, this.#retryMs);
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MAX_MS);
  }
}

/** Translates the failure of a store. */
export function storageError(cause: unknown): AnnalsError {
  if (cause instanceof AnnalsError) return cause;
  const { name, code, message } = Object(cause);
  const isFull = name === "QuotaExceededError" || code === "ENOSPC" || code === "EDQUOT";
  const hint = "free some space, or hold fewer scopes";
  const error = isFull
    ? new AnnalsError("busy", "DISK_FULL", "the store of the replica is full", { hint })
    : new AnnalsError("unavailable", "STORAGE", `the store of the replica failed: ${message || name || cause}`);
  return Object.assign(error, { cause });
}
