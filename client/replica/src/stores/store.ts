/** The interface of persistent storage. A store does not look into the bytes that it keeps. */

/** A place for the data of replicas. */
export interface Store {
  /** Opens or creates the part with this name, which identifies a database, a user and an organization. */
  open(name: string): Promise<OpenStore>;
}

/**
 * The records and the queue of one replica. Its methods are called one at a time, unless it has `appendsAnytime`. Each is
 * atomic, and a change is durable when its promise resolves.
 */
export interface OpenStore {
  /** If several tabs can open it at once, the name of their lock and their channel. */
  readonly sharedAs?: string;
  /** If true, `append` is also called while other calls are running. The entries are stored in the order of the calls. */
  readonly appendsAnytime?: boolean;
  /** Returns everything if `whole` is true. Otherwise it may omit what this object has read, and records that it wrote. */
  read(whole: boolean): Promise<Contents>;
  /** Adds transactions to the end of the queue. */
  append(entries: readonly Entry[]): Promise<void>;
  /** Starts a new epoch, in which only this object can write records. */
  acquire(): Promise<void>;
  /** Writes records. Returns false, and changes nothing, if the epoch of this object has ended. */
  write(change: Change): Promise<boolean>;
  /** Removes entries, also without an epoch and without free space. The default is a `write` without records. */
  remove?(ids: readonly string[]): Promise<void>;
  /**
   * Removes everything for a sign-out. Other objects that have the store open can no longer write, and read `signedOut`.
   * With `ifUnchanged`, it returns false and changes nothing if another object has changed the queue since the latest
   * read. Only a shared store needs this method: the default is a `write` that removes all records and entries.
   */
  erase?(ifUnchanged: boolean): Promise<boolean>;
  close(): Promise<void>;
}

/** A pending transaction. */
export interface Entry {
  /** The id of the transaction, as a UUID. */
  id: string;
  bytes: Uint8Array;
}

/** A change of the confirmed data. */
export interface Change {
  /** If true, `records` replace all records. Otherwise they are appended. */
  replace: boolean;
  records: Uint8Array[];
  /** The ids of the entries to remove. Unknown ids are ignored. */
  dequeue: string[];
}

/** The result of a read. */
export interface Contents {
  /** Whether these are all records and entries. */
  whole: boolean;
  records: Uint8Array[];
  entries: Entry[];
  /** Whether the epoch of this object has ended since the previous call. The contents are then whole. */
  fenced?: boolean;
  /** Whether someone else has deleted the store since the previous read. The contents are then whole. */
  erased?: boolean;
  /** Whether another object has called `erase` since this one was opened. The contents are then empty. */
  signedOut?: boolean;
}
