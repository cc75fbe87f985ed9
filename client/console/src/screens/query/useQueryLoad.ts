import { useEffect, useEffectEvent } from "react";
import { Reader } from "../../api/reader.ts";
import { useDatabase } from "../../state/database.ts";
import { type Loaded, useLoad } from "../../state/load.ts";

/** Like `useRead`, but a new transaction runs the query again only while it is watched. */
export function useQueryLoad<T>(
  key: string,
  isWatched: boolean,
  read: (reader: Reader) => Promise<T>,
  onError: (error?: Error) => void,
): Loaded<T> {
  const { snapshot, latest } = useDatabase();
  const load = (signal: AbortSignal) => read(new Reader(snapshot, signal));
  const loaded = useLoad(`${snapshot.isLive || snapshot.t} ${key}`, load, isWatched ? latest.t : -1);
  const report = useEffectEvent(onError);
  useEffect(() => report(loaded.error), [loaded.error]);
  return loaded;
}
