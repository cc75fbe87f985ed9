/** Reads a database in a published store, and follows it without a server. */
/// <reference lib="esnext.disposable" preserve="true" />
import { create, fromBinary, toBinary, type MessageInitShape } from "@bufbuild/protobuf";
import { AnnalsError, type Entity, type EntityMap, type Value } from "annalsdb/browser";
import { asyncDispose, embeddedError, raw, type Subject } from "annalsdb/internal";
import type { LocalSubscription, PullResult, QueryResult, WasmSource } from "./api.js";
import { Instance, compile } from "./engine/module.js";
import { WebStore, type FetchedFile } from "./follower/web.js";
import { FollowerInputSchema, FollowerOutputSchema, type FollowerOutput } from "./generated/annals/replica/v1/replica_pb.js";
import { Subscriptions, pullSubject, querySubject, rowsOf } from "./results.js";

/** The settings of a follower. */
export interface FollowOptions {
  /** The name of the database. Optional if the store has only one. */
  database?: string;
  /** The time between checks for new transactions. Defaults to 10 seconds. With 0, only `refresh` checks. */
  pollMs?: number;
  /** The limit on the memory of cached segments. A read that needs more fails. Defaults to 128 MiB. */
  cacheBytes?: number;
  /** The deadline for each file. Defaults to 60 seconds. */
  timeoutMs?: number;
  /** Called when a periodic check fails. The follower keeps its value, and checks again later. */
  onError?: (error: AnnalsError) => void;
  /** The engine, if a bundler cannot find `annalsdb-replica/annals.wasm` by itself. */
  wasm?: WasmSource;
}

/** A read-only database in a published store. It fetches only the segments that reads need. `T` is not checked. */
export interface Follower extends AsyncDisposable {
  /** The basis that reads use. */
  readonly t: number;
  /** Runs a query. `inputs` are its `:in` inputs, except `$`. */
  query<T = Value[]>(query: string, ...inputs: Value[]): Promise<QueryResult<T>>;
  /** Returns the attributes of an entity that `pattern` selects. */
  pull<T = EntityMap>(pattern: string, entity: Entity): Promise<PullResult<T>>;
  /** Subscribes to a query, and resolves with its first result. An error that depends on the data is in the snapshot. */
  subscribe<T = Value[]>(query: string, ...inputs: Value[]): Promise<LocalSubscription<T>>;
  /** Subscribes to a pull. It has one row per entity, which is `null` if the entity has none of the attributes. */
  subscribePull<T = EntityMap>(pattern: string, entities: readonly Entity[]): Promise<LocalSubscription<T | null>>;
  /** Checks for new transactions now, and resolves to the basis once the subscriptions show it. */
  refresh(): Promise<number>;
  /** Stops checking, cancels the running reads and ends all subscriptions. */
  close(): Promise<void>;
}

type Operation = NonNullable<MessageInitShape<typeof FollowerInputSchema>["operation"]>;

const POLL: Operation = { case: "poll", value: {} };
const MAX_WAITING_OPERATIONS = 10_000;
/** The longest delay that `setTimeout` accepts. */
const MAX_DELAY_MS = 2 ** 31 - 1;

/** Opens the newest value of a database in the store at `url`, which `annals publish` writes. */
export async function followStore(url: string | URL, options: FollowOptions = {}): Promise<Follower> {
  const { database, pollMs = 10_000, cacheBytes = 128 << 20, timeoutMs = 60_000, onError, wasm } = options;
  checkRange("pollMs", pollMs, 0, MAX_DELAY_MS);
  checkRange("timeoutMs", timeoutMs, 1, MAX_DELAY_MS);
  checkRange("cacheBytes", cacheBytes, 1, 2 ** 31);
  const follower = new StoreFollower(new WebStore(url, timeoutMs), await Instance.of(await compile(wasm)));
  await follower.run({ case: "open", value: { database, cacheBytes: BigInt(cacheBytes) } });
  if (pollMs > 0) follower.pollEvery(pollMs, onError);
  return follower;
}

function checkRange(name: string, value: number, least: number, most: number): void {
  if (Number.isInteger(value) && value >= least && value <= most) return;
  throw new AnnalsError("incorrect", "INVALID_ARGUMENT", `${name} must be an integer from ${least} to ${most}, not ${value}`);
}

class StoreFollower implements Follower {
  t = 0;
  readonly #subscriptions = new Subscriptions();
  /** Settles when the latest operation ends. The engine runs one at a time. */
  #latest: Promise<unknown> = Promise.resolve();
  #waiting = 0;
  #timer?: ReturnType<typeof setTimeout>;
  /** Why no more operations run. */
  #ended?: AnnalsError;

  constructor(private readonly store: WebStore, private readonly engine: Instance) {
    raw(this);
  }

  async query<T>(query: string, ...inputs: Value[]): Promise<QueryResult<T>> {
    return this.#read<T>(querySubject(query, inputs));
  }

  async pull<T>(pattern: string, entity: Entity): Promise<PullResult<T>> {
    const { rows, ...freshness } = await this.#read<T | null>(pullSubject(pattern, [entity]));
    return { value: rows[0] ?? null, ...freshness };
  }

  async subscribe<T>(query: string, ...inputs: Value[]): Promise<LocalSubscription<T>> {
    return this.#subscribe<T>(querySubject(query, inputs));
  }

  async subscribePull<T>(pattern: string, entities: readonly Entity[]): Promise<LocalSubscription<T | null>> {
    return this.#subscribe<T | null>(pullSubject(pattern, entities));
  }

  async refresh(): Promise<number> {
    return Number((await this.run(POLL)).basisT);
  }

  async close(): Promise<void> {
    this.#end(new AnnalsError("interrupted", "CANCELLED", "the follower is closed"));
    await this.#latest;
  }

  [asyncDispose](): Promise<void> {
    return this.close();
  }

  pollEvery(ms: number, onError: FollowOptions["onError"]): void {
    const poll = () => {
      const polled = this.run(POLL).finally(() => this.#ended || this.pollEvery(ms, onError));
      polled.catch((error: AnnalsError) => error.code === "CANCELLED" || onError?.(error));
    };
    this.#timer = setTimeout(poll, ms);
  }

  /** Runs an operation after the earlier ones. `undo` runs directly after it if it fails. */
  async run(operation: Operation, undo?: Operation): Promise<FollowerOutput> {
    if (this.#waiting >= MAX_WAITING_OPERATIONS && operation.case !== "unsubscribe") {
      const hint = "wait for earlier reads before starting more";
      throw new AnnalsError("busy", "OVERLOADED", `${MAX_WAITING_OPERATIONS} reads are waiting`, { hint });
    }
    this.#waiting += 1;
    const done = this.#latest.then(() => this.#runOrRefresh(operation));
    this.#latest = done.catch(() => undo && this.#runOnce(undo)).catch(() => {}).finally(() => (this.#waiting -= 1));
    return done;
  }

  async #read<T>(subject: Subject): Promise<QueryResult<T>> {
    const { result, basisT } = await this.run({ case: "read", value: { subject } });
    return { rows: result ? rowsOf<T>(result, subject) : [], t: Number(basisT), complete: true, pending: false };
  }

  async #subscribe<T>(subject: Subject): Promise<LocalSubscription<T>> {
    // An unsubscription fails only if the follower has ended.
    const unsubscribe = (id: bigint) => void this.run({ case: "unsubscribe", value: id }).catch(() => {});
    const { id, subscription } = this.#subscriptions.add<T>(subject, unsubscribe);
    try {
      await this.run({ case: "subscribe", value: { id, subject } }, { case: "unsubscribe", value: id });
      return subscription;
    } catch (error) {
      this.#subscriptions.fail(id);
      throw error;
    }
  }

  /** A writer removes the files that a newer root replaces, so a missing file is a reason to look for that root. */
  async #runOrRefresh(operation: Operation): Promise<FollowerOutput> {
    try {
      return await this.#runOnce(operation);
    } catch (error) {
      if ((error as AnnalsError).code !== "SEGMENT_UNAVAILABLE") throw error;
      if (operation.case === "read" || operation.case === "subscribe") await this.#runOnce(POLL);
      return this.#runOnce(operation);
    }
  }

  async #runOnce(operation: Operation): Promise<FollowerOutput> {
    let output = this.#call(operation, []);
    while (output.fetch.length > 0) {
      const files = await this.store.fetch(output.fetch).catch((error) => Promise.reject(this.#ended ?? error));
      output = this.#call(operation, files);
    }
    this.t = Number(output.basisT);
    if (output.error.length > 0) {
      const hasSubject = operation.case === "read" || operation.case === "subscribe";
      throw embeddedError(output.error, hasSubject ? operation.value.subject?.value : undefined);
    }
    this.#subscriptions.apply(output.changes, this.t, true);
    this.#subscriptions.notify();
    return output;
  }

  #call(operation: Operation, files: FetchedFile[]): FollowerOutput {
    if (this.#ended) throw this.#ended;
    const input = toBinary(FollowerInputSchema, create(FollowerInputSchema, { operation, files }));
    try {
      return fromBinary(FollowerOutputSchema, this.engine.call("follow", input));
    } catch (error) {
      this.#end(error as AnnalsError);
      throw error;
    }
  }

  #end(reason: AnnalsError): void {
    this.#ended ??= reason;
    clearTimeout(this.#timer);
    this.store.close();
    this.#subscriptions.end(reason.code === "CANCELLED" ? undefined : reason);
    this.#subscriptions.notify();
  }
}
