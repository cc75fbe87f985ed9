/**
 * Connects the state machine to the store, the connection, the other tabs and the application.
 *
 * Inputs never call the application. After running inputs, the caller calls `publish`, so that the application sees only
 * consistent states and may call the replica from any callback.
 */
import { create } from "@bufbuild/protobuf";
import { AnnalsError, Uuid } from "annalsdb/browser";
import { Listeners, embeddedError, encode } from "annalsdb/internal";
import type { Command, Output } from "./engine/machine.js";
import type { Instance } from "./engine/module.js";
import { Supervisor } from "./engine/supervisor.js";
import { StatusSchema } from "./generated/annals/replica/v1/replica_pb.js";
import { Ids } from "./ids.js";
import { Loader } from "./loader.js";
import { PendingWrites } from "./pending.js";
import { Persistence } from "./persistence.js";
import { Deferred, within } from "./promises.js";
import { Rejections } from "./rejections.js";
import { Subscriptions } from "./results.js";
import { Role } from "./role.js";
import { WantedScopes, scopeOf } from "./scopes.js";
import type { Settings } from "./settings.js";
import { StatusReport } from "./status.js";
import type { Contents, OpenStore } from "./stores/store.js";
import { Tabs } from "./tabs.js";
import { Transactions } from "./transactions.js";
import { audience, persistenceEvents, tabEvents } from "./wiring.js";

/** How long `close` waits until some tab can store the dismissals. */
const DISMISSAL_MS = 2000;

export class Driver {
  readonly engine: Supervisor;
  readonly role: Role;
  readonly persistence: Persistence;
  readonly transactions: Transactions;
  readonly rejections = new Rejections();
  readonly pending = new PendingWrites(
    () => this.feed({ case: "listPending", value: {} })?.pending,
    (id) => !this.transactions.unstored.has(id),
  );
  readonly loader = new Loader(this);
  readonly report = new StatusReport(this);
  readonly ids = new Ids();
  readonly scopes = new WantedScopes(this.ids, () => this.publish());
  readonly subscriptions = new Subscriptions();
  /** The input that adds each subscription, for a new instance of the engine. */
  readonly subscribed = new Map<bigint, Command>();
  readonly listeners = new Listeners();
  /** The latest status of the engine. */
  state = create(StatusSchema);
  isClosed = false;
  isSignedOut = false;
  readonly #closed = new Deferred<void>();
  #dismissed?: Deferred<void>;
  readonly #shown = { isBusy: false, isStale: false };

  constructor(
    readonly settings: Settings,
    store: OpenStore,
    module: WebAssembly.Module,
    instance: Instance,
  ) {
    this.role = new Role(settings, this);
    this.transactions = new Transactions(this.rejections, audience(this), (value) => {
      return this.feed({ case: "describe", value })?.described ?? value;
    });
    this.persistence = new Persistence(store, persistenceEvents(this));
    this.engine = new Supervisor(module, instance, {
      trapped: (error) => this.#trapped(error),
      restartable: () => this.persistence.read(true),
      failed: (error) => this.fail(error),
    });
  }

  /** Loads the store's contents, and starts to synchronize. */
  start(contents: Contents, sharedAs?: string): void {
    if (contents.signedOut) return this.signedOut();
    this.persistence.opened(contents);
    this.loader.load(contents, []);
    this.settings.organizations.onChange = () => {
      this.feedOrganization();
      this.publish();
    };
    if (sharedAs === undefined) this.elected();
    else this.role.tabs = new Tabs(sharedAs, this.transactions.tab, tabEvents(this));
  }

  /** If the stored data is an organization's, waits briefly for a token, which could be another's. */
  async confirmOrganization(): Promise<void> {
    if (this.state.hasOrganization) await this.settings.organizations.checkBriefly().catch((error) => this.fail(error, true));
  }

  feedOrganization(): void {
    const value = this.settings.organizations.current;
    if (value !== undefined) this.feed({ case: "organization", value });
  }

  /** Throws if the replica is closed. */
  checkOpen(): void {
    if (this.isClosed) throw closedError();
  }

  /** Runs an input of the application, and throws its error. `source` is the message that a position refers to. */
  call(command: Command, source?: unknown): Output {
    this.checkOpen();
    const output = this.#run(command);
    if (output instanceof AnnalsError) throw output;
    if (output.error.length && !output.queued) throw embeddedError(output.error, source);
    if (output.error.length) this.report.error = embeddedError(output.error);
    return output;
  }

  /** Runs any other input. Its error goes into the status. */
  feed(command: Command): Output | undefined {
    const output = this.#run(command);
    if (output instanceof AnnalsError) return undefined;
    if (output.error.length) this.report.error = embeddedError(output.error);
    return output;
  }

  /** Tells the application what has changed. */
  publish(): void {
    const [shown, { role }] = [this.#shown, this];
    this.#wantScopes();
    this.#storeDismissals();
    this.scopes.blockedBy(role.status, role.state !== "reader");
    shown.isStale = true;
    if (shown.isBusy) return;
    for (shown.isBusy = true; shown.isStale; ) {
      shown.isStale = false;
      this.transactions.deliver();
      role.tabs?.share({ ...role.status, storageError: this.persistence.error });
      role.tabs?.setUnsaved(this.transactions.unstored.size > 0 || this.rejections.hasLocal);
      this.subscriptions.notify();
      const changes = [this.scopes.takeChange(), this.pending.takeChange(), this.report.takeChange()];
      if (changes.includes(true)) this.listeners.notify();
    }
    shown.isBusy = false;
  }

  /** If `forget` is true, the application loses the data that it could still read. */
  close(error?: AnnalsError, forget = false): Promise<void> {
    if (forget) this.#forget();
    if (!this.isClosed) {
      [this.isClosed, this.report.error] = [true, error];
      this.role.disconnect();
      this.#closed.resolve(this.#finish(error));
      this.scopes.close(error);
      this.subscriptions.end(this.isSignedOut ? undefined : error);
    }
    this.publish();
    return this.#closed.promise;
  }

  fail(error: AnnalsError, forget = false): void {
    void this.close(error, forget);
  }

  signedOut(): void {
    const error = new AnnalsError("forbidden", "UNAUTHENTICATED", "the user has signed out", { hint: "open a new replica" });
    this.isSignedOut = true;
    this.role.tabs?.storeChanged();
    this.transactions.close(error, "it is not sent again, because the store has been erased");
    this.fail(error, true);
  }

  elected(): void {
    if (this.isClosed && !this.engine.isRunning) return;
    this.role.state = "elected";
    this.persistence.acquire();
  }

  /** Starts the connection, if this tab is to have it. */
  connect(): void {
    if (this.engine.isRunning && !this.isClosed) this.role.connect();
  }

  /**
   * Finds out whether another tab has taken over, which ends the connection. That tab may have sent the pending
   * transactions, or those that a running read has found, so an update could have their effects without their outcomes.
   * The lock shows it even if the store fails, and the store if there are no locks.
   */
  confirmOwnership(): Promise<unknown> | undefined {
    const { tabs } = this.role;
    if (!tabs || !(this.state.pending || this.persistence.isReading)) return undefined;
    return Promise.all([tabs.confirmLock(), this.persistence.checkEpoch()]);
  }

  withdraw(ids: string[]): void {
    for (const id of ids) this.feed({ case: "withdraw", value: idBytes(id) });
  }

  #run(command: Command): Output | AnnalsError {
    const output = this.engine.run(command);
    if (output instanceof AnnalsError) return output;
    for (const write of output.writes) this.persistence.write(write);
    if (output.reconnect) this.role.owner?.connection.reconnect();
    for (const request of output.requests) this.role.owner?.connection.send(request);
    if (output.status) this.#setState(output.status);
    if (output.status || output.writes.length) this.pending.invalidate();
    for (const alias of output.aliases) this.ids.add(alias);
    if (output.aliases.length) this.scopes.resolveIds();
    this.subscriptions.apply(output.changes, Number(this.state.basisT), this.state.complete);
    this.rejections.apply(output);
    for (const settled of output.settled) this.transactions.settle(settled);
    return output;
  }

  #setState(state: Driver["state"]): void {
    this.state = state;
    if (state.complete) this.report.erasure = undefined;
    this.scopes.update(state.scopes);
  }

  #trapped(error: AnnalsError): void {
    this.report.error = error;
    this.role.disconnect();
    this.#setState({ ...this.state, complete: false, scopes: [] });
    this.subscriptions.apply([], Number(this.state.basisT), false);
    queueMicrotask(() => this.publish());
  }

  #wantScopes(): void {
    if (!this.scopes.refresh() || this.isClosed) return;
    // The engine omits a status that is equal to the previous one, although it now describes other scopes.
    if (!this.feed({ case: "want", value: { scopes: this.scopes.keys.map(scopeOf) } })?.status) this.#setState(this.state);
    this.role.want(this.scopes.keys);
  }

  #storeDismissals(): void {
    const ids = this.rejections.overdue;
    if (ids.length && this.role.state === "owner") this.feed({ case: "dismiss", value: { ids: ids.map(idBytes) } });
    if (!this.rejections.overdue.length) this.#dismissed?.resolve();
  }

  async #finish(error?: AnnalsError): Promise<void> {
    if (this.engine.isRunning && this.rejections.overdue.length) this.#dismissed = new Deferred();
    if (this.#dismissed) await within(DISMISSAL_MS, this.#dismissed.promise);
    if (this.role.state === "owner") this.feed({ case: this.persistence.hasGap ? "writeSnapshot" : "closing", value: {} });
    this.engine.stop();
    // The lock is released last, so that the next owner does not fence the final writes.
    await this.persistence.close().finally(() => {
      this.role.tabs?.close();
      this.settings.organizations.close();
      this.transactions.close(error ?? closedError(), "do not repeat it: the next replica on this store sends it");
    });
  }

  #forget(): void {
    this.engine.stop();
    this.state = create(StatusSchema);
    this.rejections.clear(true);
    this.pending.clear();
    this.subscriptions.clear();
  }
}

function idBytes(id: string): Uint8Array {
  return encode.uuidBytes(new Uuid(id));
}

function closedError(): AnnalsError {
  return new AnnalsError("interrupted", "CANCELLED", "the replica is closed", { hint: "open a new replica" });
}
