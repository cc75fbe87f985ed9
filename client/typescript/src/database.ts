/** Databases and views of them. */
import { create, type DescMethod, type MessageInitShape as Init } from "@bufbuild/protobuf";
import * as decode from "./decode.js";
import * as encode from "./encode.js";
import { AnnalsError, unknownOutcome } from "./errors.js";
import { entityForm } from "./forms.js";
import { ViewSchema, type DatabaseValueSchema, type ResultHeader } from "./generated/annals/v1/common_pb.js";
import { DatabaseService, type SyncResponse } from "./generated/annals/v1/database_pb.js";
import * as q from "./generated/annals/v1/query_pb.js";
import * as tx from "./generated/annals/v1/transact_pb.js";
import type { Basis, ClientBasis } from "./live/basis.js";
import { follow, type Transaction } from "./live/follow.js";
import { GrpcCarrier } from "./live/grpc.js";
import { LiveSession, type LiveOptions } from "./live/session.js";
import type { RowsSnapshot } from "./live/results/rows.js";
import { LiveStream } from "./live/stream.js";
import type { Subscription } from "./live/subscription.js";
import { windows } from "./pipeline.js";
import { MESSAGE_BYTES, run, type Call, type CallOptions, type Pool } from "./pool.js";
import { isTransient } from "./retry.js";
import { Rows, type Batch } from "./rows.js";
import { newTxId, report, type Datom, type Report } from "./transactions.js";
import { Edn, kw, type Entity, type EntityMap, type TxData, type Uuid, type Value } from "./values.js";

/** A `t`, a transaction id or an instant. */
export type Point = number | bigint | Date;
/** The order of an index. */
export type Index = "eavt" | "aevt" | "avet" | "vaet";
/** A datom with the `t` of its transaction. */
export type LogEntry = [t: number, ...datom: Datom];

/** The newest `t` that a client has seen of each database. Reads wait for it, so they see the client's writes. */
export type Seen = Map<string, Basis>;
type DatabaseValue = Omit<Init<typeof DatabaseValueSchema>, "$typeName">;

const READS = q.QueryService.method;
const STREAM_OPTIONS = { rowFormat: 3, chunkBytes: 256 << 10, answerBytes: MESSAGE_BYTES };

/** A read-only view of a database. It can also be an argument of a query, for a source such as `$old`. */
export class View {
  /** The name of the database. */
  readonly name: string;
  /** @internal */
  protected readonly pool: Pool;
  /** @internal */
  protected readonly options: CallOptions;
  readonly #seen: Seen;
  readonly #value: DatabaseValue;

  /** @internal */
  constructor(pool: Pool, seen: Seen, value: DatabaseValue, options: CallOptions = {}) {
    [this.name, this.pool, this.#seen, this.#value, this.options] = [value.name ?? "", pool, seen, value, options];
  }

  /** Returns this handle with a timeout or an abort signal for all its calls. */
  withOptions(options: CallOptions): this {
    const Self = this.constructor as typeof View;
    return new Self(this.pool, this.#seen, this.#value, { ...this.options, ...options }) as this;
  }

  /** Returns the database as of a point in time, inclusive. */
  asOf(point: Point): View {
    return this.#narrowed({ asOf: encode.timePoint(point) });
  }

  /** Returns only what was asserted after a point in time. */
  since(point: Point): View {
    return this.#narrowed({ since: encode.timePoint(point) });
  }

  /** Returns every assertion and retraction. */
  history(): View {
    return this.#narrowed({ history: true });
  }

  /** Returns the database as a transaction would leave it, and the report. Nothing is written. */
  async speculate(data: TxData): Promise<{ view: View; report: Report }> {
    const { speculated = [], withInstantMs = BigInt(Date.now()), ...rest } = this.#current();
    const database = { ...rest, withInstantMs, speculated: [...speculated, encode.transaction(data)] };
    const request = { database, answerBytes: MESSAGE_BYTES };
    const { incarnation, basisT, reports } = await this.unary<q.SpeculateResponse>(READS.speculate, request);
    this.note(incarnation, basisT);
    // With a fixed basis and clock, every read of the view sees the same entity ids.
    const readLevel = { level: { case: "exactlyT", value: basisT } } as const;
    const pinned = { ...database, incarnation, readLevel, seenIncarnation: undefined };
    return { view: new View(this.pool, this.#seen, pinned, this.options), report: report(reports.at(-1)) };
  }

  /**
   * Returns the rows of a query. `args` are its `:in` inputs, except `$`. A row is an array, an object if the query has
   * `:keys`, or a plain value for `[?x ...]` and `?x .`. The type `T` is not checked.
   */
  query<T = Value[]>(query: string, ...args: (Value | View)[]): Rows<T> {
    // The header describes the first database of the query, which may be one of the inputs.
    const own = !args.some((x) => x instanceof View || (x instanceof Edn && x.text.includes("#annals/db")));
    return this.#rows("query", { query, inputs: View.#inputs(args) }, own);
  }

  /** Returns the plan of a query. */
  async explain(query: string, ...args: (Value | View)[]): Promise<string> {
    const request = { database: this.#current(), query, inputs: View.#inputs(args) };
    const call = { method: READS.explain, requests: () => [{ query: request }], source: () => request };
    return (await run<q.ExplainResponse>(this.pool, call, this.options)).text;
  }

  /** Returns the attributes of an entity that `pattern` selects, or `null` if it has none of them. */
  async pull<T = EntityMap>(pattern: string, entity: Entity): Promise<T | null> {
    return (await this.pullMany<T>(pattern, [entity]))[0];
  }

  /** Pulls several entities in one call. */
  pullMany<T = EntityMap>(pattern: string, entities: readonly Entity[]): Promise<(T | null)[]> {
    return this.#entities(READS.pull, { pattern }, entities);
  }

  /** Returns every attribute of an entity, or `null` if it does not exist. */
  async entity<T = EntityMap>(entity: Entity): Promise<T | null> {
    return (await this.#entities<T>(READS.entity, {}, [entity]))[0];
  }

  /** Returns the datoms of an index that start with `components`, in index order. */
  datoms(index: Index, ...components: Value[]): Rows<Datom> {
    const identifiers = index === "vaet" ? ["v", "a", "e"] : ["a", "e"];
    const identifier = (x: Value) => (typeof x === "string" ? kw(x) : entityForm(x));
    const componentValues = components.map((x, at) => encode.value(identifiers.includes(index[at]) ? identifier(x) : x));
    return this.#rows("datoms", { index: q.IndexKind[index.toUpperCase() as Uppercase<Index>], componentValues });
  }

  /** Returns the datoms of an indexed attribute with `start <= value < end`, in order. `null` is unbounded. */
  indexRange(attribute: string, start: Value = null, end: Value = null): Rows<Datom> {
    const componentValues = [kw(attribute), start, end].map((x) => encode.value(x));
    return this.#rows("datoms", { index: q.IndexKind.AVET, mode: q.DatomsMode.RANGE, componentValues });
  }

  /** Returns the datoms of the transactions from `start` up to but excluding `end`, oldest first. */
  log(start?: Point, end?: Point): Rows<LogEntry> {
    const [first, last] = [start, end].map((point) => (point === undefined ? point : encode.timePoint(point)));
    return this.#rows("log", { start: first, end: last });
  }

  /** @internal A database that was deleted and created again has a new incarnation, and its `t` starts over. */
  note(incarnation: Uint8Array, t: bigint): void {
    if (!incarnation.length || this.#value.speculated) return;
    const known = this.#seen.get(this.name);
    if (known && t <= known.t && Buffer.compare(known.incarnation, incarnation) === 0) return;
    this.#seen.set(this.name, { incarnation: Uint8Array.from(incarnation), t });
  }

  /** @internal */
  protected seen(): Basis | undefined {
    return this.#seen.get(this.name);
  }

  /** @internal */
  protected unary<Response>(method: DescMethod, request: object): Promise<Response> {
    return run(this.pool, { method, requests: () => [request] }, this.options);
  }

  static #inputs(args: (Value | View)[]): Init<typeof q.QueryInputSchema>[] {
    return args.map((x) => (x instanceof View ? { input: { case: "database", value: x.#current() } } : encode.input(x)));
  }

  #narrowed(change: Omit<Init<typeof ViewSchema>, "$typeName">): View {
    const { asOf, since, history } = create(ViewSchema, this.#value.view);
    return new View(this.pool, this.#seen, { ...this.#value, view: { asOf, since, history, ...change } }, this.options);
  }

  #current(): DatabaseValue {
    const seen = this.#seen.get(this.name);
    if (!seen || this.#value.speculated) return this.#value;
    const readLevel = { level: { case: "atLeastT", value: seen.t } } as const;
    return { ...this.#value, readLevel, seenIncarnation: seen.incarnation };
  }

  async #entities<T>(method: DescMethod, fields: object, entities: readonly Entity[]): Promise<(T | null)[]> {
    const entityRefs = entities.map(encode.entityRef);
    const request = { ...fields, database: this.#current(), entityRefs, answerBytes: MESSAGE_BYTES };
    const { incarnation, basisT, values } = await this.unary<q.PullResponse>(method, request);
    this.note(incarnation, basisT);
    return values.map(decode.value) as (T | null)[];
  }

  #rows<T>(kind: "query" | "datoms" | "log", fields: object, own = true): Rows<T> {
    return new Rows(() => this.#read(kind, fields, own));
  }

  /**
   * Chunks are fetched by unary calls, which are the fastest way to get a small result; the server keeps the query
   * running between them. A second header means that it had to start the query again, because of a failover or a load
   * balancer that spreads calls. The rest is then read as a stream, which stays with one server.
   */
  async *#read(kind: string, fields: object, own: boolean): AsyncGenerator<Batch> {
    const options = { ...STREAM_OPTIONS, resumeToken: new Uint8Array() as Uint8Array };
    const value = { ...fields, database: this.#current(), options };
    const requests = () => [{ request: { case: kind, value } }];
    const call: Call = { method: READS.readChunk, requests, source: () => value };
    let header: ResultHeader | undefined;
    for await (const response of this.pool.drive<q.ReadChunkResponse | q.ReadResponse>(call, this.options)) {
      const parts: Partial<q.ReadChunkResponse> =
        "message" in response ? { [`${response.message.case}`]: response.message.value } : response;
      if (parts.header && header) call.method = READS.read;
      else if (parts.header && own) this.note(parts.header.incarnation, parts.header.basisT);
      header ??= parts.header;
      call.done = parts.trailer !== undefined;
      if (!parts.chunk || !header) continue;
      options.resumeToken = parts.chunk.resumeToken;
      yield { header, rows: decode.rows(parts.chunk) };
    }
  }
}

/** A database: a view of its present state that also commits transactions. */
export class Database extends View {
  /**
   * Commits a transaction once, however often it has to be retried. Pass your own `txId` to extend that guarantee across
   * calls or restarts of your program.
   */
  async transact(data: TxData, options: { txId?: Uuid } = {}): Promise<Report> {
    const txId = options.txId ? encode.uuidBytes(options.txId) : newTxId();
    const request = { database: this.name, txId, data: encode.transaction(data), answerBytes: MESSAGE_BYTES };
    const call: Call = { method: tx.TransactService.method.transact, requests: () => [request] };
    try {
      return this.#committed(await run<tx.TransactResponse>(this.pool, call, this.options));
    } catch (error) {
      const id = decode.uuid(txId).text;
      throw outcome(error, call, `to learn the outcome, send the same data again with the txId ${id}`, { "tx-id": id });
    }
  }

  /**
   * Commits transactions in order, as the source produces them, without waiting for each. Returns the reports. For a
   * slow or endless source, pass `onReport`: it receives each report as it arrives, and none is kept. A source that
   * waits should be asynchronous, or else it blocks the event loop.
   *
   * It stops at the first failure. Earlier transactions stay committed; `AnnalsError.committed` is their number.
   */
  async pipeline(
    transactions: Iterable<TxData> | AsyncIterable<TxData>,
    options: { onReport?: (report: Report) => unknown } = {},
  ): Promise<Report[]> {
    const reports: Report[] = [];
    const { onReport = (report) => reports.push(report) } = options;
    let committed = 0;
    for await (const window of windows(transactions, this.options.signal)) {
      for await (const report of this.#commit(window, committed)) {
        committed++;
        await onReport(report);
      }
    }
    return reports;
  }

  /** Makes later reads see `t`, or everything that any client has committed so far. Returns the `t` reached. */
  async sync(t?: number): Promise<number> {
    const request = { database: this.name, t: t === undefined ? t : BigInt(t) };
    const reached = await this.unary<SyncResponse>(DatabaseService.method.sync, request);
    this.note(reached.incarnation, reached.t);
    return Number(reached.t);
  }

  /** Returns a live session: one stream for any number of subscriptions and transactions. It connects on first use. */
  live(options: LiveOptions = {}): LiveSession {
    const { signal, timeoutMs = this.pool.timeoutMs } = this.options;
    const stream = new LiveStream(new GrpcCarrier(this.pool), {
      database: this.name,
      minIntervalMs: options.minIntervalMs,
      timeoutMs,
      clientBasis: this.#clientBasis(),
    });
    const abort = () => stream.end(signal?.reason);
    const unregister = this.pool.onClose(() => stream.end());
    signal?.addEventListener("abort", abort);
    stream.listeners.add(() => {
      if (stream.state !== "closed") return;
      unregister();
      signal?.removeEventListener("abort", abort);
    });
    if (signal?.aborted) abort();
    return new LiveSession(stream);
  }

  /** Subscribes to a query in a live session of its own, which ends with the subscription. */
  subscribe<T = Value[]>(query: string, ...inputs: Value[]): Subscription<RowsSnapshot<T>> {
    const session = this.live();
    try {
      const subscription = session.subscribe<T>(query, ...inputs);
      subscription.listen(() => subscription.closed && session.close());
      return subscription;
    } catch (error) {
      session.close();
      throw error;
    }
  }

  /**
   * Yields every transaction after `afterT` in order, and then waits for new ones. By default, it starts after the basis
   * at the start of the iteration. It resumes after a failure, and throws if no server responds within the timeout.
   */
  follow(afterT?: number): AsyncGenerator<Transaction, void> {
    return follow(this.pool, this.name, this.#clientBasis(), afterT, this.options);
  }

  #clientBasis(): ClientBasis {
    return { get: () => this.seen(), advance: ({ incarnation, t }) => this.note(incarnation, t) };
  }

  async *#commit(pending: tx.StreamedTransaction[], count: number): AsyncGenerator<Report> {
    const start = { request: { case: "start", value: { database: this.name, omitDatoms: true } } };
    const requests = () => [start, ...pending.map((value) => ({ request: { case: "transaction", value } }))];
    const method = tx.TransactService.method.transactStream;
    const call: Call = { method, requests, source: () => pending[0] };
    try {
      for await (const { committed } of this.pool.drive<tx.TransactStreamResponse>(call, this.options)) {
        pending.shift();
        call.done = !pending.length;
        count++;
        yield this.#committed(committed);
      }
    } catch (failure) {
      const hint = `the first ${count} transactions are committed; read the log to see which others are`;
      const error = outcome(failure, call, hint, {});
      if (error instanceof AnnalsError) error.committed = count;
      throw error;
    }
  }

  #committed(response?: tx.TransactResponse): Report {
    if (response?.report) this.note(response.report.incarnation, response.report.t);
    return report(response?.report);
  }
}

/** Returns the error for a failed write, which may have been committed if an attempt got no response. */
function outcome(error: unknown, call: Call, hint: string, details: Record<string, string>): unknown {
  if (!(error instanceof AnnalsError && call.inDoubt && (isTransient(error) || error.kind === "interrupted"))) return error;
  return unknownOutcome(error, hint, details);
}
