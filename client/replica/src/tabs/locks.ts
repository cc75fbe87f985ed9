/** Web Locks. */

/** Holds a lock from when it is granted until `signal` aborts. */
export function hold(locks: LockManager, name: string, steal: boolean, signal: AbortSignal, granted: () => void): Promise<unknown> {
  return locks.request(name, steal ? { steal } : { signal }, () => new Promise<void>((release) => {
    if (signal.aborted) return release();
    signal.addEventListener("abort", () => release());
    granted();
  }));
}
