/** Which failures are retried, and after what delay. */
import type { AnnalsError } from "./errors.js";

export const BACKOFF_FIRST_MS = 50;
const BACKOFF_MAX_MS = 1000;
/** A longer timer would fire at once. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

/** The attempts of one operation. */
export interface Failover {
  /** Records a failed attempt, and returns the milliseconds to wait before the next. */
  next(error: AnnalsError): number;
  /** Forgets the failures, because the operation has made progress. */
  reset(): void;
}

/** Doubles the pause after each failure. */
export class Backoff implements Failover {
  #failures = 0;

  constructor(private readonly maxMs = BACKOFF_MAX_MS) {}

  next(error: AnnalsError): number {
    const pause = (0.5 + Math.random() / 2) * Math.min(BACKOFF_FIRST_MS * 2 ** this.#failures++, this.maxMs);
    return Math.max(pause, requestedDelay(error));
  }

  reset(): void {
    this.#failures = 0;
  }
}

/** Returns the milliseconds that the server wants to be left alone, with jitter. 0.3.0 also spells the detail with hyphens. */
export function requestedDelay({ details }: AnnalsError): number {
  return (Number(details.retry_after_ms) || 0) * (1 + Math.random() / 2);
}

/** Whether a new connection to the same endpoint may reach a better server. */
export function asksToReconnect({ details }: AnnalsError): boolean {
  return "reconnect" in details;
}

/** Whether a server has ended a live stream only to spread the load, which is no failure. */
export function isMove(error: AnnalsError): boolean {
  return error.code === "DRAINING" && asksToReconnect(error);
}

export function isTransient({ kind, code, details }: AnnalsError): boolean {
  if ("cancelled-by" in details) return false; // Stopped with `annals cancel`.
  return kind === "unavailable" || ["OVERLOADED", "CANCELLED", "UNAUTHENTICATED"].includes(code);
}
