/** Read-only views of a database. */
import { create, type DescMethod, type MessageInitShape as Init } from "@bufbuild/protobuf";
import type { Attempt, TransactionState } from "./attempt.js";
import { MESSAGE_BYTES } from "./channel.js";
import { LATE_READ, ignoresLateRead, namesDefaultSource, type CommitClock } from "./commit-clock.js";
import * as decode from "./decode.js";
import * as encode from "./encode.js";
import { AnnalsError } from "./errors.js";
import { entityForm, isIdText } from "./forms.js";
import { LATEST, basisOf, checkReadLevel, type ReadLevel, type SessionBases } from "./freshness.js";
import { ViewSchema, type DatabaseValueSchema, type ResultHeader } from "./generated/annals/v1/common_pb.js";
import * as q from "./generated/annals/v1/query_pb.js";
import type { Basis } from "./live/basis.js";
import type { UnknownIds } from "./outcomes.js";
import { run, type Call, type CallOptions, type Pool } from "./pool.js";
import { Rows, type Batch } from "./rows.js";
import { uncommittedReport, type Datom, type Report } from "./transactions.js";
import { Edn, kw, type Entity, type EntityMap, type Input, type Keyword, type TxData, type Value } from "./values.js";
import type { AnnalsWarning, WarningPolicy } from "./warnings.js";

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
  warnings: WarningPolicy;
  commits: CommitClock;
  /** The basis of a read token. It is untrusted, so it never enters `bases`. */
  token?: Basis;
  attempt?: Attempt;
}

type ReadBasis = Pick<ResultHeader, "incarnation" | "basisT">;
/** Returns the fields of a request other than its database. */
type Fields = (transaction?: TransactionState) => object;
type DatabaseValue = Omit<Init<typeof DatabaseValueSchema>, "$typeName">;

const READS = q.QueryService.method;
const STREAM_OPTIONS = { rowFormat: 3, chunkBytes: 256 << 10, answerBytes: MESSAGE_BYTES };
const NO_TOKEN: Uint8Array = new Uint8Array();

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
    const { incarnation, basisT, reports } = await this.unary<q.SpeculateResponse>(READS.speculate, request);
    this.note(incarnation, basisT);
    // With a fixed basis and clock, every read of the view sees the same entity ids.
    const readLevel = { level: { case: "exactlyT", value: basisT } } as const;
    const pinned = { ...database, incarnation, readLevel, seenIncarnation: undefined };
    const report = uncommittedReport(reports.at(-1), this.context.warnings.collect([], reports.at(-1)?.warnings ?? [], request));
    return { view: new View(this.pool, this.context, pinned, this.options), report };
  }

  /**
   * Returns the rows of a query. `args` are its `:in` inputs, except `$`. A row is an array, an object if the query has
   * `:keys`, or a plain value for `[?x ...]` and `?x .`. The type `T` is not checked.
   */
  query<T = Value[]>(query: string, ...args: (Input | View)[]): Rows<T> {
    // The header describes the first database of the query, which may be one of the inputs.
    const own = !args.some((x) => x instanceof View || (x instanceof Edn && x.text.includes("#annals/db")));
    const inputs = this.#inputs(args);
    const views = args.filter((x) => x instanceof View);
    const sources = !views.length || namesDefaultSource(query) ? [this, ...views] : views;
    return this.#rows("query", (transaction) => ({ query, inputs: inputs(transaction) }), own, sources);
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
    return this.#rows("log", () => ({ start: first, end: last }), true, last ? [] : [this]);
  }

  /** @internal Advances the session basis. */
  note(incarnation: Uint8Array, t: bigint): void {
    if (incarnation.length && !this.#value.speculated) this.context.bases.advance(this.name, { incarnation, t });
  }

  /** @internal */
  protected requiredBasis(): Basis | undefined {
    return this.context.bases.required(this.name, this.options.readLevel, this.context.token);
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
    warnings: AnnalsWarning[] = [],
  ): Promise<R> {
    const send = async (transaction?: TransactionState) => {
      const [database, startedAt] = [this.#current(transaction), performance.now()];
      const response = await this.unary<R>(method, { database, answerBytes: MESSAGE_BYTES, ...fields }, text);
      if (method === READS.speculate) this.note(response.incarnation, response.basisT);
      else this.#noteRead(response, database, startedAt);
      this.context.warnings.collect(warnings, warningsOf(response), fields);
      return response;
    };
    return this.context.attempt ? this.context.attempt.read(send) : send();
  }

  #noteRead({ incarnation, basisT }: ReadBasis, { readLevel, transaction }: DatabaseValue, startedAt: number): void {
    // The writes of a transaction have the t after its snapshot.
    this.note(incarnation, transaction?.writes?.length ? basisT - 1n : basisT);
    if (incarnation.length && readLevel?.level?.case === "linearizable") this.context.bases.confirm(this.name, startedAt);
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
    const basis = this.requiredBasis();
    if (!basis || this.#value.speculated) return this.#value;
    if (basis === LATEST) return { ...this.#value, readLevel: { level: { case: "linearizable", value: {} } } };
    const readLevel = { level: { case: "atLeastT", value: basis.t } } as const;
    // V8 is many times faster when a spread comes last. A value that is not speculated has neither of these fields.
    return { readLevel, seenIncarnation: basis.incarnation, ...this.#value };
  }

  async #entities<T>(method: DescMethod, fields: { pattern?: string }, entities: readonly Entity[]): Promise<(T | null)[]> {
    const entityRefs = entities.map(encode.entityRef);
    const { values } = await this.unaryRead<q.PullResponse>(method, { entityRefs, ...fields }, fields.pattern ?? "[*]");
    return values.map(decode.value) as (T | null)[];
  }

  /** A later commit can change the result if it changes one of `sources`. */
  #rows<T>(kind: "query" | "datoms" | "log", fields: Fields, own = true, sources: View[] = [this]): Rows<T> {
    const { attempt, commits } = this.context;
    if (attempt) return this.#rowsInTransaction(attempt, kind, fields);
    let calledAt = commits.now;
    const isChanged = (view: View) => !view.#value.speculated && !view.#value.view?.asOf && commits.hasCommitted(view.name, calledAt);
    const start = (warnings: AnnalsWarning[]) => {
      const request: { query?: string } = fields();
      const text = request.query ?? kind;
      const isLate = commits.now > calledAt && sources.some(isChanged) && !ignoresLateRead(text);
      if (isLate) this.context.warnings.advise(warnings, LATE_READ, text);
      calledAt = Infinity; // A caller that reads the rows again wants newer ones.
      return this.#read(kind, request, own, warnings);
    };
    return new Rows({ start });
  }

  #rowsInTransaction<T>(attempt: Attempt, kind: string, fields: Fields): Rows<T> {
    const { writeCount } = attempt;
    const read = (warnings: AnnalsWarning[]) => attempt.read((state) => this.#readToEnd(kind, fields(state), state, warnings), writeCount);
    return new Rows({
      async *start(warnings) {
        yield* (await read(warnings)).batches;
      },
    });
  }

  /** The token of a transaction covers a read only from its trailer on, so no row is given out before that. */
  async #readToEnd(kind: string, fields: object, transaction: TransactionState, warnings: AnnalsWarning[]) {
    const value = { ...fields, database: this.#current(transaction), options: STREAM_OPTIONS };
    const requests = () => [{ request: { case: kind, value } }];
    const call = this.call({ method: READS.read, requests, source: () => value, restarts: true });
    let header: ResultHeader | undefined;
    let batches: Batch[] = [];
    const startedAt = performance.now();
    for await (const { message } of this.pool.drive<q.ReadResponse>(call, this.options)) {
      if (message.case === "header") this.context.warnings.collect(warnings, message.value.warningDetails, value);
      if (message.case === "chunk") this.context.warnings.collect(warnings, message.value.warnings, value);
      if (message.case === "header") [header, batches] = [message.value, []];
      if (message.case === "chunk" && header) batches.push({ header, rows: decode.rows(message.value) });
      if (message.case !== "trailer") continue;
      if (header) this.#noteRead(header, value.database, startedAt);
      return { batches, transactionToken: message.value.transactionToken };
    }
    throw new Error("a result ended without a trailer");
  }

  /**
   * Chunks are fetched by unary calls, which are the fastest way to get a small result; the server keeps the query
   * running between them. A second header means that it had to start the query again, because of a failover or a load
   * balancer that spreads calls. The rest is then read as a stream, which stays with one server.
   */
  async *#read(kind: string, fields: { query?: string }, own: boolean, warnings: AnnalsWarning[]): AsyncGenerator<Batch> {
    const options = { resumeToken: NO_TOKEN, ...STREAM_OPTIONS };
    const value = { database: this.#current(), options, ...fields };
    const startedAt = performance.now();
    const requests = () => [{ request: { case: kind, value } }];
    const call = this.call({ method: READS.readChunk, fallback: READS.readChunk, requests, source: () => value, text: fields.query });
    let header: ResultHeader | undefined;
    for await (const response of this.pool.drive<q.ReadChunkResponse | q.ReadResponse>(call, this.options)) {
      const parts: Partial<q.ReadChunkResponse> =
        "message" in response ? { [`${response.message.case}`]: response.message.value } : response;
      if (parts.header && header) call.method = READS.read;
      else if (parts.header && own) this.#noteRead(parts.header, value.database, startedAt);
      if (parts.header) this.context.warnings.collect(warnings, parts.header.warningDetails, value);
      header ??= parts.header;
      call.done = parts.trailer !== undefined;
      if (!parts.chunk || !header) continue;
      this.context.warnings.collect(warnings, parts.chunk.warnings, value);
      options.resumeToken = parts.chunk.resumeToken;
      yield { header, rows: decode.rows(parts.chunk) };
    }
  }
}

function warningsOf(response: q.PullResponse | q.EntityResponse | q.SpeculateResponse): q.PullResponse["warnings"] {
  if ("reports" in response) return response.reports.at(-1)?.warnings ?? [];
  return "warnings" in response ? response.warnings : [];
}
