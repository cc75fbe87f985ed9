/** The handle to a database. */
import type { MessageInitShape as Init } from "@bufbuild/protobuf";
import { retryConflicts } from "./attempt.js";
import { MESSAGE_BYTES } from "./channel.js";
import * as decode from "./decode.js";
import * as encode from "./encode.js";
import { AnnalsError, unknownOutcome } from "./errors.js";
import { declarations } from "./forms.js";
import { LATEST, covering, formatToken, parseToken } from "./freshness.js";
import type { TransactionDataSchema } from "./generated/annals/v1/common_pb.js";
import { DatabaseService, type SyncResponse } from "./generated/annals/v1/database_pb.js";
import * as tx from "./generated/annals/v1/transact_pb.js";
import type { Basis, ClientBasis } from "./live/basis.js";
import { follow, type Transaction } from "./live/follow.js";
import { GrpcCarrier } from "./live/grpc.js";
import { LiveSession, type LiveOptions } from "./live/session.js";
import type { RowsSnapshot } from "./live/results/rows.js";
import { LiveStream } from "./live/stream.js";
import type { Subscription } from "./live/subscription.js";
import { Committing, committing } from "./nesting.js";
import { awaitReads } from "./pending-reads.js";
import { windows } from "./pipeline.js";
import { run, type Call } from "./pool.js";
import type { Checked, Exact, Forms, Schema, Untyped } from "./schema.js";
import { SerializableTransaction } from "./serializable.js";
import { newTxId, report, type Report } from "./transactions.js";
import type { EntityMap, Input, InputObject, TxData, Uuid, Value } from "./values.js";
import { View } from "./view.js";

/** A database: a view of its present state that also commits transactions. `S` is a generated `Schema`. */
export class Database<S extends Schema = Untyped> extends View {
  /** A token for {@link atLeast} that covers all that this client has written or read here. It is empty before that. */
  get readToken(): string {
    const seen = this.context.bases.get(this.name);
    const basis = covering(seen, this.context.token);
    // A token of a deleted database is not passed on, because it would make every later read linearizable.
    return formatToken(basis === LATEST ? (seen ?? basis) : basis);
  }

  /**
   * Returns a handle whose reads include all that a read token of any client covers. The token may be untrusted: an empty
   * or absent one has no effect, and a malformed one throws `INVALID_ARGUMENT`.
   */
  atLeast(readToken: string | null | undefined): Database<S> {
    const token = covering(this.context.token, parseToken(readToken));
    return new Database<S>(this.pool, { ...this.context, token }, { name: this.name }, this.options);
  }

  /**
   * Commits a transaction once, however often it has to be retried. Pass your own `txId` to extend that guarantee across
   * calls or restarts of your program.
   */
  async transact<D>(data: Checked<S, D>, options: { txId?: Uuid } = {}): Promise<Report> {
    return this.#transact(encode.transaction(data as TxData), options.txId ? encode.uuidBytes(options.txId) : newTxId());
  }

  /**
   * Installs the attributes and enumerated values whose current or former names do not exist yet. Unlike a transaction of
   * the same maps, it never undoes a schema change, so it is safe at startup. It throws if an attribute differs.
   */
  async declare(definitions: readonly (EntityMap | InputObject)[]): Promise<void> {
    for (const forms of declarations(definitions)) await this.#transact(encode.transaction(forms), newTxId());
  }

  /**
   * Runs a function as a serializable transaction, and returns its result. If something that it has read changes before the
   * commit, it runs again, so it should have no other side effects. If it throws, nothing is committed.
   *
   * If the transaction conflicts with a commit that the function has made other than through `tx`, it does not run again,
   * and the error is `NESTED_COMMIT`. Any other such commit causes a warning.
   *
   * No attempt starts after `timeoutMs`, and the last `TX_CONFLICT` is thrown instead. It defaults to the timeout of this
   * handle, which each read and the commit have in any case.
   */
  runTransaction<T>(
    body: (tx: SerializableTransaction<S>) => T | PromiseLike<T>,
    options: { timeoutMs?: number } = {},
  ): Promise<T> {
    const { pool, context, name } = this;
    return retryConflicts(
      (attempt) => body(new SerializableTransaction<S>(pool, { ...context, attempt }, { name }, this.options)),
      {
        commit: (state) => this.#transact({ data: { case: "transaction", value: state } }, newTxId()),
        incarnation: () => (context.bases.get(name) ?? LATEST).incarnation,
      },
      options.timeoutMs ?? this.options.timeoutMs ?? pool.timeoutMs,
      this.options.signal,
    );
  }

  /**
   * Commits transactions in order, as the source produces them, without waiting for each. Returns the reports. For a
   * slow or endless source, pass `onReport`: it receives each report as it arrives, and none is kept. A source that
   * waits should be asynchronous, or else it blocks the event loop.
   *
   * It stops at the first failure. Earlier transactions stay committed; `AnnalsError.committed` is their number.
   */
  async pipeline<D>(
    transactions: Exact<S, Iterable<Forms<S>> | AsyncIterable<Forms<S>>, D>,
    options: { onReport?: (report: Report) => unknown } = {},
  ): Promise<Report[]> {
    const reports: Report[] = [];
    const { onReport = (report) => reports.push(report) } = options;
    const { signal } = this.options;
    let committed = 0;
    let lastId: Uint8Array | undefined;
    try {
      for await (const window of windows(transactions as Iterable<TxData> | AsyncIterable<TxData>, signal)) {
        const ids = window.map(({ txId }) => txId).values();
        for await (const report of this.#commit(window, committed)) {
          [committed, lastId] = [committed + 1, ids.next().value];
          await onReport(report);
        }
      }
    } catch (error) {
      // The reports are lost, so the error must not look like that of a call that was never sent.
      if (!(lastId && !options.onReport && isAbort(error, signal))) throw error;
      const hint = `the first ${committed} transactions are committed, and no others`;
      throw Object.assign(unknownOutcome(error, hint, { "tx-id": decode.uuid(lastId).text }), { committed });
    }
    return reports;
  }

  /** Makes later reads see `t`, or everything that any client has committed so far. Returns the `t` reached. */
  async sync(t?: number): Promise<number> {
    return Number((await this.#sync(t)).t);
  }

  /** Returns a live session: one stream for any number of subscriptions and transactions. It connects on first use. */
  live(options: LiveOptions = {}): LiveSession<S> {
    const { signal, timeoutMs = this.pool.timeoutMs } = this.options;
    const stream = new LiveStream(new GrpcCarrier(this.pool), {
      database: this.name,
      minIntervalMs: options.minIntervalMs,
      timeoutMs,
      clientBasis: this.#clientBasis(),
      unknownIds: this.context.unknownIds,
      earlierReads: () => this.context.pendingReads.settled(),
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
    return new LiveSession<S>(stream);
  }

  /** Subscribes to a query in a live session of its own, which ends with the subscription. */
  subscribe<T = Value[]>(query: string, ...inputs: Input[]): Subscription<RowsSnapshot<T>> {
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
   * Yields every transaction after a `position`, a read token or a `t`, or else after this call, and then waits for new
   * ones. It resumes after a failure, and throws if no server responds within the timeout.
   *
   * If a restore or a rollback has lost the position, or a transaction that was yielded, it throws `DIVERGED`. A bare `t`
   * cannot be checked, so store positions.
   */
  follow(after?: number | string): AsyncGenerator<Transaction, void> {
    const { pendingReads, token } = this.context;
    const start = after === undefined ? pendingReads.add(this.#sync().then(formatToken)) : () => after;
    return follow(this.pool, this.name, this.#clientBasis(), { start, token }, this.options);
  }

  async #sync(t?: number): Promise<Basis> {
    const covered = t === undefined ? this.context.bases.count : 0;
    const request = { database: this.name, t: t === undefined ? t : BigInt(t) };
    const reached = await this.unary<SyncResponse>(DatabaseService.method.sync, request);
    this.note(reached, covered);
    return reached;
  }

  #clientBasis(): ClientBasis {
    return this.context.bases.of(this.name, this.options.readLevel, this.context.token);
  }

  #transact(data: Init<typeof TransactionDataSchema>, txId: Uint8Array): Promise<Report> {
    return committing(() => this.#send(data, txId));
  }

  async #send(data: Init<typeof TransactionDataSchema>, txId: Uint8Array): Promise<Report> {
    const [request, { unknownIds }] = [{ database: this.name, txId, data, answerBytes: MESSAGE_BYTES }, this.context];
    const requests = () => [{ ...request, resent: call.inDoubt }];
    const call: Call = this.call({ method: tx.TransactService.method.transact, requests, inDoubt: unknownIds.has(txId) });
    try {
      const reads = this.#earlierReads();
      if (reads) await reads;
      const covered = this.context.bases.count;
      const response = await run<tx.TransactResponse>(this.pool, call, this.options);
      call.inDoubt = true; // in case the report is unreadable
      return this.#committed(response, covered);
    } catch (error) {
      const serializable = data.data?.case === "transaction";
      const hint = serializable ? "query the data to see whether it was committed before you run the function again" : undefined;
      throw call.inDoubt ? unknownIds.decide(error, txId, hint) : error;
    }
  }

  async *#commit(pending: tx.StreamedTransaction[], count: number): AsyncGenerator<Report> {
    const start = { request: { case: "start", value: { database: this.name, omitDatoms: true } } };
    const requests = (): object[] => {
      for (const transaction of pending) transaction.resent = call.inDoubt ?? false;
      return [start, ...pending.map((value) => ({ request: { case: "transaction", value } }))];
    };
    const method = tx.TransactService.method.transactStream;
    const [call, nested] = [this.call({ method, requests, source: () => pending[0], isLongLived: true }), new Committing()];
    try {
      const reads = this.#earlierReads();
      if (reads) await reads;
      const covered = this.context.bases.count;
      for await (const { committed } of this.pool.drive<tx.TransactStreamResponse>(call, this.options)) {
        pending.shift();
        call.done = !pending.length;
        count++;
        yield nested.record(this.#committed(committed, covered));
      }
    } catch (failure) {
      const hint = `the first ${count} transactions are committed; read the log to see which others are`;
      const error = call.inDoubt && pending.length ? this.context.unknownIds.decide(failure, pending[0].txId, hint) : failure;
      if (error instanceof AnnalsError) error.committed = count;
      throw error;
    } finally {
      nested.end();
    }
  }

  #earlierReads(): Promise<void> | undefined {
    const reads = this.context.pendingReads.settled();
    return reads && awaitReads(reads, this.options.timeoutMs ?? this.pool.timeoutMs, this.options.signal);
  }

  /** A commit includes the first `covered` bases of the session, unless it is replayed from before its call. */
  #committed(response: tx.TransactResponse | undefined, covered: number): Report {
    if (response?.report) this.note(response.report, response.replayed ? 0 : covered);
    return report(response?.report);
  }
}

function isAbort(error: unknown, signal?: AbortSignal): boolean {
  return signal !== undefined && signal.aborted && error === signal.reason;
}
