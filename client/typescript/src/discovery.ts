/**
 * Decides when a client looks for more servers, and which routes it keeps. It has no I/O. See
 * docs/design/failures.md#load-balancing.
 */
import { Route, type Endpoint, type Routes } from "./routes.js";

const MAX_ROUTES = 32;
const PAUSE_PER_MISS_MS = 25;
const MAX_PAUSE_MS = 10_000;
/** Additional routes are dropped when the client has not been busy for this long. */
const IDLE_MS = 30_000;
/** If the server of a connection changes twice within this time, its endpoint balances requests. */
const CHANGES_WINDOW_MS = 5000;
const BALANCER_MS = 60_000;

/** The response to a probe. Proxies send neither `server` nor `servers`. */
export interface Health {
  server?: string;
  /** The number of healthy peer servers in the cluster. */
  servers?: number;
  isUnready: boolean;
}

/** What the probes of one connection have returned. */
export class Sighting {
  latest?: Health;
  #changedAt = -Infinity;

  constructor(private readonly endpoint: Endpoint) {}

  /** Returns whether the server has changed, so that another probe should test for a balancer of requests. */
  record(health: Health, now: number): boolean {
    const before = this.latest?.server;
    this.latest = health;
    if (before === undefined || health.server === undefined || health.server === before) return false;
    const isBalancer = now < this.endpoint.balancesUntil || now - this.#changedAt <= CHANGES_WINDOW_MS;
    if (isBalancer) this.endpoint.balancesUntil = now + BALANCER_MS;
    this.#changedAt = now;
    return !isBalancer;
  }
}

/** Adds a route for each server that a trial finds, and drops those that are no longer useful. */
export class Discovery {
  /** The route of the running trial. */
  trial?: Route;
  #serversHaveNames = false;
  #servers?: number;
  #misses = 0;
  #trialEndedAt = -Infinity;
  #turn = 0;

  constructor(private readonly routes: Routes) {}

  /** Records the response to any probe. An unready server is cut off, so its count says nothing about the cluster. */
  record({ server, servers, isUnready }: Health): void {
    if (server === undefined) return;
    this.#serversHaveNames = true;
    if (!isUnready && servers !== this.#servers) [this.#servers, this.#misses] = [servers, 0];
  }

  /** Returns the route to probe, if a trial is due. */
  startTrial(now: number): Route | undefined {
    const { all, endpoints } = this.routes;
    if (this.trial || !this.#serversHaveNames || !this.routes.isBusy(now) || all.length >= MAX_ROUTES) return undefined;
    if (all.every(({ isSilent }) => isSilent)) return undefined;
    if (now - this.#trialEndedAt < Math.min(this.#misses * PAUSE_PER_MISS_MS, MAX_PAUSE_MS)) return undefined;
    const reached = new Set(all.filter(isServing).map(({ server }) => server));
    const open = endpoints.filter(({ balancesUntil }) => now >= balancesUntil);
    if (reached.size >= (this.#servers ?? Infinity) || !open.length) return undefined;
    return (this.trial = new Route(open[this.#turn++ % open.length], true));
  }

  /** Ends the trial, after its probe has returned or timed out. */
  endTrial(now: number): void {
    const { trial, routes } = this;
    const isNew = trial && isServing(trial) && !routes.all.some(({ server }) => server === trial.server);
    if (isNew) routes.all.push(trial);
    [this.trial, this.#trialEndedAt, this.#misses] = [undefined, now, isNew ? 0 : this.#misses + 1];
  }

  dropRoutes(now: number): void {
    const { all, busyUntil } = this.routes;
    const kept: Route[] = [];
    for (const route of all) {
      const isFaulty = route.hasBroken || route.isSilent || route.isUnready;
      const isDuplicate = route.server !== undefined && kept.some(({ server }) => server === route.server);
      const isUseless = isDuplicate || now < route.endpoint.balancesUntil || now - busyUntil >= IDLE_MS;
      if (!route.isAdditional || !(isFaulty || isUseless)) kept.push(route);
    }
    if (kept.length < all.length) [this.routes.all, this.#misses] = [kept, 0];
  }
}

function isServing({ server, isSilent, isUnready }: Route): boolean {
  return server !== undefined && !isSilent && !isUnready;
}
