/**
 * The records on their way to the store. They are written in order and without gaps: after a failure, none is written until
 * a snapshot replaces them all.
 */
import type { AnnalsError } from "annalsdb/browser";
import { decode } from "annalsdb/internal";
import type { StoreWrite } from "../generated/annals/replica/v1/replica_pb.js";
import { storageError } from "../stores/errors.js";
import { remove } from "../stores/fallbacks.js";
import type { Change, Contents, OpenStore } from "../stores/store.js";

/** The writes of the engine up to `number`. */
interface Batch extends Change {
  number: bigint;
  /** The entries that may be removed without the records. */
  removable: string[];
}

/** The number of the latest write that is now durable, or why there is none. */
export type Flushed = bigint | "fenced" | "failed" | "obsolete";

/** After this many failures in a row, the stored records make way for a snapshot. */
const FAILURES_MAX = 3;

export class Records {
  /** Set from a failure until a snapshot is written. */
  error?: AnnalsError;
  #batch?: Batch;
  /** Whether the next record would not continue those in the store. */
  #hasGap = false;
  #failures = 0;
  #storedBytes = 0;
  #resets = 0;

  constructor(
    private readonly store: OpenStore,
    private readonly isDisposable: () => boolean,
    /** The store has accepted a change, so that another attempt is promising. */
    private readonly onProgress: () => void,
  ) {}

  get isWaiting(): boolean {
    return this.#batch !== undefined;
  }

  /** The engine requests a snapshot before the records outgrow their bounds, which also bounds a batch. */
  add({ record, isSnapshot, dequeue, number, removable }: StoreWrite): void {
    if (this.#hasGap && !isSnapshot && !this.#batch) return;
    const batch = (this.#batch ??= { replace: false, records: [], dequeue: [], number, removable: [] });
    if (isSnapshot) [batch.replace, batch.records, batch.removable] = [true, [], removable.map(idOf)];
    batch.records.push(record.slice()); // The field is a view of the whole output.
    for (const id of dequeue) batch.dequeue.push(idOf(id));
    batch.number = number;
  }

  /** Takes note of what the engine is about to load. */
  read({ whole, records }: Contents): void {
    if (whole) this.reset();
    this.#count(whole, records);
  }

  /** Forgets the writes of the engine, including the one that is running. */
  reset(): void {
    [this.#batch, this.#hasGap, this.error, this.#failures] = [undefined, false, undefined, 0];
    this.#resets++;
  }

  failed(error: AnnalsError): void {
    [this.error, this.#hasGap] = [error, true];
    this.#failures++;
    if (!this.#batch?.replace) this.#batch = undefined;
  }

  /** Writes the batch. `prepare` runs before each attempt, and throws if that is pointless. */
  async flush(prepare: () => Promise<void>): Promise<Flushed> {
    const [batch, resets] = [this.#batch as Batch, this.#resets];
    [this.#batch, this.#hasGap] = [undefined, false];
    const write = async (change: Change) => {
      await prepare();
      const isWritten = resets === this.#resets && (await this.store.write(change));
      if (isWritten) this.#count(change.replace, change.records);
      return isWritten;
    };
    let result = await write(batch).catch(storageError);
    if (typeof result !== "boolean" && resets === this.#resets) result = await this.#makeRoom(batch, result, write);
    if (resets !== this.#resets) return "obsolete";
    if (result === false) return "fenced";
    if (result !== true) {
      this.failed(result);
      return "failed";
    }
    [this.error, this.#failures] = [undefined, 0];
    this.onProgress();
    return batch.number;
  }

  /** Deletes what a snapshot would replace, and tries it again. A store needs room for both otherwise. */
  async #makeRoom(batch: Batch, error: AnnalsError, write: (change: Change) => Promise<boolean>) {
    const removable = new Set(batch.removable);
    let result: boolean | AnnalsError = error;
    if (removable.size) result = await remove(this.store, batch.removable).then(() => write(batch)).catch(storageError);
    const isStuck = typeof result !== "boolean" && result.code === "DISK_FULL" && this.#failures >= FAILURES_MAX;
    const fits = batch.replace && sizeOf(batch.records) <= this.#storedBytes;
    if (!isStuck || !fits || !batch.dequeue.every((id) => removable.has(id)) || !this.isDisposable()) return result;
    const clear = write({ replace: true, records: [], dequeue: batch.removable });
    return clear.then((isCleared) => isCleared && write(batch)).catch(storageError);
  }

  #count(replace: boolean, records: readonly Uint8Array[]): void {
    this.#storedBytes = (replace ? 0 : this.#storedBytes) + sizeOf(records);
  }
}

function sizeOf(records: readonly Uint8Array[]): number {
  return records.reduce((sum, { length }) => sum + length, 0);
}

function idOf(bytes: Uint8Array): string {
  return decode.uuid(bytes).text;
}
