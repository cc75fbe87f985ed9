/** The routes that one call takes. */
import type { AnnalsError } from "./errors.js";
import { Backoff, asksToReconnect, isMove, requestedDelay, type Failover } from "./retry.js";
import { REST_MS, type Purpose, type Route, type Routes } from "./routes.js";

/** Keeps a call on a route until that fails, and counts it there. It tries every route before it backs off. */
export class Itinerary implements Failover {
  /** Whether the latest failure has ended a round. */
  hasTriedAll = false;
  /** The current route, or the one that the call has last left. */
  #route?: Route;
  #state: "new" | "waiting" | "responded" | "left" = "new";
  #tried?: Set<Route>;
  #backoff?: Backoff;
  /** The latest time that a server has requested for a retry. */
  #notBefore = -Infinity;

  constructor(
    private readonly routes: Routes,
    private readonly purpose: Purpose,
    /** The connection of the current attempt. */
    private readonly lease: { retire(now: number): void },
  ) {}

  /** Returns the route of the next request. A new call starts at `first`, unless that has been removed. */
  enter(now: number, first?: Route): Route {
    if (this.#route && this.#state !== "left") return this.#route;
    if (this.#state === "new") this.routes.noteCall(now);
    const startsThere = this.#state === "new" && first !== undefined && this.routes.all.includes(first);
    const route = startsThere ? first : this.routes.choose(this.purpose, now, this.#tried);
    route.calls++;
    if (this.purpose.isLongLived) route.streams++;
    else route.waiting++;
    [this.#route, this.#state] = [route, "waiting"];
    return route;
  }

  /** Records a response to the request that was sent at `sentAt`. */
  responded(sentAt: number, now: number): void {
    if (!this.#route || this.#state !== "waiting" || this.purpose.isLongLived) return;
    if (this.purpose.database !== undefined) this.#route.measure(now - sentAt, now);
    this.#route.waiting--;
    this.#state = "responded";
  }

  leave(): void {
    if (!this.#route || this.#state === "left") return;
    this.#route.calls--;
    if (this.purpose.isLongLived) this.#route.streams--;
    else if (this.#state === "waiting") this.#route.waiting--;
    this.#state = "left";
  }

  next(error: AnnalsError, now = performance.now()): number {
    this.leave();
    if (asksToReconnect(error)) this.lease.retire(now);
    if (this.#route) (this.#tried ??= new Set()).add(this.#route);
    // A server that moves some of its streams is still good for other calls.
    if (this.#route && !(this.purpose.isLongLived && isMove(error))) {
      this.#route.restsUntil = now + REST_MS;
      // After any other error, such as OVERLOADED, a trial would only find the same server again.
      this.#route.hasBroken ||= asksToReconnect(error) || error.code === "UNREACHABLE" || error.code === "DRAINING";
    }
    this.hasTriedAll = !this.routes.untried(this.#tried).length;
    if (!this.hasTriedAll) {
      this.#notBefore = Math.max(this.#notBefore, now + requestedDelay(error));
      return 0;
    }
    this.#tried = undefined;
    return Math.max((this.#backoff ??= new Backoff()).next(error), this.#notBefore - now);
  }

  reset(): void {
    this.#tried = this.#backoff = undefined;
  }
}
