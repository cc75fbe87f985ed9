/**
 * React hooks for a replica. Wrap the application in a {@link ReplicaProvider}, load data with {@link useScope}, read it
 * with {@link useQuery}, and change it with {@link useTransact}.
 * @module
 */
import type { Entity, EntityMap, TxData, Value } from "annalsdb/browser";
import { keyOf } from "annalsdb/internal";
import {
  createContext, createElement, useCallback, useContext, useLayoutEffect, useMemo, useState, useSyncExternalStore,
} from "react";
import type { ReactElement, ReactNode } from "react";
import type { Edit, LocalSnapshot, LocalSubscription, Replica, Status, TransactOptions, Transaction, View } from "./api.js";

/** Whether data is in the replica. The states are those of the hooks in `annalsdb/react`. */
export type Loading =
  | { readonly status: "loading" | "ready"; readonly error?: undefined }
  | { readonly status: "error"; readonly error: Error };

/** A local result. It is `loading` while the replica is not complete, and `data` is then computed from what it has. */
export type Local<T> = Loading & {
  readonly data: T;
  /** Whether it depends on a transaction that is not committed yet. */
  readonly pending: boolean;
};

/** A subscription that all hooks with equal arguments share. */
interface Shared {
  /** Absent if subscribing has failed. */
  subscription?: LocalSubscription<unknown>;
  failure?: Error;
  users: number;
  timer?: ReturnType<typeof setTimeout>;
}

/** How long a subscription waits for its render to be committed. React does not report an abandoned render. */
const UNMOUNTED_MS = 1000;
const DRAFT_CHANGES = `[:find ?change :in $ ?name
  :where [?draft :draft/name ?name] [?draft :draft/edits ?edit] [?edit :draft.edit/change ?change]]`;
const LOADING: Loading = { status: "loading" };
const READY: Loading = { status: "ready" };
const NOTHING: readonly never[] = [];

const ReplicaContext = createContext<Replica | undefined>(undefined);
const DraftContext = createContext<string | undefined>(undefined);
const SHARED = new WeakMap<Replica, Map<string, Shared>>();

/** Provides a replica to the hooks below it. It does not close the replica. */
export function ReplicaProvider({ replica, children }: { replica: Replica; children?: ReactNode }): ReactElement {
  return createElement(ReplicaContext.Provider, { value: replica }, children);
}

/** Makes the hooks below it read and write the draft with this name, or the database if `name` is undefined. */
export function DraftProvider({ name, children }: { name: string | undefined; children?: ReactNode }): ReactElement {
  return createElement(DraftContext.Provider, { value: name }, children);
}

/** Returns the replica of the nearest provider. */
export function useReplica(): Replica {
  const replica = useContext(ReplicaContext);
  if (!replica) throw new Error("the hooks of annalsdb-replica/react must be used inside a <ReplicaProvider replica={...}>");
  return replica;
}

/** Returns the state of the connection, the store and the queue. */
export function useStatus(): Status {
  const replica = useReplica();
  return useSyncExternalStore(useListen(replica), () => replica.status);
}

/** Holds a scope while the component is mounted. Inputs are compared by value. */
export function useScope(query: string, inputs: readonly Value[] = [], pattern?: string): Loading {
  const [replica, key] = [useReplica(), keyOf([query, inputs, pattern])];
  const slot = useMemo((): { scope?: { complete: boolean; error?: Error } } => ({}), [replica, key]);
  const [, setHeld] = useState<object>();
  // A layout effect, so that a stored scope is never painted as loading, nor a missing one as empty.
  useLayoutEffect(() => {
    const scope = replica.scope(query, inputs, pattern);
    setHeld((slot.scope = scope));
    return () => scope.release();
  }, [slot]);
  const state = useSyncExternalStore(useListen(replica), () => slot.scope?.error ?? (slot.scope?.complete ? READY : LOADING));
  return useMemo(() => (state instanceof Error ? { status: "error", error: state } : state), [state]);
}

/** Returns the rows of a local query. Inputs are compared by value, and a row that has not changed keeps its identity. */
export function useQuery<T = Value[]>(query: string, ...inputs: Value[]): Local<readonly T[]> {
  const subscribe = (view: View) => view.subscribe<T>(query, ...inputs);
  return useLocal(useContext(DraftContext), ["query", query, inputs], subscribe, (rows) => rows);
}

/** Returns the attributes of an entity that `pattern` selects, or `null` if it has none of them. */
export function usePull<T = EntityMap>(pattern: string, entity: Entity): Local<T | null> {
  const subscribe = (view: View) => view.subscribePull<T>(pattern, [entity]);
  return useLocal(useContext(DraftContext), ["pull", pattern, entity], subscribe, (rows) => rows[0] ?? null);
}

/** Returns the edits of a draft. There are none if the replica does not have the draft. */
export function useDiff(name: string): Local<readonly Edit[]> {
  const replica = useReplica();
  const subscribe = (view: View) => view.subscribe(DRAFT_CHANGES, name);
  return useLocal(undefined, ["diff", name], subscribe, (rows) => (rows.length ? replica.draft(name).diff() : NOTHING));
}

/** Returns `replica.transact`. Below a {@link DraftProvider}, it adds to the draft, which is checked only when committed. */
export function useTransact(): (data: TxData, options?: TransactOptions) => Transaction {
  const [replica, draft] = [useReplica(), useContext(DraftContext)];
  return useCallback(
    (data, options) => replica.transact(data, draft === undefined ? options : { draft, strong: options?.strong }),
    [replica, draft],
  );
}

function useListen(replica: Replica): (listener: () => void) => () => void {
  return useCallback((listener) => replica.listen(outsideRender(listener)), [replica]);
}

/** The replica applies a change to all subscriptions before it notifies any, so one render never mixes two states. */
function useLocal<R, T>(
  draft: string | undefined,
  subject: unknown[],
  subscribe: (view: View) => LocalSubscription<R>,
  select: (rows: readonly R[]) => T,
): Local<T> {
  const [replica, key] = [useReplica(), keyOf([draft, ...subject])];
  // The key determines both functions.
  const open = () => subscribe(draft === undefined ? replica : replica.draft(draft));
  const { listen, read } = useMemo(() => store(replica, key, open), [replica, key]);
  const state = useSyncExternalStore(listen, read) as LocalSnapshot<R> | Error;
  return useMemo(() => {
    const failed = (error: Error): Local<T> => ({ status: "error", error, data: select(NOTHING), pending: false });
    if (state instanceof Error) return failed(state);
    if (state.error) return failed(state.error);
    try {
      return { status: state.complete ? "ready" : "loading", data: select(state.rows), pending: state.pending };
    } catch (error) {
      return failed(error as Error);
    }
  }, [state]);
}

/** Unlike a server's subscription, a local one starts during rendering, so that the first render has its result. */
function store(replica: Replica, key: string, open: () => LocalSubscription<unknown>) {
  const all = SHARED.get(replica) ?? new Map<string, Shared>();
  SHARED.set(replica, all);

  function acquire(): Shared {
    const known = all.get(key);
    if (known) return known;
    const shared: Shared = { users: 0, timer: setTimeout(() => closeIfUnused(shared), UNMOUNTED_MS) };
    all.set(key, shared);
    try {
      isSubscribing = true;
      shared.subscription = open();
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

  function read(): LocalSnapshot<unknown> | Error | undefined {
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
function outsideRender(listener: () => void): () => void {
  return () => (isSubscribing ? queueMicrotask(listener) : listener());
}
