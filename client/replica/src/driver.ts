/**
 * Connects the state machine to the store, the connection, the other tabs and the application.
 *
 * Inputs never call the application. After running inputs, the caller calls `publish`, so that the application sees only
 * consistent states and may call the replica from any callback.
 */
import { create } from "@bufbuild/protobuf";
import { AnnalsError, Uuid } from "annalsdb/browser";
import { Listeners, embeddedError, encode } from "annalsdb/internal";
import type { Status } from "./api.js";
import type { Command, Output } from "./engine/machine.js";
import type { Instance } from "./engine/module.js";
import { Supervisor } from "./engine/supervisor.js";
import { StatusSchema } from "./generated/annals/replica/v1/replica_pb.js";
import { Ids } from "./ids.js";
import { Owner } from "./owner.js";
import { Persistence } from "./persistence.js";
import { Subscriptions } from "./results.js";
import { WantedScopes, scopeOf } from "./scopes.js";
import type { Settings } from "./settings.js";
import type { Contents, OpenStore } from "./stores/store.js";
import { Tabs, type SharedStatus } from "./tabs.js";
import { Transactions } from "./transactions.js";

export class Driver {
  readonly engine: Supervisor;
  readonly persistence: Persistence;
  readonly transactions: Transactions;
  readonly ids = new Ids();
  readonly scopes = new WantedScopes(this.ids, () => this.publish());
  readonly subscriptions = new Subscriptions();
  /** The input that adds each subscription, for a new instance of the engine. */
  readonly subscribed = new Map<bigint, Command>();
  readonly listeners = new Listeners();
  /** The latest status of the engine. */
  state = create(StatusSchema);
  #tabs?: Tabs;
  #owner?: Owner;
  /** Whether this tab is elected, and has the store's epoch. */
  #role: "reader" | "elected" | "owner" = "reader";
  #error?: AnnalsError;
  /** Set from an erasure of the store until it is filled again, because the error of the connection hides `#error`. */
  #erasure?: AnnalsError;
  #closing?: Promise<void>;
  #hasBadRecords = false;
  readonly #shown: { status?: Status; notified?: Status; scopesChanged?: boolean; isBusy?: boolean; isStale?: boolean } = {};

  constructor(
    readonly settings: Settings,
    store: OpenStore,
    module: WebAssembly.Module,
    instance: Instance,
  ) {
    this.transactions = new Transactions({
      isOpen: (tab) => this.#tabs?.scopes.has(tab) ?? false,
      isOwner: () => this.#role === "owner",
      acknowledge: (id) => this.#tabs?.acknowledge(id),
      onRejected: settings.onRejected,
    });
    this.engine = new Supervisor(module, instance, {
      trapped: (error) => this.#trapped(error),
      restartable: () => this.persistence.read(true),
      failed: (error) => void this.close(error).catch(() => {}),
    });
    this.persistence = this.#persist(store);
  }

  /** Loads the store's contents, and starts to synchronize. */
  start(contents: Contents, sharedAs?: string): void {
    this.#load(contents);
    if (sharedAs === undefined) return this.#elected();
    this.#tabs = new Tabs(sharedAs, this.transactions.tab, {
      elected: () => this.#elected(),
      deposed: () => this.#deposed(),
      storeChanged: () => this.persistence.read(),
      acknowledged: (id) => this.transactions.ofOtherTab(id),
      changed: () => {
        this.#holdScopes();
        this.publish();
      },
    });
  }

  get status(): Status {
    const { basisT, complete, pending } = this.state;
    const { connection, error, storageError } = this.#sharedStatus();
    const status: Status = {
      connection: this.#closing ? "closed" : connection,
      error: this.#closing ? this.#error : (error ?? this.#error),
      storageError: this.persistence.error ?? storageError ?? this.#erasure,
      t: Number(basisT),
      complete,
      pending,
      rejections: this.transactions.rejections,
      owner: this.#role === "owner",
    };
    const old = this.#shown.status;
    const isSame = old && (Object.keys(status) as (keyof Status)[]).every((key) => status[key] === old[key]);
    return (this.#shown.status = isSame ? old : status);
  }

  /** Throws if the replica is closed. */
  checkOpen(): void {
    if (this.#closing) throw closedError();
  }

  /** Runs an input of the application, and throws its error. `source` is the message that a position refers to. */
  call(command: Command, source?: unknown): Output {
    this.checkOpen();
    const output = this.#run(command);
    if (output instanceof AnnalsError) throw output;
    if (output.error.length && !output.queued) throw embeddedError(output.error, source);
    if (output.error.length) this.#error = embeddedError(output.error);
    return output;
  }

  /** Runs any other input. Its error goes into the status. */
  feed(command: Command): Output | undefined {
    const output = this.#run(command);
    if (output instanceof AnnalsError) return undefined;
    if (output.error.length) this.#error = embeddedError(output.error);
    return output;
  }

  /** Tells the application what has changed. */
  publish(): void {
    const shown = this.#shown;
    this.#wantScopes();
    shown.isStale = true;
    if (shown.isBusy) return;
    for (shown.isBusy = true; shown.isStale; ) {
      shown.isStale = false;
      this.transactions.deliver();
      this.#tabs?.share({ ...this.#sharedStatus(), storageError: this.persistence.error });
      this.subscriptions.notify();
      if (!shown.scopesChanged && shown.notified === this.status) continue;
      [shown.notified, shown.scopesChanged] = [this.status, false];
      this.listeners.notify();
    }
    shown.isBusy = false;
  }

  close(error?: AnnalsError): Promise<void> {
    if (this.#closing) return this.#closing;
    this.#stopConnection();
    this.engine.stop();
    // The lock is released last, so that the next owner does not fence the final writes.
    this.#closing = this.persistence.close().finally(() => {
      this.#tabs?.close();
      this.transactions.close(error ?? closedError());
    });
    [this.#error, this.#role] = [error, "reader"];
    this.scopes.close();
    this.subscriptions.end(error);
    this.publish();
    return this.#closing;
  }

  #persist(store: OpenStore): Persistence {
    return new Persistence(store, {
      appended: (entries, error) => {
        for (const { id } of entries) this.transactions.stored(id, error);
        if (error) this.#withdraw(entries.map(({ id }) => id));
        else this.#tabs?.storeChanged();
      },
      read: (contents) => this.#load(contents),
      acquired: () => {
        if (this.#closing) return;
        this.#role = "owner";
        this.#startConnection();
      },
      written: (value) => {
        this.feed({ case: "written", value });
        this.#tabs?.storeChanged();
      },
      fenced: () => {
        if (this.#tabs) return this.#tabs.resign();
        this.close(new AnnalsError("conflict", "DATA_DIR_LOCKED", "another replica has taken the store")).catch(() => {});
      },
      needsSnapshot: () => this.feed({ case: "writeSnapshot", value: {} }),
      progressed: () => this.publish(),
    });
  }

  #run(command: Command): Output | AnnalsError {
    const output = this.engine.run(command);
    if (output instanceof AnnalsError) return output;
    for (const write of output.writes) this.persistence.write(write);
    if (output.reconnect) this.#owner?.connection.reconnect();
    for (const request of output.requests) this.#owner?.connection.send(request);
    if (output.status) this.#setState(output.status);
    for (const alias of output.aliases) this.ids.add(alias);
    if (output.aliases.length) this.scopes.resolveIds();
    this.subscriptions.apply(output.changes, Number(this.state.basisT), this.state.complete);
    for (const settled of output.settled) this.transactions.settle(settled);
    return output;
  }

  #setState(state: Driver["state"]): void {
    this.state = state;
    if (state.complete) this.#erasure = undefined;
    if (this.scopes.update(state.scopes)) this.#shown.scopesChanged = true;
  }

  #load({ whole, records, entries, erased }: Contents): void {
    const isStarting = whole && this.engine.start();
    if (isStarting) {
      this.feed({ case: "start", value: { ...this.settings.engine, generation: this.engine.generation } });
      this.feed({ case: "want", value: { scopes: this.scopes.keys.map(scopeOf) } });
    }
    if (!this.engine.isRunning || !(whole || records.length || entries.length)) return;
    // An invalid record makes the engine load its scopes from the server again.
    const usable = this.#hasBadRecords ? [new Uint8Array()] : records;
    const value = { isWhole: whole, records: usable, entries: entries.map(({ bytes }) => bytes) };
    this.#hasBadRecords = !this.feed({ case: "storeRead", value }) && isStarting;
    if (whole && this.engine.isRunning) this.#withdraw(this.transactions.forgetMissing(entries));
    if (erased) this.#error = new AnnalsError("fault", "DATA_LOSS", "the store was erased, including its queue");
    if (erased && !this.state.complete) this.#erasure = this.#error;
    if (!isStarting) return;
    for (const [id, command] of this.subscribed) this.#resubscribe(id, command);
    this.#startConnection();
  }

  #resubscribe(id: bigint, command: Command): void {
    if (!this.engine.isRunning) return;
    try {
      this.call(command);
    } catch (error) {
      this.subscribed.delete(id);
      this.subscriptions.fail(id, error as Error);
    }
  }

  #withdraw(ids: string[]): void {
    for (const id of ids) this.feed({ case: "withdraw", value: encode.uuidBytes(new Uuid(id)) });
  }

  #trapped(error: AnnalsError): void {
    this.#error = error;
    this.#stopConnection();
    this.#setState({ ...this.state, complete: false, scopes: [] });
    this.subscriptions.apply([], Number(this.state.basisT), false);
    queueMicrotask(() => this.publish());
  }

  #wantScopes(): void {
    if (!this.scopes.refresh() || this.#closing) return;
    // The engine omits a status that is equal to the previous one, although it now describes other scopes.
    if (!this.feed({ case: "want", value: { scopes: this.scopes.keys.map(scopeOf) } })?.status) this.#setState(this.state);
    this.#tabs?.want(this.scopes.keys);
    this.#holdScopes();
  }

  #holdScopes(): void {
    this.#owner?.want([this.scopes.keys, ...(this.#tabs?.scopes.values() ?? [])].flat());
  }

  #elected(): void {
    if (this.#closing) return;
    this.#role = "elected";
    this.persistence.acquire();
  }

  #deposed(): void {
    this.#role = "reader";
    this.#stopConnection();
    this.feed({ case: "disconnected", value: new Uint8Array() });
    this.persistence.resign();
  }

  #startConnection(): void {
    if (this.#role !== "owner" || !this.engine.isRunning) return;
    this.#owner ??= new Owner(this.settings, this);
    this.#holdScopes();
  }

  #stopConnection(): void {
    this.#owner?.close();
    this.#owner = undefined;
  }

  #sharedStatus(): SharedStatus {
    if (this.#role === "reader" && this.#tabs) return this.#tabs.status;
    return { connection: this.#owner?.connection.state ?? "connecting", error: this.#owner?.connection.error };
  }
}

function closedError(): AnnalsError {
  return new AnnalsError("interrupted", "CANCELLED", "the replica is closed", { hint: "open a new replica" });
}
