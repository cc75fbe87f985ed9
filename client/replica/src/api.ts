/** The public interface of a replica. */
/// <reference lib="esnext.disposable" preserve="true" />
import type { AccessKey, AnnalsError, Report, RowsSnapshot, Subscription, WebSocketClass } from "annalsdb/browser";
import type { Entity, EntityId, EntityMap, TxData, Uuid, Value } from "annalsdb/browser";
import type { Checked, Exact, Schema, Untyped } from "annalsdb/browser";
import type { Store } from "./stores/store.js";

/** The settings of a replica. */
export interface ReplicaOptions {
  /** The URL of a web listener, such as `https://db.example.com`. In a page, it can also be a path on the same origin. */
  url: string | URL;
  database: string;
  /** A JWT or an access key. A function is called for every connection, and again before a JWT expires. */
  token?: AccessKey;
  /**
   * The subject of the JWTs, or any name for an access key. Each user has a separate store, and a JWT of another subject is
   * not used. Required if `token` is a function, because a replica must open without the network.
   */
  user?: string;
  /** The name of the JWT's issuer in the server's `jwt.issuers`, unless it is the default one. It has its own stores. */
  issuer?: string;
  /** For a user who belongs to several organizations: the one of the tokens. Each has a separate store. */
  organization?: string;
  /** The claim that names the organization. A JWT in which it differs from `organization` is not used. */
  organizationClaim?: string;
  /** What `annals/claim` returns in predictions. Defaults to the claims of `token`, unless that is a function. */
  claims?: Readonly<Record<string, Value>>;
  /** Defaults to `indexedDbStore()` where IndexedDB exists, and otherwise to `memoryStore()`. */
  store?: Store;
  /** Keeps past bases in memory for `asOf`: at most `count`, each for `ms` after it was superseded. None by default. */
  history?: { count?: number; ms?: number };
  /** How long a released or previously stored scope is kept, counted only while connected. Defaults to 30 seconds. */
  lingerMs?: number;
  /** Called once, in one tab, when a transaction fails, also if that was queued before a reload. */
  onRejected?: (rejection: Rejection) => void;
  /** An implementation to use instead of the global one, such as that of the package `ws`. */
  WebSocket?: WebSocketClass;
  /** The engine, if a bundler cannot find `annalsdb-replica/annals.wasm` automatically. */
  wasm?: WasmSource;
}

/** The engine: its URL, its bytes, or a `WebAssembly.Module`, whose type a project for Node.js may not have. */
export type WasmSource = string | URL | ArrayBuffer | Uint8Array | object;

/** What every local result says about itself. */
export interface Freshness {
  /** The basis of the confirmed data from which it was computed. */
  readonly t: number;
  /** Whether the schema and all scopes that this replica holds are loaded, from the server or from the store. */
  readonly complete: boolean;
  /** Whether it depends on a transaction that is not committed yet. */
  readonly pending: boolean;
}

/** The result of a local query. */
export interface QueryResult<T> extends Freshness {
  /** The rows, in the shape of the query's `:find`. */
  readonly rows: readonly T[];
}

/** The result of a local pull. */
export interface PullResult<T> extends Freshness {
  /** `null` if the entity has none of the attributes. */
  readonly value: T | null;
}

/** One result of a local subscription. It never changes, and shares its unchanged rows with the previous one. */
export interface LocalSnapshot<T> extends RowsSnapshot<T>, Freshness {}

/** A local result that follows every change. Its listeners run before `transact` returns. */
export interface LocalSubscription<T> extends Subscription<LocalSnapshot<T>> {
  /** The latest result. It is available at once. */
  readonly current: LocalSnapshot<T>;
}

/** Synchronous reads of local data. They throw an `AnnalsError` if the query fails. The type `T` is not checked. */
export interface Reader {
  /** Runs a query. `inputs` are its `:in` inputs, except `$`. */
  query<T = Value[]>(query: string, ...inputs: Value[]): QueryResult<T>;
  /** Returns the attributes of an entity that `pattern` selects. */
  pull<T = EntityMap>(pattern: string, entity: Entity): PullResult<T>;
}

/** Local data that changes: the database or a draft. */
export interface View extends Reader {
  /** Subscribes to a query. Invalid text throws. An error that depends on the data is in the snapshot. */
  subscribe<T = Value[]>(query: string, ...inputs: Value[]): LocalSubscription<T>;
  /** Subscribes to a pull. It has one row per entity, which is `null` if the entity has none of the attributes. */
  subscribePull<T = EntityMap>(pattern: string, entities: readonly Entity[]): LocalSubscription<T | null>;
}

/**
 * A partial copy of a database: its schema, the scopes that it holds, and the pending transactions on top. `S` is the
 * `Schema` that `annals schema types` generates.
 */
export interface Replica<S extends Schema = Untyped> extends View, AsyncDisposable {
  /** The current state. It is a new object after each change. */
  readonly status: Status;
  /** Calls `listener` after each change of `status`, of `pending()` or of a scope's state. Returns a function that stops it. */
  listen(listener: () => void): () => void;
  /**
   * Keeps all datoms of the entities that a query finds on the server, and of those that the pull `pattern` reaches from
   * them. Equal scopes are loaded once, and dropped `lingerMs` after their last handle is released.
   */
  scope(query: string, inputs?: readonly Value[], pattern?: string): Scope;
  /**
   * Applies a transaction locally, stores it, and commits it exactly once, in order, when the server is reachable. Throws
   * if it is malformed or the queue has 10,000 transactions.
   */
  transact<D>(data: Checked<S, D>, options?: TransactOptions): Transaction;
  /** Returns a key for an entity that stays the same when its provisional id is replaced, while this replica is open. */
  key(id: EntityId): string;
  /** Returns the draft with this name, which need not exist yet. */
  draft(name: string): Draft<S>;
  /** Returns the confirmed data at one of `bases()`. Reading at any other basis throws `BASIS_COLLECTED`. */
  asOf(t: number): Reader;
  /** Returns the bases in the history window, ascending. The last is the current one. */
  bases(): number[];
  /** Describes the confirmed data. */
  inspect(): Inspection;
  /** Returns the queue of all tabs, in order. It is the same array until it changes. */
  pending(): readonly PendingWrite[];
  /** Removes a rejection from `status.rejections` in all tabs, and from the store. */
  dismiss(rejection: Rejection): void;
  /**
   * Replaces a rejection by a transaction with `data`. If it has conflicts, its edits that neither conflict nor are
   * replaced by `data` are kept, so that no `data` accepts the other values. The transaction is rejected unless those
   * are still as in `rejection.conflicts`. Throws if no rejection in `status.rejections` has its id.
   */
  resolve(rejection: Rejection, data?: TxData, options?: ResolveOptions): Transaction;
  /**
   * Erases the store, and closes the replica in all tabs. Unless told to discard them, it rejects with `NOT_READY` and
   * changes nothing while any tab has pending or rejected transactions.
   */
  signOut(options?: SignOutOptions): Promise<void>;
  /** Finishes the writes to the store, and ends all subscriptions. Pending transactions are sent by the next replica. */
  close(): Promise<void>;
}

/** The state of a replica. */
export interface Status {
  /** The state of the connection that all tabs share. It is `offline` from a failure until the next success. */
  readonly connection: "connecting" | "connected" | "offline" | "closed";
  /** Why it is offline, or the latest failure of the replica itself. */
  readonly error?: AnnalsError;
  /** Set while the store fails, or has been erased and not filled again. The replica keeps trying. */
  readonly storageError?: AnnalsError;
  /** The basis of the confirmed data. */
  readonly t: number;
  /** Changes with the server's history or the user's organization. Entity ids from before may then name other entities. */
  readonly era: number;
  /** Whether the schema and all scopes that this replica holds are loaded. */
  readonly complete: boolean;
  /** The number of transactions without an outcome, in all tabs. */
  readonly pending: number;
  /** How many of the pending transactions of this tab are not stored yet, so that a reload could lose them. */
  readonly unstored: number;
  /** The failed transactions of all tabs, oldest first, until they are dismissed or resolved. They survive a reload. */
  readonly rejections: readonly Rejection[];
  /** Whether this tab has the connection. */
  readonly owner: boolean;
}

/** A reference to a scope. */
export interface Scope extends Disposable {
  /** Resolves when the scope is first loaded. Rejects if it is released before that, or has an error that needs a person. */
  readonly loaded: Promise<void>;
  /** Whether its data is in the replica now. */
  readonly complete: boolean;
  /** Set while its query fails on the server, or while it is not loaded and the connection has a lasting error. */
  readonly error: AnnalsError | undefined;
  /** Gives up this reference. Further calls do nothing. */
  release(): void;
}

/** How a transaction is applied. */
export interface TransactOptions {
  /** If true, local results show it only once it is committed. */
  strong?: boolean;
  /** If true, it fails if a value that it replaces or retracts has changed on the server. Otherwise the last commit wins. */
  checked?: boolean;
  /**
   * Implies `checked`. If it returns data, that is passed to `resolve` with the same options, and `committed` follows the
   * new transaction. After a reload the handler is gone, and the conflicts are in the `Rejection`.
   */
  onConflict?: (conflicts: readonly Conflict[]) => TxData | undefined;
  /** The name of a draft that gets its effects instead of the database. That is always checked, and takes no `onConflict`. */
  draft?: string;
  /** Describes it to the user if it is rejected, when the replica may no longer have the entities that it is about. */
  label?: string;
}

/** How a resolution is applied. It is `checked` by default, and has the label of its rejection. */
export interface ResolveOptions extends Omit<TransactOptions, "draft"> {
  /** The edit of a draft is resolved in that draft, unless this is `null`: then it is resolved in the database. */
  draft?: null;
}

/** How the user signs out. */
export interface SignOutOptions {
  /** If true, pending and rejected transactions are given up. One that was already sent may still be committed. */
  discard?: boolean;
}

/** An item of the queue. */
export interface PendingWrite {
  readonly id: Uuid;
  /** Its data, in a form that `transact` accepts. */
  readonly data: TxData;
  /** Whether it survives a reload. */
  readonly stored: boolean;
  /** Whether local results show its effects. */
  readonly predicted: boolean;
}

/** A transaction in the queue. Its promises may be ignored, because a failure also appears in `status.rejections`. */
export interface Transaction {
  readonly id: Uuid;
  /** The predicted ids of its tempids. A new entity has a provisional id, which is valid while this replica is open. */
  readonly tempids: Readonly<Record<string, EntityId>>;
  /** Why it has no local effect, if it could not be predicted from the local data. The server decides. */
  readonly unpredicted?: AnnalsError;
  /** Resolves when it survives a reload or a crash. If that fails, its effects are withdrawn. */
  readonly stored: Promise<void>;
  /** Resolves when it is committed and local results show it. Rejects with `UNKNOWN_OUTCOME` if the replica closes first. */
  readonly committed: Promise<Report>;
}

/** A transaction that was not committed and never will be. `status.rejections` gets a new object when it changes. */
export interface Rejection {
  readonly id: Uuid;
  /** Its data, in a form that `transact` and `resolve` accept. */
  readonly data: TxData;
  /** The error, for the developer. */
  readonly error: AnnalsError;
  /** Why it failed, as a sentence for the user. */
  readonly reason: string;
  /** The option `label` of the transaction. */
  readonly label?: string;
  /** What it was to change, apart from the effects of functions. */
  readonly edits: readonly RejectedEdit[];
  /** Set if it was to edit or commit a draft. */
  readonly draft?: { readonly name: string; readonly action: "edit" | "commit" };
  /** For a checked transaction, or the edit or commit of a draft: the values that someone else has changed. */
  readonly conflicts: readonly Conflict[];
}

/** An assertion, a retraction or a deletion that was not committed. */
export interface RejectedEdit {
  /** Its id if that is known, and otherwise its tempid or lookup ref. */
  readonly entity: Entity;
  /** `null` for the deletion of the entity. */
  readonly attribute: string | null;
  /** `null` if all values are retracted. */
  readonly value: Value;
  /** Whether it is an assertion. */
  readonly added: boolean;
}

/** A value that both a checked transaction and someone else have changed. `null` stands for no value. */
export interface Conflict {
  readonly entity: EntityId;
  readonly attribute: string;
  /** The value that the transaction replaced or retracted locally. */
  readonly base: Value;
  readonly mine: Value;
  /** The value that local results have now. */
  readonly theirs: Value;
}

/** Shared work in progress. Its reads see the database with its edits. The database needs `DRAFT_SCHEMA`. */
export interface Draft<S extends Schema = Untyped> extends View {
  readonly name: string;
  /** Holds the scope of this draft. Alternatively, hold any scope that finds its entity, with `DRAFT_PATTERN`. */
  scope(): Scope;
  /** Creates the draft. Its entity also gets `attributes`, such as its team. */
  create<D>(attributes?: Exact<S, S["map"], D>): Transaction;
  /** Adds the effects of a transaction to the draft. That fails if a collaborator has edited one of its values meanwhile. */
  transact<D>(data: Checked<S, D>, options?: Pick<TransactOptions, "label">): Transaction;
  /** Returns its edits. */
  diff(): Edit[];
  /** Removes edits that `diff` has returned. Throws `CAS_FAILED` if the draft no longer has one of them. */
  remove(edits: readonly Edit[]): Transaction;
  /** Commits its edits as one transaction, and removes it. That fails if a base value or the draft has changed. */
  commit(): Transaction;
  discard(): Transaction;
}

/** The change of one attribute of an entity, or of one value if it has cardinality many. `null` stands for no value. */
export interface Edit {
  readonly entity: EntityId;
  readonly attribute: string;
  readonly base: Value;
  readonly value: Value;
}

/** A description of the confirmed data. */
export interface Inspection {
  readonly t: number;
  readonly entities: number;
  readonly datoms: number;
  /** A hash in hexadecimal. Replicas with the same scopes, rights and basis have the same. */
  readonly digest: string;
  /** The scopes that have data here, including those of other tabs and those that linger. */
  readonly scopes: readonly { query: string; inputs: Value[]; pattern: string }[];
  /** The size of the engine's memory. It is reused, but never shrinks. */
  readonly memoryBytes: number;
}
