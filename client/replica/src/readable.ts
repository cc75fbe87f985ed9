/** Values that follow the store contract of Svelte. */
import { Listeners } from "annalsdb/internal";

/** A value that changes. It is a store for Svelte, and uses the replica only while it has subscribers. */
export interface Readable<T> {
  /** Calls `run` with the current value at once, and with each new one. Returns a function that stops it. */
  subscribe(run: (value: T) => void): () => void;
}

/** A started source. `read` returns the same object until the value changes. */
export interface Source<T> {
  read(): T;
  stop(): void;
}

/** `start` is called for the first subscriber, and its source is stopped after the last. */
export function readable<T>(start: (changed: () => void) => Source<T>): Readable<T> {
  const listeners = new Listeners();
  let shared: { source: Source<T>; users: number } | undefined;

  function subscribe(run: (value: T) => void): () => void {
    const own = (shared ??= { source: start(() => listeners.notify()), users: 0 });
    own.users++;
    let [shown, isStopped] = [own.source.read(), false];
    const remove = listeners.add(() => {
      const value = own.source.read();
      if (value !== shown) run((shown = value));
    });
    const unsubscribe = () => {
      if (isStopped) return;
      isStopped = true;
      remove();
      if (--own.users) return;
      shared = undefined;
      own.source.stop();
    };
    try {
      run(shown);
    } catch (error) {
      unsubscribe();
      throw error;
    }
    return unsubscribe;
  }

  return { subscribe };
}

export function constant<T>(value: T): Readable<T> {
  return readable(() => ({ read: () => value, stop() {} }));
}

/** Returns a function that calls `compute` only when an argument differs from that of the previous call. */
export function memoized<A extends unknown[], T>(compute: (...values: A) => T): (...values: A) => T {
  let last: { values: A; result: T } | undefined;
  return (...values) => {
    if (!last?.values.every((value, at) => value === values[at])) last = { values, result: compute(...values) };
    return last.result;
  };
}
