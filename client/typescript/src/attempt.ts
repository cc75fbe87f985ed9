/** The client's side of the protocol in docs/design/writing.md#serializable-transactions. */
import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout } from "node:timers/promises";
import type { MessageInitShape as Init } from "@bufbuild/protobuf";
import { AnnalsError, invalid } from "./errors.js";
import type { TransactionDataSchema, TransactionStateSchema } from "./generated/annals/v1/common_pb.js";
import { Scope, WARNING, openScopes } from "./nesting.js";
import type { Report } from "./transactions.js";

export type TransactionState = Init<typeof TransactionStateSchema>;
type Write = Init<typeof TransactionDataSchema>;
type Commit = (state: TransactionState) => Promise<Report>;

/** The database of a transaction. */
interface Target {
  commit: Commit;
  /** Returns the incarnation that the client has last seen. */
  incarnation(): Uint8Array;
}

const BACKOFF_MAX_MS = 50;
const SCOPES = new AsyncLocalStorage<Scope | undefined>();

/** One run of a transaction's function: its token, its writes, and the queue of its reads. */
export class Attempt {
  report?: Report;
  /** The error of the read or the commit that aborted this attempt. */
  #failure?: { error: unknown };
  #token: Uint8Array = new Uint8Array();
  readonly #writes: Write[] = [];
  #reads: Promise<unknown> = Promise.resolve();
  #ended = false;

  get writeCount(): number {
    return this.#writes.length;
  }

  /** The conflict of this attempt, as opposed to one that its function has thrown for another reason. */
  get conflict(): AnnalsError | undefined {
    const error = this.#failure?.error;
    return error instanceof AnnalsError && error.code === "TX_CONFLICT" ? error : undefined;
  }

  write(data: Write): void {
    this.#checkOpen();
    this.#checkNotAborted();
    this.#writes.push(data);
  }

  /** Runs a read after all earlier ones, because it needs their token. It sees the first `writeCount` writes. */
  read<R extends { transactionToken: Uint8Array }>(
    send: (state: TransactionState) => Promise<R>,
    writeCount = this.writeCount,
  ): Promise<R> {
    this.#checkOpen();
    const result = this.#reads.then(async () => {
      this.#checkNotAborted();
      const response = await send({ token: this.#token, writes: this.#writes.slice(0, writeCount) });
      if (!response.transactionToken.length) throw unsupportedByServer();
      this.#token = response.transactionToken;
      return response;
    });
    this.#reads = result.catch((error: unknown) => (this.#failure ??= { error }));
    return result;
  }

  /** Runs the function, waits for the reads that it has left in flight, and commits its writes. */
  async run<T>(body: (attempt: Attempt) => T | PromiseLike<T>, commit: Commit): Promise<T> {
    let result: T;
    try {
      result = await body(this);
    } finally {
      this.#ended = true;
      await this.#reads;
    }
    this.#checkNotAborted();
    if (isGenerator(result) && !this.#token.length && !this.writeCount) {
      const message = "the function of runTransaction returned a generator, and has neither read nor written";
      throw invalid(TypeError, message, "INVALID_ARGUMENT", "use an async function, and return an array instead of using yield");
    }
    try {
      if (this.writeCount) this.report = await commit({ token: this.#token, writes: this.#writes });
    } catch (error) {
      this.#failure = { error };
      throw error;
    }
    return result;
  }

  #checkOpen(): void {
    if (!this.#ended) return;
    const hint = "use tx and read its results inside the function, as in: return await tx.query(...).all()";
    throw new AnnalsError("incorrect", "INVALID_ARGUMENT", "the transaction has ended", { hint });
  }

  #checkNotAborted(): void {
    if (this.#failure) throw this.#failure.error;
  }
}

/** Runs attempts until one does not conflict. The timeout only limits when the next one may start. */
export async function retryConflicts<T>(
  body: (attempt: Attempt) => T | PromiseLike<T>,
  target: Target,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<T> {
  const deadline = performance.now() + timeoutMs;
  let warns = false;
  try {
    for (let retry = 1; ; retry++) {
      signal?.throwIfAborted();
      const [attempt, scope] = [new Attempt(), new Scope()];
      try {
        return await attempt.run(() => scope.run(SCOPES, async () => body(attempt)), target.commit);
      } catch (error) {
        if (!attempt.conflict) throw error;
      } finally {
        scope.isOpen = false;
        warns ||= scope.hasCommits;
      }
      await scope.check(attempt.conflict, target.incarnation);
      await setTimeout(Math.random() * Math.min(2 ** retry, BACKOFF_MAX_MS));
      if (!(performance.now() < deadline)) throw attempt.conflict;
    }
  } catch (error) {
    if (error instanceof AnnalsError && error.code === "NESTED_COMMIT") warns = false;
    throw error;
  } finally {
    // An enclosing transaction warns when it ends.
    if (warns && !openScopes().length) process.emitWarning(WARNING, "AnnalsWarning");
  }
}

function isGenerator(x: unknown): boolean {
  return /^\[object (Async)?Generator]$/.test(Object.prototype.toString.call(x));
}

function unsupportedByServer(): AnnalsError {
  const message = "the server does not support serializable transactions";
  return new AnnalsError("unsupported", "UNSUPPORTED", message, { hint: "upgrade the servers" });
}
