/** The scopes that hooks and watched values hold, so that the failure of one can explain why results are incomplete. */
import type { AnnalsError, Value } from "annalsdb/browser";
import { Listeners } from "annalsdb/internal";
import type { Replica, Scope } from "./api.js";

const ALL = new WeakMap<Replica, Held>();

export class Held {
  readonly #scopes = new Set<Scope>();
  readonly #listeners = new Listeners();

  private constructor(private readonly replica: Replica) {}

  static of(replica: Replica): Held {
    const held = ALL.get(replica) ?? new Held(replica);
    ALL.set(replica, held);
    return held;
  }

  /** The error of the first scope that fails. */
  get error(): AnnalsError | undefined {
    for (const { error } of this.#scopes) if (error) return error;
    return undefined;
  }

  /** Returns a scope, or why it cannot be held, and the function that releases it. */
  add(query: string, inputs: readonly Value[], pattern?: string): [Scope | Error, () => void] {
    let scope: Scope;
    try {
      scope = this.replica.scope(query, inputs, pattern);
    } catch (error) {
      return [error as Error, () => {}];
    }
    this.#scopes.add(scope);
    if (scope.error) this.#listeners.notify();
    const release = () => {
      this.#scopes.delete(scope);
      scope.release();
      if (scope.error) this.#listeners.notify();
    };
    return [scope, release];
  }

  /** Calls `listener` when `error` may have changed. */
  listen(listener: () => void): () => void {
    const stops = [this.replica.listen(listener), this.#listeners.add(listener)];
    return () => stops.forEach((stop) => stop());
  }
}
