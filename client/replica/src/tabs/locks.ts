/** Web Locks. */

/** Holds a lock from when it is granted until `signal` aborts. */
export function hold(locks: LockManager, name: string, steal: boolean, signal: AbortSignal, granted: () => void) {
  return locks.request(name, steal ? { steal } : { signal }, () => new Promise<void>((release) => {
    if (signal.aborted) return release();
    signal.addEventListener("abort", () => release());
    granted();
  }));
}

/** Returns the rest of the name of each lock that any tab holds and whose name starts with `prefix`. */
export async function heldWith(locks: LockManager | undefined, prefix: string): Promise<string[]> {
  const { held = [] } = (await locks?.query().catch(() => undefined)) ?? {};
  return held.flatMap(({ name }) => (name?.startsWith(prefix) ? [name.slice(prefix.length)] : []));
}
