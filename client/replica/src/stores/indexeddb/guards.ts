/**
 * Conditions that IndexedDB checks by itself, so that a transaction need not wait for its page, which may freeze or unload.
 *
 * They are rows of the queue below its entries. An id that has ended gets a row with a negative key. A transaction that
 * depends on an id puts it at the key 0, which then violates the unique index.
 */
import { result } from "./database.js";

const GUARD = 0;
/** The row of an epoch is kept for this long. That of a store is kept for good, between -2 and -1. */
const EPOCH_KEPT_MS = 3_600_000;

/** Makes the transaction fail if `id` has ended. It must be the last request. */
export function guard(queue: IDBObjectStore, id: string): Promise<unknown> {
  return result(queue.put({ id }, GUARD));
}

/** Makes the transaction fail if the epoch has already ended. It must be the last request. */
export function endEpoch(queue: IDBObjectStore, id: string): Promise<unknown> {
  queue.delete(GUARD);
  queue.delete(IDBKeyRange.bound(EPOCH_KEPT_MS - Math.max(Date.now(), 2 * EPOCH_KEPT_MS), -3));
  return result(queue.add({ id }, -Math.max(Date.now(), 3) - Math.random()));
}

/** Ends the id of the store, after `clearQueue`. */
export function endStore(queue: IDBObjectStore, id: string): void {
  queue.add({ id }, -1 - Math.random());
}

/** Removes all entries and the rows of all epochs, without adding anything. */
export function clearQueue(queue: IDBObjectStore): void {
  queue.delete(IDBKeyRange.lowerBound(GUARD));
  queue.delete(IDBKeyRange.upperBound(-3));
}

export async function hasEnded(queue: IDBObjectStore, id: string): Promise<boolean> {
  return Number(await result(queue.index("id").getKey(id))) < GUARD;
}
