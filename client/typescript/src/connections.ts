/**
 * The connections to the peer servers, and the probes that find silent ones and identify the others. All client libraries
 * share the rules, which are in docs/design/failures.md#silent-servers and docs/design/failures.md#load-balancing.
 */
import type { EventEmitter } from "node:events";
import { Metadata, status, type Client, type ServiceError } from "@grpc/grpc-js";
import { Discovery, Sighting, type Health } from "./discovery.js";
import { Multiplexer } from "./multiplex.js";
import { REST_MS, type Route, type Routes } from "./routes.js";

/** gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. Probes need room. */
const MAX_CALLS = 96;
const CHECK_INTERVAL_MS = 100;
const PROBE_INTERVAL_MS = 1000;
/** A busy client probes each route this often, even without calls. */
const ROUTE_PROBE_INTERVAL_MS = 5000;
const PROBE_TIMEOUT_MS = 1000;
const MAX_PROBE_TIMEOUT_MS = 64_000;
const MIN_SEARCH_INTERVAL_MS = 250;
const CONNECT_TIMEOUT_MS = 5000;
/** A younger connection is not replaced, so that calls that fail together open one new connection. */
const MIN_AGE_MS = 250;
/** Additional connections are closed, and the checks stop, after this long without a call. */
const IDLE_MS = 30_000;
/** How long the calls in flight may continue after `close`. */
const CLOSE_GRACE_MS = 1000;
export const HEALTH_CHECK = "/grpc.health.v1.Health/Check";
/** The request of a health check. */
export const PROBE = Buffer.alloc(0);
/** The response of an unready server. */
const NOT_SERVING = Buffer.of(8, 2);
/** The reason in the error of an abandoned attempt. */
export const SILENT = "the connection is silent";

/** Passes an encoded message through gRPC. */
export const same = (bytes: Buffer) => bytes;

/** Whether a failed probe shows that the other side is alive. A proxy may not route the method. */
export function isResponse({ code }: ServiceError): boolean {
  return code !== status.UNAVAILABLE && code !== status.CANCELLED && code !== status.DEADLINE_EXCEEDED;
}

/** Opens a channel to an endpoint, whose sockets are destroyed when `signal` aborts. */
export type Open = (address: string, signal: AbortSignal) => Client;

/** The share of one call in the connection of its current attempt. */
export class Lease {
  connection?: Connection;
  /** The gRPC call of the attempt. */
  sent?: { cancel(): void };
  /** Whether the request of the attempt may have reached a server. */
  isSent = false;
  /** When the latest request was sent. */
  sentAt = 0;
  #probeTimeoutMs = PROBE_TIMEOUT_MS;
  #raisedAt = 0;

  /** A pipeline that waits can use up the flow control window of its connection, so it shares none with other calls. */
  constructor(readonly isPipeline = false) {}

  /** Whether the latest attempt has lost its connection, because that was silent or the client was closed. */
  get abandoned(): boolean {
    return this.connection?.abandoned ?? false;
  }

  /** Whether a server has responded on the connection since its last failure. */
  get isConfirmed(): boolean {
    return this.connection?.confirmed ?? false;
  }

  markSent(): void {
    [this.isSent, this.sentAt] = [true, performance.now()];
    if (this.connection) this.connection.confirmed = true;
  }

  markBroken(): void {
    if (this.connection) this.connection.confirmed = false;
  }

  /** Makes later calls use another connection, unless this one is new. */
  retire(now: number): void {
    if (this.connection && now - this.connection.openedAt >= MIN_AGE_MS) this.connection.retired = true;
  }

  /** Releases the connection when `stream` ends, even if its responses are never read. */
  track<Stream extends EventEmitter & { cancel(): void }>(stream: Stream): Stream {
    this.sent = stream;
    return stream.once("status", () => this.sent === stream && this.release());
  }

  /** Grows with each abandoned attempt, because on a slow link the call's own data may have delayed the probe. */
  nextProbeTimeout(now: number): number {
    if (now - this.#raisedAt > 2 * MAX_PROBE_TIMEOUT_MS) this.#probeTimeoutMs = PROBE_TIMEOUT_MS;
    if (this.abandoned) [this.#probeTimeoutMs, this.#raisedAt] = [Math.min(4 * this.#probeTimeoutMs, MAX_PROBE_TIMEOUT_MS), now];
    return this.#probeTimeoutMs;
  }

  /** Records that the gRPC call has ended. */
  release(): void {
    this.sent = undefined;
    this.connection?.leases.delete(this);
  }
}

/** A gRPC channel of a route. All its calls agree in `isPipeline` and `probeTimeoutMs`. */
class Connection {
  readonly client: Client;
  readonly multiplexer: Multiplexer;
  readonly sighting: Sighting;
  readonly leases = new Set<Lease>();
  readonly #sockets = new AbortController();
  isPipeline = false;
  probeTimeoutMs = PROBE_TIMEOUT_MS;
  readonly openedAt = performance.now();
  usedAt = this.openedAt;
  nextProbeAt = this.usedAt + PROBE_INTERVAL_MS / 2;
  /** When a busy client probes it, even without calls. */
  identifyAt = 0;
  /** The pending probe, with the time at which it exceeded its timeout. */
  probe?: { cancel(): void; sentAt: number; overdueAt?: number };
  confirmed = false;
  /** Whether it takes no more calls. */
  retired = false;
  abandoned = false;

  constructor(
    readonly route: Route,
    open: Open,
  ) {
    this.client = open(route.endpoint.address, this.#sockets.signal);
    this.sighting = new Sighting(route.endpoint);
    this.multiplexer = new Multiplexer(this.client);
  }

  /** Since when its calls have been waiting for an overdue probe, or else infinity. */
  get silentSince(): number {
    return (this.leases.size && this.probe?.overdueAt) || Infinity;
  }

  accepts(isPipeline: boolean, probeTimeoutMs: number): boolean {
    if (this.retired || this.probe?.overdueAt) return false;
    const { size } = this.leases;
    return !size || (size < MAX_CALLS && this.isPipeline === isPipeline && this.probeTimeoutMs === probeTimeoutMs);
  }

  close(): void {
    this.abandoned = this.leases.size > 0;
    this.probe?.cancel();
    for (const { sent } of this.leases) sent?.cancel();
    this.client.close();
    this.#sockets.abort();
  }
}

/**
 * Opens as many connections as the calls need, and closes those that are silent while another one responds. While the
 * client is busy, it also runs the probes and trials that find more servers.
 */
export class Connections {
  /** Calls take the first of their route that accepts them. */
  #all: Connection[] = [];
  readonly #discovery: Discovery;
  /** When the probe of a route has last failed. */
  readonly #failedAt = new WeakMap<Route, number>();
  #checks?: ReturnType<typeof setInterval>;
  #usedAt = 0;
  /** When the latest probe that has a response was sent. */
  #answeredProbeAt = 0;
  #searchedAt = -Infinity;
  #closedAt = Infinity;

  constructor(
    private readonly routes: Routes,
    private readonly open: Open,
  ) {
    this.#discovery = new Discovery(routes);
  }

  /** Gives `lease` a connection of `route`. Reads and pipelines each keep theirs, so that the reads stay with one server. */
  acquire(route: Route, lease: Lease): Client {
    const now = performance.now();
    const [{ isPipeline }, timeoutMs] = [lease, lease.nextProbeTimeout(now)];
    const accepts = (each: Connection) => each.route === route && each.accepts(isPipeline, timeoutMs);
    const connection = this.#all.find((each) => each.isPipeline === isPipeline && accepts(each)) ?? this.#all.find(accepts) ?? this.#open(route);
    lease.release();
    connection.leases.add(lease);
    lease.isSent = false;
    [connection.isPipeline, connection.probeTimeoutMs, lease.connection] = [isPipeline, timeoutMs, connection];
    connection.usedAt = this.#usedAt = now;
    this.#checks ??= setInterval(() => this.#check(), CHECK_INTERVAL_MS).unref();
    return connection.client;
  }

  /** The header tells a server that it need not renew the connection. */
  probeHeaders(): Metadata {
    const headers = new Metadata();
    if (this.routes.isBusy(performance.now())) headers.set("annals-balanced", "1");
    return headers;
  }

  /** Makes later calls use new connections. Those in flight continue. */
  retire(): void {
    for (const connection of this.#all) connection.retired = true;
  }

  close(): void {
    this.#closedAt = Math.min(this.#closedAt, performance.now());
    this.retire();
    this.#check();
  }

  #open(route: Route): Connection {
    const connection = new Connection(route, this.open);
    this.#all.push(connection);
    return connection;
  }

  /** Returns the connection that the reads of a route use. */
  #main(route: Route): Connection | undefined {
    const usable = this.#all.filter((each) => each.route === route && !each.retired && !each.probe?.overdueAt);
    return usable.find(({ isPipeline }) => !isPipeline) ?? usable[0];
  }

  #check(): void {
    const [now, wasProbing] = [performance.now(), this.#all.some(({ probe }) => probe)];
    for (const connection of this.#all) this.#update(connection, now);
    this.#updateRoutes(now);
    const closing = this.#all.filter((connection) => this.#shouldClose(connection, now));
    this.#all = this.#all.filter((connection) => !closing.includes(connection));
    for (const connection of closing) connection.close();
    if (now < this.#closedAt && now - this.#usedAt <= IDLE_MS) {
      // A pending probe keeps the program running. Without calls, a pause between probes lets it exit.
      if (wasProbing && now - this.#usedAt > CHECK_INTERVAL_MS) return;
      this.#search(now);
      if (this.routes.isBusy(now)) this.#discover(now);
    } else if (!this.#all.some(({ leases, probe, route }) => leases.size || probe || route.isAdditional)) {
      this.#checks = void clearInterval(this.#checks);
    }
  }

  #update(connection: Connection, now: number): void {
    const { leases, probe } = connection;
    connection.multiplexer.check(now);
    if (leases.size) connection.usedAt = this.#usedAt = now;
    if (!probe) {
      if (leases.size && now >= connection.nextProbeAt) this.#probe(connection, now);
    } else if (!probe.overdueAt && now - probe.sentAt >= connection.probeTimeoutMs) {
      [probe.overdueAt, connection.route.isSilent] = [now, true];
    }
  }

  #updateRoutes(now: number): void {
    this.routes.noteWaiting(now);
    for (const route of this.routes.all) this.#identify(route);
    if (this.#discovery.trial?.isSilent) this.#discovery.endTrial(now);
    this.#discovery.dropRoutes(now);
  }

  #identify(route: Route): void {
    const health = this.#main(route)?.sighting.latest;
    [route.server, route.isUnready] = [health?.server, health?.isUnready ?? false];
  }

  #shouldClose(connection: Connection, now: number): boolean {
    const { route, leases, probe, retired, silentSince, usedAt } = connection;
    // If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
    if (leases.size) return this.#answeredProbeAt >= silentSince || now - this.#closedAt >= CLOSE_GRACE_MS;
    if (retired || (probe && now - probe.sentAt >= CONNECT_TIMEOUT_MS)) return true;
    const isIdle = now - usedAt >= IDLE_MS;
    if (this.routes.all.includes(route)) return isIdle && connection !== this.#main(route);
    return route !== this.#discovery.trial && (isIdle || !route.calls);
  }

  /** Probes every route while calls wait on a silent connection, and otherwise those that were silent or unready. */
  #search(now: number): void {
    const since = Math.min(...this.#all.map(({ silentSince }) => silentSince));
    const [isUrgent, waitedMs] = [since < Infinity, this.#searchedAt - since];
    const backoffMs = waitedMs < 0 ? 0 : Math.min(Math.max(waitedMs, MIN_SEARCH_INTERVAL_MS), CONNECT_TIMEOUT_MS);
    if (now - this.#searchedAt < (isUrgent ? backoffMs : CONNECT_TIMEOUT_MS)) return;
    for (const route of this.routes.all) {
      const main = this.#main(route);
      if (!isUrgent && !route.isSilent && !(route.isUnready && !main?.probe)) continue;
      // Only a response on the main connection makes the route ready again.
      const free = main && !main.probe ? main : this.#all.find((each) => each.route === route && !each.probe && !each.retired);
      this.#probe(free ?? this.#open(route), now);
      this.#searchedAt = now;
    }
  }

  /** Learns where each route leads, and then looks for a server that none reaches. */
  #discover(now: number): void {
    let isIdentifying = false;
    for (const route of this.routes.all) {
      if (route.isSilent || now - (this.#failedAt.get(route) ?? -Infinity) < ROUTE_PROBE_INTERVAL_MS) continue;
      const connection = this.#main(route) ?? this.#open(route);
      if (!connection.probe && now >= connection.identifyAt) this.#probe(connection, now);
      isIdentifying ||= connection.probe !== undefined && !connection.sighting.latest;
    }
    const trial = isIdentifying ? undefined : this.#discovery.startTrial(now);
    if (trial) this.#probe(this.#open(trial), now);
  }

  #probe(connection: Connection, now: number): void {
    let headers: Metadata | undefined;
    const call = connection.client.makeUnaryRequest(HEALTH_CHECK, same, same, PROBE, this.probeHeaders(), (error, body) => {
      [connection.probe, connection.confirmed] = [undefined, !error || isResponse(error)];
      const { route } = connection;
      if (this.#all.includes(connection)) {
        if (connection.confirmed) this.#responded(connection, healthOf(headers, body), now, performance.now());
        else this.#failed(connection, performance.now());
      }
      if (route === this.#discovery.trial) this.#discovery.endTrial(performance.now());
    });
    call.once("metadata", (received: Metadata) => (headers = received));
    connection.probe = { cancel: () => call.cancel(), sentAt: now };
    [connection.nextProbeAt, connection.identifyAt] = [now + PROBE_INTERVAL_MS, now + ROUTE_PROBE_INTERVAL_MS];
  }

  #responded(connection: Connection, health: Health, sentAt: number, now: number): void {
    const { route } = connection;
    // The other connections of a silent route may lead to the same frozen server.
    if (route.isSilent) this.#all = [connection, ...this.#all.filter((each) => each !== connection)];
    [route.isSilent, this.#answeredProbeAt] = [false, Math.max(this.#answeredProbeAt, sentAt)];
    if (connection.sighting.record(health, now)) connection.identifyAt = now;
    this.#discovery.record(health);
    this.#identify(route);
  }

  #failed(connection: Connection, now: number): void {
    const { route } = connection;
    if (connection === this.#main(route)) {
      [route.hasBroken, route.restsUntil, connection.sighting.latest] = [true, now + REST_MS, undefined];
      this.#failedAt.set(route, now);
    }
    connection.retired ||= !connection.leases.size;
  }
}

function healthOf(headers?: Metadata, body?: Buffer): Health {
  const text = (name: string) => headers?.get(name)[0]?.toString();
  const servers = Number(text("annals-servers"));
  return { server: text("annals-server"), servers: servers >= 0 ? servers : undefined, isUnready: body?.equals(NOT_SERVING) ?? false };
}
