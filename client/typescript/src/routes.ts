/**
 * The ways to the peer servers, and the choice among them. It has no I/O. The rules are in
 * docs/design/failures.md#load-balancing.
 */

/** A route that has failed is skipped for this long. */
export const REST_MS = 5000;
const LATENCY_READS = 4;
const LATENCY_LIFETIME_MS = 3000;
/** A client is busy if it starts this many calls within the window. */
const BUSY_CALLS = 10;
const BUSY_WINDOW_MS = 1000;
/** With routing by database, a client is busy for this long after each call. */
const ROUTING_BUSY_MS = 30_000;
const MAX_CACHED_SCORES = 4096;

/** What the choice of a route needs to know about a call. */
export interface Purpose {
  /** The database, if the call is a read. */
  database?: string;
  /** Whether it is a live session, a `follow` or a pipeline. */
  isLongLived?: boolean;
}

/** An entry of the client's list of endpoints. */
export interface Endpoint {
  readonly address: string;
  /** Until then, it counts as a balancer that chooses a server for each call. */
  balancesUntil: number;
}

/** The way to one server: an endpoint, with connections of its own. */
export class Route {
  /** The number of calls without a first response. */
  waiting = 0;
  /** Of routes with equal cost, the lowest is next. Clients that shared an order would move from server to server as one. */
  turn = Math.random();
  /** The number of long-lived calls. */
  streams = 0;
  /** The number of unfinished calls of any kind, including results that are between two chunks. */
  calls = 0;
  restsUntil = -Infinity;
  /** Whether it has not responded since one of its probes became overdue. */
  isSilent = false;
  isUnready = false;
  /** Whether it has ever lost its connection or its server. */
  hasBroken = false;
  #server?: string;
  /** The name that the latencies and scores belong to. It outlasts a connection. */
  #name: string;
  #latencies: number[] = [];
  #readAt = -Infinity;
  readonly #scores = new Map<string, bigint>();

  constructor(
    readonly endpoint: Endpoint,
    readonly isAdditional = false,
  ) {
    this.#name = endpoint.address;
  }

  /** The server of the connection that its reads use, if that is known. */
  get server(): string | undefined {
    return this.#server;
  }

  set server(server: string | undefined) {
    if (server === this.#server) return;
    this.#server = server;
    this.#scores.clear();
    if (server !== undefined && server !== this.#name) [this.#name, this.#latencies, this.restsUntil] = [server, [], -Infinity];
  }

  /** Records the time that a read has waited for its first response. */
  measure(latencyMs: number, now: number): void {
    if (this.#latencies.push(latencyMs) > LATENCY_READS) this.#latencies.shift();
    this.#readAt = now;
  }

  latency(now: number): number | undefined {
    const isKnown = this.#latencies.length === LATENCY_READS && now - this.#readAt < LATENCY_LIFETIME_MS;
    return isKnown ? Math.min(...this.#latencies) : undefined;
  }

  score(database: string): bigint {
    let found = this.#scores.get(database);
    if (found !== undefined) return found;
    if (this.#scores.size >= MAX_CACHED_SCORES) this.#scores.clear();
    this.#scores.set(database, (found = score(this.#server ?? this.endpoint.address, database)));
    return found;
  }
}

/** The routes of a client, and how busy it is. */
export class Routes {
  readonly endpoints: readonly Endpoint[];
  /** One for each endpoint, and then the additional ones, oldest first. */
  all: Route[];
  busyUntil = -Infinity;
  /** The start times of the latest calls. */
  readonly #starts: number[] = [];
  #turns = 0;

  constructor(
    addresses: readonly string[],
    private readonly byDatabase = false,
  ) {
    this.endpoints = addresses.map((address) => ({ address, balancesUntil: -Infinity }));
    this.all = this.endpoints.map((endpoint) => new Route(endpoint));
  }

  isBusy(now: number): boolean {
    return now < this.busyUntil;
  }

  /** Records the start of a call. */
  noteCall(now: number): void {
    if (this.byDatabase) this.busyUntil = now + ROUTING_BUSY_MS;
    else if (this.#starts.push(now) >= BUSY_CALLS) this.#stayBusy(this.#starts.shift() ?? now);
  }

  /** Records at a periodic check how many calls are waiting. */
  noteWaiting(now: number): void {
    if (this.all.reduce((sum, { waiting }) => sum + waiting, 0) >= 2) this.#stayBusy(now);
  }

  /** Returns the routes that remain in the round of a call. A silent one would hold the call, so it counts only if all are. */
  untried(tried?: ReadonlySet<Route>): Route[] {
    const responding = orAll(this.all, ({ isSilent }) => !isSilent);
    return tried ? responding.filter((route) => !tried.has(route)) : responding;
  }

  choose({ database, isLongLived }: Purpose, now: number, tried?: ReadonlySet<Route>): Route {
    if (this.all.length === 1) return this.all[0];
    const untried = this.untried(tried);
    const routes = orAll(untried.length ? untried : this.untried(), (route) => !route.isUnready && now >= route.restsUntil);
    if (isLongLived) return withFewestStreams(routes);
    return this.byDatabase && database !== undefined ? ownerOf(database, routes) : this.#cheapest(routes, now);
  }

  #cheapest(routes: Route[], now: number): Route {
    const typical = typicalLatency(this.all, now);
    let [best, leastCost] = [routes[0], Infinity];
    for (const route of routes) {
      const cost = (route.waiting + 1) * (1 + Math.floor((route.latency(now) ?? 0) / (3 * typical + 1)));
      if (cost < leastCost || (cost === leastCost && route.turn < best.turn)) [best, leastCost] = [route, cost];
    }
    best.turn = ++this.#turns;
    return best;
  }

  #stayBusy(since: number): void {
    this.busyUntil = Math.max(this.busyUntil, since + BUSY_WINDOW_MS);
  }
}

function orAll(routes: Route[], isWanted: (route: Route) => boolean): Route[] {
  const wanted = routes.filter(isWanted);
  return wanted.length ? wanted : routes;
}

function withFewestStreams(routes: Route[]): Route {
  const fewest = Math.min(...routes.map(({ streams }) => streams));
  const tied = routes.filter(({ streams }) => streams === fewest);
  return tied[Math.floor(Math.random() * tied.length)];
}

/** Rendezvous hashing with bounded load. */
function ownerOf(database: string, routes: Route[]): Route {
  const bound = 4 + (1.5 * routes.reduce((sum, { waiting }) => sum + waiting, 0)) / routes.length;
  const free = routes.filter(({ waiting }) => waiting < bound);
  return free.reduce((best, route) => (route.score(database) > best.score(database) ? route : best));
}

/** 64 bits of FNV-1a, and the finalizer of SplitMix64. */
function score(server: string, database: string): bigint {
  const times = (a: bigint, b: bigint) => BigInt.asUintN(64, a * b);
  let hash = 0xcbf29ce484222325n;
  for (const byte of Buffer.from(`${server}/${database}`)) hash = times(hash ^ BigInt(byte), 0x100000001b3n);
  hash = times(hash ^ (hash >> 30n), 0xbf58476d1ce4e5b9n);
  hash = times(hash ^ (hash >> 27n), 0x94d049bb133111ebn);
  return hash ^ (hash >> 31n);
}

/** Returns the median of the known latencies, but at most twice the lowest. */
function typicalLatency(routes: Route[], now: number): number {
  const known = routes.map((route) => route.latency(now)).filter((latency) => latency !== undefined).sort((a, b) => a - b);
  return known.length ? Math.min(known[(known.length - 1) >> 1], 2 * known[0]) : 0;
}
