/** The application's handle to a live stream. */
/// <reference lib="esnext.disposable" preserve="true" />
import { dispose } from "../dispose.js";
import * as encode from "../encode.js";
import { declarations } from "../forms.js";
import type { Checked, Schema, Untyped } from "../schema.js";
import { newTxId, type Report } from "../transactions.js";
import type { Entity, EntityMap, Input, InputObject, TxData, Uuid, Value } from "../values.js";
import type { Model } from "./results/model.js";
import { Result } from "./results/result.js";
import { RowsModel, type RowsSnapshot } from "./results/rows.js";
import { ScopeModel, type ScopeSnapshot } from "./results/scope.js";
import type { ConnectionState, LiveStream, Subject } from "./stream.js";
import { Subscription } from "./subscription.js";

/** The settings of a live session. */
export interface LiveOptions {
  /**
   * The minimum time between two updates; changes in between are coalesced. It delays neither the first result of a
   * subscription nor a transaction. Defaults to 0, and is at most one hour.
   */
  minIntervalMs?: number;
}

/**
 * One stream to a database, with any number of subscriptions and transactions. Each update is applied to all
 * subscriptions before any consumer runs. The session connects on first use, and reconnects until it is closed or gets an
 * error that cannot be retried.
 */
export class LiveSession<S extends Schema = Untyped> implements Disposable {
  readonly #stream: LiveStream;

  /** @internal */
  constructor(stream: LiveStream) {
    this.#stream = stream;
  }

  get state(): ConnectionState {
    return this.#stream.state;
  }

  /** Why the session is reconnecting, or the error that closed it. */
  get error(): Error | undefined {
    return this.#stream.error;
  }

  /** The basis of the latest update, at which `current` is the result of every subscription. Only a restore lowers it. */
  get t(): number | undefined {
    return this.#stream.basis && Number(this.#stream.basis.t);
  }

  /** Calls `listener` after each update and each change of `state`. Returns a function that stops it. */
  listen(listener: () => void): () => void {
    return this.#stream.listeners.add(listener);
  }

  /** Subscribes to the rows of a query. `inputs` are its `:in` inputs, except `$`. The type `T` is not checked. */
  subscribe<T = Value[]>(query: string, ...inputs: Input[]): Subscription<RowsSnapshot<T>> {
    return this.#add({ case: "query", value: { query, inputs: inputs.map(encode.input) } }, new RowsModel<T>());
  }

  /** Subscribes to a pull. It has one row per entity, which is `null` if the entity has none of the attributes. */
  subscribePull<T = EntityMap>(pattern: string, entities: readonly Entity[]): Subscription<RowsSnapshot<T | null>> {
    const value = { pattern, entities: entities.map(encode.entityRef) };
    return this.#add({ case: "pull", value }, new RowsModel<T | null>());
  }

  /**
   * Subscribes to all datoms of the entities that a query finds. Entities that the pull `pattern` reaches through a nested
   * pattern or a recursion belong to the scope too.
   */
  subscribeScope(query: string, inputs: readonly Input[] = [], pattern?: string): Subscription<ScopeSnapshot> {
    return this.#add({ case: "scope", value: { query, inputs: inputs.map(encode.input), pattern } }, new ScopeModel());
  }

  /**
   * Commits a transaction once, across reconnections, and resolves when the subscriptions show its effect. Transactions
   * are committed in the order of the calls. At most 256 are in flight, and further ones wait.
   */
  async transact<D>(data: Checked<S, D>, options: { txId?: Uuid } = {}): Promise<Report> {
    return this.#stream.transact(data as TxData, options.txId ? encode.uuidBytes(options.txId) : newTxId());
  }

  /**
   * Installs the attributes and enumerated values whose current or former names do not exist yet. Unlike a transaction of
   * the same maps, it never undoes a schema change, so it is safe at startup. It throws if an attribute differs.
   */
  async declare(definitions: readonly (EntityMap | InputObject)[]): Promise<void> {
    for (const forms of declarations(definitions)) await this.#stream.transact(forms, newTxId());
  }

  /** Ends all subscriptions. Transactions in flight fail with `UNKNOWN_OUTCOME`. */
  close(): void {
    this.#stream.end();
  }

  [dispose](): void {
    this.close();
  }

  #add<Item, T>(subject: Subject, model: Model<Item, T>): Subscription<T> {
    const result = new Result(model, subject.value);
    return new Subscription(result, this.#stream.subscribe(subject, result));
  }
}
