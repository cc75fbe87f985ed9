// The caller, the selected database and the time, which all screens share.
import { createContext, use, useMemo, useRef, useState } from "react";
import { request } from "../api/http.ts";
import { databasePath, Reader, type Snapshot } from "../api/reader.ts";
import type { Caller, DatabaseInfo } from "../api/types.ts";
import { hasPolicy } from "../model/access.ts";
import { loadSchema, type Schema } from "../model/schema.ts";
import { type Loaded, useLoad, useTicks } from "./load.ts";

export interface Database {
  snapshot: Snapshot;
  /** The present, whatever the time control shows. */
  latest: Snapshot;
  keepsHistory: boolean;
  /** The latest schema. Reads of the past use it too, because its names and types apply to all times. */
  schema: Schema;
  /** Moves the present to a commit of this tab at once, and reads the latest t and the schema again. */
  refresh: (committedT: number) => void;
}

const POLL_INTERVAL_MS = 1000;
/** How old the schema may get while transactions keep arriving. */
const SCHEMA_MAX_AGE_MS = 5000;

export const CallerContext = createContext<Caller>({ principal: "", grants: [] });
export const DatabaseContext = createContext<Database | undefined>(undefined);

export const useCaller = (): Caller => use(CallerContext);

export function useDatabase(): Database {
  const database = use(DatabaseContext);
  if (!database) throw new Error("no database is open");
  return database;
}

/** Whether a policy may hide facts of the open database, so that their absence proves nothing. */
export const useHasPolicy = (): boolean => hasPolicy(useCaller(), useDatabase().snapshot.name);

/** Loads something at the selected time, and again after each transaction: an excision also changes the past. */
export function useRead<T>(key: string, read: (reader: Reader, schema: Schema) => Promise<T>): Loaded<T> {
  const { snapshot, latest, schema } = useDatabase();
  const time = snapshot.isLive ? "live" : snapshot.t;
  const load = (signal: AbortSignal) => read(new Reader(snapshot, signal), schema);
  return useLoad(`${time} ${key}`, load, latest.t + schema.t);
}

/** Follows the latest t of a database. Without `t`, that is also the selected time. */
export function useOpenDatabase(name: string | undefined, t: number | undefined): Loaded<Database | undefined> {
  const [own, setOwn] = useState({ commits: 0, incarnation: "", t: 0 });
  const { commits } = own;
  const cache = useRef<{ of: string; t: number; time: number; schema: Schema }>(undefined);
  const poll = async (signal: AbortSignal) => {
    if (name === undefined) return undefined;
    const info = await request<DatabaseInfo>(`${databasePath(name)}?timeout_ms=3000`, { signal, isProbe: true });
    const [of, last] = [`${info.incarnation} ${commits}`, cache.current];
    const isFresh = last?.of === of && (last.t === info.t || performance.now() - last.time < SCHEMA_MAX_AGE_MS);
    if (isFresh) return { ...info, commits, schema: last.schema };
    const schema = await loadSchema(new Reader({ ...info, isLive: true }, signal));
    cache.current = { of, t: info.t, time: performance.now(), schema };
    return { ...info, commits, schema };
  };
  const loaded = useLoad(name ?? "", poll, useTicks(POLL_INTERVAL_MS) + commits);
  const polled = loaded.isLoading ? undefined : loaded.data;
  const { incarnation, t: polledT = 0, keep_history, schema } = polled ?? {};
  // Otherwise a form would start from the values before the commit, and conflict with it.
  const predatesCommit = incarnation === own.incarnation && polled?.commits !== commits;
  const latestT = predatesCommit ? Math.max(polledT, own.t) : polledT;
  const data = useMemo(() => {
    if (name === undefined || incarnation === undefined || !schema) return undefined;
    const latest = { name, incarnation, t: latestT, isLive: true };
    const snapshot = t === undefined || !keep_history ? latest : { ...latest, t: Math.min(t, latestT), isLive: false };
    const refresh = (t: number) => setOwn((last) => ({ commits: last.commits + 1, incarnation, t }));
    return { snapshot, latest, keepsHistory: !!keep_history, schema, refresh };
  }, [name, incarnation, latestT, keep_history, schema, t]);
  return { ...loaded, data };
}
