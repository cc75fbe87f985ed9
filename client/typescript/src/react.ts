/**
 * React hooks for live queries. Wrap the application in a {@link LiveProvider}, and call {@link useQuery}.
 * @module
 */
import { createContext, createElement, useContext, useMemo, useSyncExternalStore } from "react";
import type { ReactElement, ReactNode } from "react";
import { keyOf } from "./live/results/equality.js";
import type { Snapshot } from "./live/results/model.js";
import type { ScopeSnapshot } from "./live/results/scope.js";
import type { LiveSession } from "./live/session.js";
import type { ConnectionState } from "./live/stream.js";
import type { Subscription } from "./live/subscription.js";
import type { Schema, Untyped } from "./schema.js";
import type { Entity, EntityMap, Input, Value } from "./values.js";

/**
 * The state of a live result. It is `loading` until the first result for the current arguments, and stays `ready` while
 * the session reconnects. After an error of the query it becomes `ready` again when the query succeeds.
 */
export type Live<T> =
  | { readonly status: "loading"; readonly data?: undefined; readonly error?: undefined }
  | { readonly status: "ready"; readonly data: T; readonly error?: undefined }
  | { readonly status: "error"; readonly data?: undefined; readonly error: Error };

/** A subscription that all mounted hooks with equal arguments share. */
interface Shared {
  subscription: Subscription<Snapshot>;
  users: number;
}

const SessionContext = createContext<LiveSession | undefined>(undefined);
const SHARED = new WeakMap<LiveSession, Map<string, Shared>>();

/** Provides a session to the hooks below it. It does not close the session. */
export function LiveProvider({ session, children }: { session: LiveSession; children?: ReactNode }): ReactElement {
  return createElement(SessionContext.Provider, { value: session }, children);
}

/** Returns the session of the nearest provider, for example to call `transact`. */
export function useSession<S extends Schema = Untyped>(): LiveSession<S> {
  const session = useContext(SessionContext);
  if (!session) throw new Error("the hooks of annalsdb/react must be used inside a <LiveProvider session={...}>");
  return session as unknown as LiveSession<S>;
}

/** Returns the state of the session's connection. */
export function useConnectionState(): ConnectionState {
  const session = useSession();
  const listen = useMemo(() => session.listen.bind(session), [session]);
  return useSyncExternalStore<ConnectionState>(listen, () => session.state, () => "idle");
}

/** Returns the rows of a query. Inputs are compared by value, and a row that has not changed keeps its identity. */
export function useQuery<T = Value[]>(query: string, ...inputs: Input[]): Live<readonly T[]> {
  return useLive(["query", query, inputs], (session) => session.subscribe<T>(query, ...inputs), ({ rows }) => rows);
}

/** Returns the attributes of an entity that `pattern` selects, or `null` if it has none of them. */
export function usePull<T = EntityMap>(pattern: string, entity: Entity): Live<T | null> {
  return useLive(["pull", pattern, entity], (session) => session.subscribePull<T>(pattern, [entity]), ({ rows }) => rows[0]);
}

/** Returns the datoms of each entity of a scope. The array of an entity that has not changed keeps its identity. */
export function useScope(query: string, inputs: readonly Input[] = [], pattern?: string): Live<ScopeSnapshot["entities"]> {
  const subscribe = (session: LiveSession) => session.subscribeScope(query, inputs, pattern);
  return useLive(["scope", query, inputs, pattern], subscribe, ({ entities }) => entities);
}

/**
 * Rendering has no side effect: a subscription starts when React commits. The session applies an update to all
 * subscriptions before it notifies any, so one render never mixes two bases.
 */
function useLive<S extends Snapshot, T>(
  subject: unknown[],
  subscribe: (session: LiveSession) => Subscription<S>,
  select: (snapshot: S) => T,
): Live<T> {
  const [session, key] = [useSession(), keyOf(subject)];
  // The key determines both functions.
  const { listen, read } = useMemo(() => store(session, key, subscribe), [session, key]);
  const state = useSyncExternalStore(listen, read, () => undefined);
  return useMemo(() => {
    if (!state) return { status: "loading" };
    if ("failure" in state) return { status: "error", error: state.failure };
    return state.error ? { status: "error", error: state.error } : { status: "ready", data: select(state as S) };
  }, [state]);
}

function store(session: LiveSession, key: string, subscribe: (session: LiveSession) => Subscription<Snapshot>) {
  const all = SHARED.get(session) ?? new Map<string, Shared>();
  SHARED.set(session, all);
  let failed: { failure: Error } | undefined;

  function read(): Snapshot | { failure: Error } | undefined {
    const subscription = all.get(key)?.subscription;
    return subscription?.error ? (failed ??= { failure: subscription.error }) : subscription?.current;
  }

  function listen(listener: () => void): () => void {
    const shared = all.get(key) ?? { subscription: subscribe(session), users: 0 };
    all.set(key, shared);
    shared.users++;
    const stop = shared.subscription.listen(listener);
    return () => {
      stop();
      // StrictMode, or a component that replaces this one, subscribes again in the same tick.
      queueMicrotask(() => {
        if (--shared.users) return;
        all.delete(key);
        shared.subscription.close();
      });
    };
  }

  return { listen, read };
}
