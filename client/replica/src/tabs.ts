/**
 * Coordinates the tabs that share a store: which one owns the connection, and which scopes they want.
 *
 * A Web Lock elects the owner, and another one per tab shows when that has closed. Safety does not depend on either,
 * because the store fences earlier owners. Without Web Locks (on pages that are not served securely), the newest tab
 * takes over.
 */
import { AnnalsError } from "annalsdb/browser";
import type { Status } from "./api.js";
import type { ScopeKey } from "./scopes.js";

/** The part of the status that the owner determines. */
export type SharedStatus = Pick<Status, "connection" | "error" | "storageError">;

export interface TabEvents {
  elected(): void;
  deposed(): void;
  storeChanged(): void;
  /** Another tab has the rejection of its transaction. */
  acknowledged(id: string): void;
  /** `scopes` or `status` has changed. */
  changed(): void;
}

/** Errors lose their class and their fields in a channel. */
type PlainError = Pick<AnnalsError, "kind" | "code" | "message" | "hint" | "details">;

/** Tabs may run different releases, so fields can only be added. */
interface Message {
  from: string;
  /** Requests everyone's scopes. */
  isNew?: boolean;
  hasClosed?: boolean;
  scopes?: ScopeKey[];
  storeChanged?: boolean;
  /** The id of a transaction of the sender, whose rejection it reports. */
  acknowledged?: string;
  /** Requests the owner's status. */
  ping?: boolean;
  status?: { connection: Status["connection"]; error?: PlainError; storageError?: PlainError };
}

/** A visible tab asks the owner this often, and takes over if it has not answered the previous time. */
const PING_MS = 4000;

export class Tabs {
  /** The scopes of each other tab. */
  readonly scopes = new Map<string, ScopeKey[]>();
  /** The latest status of the owner. */
  status: SharedStatus = { connection: "connecting" };
  readonly #locks: LockManager | undefined = globalThis.navigator?.locks;
  readonly #channel: BroadcastChannel;
  readonly #lifetime = new AbortController();
  readonly #timer = setInterval(() => this.#checkOwner(), PING_MS);
  /** Aborts the request for the owner's lock, or releases it. */
  #candidacy = new AbortController();
  #ownScopes: ScopeKey[] = [];
  #isOwner = false;
  #hasJoined = false;
  #isAnswered = true;

  constructor(
    private readonly name: string,
    private readonly id: string,
    private readonly events: TabEvents,
  ) {
    this.#channel = new BroadcastChannel(name);
    this.#channel.onmessage = ({ data }) => this.#receive(data);
    // The others must not get the scopes of this tab before it has its lock, or they would take it for closed.
    const join = () => {
      if (this.#lifetime.signal.aborted) return;
      this.#hasJoined = true;
      this.#post({ isNew: true, ping: true, scopes: this.#ownScopes });
      this.events.storeChanged(); // It may have changed before the channel was open.
      this.#stand(!this.#locks);
    };
    if (this.#locks) hold(this.#locks, `${name} ${id}`, false, this.#lifetime.signal, join).catch(join);
    else queueMicrotask(join);
    if (this.#locks) return;
    const { signal } = this.#lifetime;
    globalThis.addEventListener?.("pagehide", () => this.#post({ hasClosed: true }), { signal });
    globalThis.addEventListener?.("pageshow", () => this.#post({ isNew: true, scopes: this.#ownScopes }), { signal });
  }

  want(scopes: ScopeKey[]): void {
    this.#ownScopes = scopes;
    this.#post({ scopes });
  }

  storeChanged(): void {
    this.#post({ storeChanged: true });
  }

  acknowledge(id: string): void {
    this.#post({ acknowledged: id });
  }

  /** Publishes the status, if this tab is the owner. */
  share({ connection, error, storageError }: SharedStatus): void {
    const old = this.status;
    const isSame = old.connection === connection && old.error === error && old.storageError === storageError;
    if (!this.#isOwner || isSame) return;
    this.status = { connection, error, storageError };
    this.#postStatus();
  }

  /** Gives up the ownership, and queues for it again. */
  resign(): void {
    if (this.#isOwner) this.#stand(false);
  }

  close(): void {
    this.#post({ hasClosed: true });
    clearInterval(this.#timer);
    this.#lifetime.abort();
    this.#candidacy.abort();
    this.#channel.close();
  }

  #stand(steal: boolean): void {
    this.#candidacy.abort();
    if (this.#lifetime.signal.aborted) return;
    const { signal } = (this.#candidacy = new AbortController());
    this.#setOwner(false);
    if (!this.#locks) return this.#setOwner(steal);
    // A rejection while this tab is the owner means that another has stolen the lock.
    hold(this.#locks, this.name, steal, signal, () => this.#setOwner(true)).catch(() => signal.aborted || this.resign());
  }

  #setOwner(isOwner: boolean): void {
    if (isOwner === this.#isOwner) return;
    [this.#isOwner, this.#isAnswered, this.status] = [isOwner, true, { connection: "connecting" }];
    if (!isOwner) {
      this.#post({ ping: true });
      return this.events.deposed();
    }
    this.#postStatus();
    this.events.elected();
  }

  #checkOwner(): void {
    const wasAnswered = this.#isAnswered;
    this.#isAnswered = this.#isOwner || globalThis.document?.hidden === true;
    if (this.#isAnswered) return;
    if (wasAnswered) this.#post({ ping: true });
    else this.#stand(true);
  }

  #receive({ from, isNew, hasClosed, scopes, storeChanged, acknowledged, ping, status }: Message): void {
    if (isNew) this.#post({ scopes: this.#ownScopes });
    if (ping && this.#isOwner) this.#postStatus();
    if (scopes && !this.scopes.has(from)) this.#watch(from);
    if (scopes) this.scopes.set(from, scopes);
    if (hasClosed) this.scopes.delete(from);
    if (status && !this.#isOwner) {
      const error = revived(status.error, this.status.error);
      const storageError = revived(status.storageError, this.status.storageError);
      this.status = { connection: status.connection, error, storageError };
      // The token of this tab may be newer than the owner's.
      this.#isAnswered ||= error?.code !== "UNAUTHENTICATED";
    }
    if (acknowledged) this.events.acknowledged(acknowledged);
    if (storeChanged) this.events.storeChanged();
    if (scopes || hasClosed || status) this.events.changed();
  }

  #watch(tab: string): void {
    const closed = () => {
      this.events.storeChanged(); // It may have stored a transaction without saying so.
      if (this.scopes.delete(tab)) this.events.changed();
    };
    this.#locks?.request(`${this.name} ${tab}`, { mode: "shared", signal: this.#lifetime.signal }, closed).catch(() => {});
  }

  #postStatus(): void {
    const { connection, error, storageError } = this.status;
    this.#post({ status: { connection, error: plain(error), storageError: plain(storageError) } });
  }

  #post(message: Omit<Message, "from">): void {
    if (this.#lifetime.signal.aborted || (message.scopes && !this.#hasJoined)) return;
    this.#channel.postMessage({ from: this.id, ...message });
  }
}

/** Holds a lock from when it is granted until `signal` aborts. */
function hold(locks: LockManager, name: string, steal: boolean, signal: AbortSignal, granted: () => void): Promise<unknown> {
  return locks.request(name, steal ? { steal } : { signal }, () => new Promise<void>((release) => {
    if (signal.aborted) return release();
    signal.addEventListener("abort", () => release());
    granted();
  }));
}

function plain(error?: AnnalsError): PlainError | undefined {
  return error && { kind: error.kind, code: error.code, message: error.message, hint: error.hint, details: error.details };
}

function revived(error?: PlainError, known?: AnnalsError): AnnalsError | undefined {
  if (error?.message === known?.message) return known;
  return error && new AnnalsError(error.kind, error.code, error.message, { hint: error.hint, details: error.details });
}
