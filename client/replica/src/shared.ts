/** The subscriptions of React components. All hooks with equal arguments share one. */
import type { LocalSubscription, Replica } from "./api.js";
import type { ResultState } from "./states.js";

interface Shared {
  /** Absent if subscribing has failed. */
  subscription?: LocalSubscription<unknown>;
  failure?: Error;
  users: number;
  timer?: ReturnType<typeof setTimeout>;
}

/** How long a subscription waits for its render to be committed. React does not report an abandoned render. */
const UNMOUNTED_MS = 1000;
const SHARED = new WeakMap<Replica, Map<string, Shared>>();

/** Unlike a server's subscription, a local one starts during rendering, so that the first render has its result. */
export function share(replica: Replica, key: string, open: (replica: Replica) => LocalSubscription<unknown>) {
  const all = SHARED.get(replica) ?? new Map<string, Shared>();
  SHARED.set(replica, all);

  function acquire(): Shared {
    const known = all.get(key);
    if (known) return known;
    const shared: Shared = { users: 0, timer: setTimeout(() => closeIfUnused(shared), UNMOUNTED_MS) };
    all.set(key, shared);
    try {
      isSubscribing = true;
      shared.subscription = open(replica);
    } catch (error) {
      shared.failure = error as Error;
    } finally {
      isSubscribing = false;
    }
    return shared;
  }

  function closeIfUnused(shared: Shared): void {
    if (shared.users) return;
    all.delete(key);
    shared.subscription?.close();
  }

  function read(): ResultState<unknown> {
    const { subscription, failure } = acquire();
    return failure ?? subscription?.error ?? subscription?.current;
  }

  function listen(listener: () => void): () => void {
    const shared = acquire();
    clearTimeout(shared.timer);
    shared.users++;
    const stop = shared.subscription?.listen(outsideRender(listener));
    return () => {
      stop?.();
      // StrictMode, or a component that replaces this one, subscribes again in the same tick.
      queueMicrotask(() => {
        shared.users--;
        closeIfUnused(shared);
      });
    };
  }

  return { listen, read };
}

let isSubscribing = false;

/** A new subscription can make the replica notify others, and React accepts no update while it renders. */
export function outsideRender(listener: () => void): () => void {
  return () => (isSubscribing ? queueMicrotask(listener) : listener());
}
