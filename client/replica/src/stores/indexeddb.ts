/**
 * A store in IndexedDB, which all tabs of an origin share. Version 1 of its database has these object stores:
 *
 *     meta      "store", "epoch", "snapshot" -> the random ids of the store, the owner's epoch and the snapshot;
 *               "dequeued" -> that of the latest write that removed entries; "signedOut" -> the time of the latest sign-out
 *     records   ascending number -> bytes
 *     queue     ascending positive number -> { id, bytes }, with the unique index "id"; other numbers: see guards.ts
 *
 * The ids are random so that they also differ after the user has cleared the site's data.
 */
import { PartialAppend, storageError } from "./errors.js";
import { Database, randomId, result, type Tables } from "./indexeddb/database.js";
import { clearQueue, endEpoch, endStore, guard, hasEnded } from "./indexeddb/guards.js";
import type { Change, Contents, Entry, OpenStore, Store } from "./store.js";

/**
 * Earlier releases start an epoch without a guard, and do so 4 seconds after the owner froze. A write therefore also
 * needs a check of the epoch that is at most this old.
 */
const CHECK_VALID_MS = 2000;

/** The state of the store, apart from its records and entries. */
interface Meta {
  /** Unset from a sign-out on a full quota until the next epoch. */
  store?: string;
  /** Before the first epoch, an id that stands for that time. */
  epoch: string;
  snapshot?: string;
  dequeued?: string;
  /** Whether the user has signed out since this object was opened. */
  signedOut: boolean;
}

/** How far a tab has read. */
interface Position extends Pick<Meta, "store" | "snapshot" | "dequeued"> {
  record: number;
  entry: number;
}

/** Returns a store that keeps each replica in the IndexedDB database `PREFIX/DATABASE@USER`. */
export function indexedDbStore(prefix = "annals"): Store {
  return { open: async (name) => new IndexedDbPart(`${prefix}/${name}`) };
}

class IndexedDbPart implements OpenStore {
  readonly appendsAnytime = true;
  readonly #database: Database;
  readonly #openedAt = Date.now();
  #position?: Position;
  #epoch?: string;

  constructor(readonly sharedAs: string) {
    this.#database = new Database(sharedAs);
  }

  async read(whole: boolean): Promise<Contents> {
    const known = this.#position;
    const from = whole ? undefined : known;
    const [{ store, epoch, snapshot, dequeued, signedOut }, records, entries] = await this.#database.transact({}, (tables) => {
      return Promise.all([this.#meta(tables), after(tables.records, from?.record), after(tables.queue, from?.entry)]);
    });
    if (signedOut) return { whole: true, records: [], entries: [], signedOut };
    const [fenced, erased] = [this.#epoch !== undefined && epoch !== this.#epoch, (known?.store ?? store) !== store];
    if (from && (fenced || erased || from.snapshot !== snapshot)) return this.read(true);
    this.#position = { store, snapshot, dequeued, record: records.last, entry: entries.last };
    if (fenced) this.#epoch = undefined;
    return { whole: !from, records: records.values, entries: entries.values, fenced, erased };
  }

  async append(entries: readonly Entry[]): Promise<void> {
    const added: string[] = [];
    let isCommitted = false;
    try {
      await this.#database.transact({ durability: "strict", tables: ["queue"] }, async ({ queue }) => {
        queue.transaction.addEventListener("complete", () => (isCommitted = true));
        const requests = entries.map((entry) => result(queue.add(entry)).then(() => added.push(entry.id)));
        const store = this.#position?.store;
        await Promise.all([...requests, store && guard(queue, store)]);
      });
    } catch (error) {
      // Firefox commits the requests that have succeeded.
      throw isCommitted && added.length ? new PartialAppend(added, error) : error;
    }
  }

  async acquire(): Promise<void> {
    this.#epoch = undefined;
    const [waits, own] = [!(await this.#database.abortsOnErrors()), randomId()];
    const { on, store, epoch, signedOut } = await this.#check();
    if (signedOut) return;
    try {
      await this.#database.transact({ durability: "relaxed", waits, on }, async ({ meta, queue }) => {
        // The sign-out that had no room for these must still close the tabs that were open then.
        if (store === undefined) meta.put(randomId(), "store");
        if (store === undefined) meta.put(this.#openedAt, "reopened");
        meta.put(own, "epoch");
        await endEpoch(queue, epoch);
      });
      this.#epoch = own;
    } catch (error) {
      if ((await this.#check()).epoch === epoch) throw error;
      await this.acquire();
    }
  }

  async write({ replace, records: added, dequeue }: Change): Promise<boolean> {
    const [known, own] = [this.#position, this.#epoch];
    if (!known || !own) return false;
    const waits = !(await this.#database.abortsOnErrors());
    const found = dequeue.length ? await this.#find(dequeue) : undefined;
    const { on, epoch } = await this.#check(found?.on);
    const [snapshot, dequeued] = [replace ? randomId() : known.snapshot, dequeue.length ? randomId() : known.dequeued];
    // The latest records can be loaded again after a power failure, but outcomes and removals of data must last.
    const durability = replace || dequeue.length ? "strict" : "relaxed";
    const work = async ({ meta, records, queue }: Tables) => {
      if (replace) records.clear();
      if (replace) meta.put(snapshot, "snapshot");
      if (dequeue.length) meta.put(dequeued, "dequeued");
      added.forEach((bytes, at) => records.add(bytes, known.record + 1 + at));
      for (const key of found?.keys ?? []) if (key !== undefined) queue.delete(key);
      await guard(queue, own);
      return true;
    };
    const isWritten = epoch === own && await this.#database.transact({ durability, waits, on }, work).catch(async (error) => {
      if ((await this.#check()).epoch === own) throw error;
      return false;
    });
    if (isWritten) this.#position = { ...known, snapshot, dequeued, record: known.record + added.length };
    else this.#epoch = undefined;
    return isWritten;
  }

  /** A browser that refuses every write on a full quota still allows a transaction that only deletes. */
  async remove(ids: readonly string[]): Promise<void> {
    const { on, keys } = await this.#find(ids);
    await this.#database.transact({ durability: "strict", tables: ["queue"], on }, async ({ queue }) => {
      for (const key of keys) if (key !== undefined) queue.delete(key);
    });
  }

  /** The database stays, with ids that stop the other tabs. Deleting it would wait for those that are frozen. */
  async erase(ifUnchanged: boolean): Promise<boolean> {
    const known = this.#position;
    const clear = (hasRoom: boolean) => async (tables: Tables) => {
      const { meta, records, queue } = tables;
      const unread = result(queue.count(IDBKeyRange.lowerBound(known?.entry ?? 0, true)));
      const [{ store, epoch, dequeued, signedOut }, count] = await Promise.all([this.#meta(tables), unread]);
      if (signedOut) return true;
      if (ifUnchanged && (count > 0 || dequeued !== known?.dequeued)) return false;
      records.clear();
      meta.clear();
      clearQueue(queue);
      if (!hasRoom) return true;
      meta.put(randomId(), "store");
      meta.put(Date.now(), "signedOut");
      if (store !== undefined) endStore(queue, store);
      await endEpoch(queue, epoch);
      return true;
    };
    const attempt = (hasRoom: boolean) => this.#database.transact({ durability: "strict", waits: true }, clear(hasRoom));
    return attempt(true).catch((error) => (storageError(error).code === "DISK_FULL" ? attempt(false) : Promise.reject(error)));
  }

  async close(): Promise<void> {
    this.#database.close();
  }

  async #meta({ meta, queue }: Tables): Promise<Meta> {
    const known = this.#position?.store;
    const values = ["store", "epoch", "snapshot", "dequeued", "signedOut", "reopened"].map((key) => result(meta.get(key)));
    const [isEnded, store, epoch, snapshot, dequeued, time, reopened] = await Promise.all([known && hasEnded(queue, known), ...values]);
    const isSinceOpen = (time: number) => this.#openedAt < time && time <= Date.now();
    // An object that has found the store without an id was opened after the sign-out that left it so.
    const isLater = isSinceOpen(time) || (isSinceOpen(reopened) && !(this.#position && !known));
    const signedOut = isEnded === true || (store !== known && (!store || isLater));
    return { store, epoch: epoch ?? `start of ${store}`, snapshot, dequeued, signedOut };
  }

  /** Reads the state just before a write. */
  async #check(earlier?: IDBDatabase): Promise<Meta & { on: IDBDatabase }> {
    const start = Date.now();
    const [meta, on] = await this.#database.transact({ tables: ["meta", "queue"], on: earlier }, (tables) => {
      return Promise.all([this.#meta(tables), tables.meta.transaction.db]);
    });
    return Date.now() - start > CHECK_VALID_MS ? this.#check(earlier) : { ...meta, on };
  }

  /** Reads the key of each of the entries `ids`. */
  #find(ids: readonly string[]): Promise<{ keys: (IDBValidKey | undefined)[]; on: IDBDatabase }> {
    return this.#database.transact({ tables: ["queue"] }, async ({ queue }) => {
      return { on: queue.transaction.db, keys: await Promise.all(ids.map((id) => result(queue.index("id").getKey(id)))) };
    });
  }
}

/** Returns the values whose keys are greater than `key`, and the greatest key. */
async function after(table: IDBObjectStore, key = 0) {
  const range = IDBKeyRange.lowerBound(key, true);
  const [values, cursor] = await Promise.all([result(table.getAll(range)), result(table.openKeyCursor(range, "prev"))]);
  return { values, last: (cursor?.key as number | undefined) ?? key };
}
