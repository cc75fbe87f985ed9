/** The application's handle to one subscription. */
/// <reference lib="esnext.disposable" preserve="true" />
import { dispose } from "../dispose.js";
import { raw } from "../raw.js";
import type { Version } from "./results/model.js";
import type { Result } from "./results/result.js";

/**
 * A result that follows the database. Iterate it to get a snapshot for each change, or use `listen` and `current`.
 *
 * An iteration that falls behind skips to the newest result, and its `added` and `removed` cover everything since its
 * previous snapshot. It throws if the server ends the subscription or the session fails. Leaving the loop closes the
 * subscription.
 */
export class Subscription<S> implements AsyncIterableIterator<S>, Disposable {
  readonly #result: Result<unknown, S>;
  readonly #unsubscribe: () => void;
  /** The version of the latest snapshot that `next` returned. */
  #seen?: Version<unknown>;

  /** @hidden */
  constructor(result: Result<unknown, S>, unsubscribe: () => void) {
    [this.#result, this.#unsubscribe] = [result, unsubscribe];
    raw(this);
  }

  /**
   * The latest snapshot, or `undefined` before the first. Between two `await`s, this is the result at the session's `t`
   * for all of its open subscriptions. Its `added` and `removed` refer to the previous value of `current`.
   */
  get current(): S | undefined {
    return this.#result.current;
  }

  /** Whether the subscription has been closed or has failed. */
  get closed(): boolean {
    return this.#result.ended;
  }

  /** The error that ended the subscription. An error that the query can recover from is in the snapshot instead. */
  get error(): Error | undefined {
    return this.#result.error;
  }

  /** Calls `listener` after each change of `current` and when the subscription ends. Returns a function that stops it. */
  listen(listener: () => void): () => void {
    return this.#result.listeners.add(listener);
  }

  /** Waits until the result differs from the one that the previous call returned. */
  async next(): Promise<IteratorResult<S, undefined>> {
    const result = this.#result;
    while (!result.ended || result.error) {
      const value = result.since(this.#seen);
      if (value) {
        this.#seen = result.version;
        return { done: false, value };
      }
      if (result.error) throw result.error;
      await new Promise<void>((resolve) => {
        const stop = this.listen(() => resolve(stop()));
      });
    }
    return { done: true, value: undefined };
  }

  /** Closes the subscription. A `for await` loop calls this when it is left early. */
  async return(): Promise<IteratorResult<S, undefined>> {
    this.close();
    return { done: true, value: undefined };
  }

  /** Removes the subscription from its session, and ends its iteration. */
  close(): void {
    this.#unsubscribe();
    this.#result.end();
    this.#result.notify();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  [dispose](): void {
    this.close();
  }
}
