import { useEffect, useEffectEvent, useState } from "react";
import { Reader } from "../../api/reader.ts";
import { useDatabase } from "../../state/database.ts";
import { type Loaded, useDebounced, useLoad } from "../../state/load.ts";

/** A refresh that takes longer is shown as running, so that it can be cancelled. */
const SLOW_REFRESH_MS = 500;

/** Like `useRead`, but a new transaction runs the query again only while it is watched. */
export function useQueryLoad<T>(
  key: string,
  isWatched: boolean,
  read: (reader: Reader) => Promise<T>,
  onError: (error?: Error) => void,
): Loaded<T> & { isRunning: boolean } {
  const { snapshot, latest } = useDatabase();
  const [watchedT, setWatchedT] = useState(latest.t);
  if (isWatched && watchedT !== latest.t) setWatchedT(latest.t);
  const [requests, setRequests] = useState(0);
  const load = (signal: AbortSignal) => {
    setRequests((count) => count + 1);
    return read(new Reader(snapshot, signal)).finally(() => setRequests((count) => count - 1));
  };
  const loaded = useLoad(`${snapshot.isLive || snapshot.t} ${key}`, load, watchedT);
  const isSlow = useDebounced(requests > 0, SLOW_REFRESH_MS) && requests > 0;
  const report = useEffectEvent(onError);
  useEffect(() => report(loaded.error), [loaded.error]);
  return { ...loaded, isRunning: loaded.isLoading || isSlow };
}
