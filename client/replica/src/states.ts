/** What hooks and watched values show of scopes and results. */
import type { LocalSnapshot, Scope, Status } from "./api.js";

/** Whether data is in the replica. The states are those of the hooks in `annalsdb/react`. */
export type Loading =
  | { readonly status: "loading" | "ready"; readonly error?: undefined }
  | { readonly status: "error"; readonly error: Error };

/**
 * A local result. It is `loading` while the replica is not complete, or has the `error` of a scope that prevents that.
 * `data` is then computed from what the replica has.
 */
export type Local<T> = Loading & {
  readonly data: T;
  /** Whether it depends on a transaction that is not committed yet. */
  readonly pending: boolean;
};

/** The snapshot of a subscription or its failure. `undefined` while there is no subscription. */
export type ResultState<R> = LocalSnapshot<R> | Error | undefined;

export const NOTHING: readonly never[] = Object.freeze([]);
/** The status on a server, and until the replica is open. */
export const OPENING: Status = Object.freeze({
  connection: "connecting", t: 0, era: 0, complete: false, pending: 0, unstored: 0, rejections: NOTHING, owner: false,
});

/** Returns a value that stays the same while the state of a scope does. */
export function scopeState(scope?: Scope | Error): Error | boolean {
  return scope instanceof Error ? scope : (scope?.error ?? scope?.complete ?? false);
}

export function loadingOf(state: Error | boolean): Loading {
  return state instanceof Error ? { status: "error", error: state } : { status: state ? "ready" : "loading" };
}

export function isIncomplete(state: ResultState<unknown>): boolean {
  return state !== undefined && !(state instanceof Error) && !state.complete;
}

export function localOf<R, T>(state: ResultState<R>, select: (rows: readonly R[]) => T, scopeError?: Error): Local<T> {
  const empty = (loading: Loading): Local<T> => ({ ...loading, data: select(NOTHING), pending: false });
  if (!state) return empty(loadingOf(false));
  if (state instanceof Error) return empty(loadingOf(state));
  if (state.error) return empty(loadingOf(state.error));
  try {
    return { ...loadingOf(state.complete || (scopeError ?? false)), data: select(state.rows), pending: state.pending };
  } catch (error) {
    return empty(loadingOf(error as Error));
  }
}
