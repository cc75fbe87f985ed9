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

/** Whether the locks `one` and `other` are known to be held by different tabs. */
export async function haveDifferentHolders(locks: LockManager | undefined, one: string, other: string): Promise<boolean> {
  const { held = [] } = (await locks?.query().catch(() => undefined)) ?? {};
  const [first, second] = [one, other].map((name) => held.find((lock) => lock.name === name && lock.mode !== "shared")?.clientId);
  return first !== undefined && second !== undefined && first !== second;
}
