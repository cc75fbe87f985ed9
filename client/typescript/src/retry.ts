/** Which failures are retried, on which endpoint, and after what delay. */
import type { AnnalsError } from "./errors.js";

export const BACKOFF_FIRST_MS = 50;
const BACKOFF_MAX_MS = 1000;
/** A longer timer would fire at once. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

/** The attempts of one operation. It tries the endpoints in turn, and backs off after each round. */
export class Failover {
  /** The number of failed attempts since the operation last made progress. */
  failures = 0;
  readonly #notBefore: number[] = [];

  constructor(
    private readonly endpoints: number,
    /** The endpoint of the next attempt. */
    public at = 0,
    /** Receives an endpoint that has failed, and returns the one to try next. */
    private readonly onFailure = (at: number) => (at + 1) % endpoints,
    private readonly backoffMaxMs = BACKOFF_MAX_MS,
  ) {}

  /** Moves to the next endpoint after `error`, and returns the milliseconds to wait before trying it. */
  next(error: AnnalsError): number {
    this.#notBefore[this.at] = Date.now() + requestedDelay(error) * (1 + Math.random() / 2);
    this.at = this.onFailure(this.at);
    const rounds = ++this.failures / this.endpoints;
    const backoff = (0.5 + Math.random() / 2) * Math.min(BACKOFF_FIRST_MS * 2 ** (rounds - 1), this.backoffMaxMs);
    return Math.max(Number.isInteger(rounds) ? backoff : 0, (this.#notBefore[this.at] ?? 0) - Date.now());
  }
}

/** Returns the milliseconds that the server wants to be left alone. Older servers spell the detail with hyphens. */
function requestedDelay({ details }: AnnalsError): number {
  return Number(details.retry_after_ms ?? details["retry-after-ms"]) || 0;
}

export function isTransient({ kind, code, details }: AnnalsError): boolean {
  if ("cancelled-by" in details) return false; // Stopped with `annals cancel`.
  return kind === "unavailable" || ["OVERLOADED", "CANCELLED", "UNAUTHENTICATED"].includes(code);
}
