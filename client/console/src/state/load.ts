// Loads what a component shows, and keeps it current.
import { useEffect, useEffectEvent, useRef, useState } from "react";
import { Problem, sleep } from "../api/http.ts";
import { useSession } from "../api/session.ts";

export interface Loaded<T> {
  /** While another key loads, this is still the result of the previous one. */
  data?: T;
  error?: Error;
  isLoading: boolean;
  reload: () => void;
}

/**
 * A new `key` aborts the request and starts another. A new `version` refreshes the result in the background, after the
 * running request and a pause of the same length, so that frequent changes neither starve it nor overload the server.
 * A failed request is also repeated after a reconnection.
 */
export function useLoad<T>(key: string, load: (signal: AbortSignal) => Promise<T>, version = 0): Loaded<T> {
  const [attempt, setAttempt] = useState(0);
  const [outcome, setOutcome] = useState<{ request: string; data?: T; error?: Error }>();
  const { epoch } = useSession();
  const request = `${attempt} ${key}`;
  const start = useEffectEvent(load);
  const wanted = useEffectEvent(() => ({ epoch, version }));
  const refresh = useRef<() => void>(undefined);

  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let last: { epoch: number; version: number; hasFailed?: boolean } | undefined;
    const isDue = () => last?.version !== wanted().version || (last.hasFailed && last.epoch !== wanted().epoch);
    let isBusy = false;
    refresh.current = async () => {
      if (isBusy) return;
      isBusy = true;
      while (!signal.aborted && isDue()) {
        last = wanted();
        const started = performance.now();
        try {
          const data = await start(signal);
          if (!signal.aborted) setOutcome({ request, data });
        } catch (error) {
          if (signal.aborted) return;
          last.hasFailed = true;
          const mayPass = error instanceof Problem && !error.isDefinite;
          const kept = (shown: typeof outcome) => (mayPass && shown?.request === request ? shown.data : undefined);
          setOutcome((shown) => ({ request, data: kept(shown), error: error as Error }));
        }
        await sleep(performance.now() - started);
      }
      isBusy = false;
    };
    return () => controller.abort();
  }, [request]);
  useEffect(() => void refresh.current?.(), [request, epoch, version]);

  const isLoading = outcome?.request !== request;
  return {
    data: outcome?.data,
    error: isLoading ? undefined : outcome.error,
    isLoading,
    reload: () => setAttempt((last) => last + 1),
  };
}

/** A number that grows at this interval while the tab is visible. */
export function useTicks(intervalMs: number): number {
  const [ticks, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => document.hidden || setTicks((last) => last + 1), intervalMs);
    return () => clearInterval(timer);
  }, [intervalMs]);
  return ticks;
}

/** Follows `value` once it has not changed for this long. */
export function useDebounced<T>(value: T, delayMs: number): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), delayMs);
    return () => clearTimeout(timer);
  }, [value, delayMs]);
  return settled;
}

/** Calls `onChange` while rendering a new `value`, so that it can update the state of the same component in time. */
export function useChange<T>(value: T, onChange: () => void): void {
  const [last, setLast] = useState(value);
  if (last === value) return;
  setLast(value);
  onChange();
}

interface Action {
  run: (action: (signal: AbortSignal) => Promise<void>) => void;
  isBusy: boolean;
  error?: Error;
}

/**
 * The state of something that the user starts, such as a download. Its signal is aborted once the component is no
 * longer shown, because another principal may then sign in.
 */
export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, "run">>({ isBusy: false });
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const run: Action["run"] = (action) => {
    if (!running.current || running.current.signal.aborted) running.current = new AbortController();
    const { signal } = running.current;
    setState({ isBusy: true });
    action(signal).then(
      () => setState({ isBusy: false }),
      (error: Error) => setState({ isBusy: false, error: error === signal.reason ? undefined : error }),
    );
  };
  return { run, ...state };
}
