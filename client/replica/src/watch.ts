/** The state of a replica for Svelte, Vue and other frameworks. */
import type { Entity, EntityMap, Value } from "annalsdb/browser";
import type { Edit, LocalSubscription, PendingWrite, Replica, Status } from "./api.js";
import { Held } from "./held.js";
import { constant, memoized, readable, type Readable } from "./readable.js";
import { isKnown, skip, type Skip } from "./skip.js";
import { NOTHING, OPENING, isIncomplete, loadingOf, localOf, scopeState } from "./states.js";
import type { Loading, Local, ResultState } from "./states.js";
import { diffed, pulled, queried, type Subject } from "./subjects.js";

/** The values of a replica that can be subscribed to. They equal the results of the React hooks. */
export interface Watched {
  /** The state of the connection, the store and the queue. */
  readonly status: Readable<Status>;
  /** The transactions without an outcome. */
  readonly pending: Readable<readonly PendingWrite[]>;
  /** The state of a scope, which is held while it has subscribers. */
  scope(query: string | Skip, inputs?: readonly (Value | Skip)[], pattern?: string): Readable<Loading>;
  /** The rows of a local query. */
  query<T = Value[]>(query: string | Skip, ...inputs: (Value | Skip)[]): Readable<Local<readonly T[]>>;
  /** The attributes of an entity that `pattern` selects, or `null` if it has none of them. */
  pull<T = EntityMap>(pattern: string | Skip, entity: Entity | Skip): Readable<Local<T | null>>;
  /** The edits of a draft. */
  diff(name: string | Skip): Readable<Local<readonly Edit[]>>;
}

/** Returns the values of a replica. Without one, as on a server, they stay `loading`. With `draft`, reads see that draft. */
export function watch(replica: Replica | null | undefined, { draft }: { draft?: string } = {}): Watched {
  const open = replica ?? undefined;
  return {
    status: open ? watchState(open, () => open.status) : constant(OPENING),
    pending: open ? watchState(open, () => open.pending()) : constant(NOTHING),
    scope: (query, inputs = [], pattern) =>
      open && query !== skip && isKnown(inputs) ? watchScope(open, query, inputs, pattern) : constant(loadingOf(false)),
    query: <T>(query: string | Skip, ...inputs: (Value | Skip)[]) => watchResult(open, queried<T>(draft, query, inputs)),
    pull: <T>(pattern: string | Skip, entity: Entity | Skip) => watchResult(open, pulled<T>(draft, pattern, entity)),
    diff: (name) => watchResult(open, diffed(open, name)),
  };
}

function watchState<T>(replica: Replica, read: () => T): Readable<T> {
  return readable((changed) => ({ read, stop: replica.listen(changed) }));
}

function watchScope(replica: Replica, query: string, inputs: readonly Value[], pattern?: string): Readable<Loading> {
  return readable((changed) => {
    const [scope, release] = Held.of(replica).add(query, inputs, pattern);
    const [stop, loading] = [replica.listen(changed), memoized(loadingOf)];
    return {
      read: () => loading(scopeState(scope)),
      stop() {
        stop();
        release();
      },
    };
  });
}

function watchResult<R, T>(replica: Replica | undefined, { open, select }: Subject<R, T>): Readable<Local<T>> {
  if (!replica || !open) return constant(localOf(undefined, select));
  return readable((changed) => {
    let subscription: LocalSubscription<R>;
    try {
      subscription = open(replica);
    } catch (error) {
      const failed = localOf(error as Error, select);
      return { read: () => failed, stop() {} };
    }
    const held = Held.of(replica);
    const stops = [subscription.listen(changed), held.listen(changed), () => subscription.close()];
    const local = memoized((state: ResultState<R>, scopeError?: Error) => localOf(state, select, scopeError));
    return {
      read() {
        const state = subscription.error ?? subscription.current;
        return local(state, isIncomplete(state) ? held.error : undefined);
      },
      stop: () => stops.forEach((stop) => stop()),
    };
  });
}
