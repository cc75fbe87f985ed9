/** Read-only views of a database. */
import { create, type DescMethod, type MessageInitShape as Init } from "@bufbuild/protobuf";
import type { Attempt, TransactionState } from "./attempt.js";
import { MESSAGE_BYTES } from "./channel.js";
import * as decode from "./decode.js";
import * as encode from "./encode.js";
import { AnnalsError } from "./errors.js";
import { entityForm, isIdText } from "./forms.js";
import { basisOf, checkReadLevel, freshness, type ReadLevel, type SessionBases } from "./freshness.js";
import { ViewSchema, type DatabaseValueSchema, type ResultHeader } from "./generated/annals/v1/common_pb.js";
import * as q from "./generated/annals/v1/query_pb.js";
import type { Chunk } from "./generated/annals/v1/value_pb.js";
import type { Basis } from "./live/basis.js";
import type { UnknownIds } from "./outcomes.js";
import type { PendingReads } from "./pending-reads.js";
import { run, type Call, type CallOptions, type Pool } from "./pool.js";
import { Rows, type Batch } from "./rows.js";
import { uncommittedReport, type Datom, type Report } from "./transactions.js";
import { Edn, kw, type Entity, type EntityMap, type Input, type Keyword, type TxData, type Value } from "./values.js";

/** A `t`, a transaction id or an instant. */
export type Point = number | bigint | Date;
/** The order of an index. */
export type Index = "eavt" | "aevt" | "avet" | "vaet";
/** A datom with the `t` of its transaction. */
export type LogEntry = [t: number, ...datom: Datom];

/** The options of a handle to a database. */
export interface ReadOptions extends CallOptions {
  /** Defaults to the level of the client. */
  readLevel?: ReadLevel;
}

/** @internal What a handle passes on to those that are derived from it. */
export interface Context {
  bases: SessionBases;
  unknownIds: UnknownIds;
  pendingReads: PendingReads;
  /** The basis of a read token. It is untrusted, so it never enters `bases`. */
  token?: Basis;
  attempt?: Attempt;
}

type ReadBasis = Pick<ResultHeader, "incarnation" | "basisT" | "mark">;
/** The clock and `SessionBases.count` before a request was built. */
type Start = { time: number; count: number };
/** Returns the fields of a request other than its database. */
type Fields = (transaction?: TransactionState) => object;
type DatabaseValue = Omit<Init<typeof DatabaseValueSchema>, "$typeName">;

/** A chunk that is not decoded yet, so that each iteration gets values of its own. */
interface Part {
  header: ResultHeader;
  chunk: Chunk;
}

/** The start of a result. It holds no stream, so it can be dropped at any time. */
interface Head {
  parts: Part[];
  /** Fetches the other parts, if there are any. */
  rest?(): AsyncIterable<Part>;
}

const READS = q.QueryService.method;
const STREAM_OPTIONS = { rowFormat: 3, chunkBytes: 256 << 10, answerBytes: MESSAGE_BYTES };

/** A read-only view of a database. It can also be an argument of a query, for a source such as `$old`. */
export class View {
  /** The name of the database. */
  readonly name: string;
  /** @internal */
  protected readonly pool: Pool;
  /** @internal */
  protected readonly options: ReadOptions;
  /** @internal */
  protected readonly context: Context;
  readonly #value: DatabaseValue;

  /** @internal */
  constructor(pool: Pool, context: Context, value: DatabaseValue, options: ReadOptions) {
    [this.name, this.pool, this.context, this.#value, this.options] = [value.name ?? "", pool, context, value, options];
  }

  /** Returns this handle with a timeout, an abort signal or a read level for all its calls. */
  withOptions(options: ReadOptions): this {
    const { readLevel = this.options.readLevel } = options;
    checkReadLevel(readLevel);
    const Self = this.constructor as typeof View;
    return new Self(this.pool, this.context, this.#value, { ...this.options, ...options, readLevel }) as this;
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
    this.#rejectInTransaction("speculate", "use tx.transact(...) and tx.preview()");
    const { speculated = [], withInstantMs = BigInt(Date.now()), ...rest } = this.#current();
    const database = { ...rest, withInstantMs, speculated: [...speculated, encode.transaction(data)] };
    const request = { database, answerBytes: MESSAGE_BYTES };
    const { incarnation, basisT, mark, reports } = await this.unary<q.SpeculateResponse>(READS.speculate, request);
    this.note({ incarnation, t: basisT, mark });
    // With a fixed basis and clock, every read of the view sees the same entity ids.
    const readLevel = { level: { case: "exactlyT", value: basisT } } as const;
    const pinned = { ...database, incarnation, readLevel, seenIncarnation: undefined, seenMark: mark };
    const report = uncommittedReport(reports.at(-1));
    return { view: new View(this.pool, this.context, pinned, this.options), report };
  }

  /**
   * Runs a query, and returns its rows. `args` are its `:in` inputs, except `$`. A row is an array, an object if the query
   * has `:keys`, or a plain value for `[?x ...]` and `?x .`. The type `T` is not checked.
   */
  query<T = Value[]>(query: string, ...args: (Input | View)[]): Rows<T> {
    // The header describes the first database of the query, which may be one of the inputs.
    const own = !args.some((x) => x instanceof View || (x instanceof Edn && x.text.includes("#annals/db")));
    const inputs = this.#inputs(args);
    return this.#rows("query", (transaction) => ({ query, inputs: inputs(transaction) }), own);
  }

  /** Returns the plan of a query. */
  async explain(query: string, ...args: (Input | View)[]): Promise<string> {
    this.#rejectInTransaction("explain", "call it on the database");
    const request = { database: this.#current(), query, inputs: this.#inputs(args)() };
    const call = this.call({ method: READS.explain, requests: () => [{ query: request }], source: () => request });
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
    const [found] = await this.#entities<T>(READS.entity, {}, [entity]);
    // The server resolves any number, whether or not it has facts.
    return found && Object.keys(found).some((key) => key !== "db/id") ? found : null;
  }

  /** Returns the datoms of an index that start with `components`, in index order. */
  datoms(index: Index, ...components: Input[]): Rows<Datom> {
    const identifiers = index === "vaet" ? ["v", "a", "e"] : ["a", "e"];
    const identifier = (x: Value) => (typeof x === "string" && !isIdText(x) ? kw(x) : entityForm(x));
    const componentValues = components.map((x, at) => encode.value(identifiers.includes(index[at]) ? identifier(x) : x));
    return this.#rows("datoms", () => ({ index: q.IndexKind[index.toUpperCase() as Uppercase<Index>], componentValues }));
  }

  /** Returns the datoms of an indexed attribute with `start <= value < end`, in order. `null` is unbounded. */
  indexRange(attribute: string | Keyword, start: Value = null, end: Value = null): Rows<Datom> {
    const componentValues = [kw(attribute), start, end].map((x) => encode.value(x));
    return this.#rows("datoms", () => ({ index: q.IndexKind.AVET, mode: q.DatomsMode.RANGE, componentValues }));
  }

  /** Returns the datoms of the transactions from `start` up to but excluding `end`, oldest first. */
  log(start?: Point, end?: Point): Rows<LogEntry> {
    const [first, last] = [start, end].map((point) => (point === undefined ? point : encode.timePoint(point)));
    return this.#rows("log", () => ({ start: first, end: last }));
  }

  /** @internal See `SessionBases.advance`. */
  note(basis: Basis, covered?: number): void {
    if (basis.incarnation.length && !this.#value.speculated) this.context.bases.advance(this.name, basis, covered);
  }

  /** @internal */
  protected unary<Response>(method: DescMethod, request: object, text?: string): Promise<Response> {
    return run(this.pool, this.call({ method, requests: () => [request], text }), this.options);
  }

  /** @internal Makes the errors of a call advance the session basis, and gives a read its database. */
  protected call(call: Call): Call {
    if (call.method.parent === q.QueryService) call.database = this.name;
    call.onError = (error) => {
      const basis = basisOf(error);
      if (basis) this.context.bases.advance(this.name, basis);
    };
    return call;
  }

  /** @internal */
  protected async unaryRead<R extends q.PullResponse | q.EntityResponse | q.SpeculateResponse>(
    method: DescMethod,
    fields: object,
    text?: string,
  ): Promise<R> {
    const send = async (transaction?: TransactionState) => {
      const [start, database] = [this.#start(), this.#current(transaction)];
      const response = await this.unary<R>(method, { database, answerBytes: MESSAGE_BYTES, ...fields }, text);
      if (method === READS.speculate) this.note({ incarnation: response.incarnation, t: response.basisT, mark: response.mark });
      else this.#noteRead(response, database, start);
      return response;
    };
    return this.context.attempt ? this.context.attempt.read(send) : send();
  }

  #start(): Start {
    return { time: performance.now(), count: this.context.bases.count };
  }

  #noteRead({ incarnation, basisT: t, mark }: ReadBasis, { readLevel, transaction }: DatabaseValue, start: Start): void {
    // The writes of a transaction have the t after its snapshot.
    if (transaction) return this.note(transaction.writes?.length ? { incarnation, t: t - 1n } : { incarnation, t, mark });
    this.note({ incarnation, t, mark }, start.count);
    if (incarnation.length && readLevel?.level?.case === "linearizable") this.context.bases.confirm(this.name, start.time);
  }

  #rejectInTransaction(method: string, hint: string): void {
    if (!this.context.attempt) return;
    throw new AnnalsError("unsupported", "UNSUPPORTED", `${method} is not supported in a transaction`, { hint });
  }

  /** Values are encoded at once, and views when the read starts. */
  #inputs(args: (Input | View)[]): (transaction?: TransactionState) => Init<typeof q.QueryInputSchema>[] {
    if (args.some((x) => x instanceof View && x.context.attempt !== this.context.attempt)) {
      const message = "a query cannot combine a transaction with a database outside it";
      const hint = "derive every source from tx, as in tx.query(query, tx.asOf(t))";
      throw new AnnalsError("incorrect", "INVALID_ARGUMENT", message, { hint });
    }
    const inputs = args.map((x) => (x instanceof View ? x : encode.input(x)));
    return (state) => inputs.map((x) => (x instanceof View ? { input: { case: "database", value: x.#current(state) } } : x));
  }

  #narrowed(change: Omit<Init<typeof ViewSchema>, "$typeName">): View {
    const { asOf, since, history } = create(ViewSchema, this.#value.view);
    return new View(this.pool, this.context, { ...this.#value, view: { asOf, since, history, ...change } }, this.options);
  }

  #current(transaction?: TransactionState): DatabaseValue {
    if (transaction) return { ...this.#value, transaction };
    if (this.#value.speculated) return this.#value;
    const required = this.context.bases.required(this.name, this.options.readLevel, this.context.token);
    // A value that is not speculated has none of these fields.
    return Object.assign(freshness(required), this.#value);
  }

  async #entities<T>(method: DescMethod, fields: { pattern?: string }, entities: readonly Entity[]): Promise<(T | null)[]> {
    const entityRefs = entities.map(encode.entityRef);
    const { values } = await this.unaryRead<q.PullResponse>(method, { entityRefs, ...fields }, fields.pattern ?? "[*]");
    return values.map(decode.value) as (T | null)[];
  }

  #rows<T>(kind: "query" | "datoms" | "log", fields: Fields, own = true): Rows<T> {
    const { attempt, pendingReads } = this.context;
    const head = pendingReads.add(attempt ? this.#readInTransaction(attempt, kind, fields) : this.#readHead(kind, fields(), own));
    return new Rows(async function* () {
      const { parts, rest } = await head();
      for (const part of parts) yield decoded(part);
      if (rest) for await (const part of rest()) yield decoded(part);
    });
  }

  async #readInTransaction(attempt: Attempt, kind: string, fields: Fields): Promise<Head> {
    return attempt.read((state) => this.#readToEnd(kind, fields(state), state));
  }

  /** The token of a transaction covers a read only from its trailer on, so no row is given out before that. */
  async #readToEnd(kind: string, fields: object, transaction: TransactionState) {
    const value = { ...fields, database: this.#current(transaction), options: STREAM_OPTIONS };
    const requests = () => [{ request: { case: kind, value } }];
    const call = this.call({ method: READS.read, requests, source: () => value, restarts: true });
    let header: ResultHeader | undefined;
    let parts: Part[] = [];
    const start = this.#start();
    for await (const { message } of this.pool.drive<q.ReadResponse>(call, this.options)) {
      if (message.case === "header") [header, parts] = [message.value, []];
      if (message.case === "chunk" && header) parts.push({ header, chunk: message.value });
      if (message.case !== "trailer") continue;
      if (header) this.#noteRead(header, value.database, start);
      return { parts, transactionToken: message.value.transactionToken };
    }
    throw new Error("a result ended without a trailer");
  }

  /** Fetches the first chunk. Its resume token fixes the basis of every database, so the rest has the same rows each time. */
  async #readHead(kind: string, fields: { query?: string }, own: boolean): Promise<Head> {
    const value = { database: this.#current(), options: STREAM_OPTIONS, ...fields };
    const start = this.#start();
    const requests = () => [{ request: { case: kind, value } }];
    const call = this.call({ method: READS.readChunk, requests, source: () => value, text: fields.query });
    const { header, chunk, trailer } = await run<q.ReadChunkResponse>(this.pool, call, this.options);
    if (!header) throw new AnnalsError("fault", "INTERNAL", "the result has no header");
    if (own) this.#noteRead(header, value.database, start);
    const parts = chunk ? [{ header, chunk }] : [];
    if (trailer) return { parts };
    if (!chunk) throw new AnnalsError("fault", "INTERNAL", "the result has neither a chunk nor a trailer");
    return { parts, rest: () => this.#readRest(kind, value, { header, chunk }, call.route) };
  }

  /**
   * Chunks are fetched by unary calls, which are the fastest way to get a small result; the server keeps the query
   * running between them. A second header means that it had to start the query again, because of a failover, a load
   * balancer that spreads calls, or another iteration. The rest is then read as a stream, which stays with one server.
   */
  async *#readRest(kind: string, request: object, { header, chunk }: Part, route: Call["route"]): AsyncGenerator<Part> {
    const options = { resumeToken: chunk.resumeToken, ...STREAM_OPTIONS };
    const value = { ...request, options };
    const requests = () => [{ request: { case: kind, value } }];
    const call = this.call({ method: READS.readChunk, fallback: READS.readChunk, requests, source: () => value, route });
    for await (const response of this.pool.drive<q.ReadChunkResponse | q.ReadResponse>(call, this.options)) {
      const parts: Partial<q.ReadChunkResponse> =
        "message" in response ? { [`${response.message.case}`]: response.message.value } : response;
      if (parts.header) call.method = READS.read;
      call.done = parts.trailer !== undefined;
      if (!parts.chunk) continue;
      options.resumeToken = parts.chunk.resumeToken;
      yield { header, chunk: parts.chunk };
    }
  }
}

function decoded({ header, chunk }: Part): Batch {
  return { header, rows: decode.rows(chunk) };
}
