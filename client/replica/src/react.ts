/**
 * React hooks for a replica. Wrap the application in a {@link ReplicaProvider}, load data with {@link useScope}, read it
 * with {@link useQuery}, and change it with {@link useTransact}. On a server, during hydration, and until the provider has
 * a replica, all results are `loading` and empty.
 * @module
 */
import { AnnalsError } from "annalsdb/browser";
import type { Checked, Entity, EntityMap, Schema, TxData, Untyped, Value } from "annalsdb/browser";
import { keyOf } from "annalsdb/internal";
import {
  createContext, createElement, useCallback, useContext, useEffect, useLayoutEffect, useMemo, useState, useSyncExternalStore,
} from "react";
import type { ReactElement, ReactNode } from "react";
import type { Edit, PendingWrite, Replica, Scope, Status, TransactOptions, Transaction } from "./api.js";
import { Held } from "./held.js";
import { outsideRender, share } from "./shared.js";
import { isKnown, skip, type Skip } from "./skip.js";
import { NOTHING, OPENING, isIncomplete, loadingOf, localOf, scopeState } from "./states.js";
import type { Loading, Local, ResultState } from "./states.js";
import { diffed, pulled, queried, type Subject } from "./subjects.js";

export { skip, type Loading, type Local, type Skip };

const IDLE = { listen: () => () => {}, read: () => undefined };

/** `null` below a provider that has no replica yet. */
const ReplicaContext = createContext<Replica | null | undefined>(undefined);
const DraftContext = createContext<string | undefined>(undefined);

/** Provides a replica to the hooks below it, which wait while there is none. It does not close the replica. */
export function ReplicaProvider(props: { replica: Replica | null | undefined; children?: ReactNode }): ReactElement {
  return createElement(ReplicaContext.Provider, { value: props.replica ?? null }, props.children);
}

/** Makes the hooks below it read and write the draft with this name, or the database if `name` is undefined. */
export function DraftProvider({ name, children }: { name: string | undefined; children?: ReactNode }): ReactElement {
  return createElement(DraftContext.Provider, { value: name }, children);
}

/** Returns the replica of the nearest provider. Throws `NOT_READY` if that has none yet. */
export function useReplica<S extends Schema = Untyped>(): Replica<S> {
  return opened(useOptionalReplica<S>(), "call useOptionalReplica in a component that renders without one");
}

/** Returns the replica of the nearest provider, or `undefined` if that has none yet. */
export function useOptionalReplica<S extends Schema = Untyped>(): Replica<S> | undefined {
  const replica = useContext(ReplicaContext) as unknown as Replica<S> | null | undefined;
  if (replica !== undefined) return replica ?? undefined;
  throw new Error("the hooks of annalsdb-replica/react must be used inside a <ReplicaProvider replica={...}>");
}

/** Returns the state of the connection, the store and the queue. */
export function useStatus(): Status {
  return useWatched(useOptionalReplica(), (replica) => replica.status, OPENING);
}

/** Returns the transactions without an outcome, in the order of the queue. */
export function usePending(): readonly PendingWrite[] {
  return useWatched(useOptionalReplica(), (replica) => replica.pending(), NOTHING);
}

/** Holds a scope while the component is mounted. Inputs are compared by value. */
export function useScope(query: string | Skip, inputs: readonly (Value | Skip)[] = [], pattern?: string): Loading {
  const [replica, key] = [useOptionalReplica(), keyOf([query, inputs, pattern])];
  const slot = useMemo((): { scope?: Scope | Error } => ({}), [replica, key]);
  const [, setHeld] = useState<object>();
  // A layout effect, so that a stored scope is never painted as loading, nor a missing one as empty. On a server, neither
  // kind runs, but React 18 warns about a layout effect.
  (typeof window === "undefined" ? useEffect : useLayoutEffect)(() => {
    if (!replica || query === skip || !isKnown(inputs)) return undefined;
    const [scope, release] = Held.of(replica).add(query, inputs, pattern);
    setHeld((slot.scope = scope));
    return release;
  }, [slot]);
  const state = useWatched(replica, () => scopeState(slot.scope), false);
  return useMemo(() => loadingOf(state), [state]);
}

/** Returns the rows of a local query. Inputs are compared by value, and a row that has not changed keeps its identity. */
export function useQuery<T = Value[]>(query: string | Skip, ...inputs: (Value | Skip)[]): Local<readonly T[]> {
  return useLocal(queried<T>(useContext(DraftContext), query, inputs));
}

/** Returns the attributes of an entity that `pattern` selects, or `null` if it has none of them. */
export function usePull<T = EntityMap>(pattern: string | Skip, entity: Entity | Skip): Local<T | null> {
  return useLocal(pulled<T>(useContext(DraftContext), pattern, entity));
}

/** Returns the edits of a draft. There are none if the replica does not have the draft. */
export function useDiff(name: string | Skip): Local<readonly Edit[]> {
  return useLocal(diffed(useOptionalReplica(), name));
}

/**
 * Returns `replica.transact`, which throws `NOT_READY` while the provider has no replica. Below a {@link DraftProvider}, it
 * adds to the draft, whose edits are always checked.
 */
export function useTransact<S extends Schema = Untyped>(): <D>(data: Checked<S, D>, options?: TransactOptions) => Transaction {
  const [replica, draft] = [useOptionalReplica(), useContext(DraftContext)];
  return useCallback(
    (data: unknown, options?: TransactOptions) => opened(replica, "disable editing until it is open")
      .transact(data as TxData, draft === undefined ? options : { draft, strong: options?.strong, label: options?.label }),
    [replica, draft],
  );
}

function opened<R>(replica: R | undefined, hint: string): R {
  if (replica) return replica;
  throw new AnnalsError("unavailable", "NOT_READY", "the ReplicaProvider has no replica yet", { hint });
}

/** Returns `absent` without a source, on a server, and during hydration. */
function useWatched<S extends Pick<Replica, "listen">, T>(source: S | undefined, read: (source: S) => T, absent: T): T {
  const listen = useCallback((listener: () => void) => source?.listen(outsideRender(listener)) ?? IDLE.listen(), [source]);
  return useSyncExternalStore(listen, () => (source ? read(source) : absent), () => absent);
}

/** The replica applies a change to all subscriptions before it notifies any, so one render never mixes two states. */
function useLocal<R, T>({ identity, open, select }: Subject<R, T>): Local<T> {
  const [replica, key] = [useOptionalReplica(), keyOf(identity)];
  const { listen, read } = useMemo(() => (replica && open ? share(replica, key, open) : IDLE), [replica, key]);
  const state = useSyncExternalStore(listen, read, IDLE.read) as ResultState<R>;
  const held = replica && isIncomplete(state) ? Held.of(replica) : undefined;
  const scopeError = useWatched(held, ({ error }) => error, undefined);
  return useMemo(() => localOf(state, select, scopeError), [state, scopeError]);
}
