/**
 * A store in IndexedDB, which all tabs of an origin share. Version 1 of its database has these object stores:
 *
 *     meta      "store" -> a random id; "epoch" -> the random id of the owner's epoch; "snapshot" -> that of the snapshot
 *     records   ascending number -> bytes
 *     queue     ascending number -> { id, bytes }, with the unique index "id"
 *
 * The ids are random so that they also differ after the user has cleared the site's data.
 */
import { AnnalsError } from "annalsdb/browser";
import type { Change, Contents, Entry, OpenStore, Store } from "./store.js";

const VERSION = 1;
const TABLES = ["meta", "records", "queue"] as const;
const TIMEOUT_MS = 60_000;

type Tables = Record<(typeof TABLES)[number], IDBObjectStore>;

/** How far a tab has read. */
interface Position {
  store: string;
  snapshot?: string;
  record: number;
  entry: number;
}

/** Returns a store that keeps each replica in the IndexedDB database `PREFIX/DATABASE@USER`. */
export function indexedDbStore(prefix = "annals"): Store {
  return { open: async (name) => new IndexedDbPart(`${prefix}/${name}`) };
}

class IndexedDbPart implements OpenStore {
  #database?: IDBDatabase;
  #position?: Position;
  #epoch?: string;

  constructor(readonly sharedAs: string) {}

  async read(wantsWhole: boolean): Promise<Contents> {
    const known = this.#position;
    const [contents, position] = await this.#transact("readonly", "relaxed", async ({ meta, records, queue }) => {
      const [store, epoch, snapshot] = await Promise.all(["store", "epoch", "snapshot"].map((key) => result(meta.get(key))));
      const [fenced, erased] = [this.#epoch !== undefined && epoch !== this.#epoch, known && known.store !== store];
      const from = wantsWhole || fenced || erased || known?.snapshot !== snapshot ? undefined : known;
      const [newRecords, newEntries] = await Promise.all([after(records, from?.record), after(queue, from?.entry)]);
      const contents = { whole: !from, records: newRecords.values, entries: newEntries.values, fenced, erased };
      return [contents, { store, snapshot, record: newRecords.last, entry: newEntries.last }] as const;
    });
    this.#position = position;
    if (contents.fenced) this.#epoch = undefined;
    return contents;
  }

  async append(entries: readonly Entry[]): Promise<void> {
    await this.#transact("readwrite", "strict", async ({ queue }) => {
      for (const entry of entries) queue.add(entry);
      queue.transaction.commit(); // An automatic commit waits for the page, and is lost if that unloads.
    });
  }

  async acquire(): Promise<void> {
    const epoch = randomId();
    await this.#transact("readwrite", "relaxed", async ({ meta }) => void meta.put(epoch, "epoch"));
    this.#epoch = epoch;
  }

  async write({ replace, records: added, dequeue }: Change): Promise<boolean> {
    const known = this.#position;
    if (!known) return false;
    const snapshot = replace ? randomId() : known.snapshot;
    // The latest records can be loaded again after a power failure, but outcomes and removals of data must last.
    const durability = replace || dequeue.length ? "strict" : "relaxed";
    const record = await this.#transact("readwrite", durability, async ({ meta, records, queue }) => {
      if (!this.#epoch || (await result(meta.get("epoch"))) !== this.#epoch) return undefined;
      if (replace) records.clear();
      if (replace) meta.put(snapshot, "snapshot");
      added.forEach((bytes, at) => records.add(bytes, known.record + 1 + at));
      const keys = await Promise.all(dequeue.map((id) => result(queue.index("id").getKey(id))));
      for (const key of keys) if (key !== undefined) queue.delete(key);
      return known.record + added.length;
    });
    if (record === undefined) this.#epoch = undefined;
    else this.#position = { ...known, snapshot, record };
    return record !== undefined;
  }

  async close(): Promise<void> {
    this.#database?.close();
    this.#database = undefined;
  }

  /** Runs `work` in a transaction, and resolves when that is committed. */
  async #transact<T>(mode: IDBTransactionMode, durability: IDBTransactionDurability, work: (tables: Tables) => Promise<T>) {
    const transaction = await this.#begin(mode, durability);
    const abort = () => {
      try {
        transaction.abort();
      } catch {
        // It is already committing, or has ended.
      }
    };
    const ended = new Promise<void>((resolve, reject) => {
      transaction.oncomplete = () => resolve();
      transaction.onabort = () => reject(transaction.error ?? new Error("IndexedDB has aborted a transaction"));
    });
    const timer = setTimeout(abort, TIMEOUT_MS);
    const working = work(Object.fromEntries(TABLES.map((name) => [name, transaction.objectStore(name)])) as Tables);
    working.catch(abort);
    try {
      return (await Promise.all([working, ended]))[0];
    } catch (error) {
      await this.close(); // Some browsers lose a connection without saying so.
      throw transaction.error ?? error;
    } finally {
      clearTimeout(timer);
    }
  }

  async #begin(mode: IDBTransactionMode, durability: IDBTransactionDurability): Promise<IDBTransaction> {
    try {
      if (this.#database) return this.#database.transaction([...TABLES], mode, { durability });
    } catch {
      // The browser has closed the connection.
    }
    this.#database = await connect(this.sharedAs);
    return this.#database.transaction([...TABLES], mode, { durability });
  }
}

function connect(name: string): Promise<IDBDatabase> {
  return new Promise((resolve, reject) => {
    const request = indexedDB.open(name, VERSION);
    const timer = setTimeout(() => {
      request.onsuccess = () => request.result.close();
      reject(new Error(`IndexedDB has not opened ${name} within ${TIMEOUT_MS / 1000} s`));
    }, TIMEOUT_MS);
    request.onupgradeneeded = () => {
      request.result.createObjectStore("meta").put(randomId(), "store");
      request.result.createObjectStore("records");
      request.result.createObjectStore("queue", { autoIncrement: true }).createIndex("id", "id", { unique: true });
    };
    request.onsuccess = () => {
      clearTimeout(timer);
      request.result.onversionchange = () => request.result.close();
      resolve(request.result);
    };
    request.onerror = () => {
      clearTimeout(timer);
      if (request.error?.name !== "VersionError") return reject(request.error);
      const hint = "reload the page, or upgrade the annalsdb-replica package";
      reject(new AnnalsError("incorrect", "FORMAT_UNSUPPORTED", `a later release has written the store ${name}`, { hint }));
    };
  });
}

/** Returns the values whose keys are greater than `key`, and the greatest key. */
async function after(table: IDBObjectStore, key = 0) {
  const range = IDBKeyRange.lowerBound(key, true);
  const [values, cursor] = await Promise.all([result(table.getAll(range)), result(table.openKeyCursor(range, "prev"))]);
  return { values, last: (cursor?.key as number | undefined) ?? key };
}

function result<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

function randomId(): string {
  return crypto.getRandomValues(new Uint32Array(3)).join("-");
}
