/**
 * Coordinates the tabs that share a store: which one owns the connection, and which scopes they want.
 *
 * A Web Lock elects the owner, and another one per tab shows when that has closed. Safety does not depend on either,
 * because the store fences earlier owners. Without Web Locks (on pages that are not served securely), the newest tab
 * takes over.
 */
import { Deferred, within } from "./promises.js";
import type { ScopeKey } from "./scopes.js";
import { haveDifferentHolders, heldWith, hold } from "./tabs/locks.js";
import { plainStatus, revivedStatus, type Message, type SharedStatus } from "./tabs/messages.js";

export interface TabEvents {
  elected(): void;
  deposed(): void;
  storeChanged(): void;
  /** Another tab has the rejection of its transaction. */
  acknowledged(id: string): void;
  dismissed(ids: readonly string[]): void;
  /** Returns the dismissals that the store may lack. */
  dismissals(): readonly string[];
  /** `scopes` or `status` has changed. */
  changed(): void;
}

/** A visible tab asks the owner this often, and takes over if it has not answered the previous time. */
const PING_MS = 4000;
/** A tab that has not answered after this long is taken to be frozen. */
const ANSWER_MS = 1000;

export class Tabs {
  /** The scopes of each other tab. */
  readonly scopes = new Map<string, ScopeKey[]>();
  /** The other tabs that last said that they have work that is not in the store. */
  readonly unsaved = new Set<string>();
  hasMetEarlierRelease = false;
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
  #hasUnsaved = false;
  /** By question: the tabs that have yet to answer. */
  readonly #questions = new Map<string, { silent: Set<string>; answered: Deferred<void> }>();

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

  dismiss(dismissed: readonly string[]): void {
    if (dismissed.length) this.#post({ dismissed });
  }

  /** Sets whether this tab has work that is not in the store. The others must know that even after it freezes. */
  setUnsaved(hasUnsaved: boolean): void {
    if (hasUnsaved === this.#hasUnsaved) return;
    this.#hasUnsaved = hasUnsaved;
    if (this.scopes.size) this.#post({});
  }

  /** Resolves when `unsaved` is up to date. */
  async rollCall(): Promise<void> {
    // A tab that has just opened has not heard of the others yet.
    const locked = await heldWith(this.#locks, `${this.name} `);
    const silent = new Set([...this.scopes.keys(), ...locked.filter((tab) => /^\w+$/.test(tab) && tab !== this.id)]);
    const [asks, answered] = [`${this.id} ${Math.random()}`, new Deferred<void>()];
    if (!silent.size) return;
    this.#questions.set(asks, { silent, answered });
    this.#post({ asks });
    await within(ANSWER_MS, answered.promise);
    this.#questions.delete(asks);
  }

  /** Publishes the status, if this tab is the owner. */
  share({ connection, error, storageError, isLasting }: SharedStatus): void {
    const old = this.status;
    const isSame = old.connection === connection && old.error === error && old.storageError === storageError;
    if (!this.#isOwner || isSame) return;
    this.status = { connection, error, storageError, isLasting };
    this.#postStatus();
  }

  /** Resigns if another tab has stolen the lock. The notice of that can arrive after an update. */
  async confirmLock(): Promise<void> {
    const candidacy = this.#candidacy;
    const isStolen = await haveDifferentHolders(this.#locks, this.name, `${this.name} ${this.id}`);
    if (isStolen && candidacy === this.#candidacy) this.resign();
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

  #receive(message: Message): void {
    const { from, isNew, hasClosed, scopes, storeChanged, acknowledged, dismissed, ping, status } = message;
    this.#receiveUnsaved(message);
    if (isNew) this.#post({ scopes: this.#ownScopes });
    if (isNew) this.dismiss(this.events.dismissals());
    if (ping && this.#isOwner) this.#postStatus();
    if (scopes && !this.scopes.has(from)) this.#watch(from);
    if (scopes) this.scopes.set(from, scopes);
    if (hasClosed) this.scopes.delete(from);
    if (status && !this.#isOwner) {
      this.status = revivedStatus(status, this.status);
      // The token of this tab may be newer than the owner's, or of the right organization.
      this.#isAnswered ||= !["UNAUTHENTICATED", "CONFIG"].includes(status.error?.code ?? "");
    }
    if (acknowledged) this.events.acknowledged(acknowledged);
    if (dismissed) this.events.dismissed(dismissed);
    if (storeChanged) this.events.storeChanged();
    if (scopes || hasClosed || status) this.events.changed();
  }

  #receiveUnsaved({ from, hasUnsaved, hasClosed, asks, answers = "" }: Message): void {
    this.hasMetEarlierRelease ||= hasUnsaved === undefined;
    if (hasUnsaved && !hasClosed) this.unsaved.add(from);
    else this.unsaved.delete(from);
    if (asks) this.#post({ answers: asks });
    const question = this.#questions.get(answers);
    if (question?.silent.delete(from) && !question.silent.size) question.answered.resolve();
  }

  #watch(tab: string): void {
    const closed = () => {
      this.events.storeChanged(); // It may have stored a transaction without saying so.
      this.unsaved.delete(tab);
      if (this.scopes.delete(tab)) this.events.changed();
    };
    this.#locks?.request(`${this.name} ${tab}`, { mode: "shared", signal: this.#lifetime.signal }, closed).catch(() => {});
  }

  #postStatus(): void {
    this.#post({ status: plainStatus(this.status) });
  }

  #post(message: Omit<Message, "from">): void {
    if (this.#lifetime.signal.aborted || (message.scopes && !this.#hasJoined)) return;
    this.#channel.postMessage({ from: this.id, hasUnsaved: this.#hasUnsaved, ...message });
  }
}
