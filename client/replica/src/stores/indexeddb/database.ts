/** A connection to the IndexedDB database of a store, which is opened again when it is lost. */
import { AnnalsError } from "annalsdb/browser";

const VERSION = 1;
const TIMEOUT_MS = 60_000;
const TABLES = ["meta", "records", "queue"] as const;

export type Tables = Record<(typeof TABLES)[number], IDBObjectStore>;

/** How a transaction runs. */
export interface Plan {
  /** Unset if it only reads. */
  durability?: "strict" | "relaxed";
  /** Defaults to all. */
  tables?: (keyof Tables)[];
  /**
   * If true, it is committed once the results of its requests have reached the page. Until then it blocks the other tabs,
   * and is lost if the page unloads. Otherwise all requests must be made at once.
   */
  waits?: boolean;
  /** The connection of an earlier transaction. It fails if that is closed, because the database may have been replaced. */
  on?: IDBDatabase;
}

export class Database {
  #connection?: Promise<IDBDatabase>;
  #abortsOnErrors?: boolean;

  constructor(private readonly name: string) {}

  /** Runs `work` in a transaction, and resolves when that is committed. Transactions start in the order of the calls. */
  async transact<T>(plan: Plan, work: (tables: Tables) => Promise<T>): Promise<T> {
    const { durability, tables = [...TABLES], waits, on } = plan;
    const mode = durability ? "readwrite" : "readonly";
    const begin = (database: IDBDatabase) => database.transaction(tables, mode, { durability });
    const connection = this.#open();
    let transaction: IDBTransaction;
    const database = on ?? (await connection);
    try {
      transaction = begin(database);
    } catch (error) {
      if (on) throw error;
      this.#drop(connection); // The browser has closed it.
      transaction = begin(await this.#open());
    }
    const working = work(Object.fromEntries(tables.map((name) => [name, transaction.objectStore(name)])) as Tables);
    try {
      return await finish(transaction, working, waits);
    } catch (error) {
      const cause = transaction.error ?? error;
      // Some browsers lose a connection without saying so.
      if ((cause as Error).name !== "ConstraintError") this.#drop(connection);
      throw cause;
    }
  }

  /** Whether a transaction that does not wait is atomic. Firefox commits it unless its last request fails. */
  async abortsOnErrors(): Promise<boolean> {
    const probe = async ({ meta }: Tables) => {
      meta.add("", "probe");
      meta.add("", "probe");
      meta.delete("probe");
    };
    const isRefusal = (error: Error) => error.name === "ConstraintError";
    const plan: Plan = { durability: "relaxed", tables: ["meta"] };
    return (this.#abortsOnErrors ??= await this.transact(plan, probe).then(() => false, isRefusal));
  }

  close(): void {
    if (this.#connection) this.#drop(this.#connection);
  }

  #open(): Promise<IDBDatabase> {
    if (this.#connection) return this.#connection;
    const connection = connect(this.name);
    connection.catch(() => this.#drop(connection));
    return (this.#connection = connection);
  }

  #drop(connection: Promise<IDBDatabase>): void {
    if (this.#connection === connection) this.#connection = undefined;
    connection.then((database) => database.close(), () => {});
  }
}

async function finish<T>(transaction: IDBTransaction, working: Promise<T>, waits?: boolean): Promise<T> {
  const abort = () => {
    try {
      transaction.abort();
    } catch {
      // It is already committing, or has ended.
    }
  };
  let timer;
  let failure: unknown;
  const ended = new Promise<void>((resolve, reject) => {
    transaction.oncomplete = () => resolve();
    transaction.onabort = () => reject(transaction.error ?? failure ?? new Error("IndexedDB has aborted a transaction"));
    // A write that can no longer be aborted may still happen, so it is awaited.
    const giveUp = () => reject(new Error(`IndexedDB has not answered within ${TIMEOUT_MS / 1000} s`));
    timer = setTimeout(transaction.mode === "readonly" ? giveUp : abort, TIMEOUT_MS);
  });
  working.catch((error) => {
    failure = error;
    abort();
  });
  // If `work` has thrown, this lets the abort come first.
  if (!waits) queueMicrotask(() => commit(transaction));
  try {
    await ended;
    return await working;
  } finally {
    clearTimeout(timer);
  }
}

function commit(transaction: IDBTransaction): void {
  try {
    transaction.commit();
  } catch {
    // It has been aborted.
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

export function result<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

export function randomId(): string {
  return crypto.getRandomValues(new Uint32Array(3)).join("-");
}
