/** Keeps a commit from overtaking the reads that were called before it. */
import { setTimeout } from "node:timers/promises";
import { AnnalsError } from "./errors.js";
import { MAX_TIMER_MS } from "./retry.js";

/**
 * @internal The reads of a client that have no response yet, and that nobody awaits. Their callers take them for done, so a
 * commit waits for them. An awaited read is concurrent with any commit.
 */
export class PendingReads {
  readonly #reads = new Set<Promise<unknown>>();

  /** Adds a read that has started, and returns the function that awaits it. Until then, its failure is not reported. */
  add<T>(read: Promise<T>): () => Promise<T> {
    const remove = () => void this.#reads.delete(read);
    this.#reads.add(read);
    read.then(remove, remove);
    return () => {
      remove();
      return read;
    };
  }

  /** Resolves once the current reads have ended. There is no promise if there are none. */
  settled(): Promise<unknown> | undefined {
    return this.#reads.size ? Promise.allSettled(this.#reads) : undefined;
  }
}

/** @internal Waits for the `reads` that precede a commit, within its timeout. */
export async function awaitReads(reads: Promise<unknown>, timeoutMs: number, signal?: AbortSignal): Promise<void> {
  const timer = new AbortController();
  const stop = signal ? AbortSignal.any([signal, timer.signal]) : timer.signal;
  const expiry = setTimeout(Math.min(timeoutMs, MAX_TIMER_MS), true, { signal: stop }).catch(() => false);
  const hasExpired = await Promise.race([reads.then(() => false), expiry]);
  timer.abort();
  signal?.throwIfAborted();
  if (!hasExpired) return;
  const message = "the transaction was not sent, because an earlier read of this client is still running";
  throw new AnnalsError("interrupted", "DEADLINE_EXCEEDED", message, { hint: "await the rows of that read first, or start it later" });
}
