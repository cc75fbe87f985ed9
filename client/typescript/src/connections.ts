/**
 * The connections to the peer servers, and the probes that find silent ones. docs/design/client-failover.md describes
 * the rules, which all client libraries share.
 */
import type { EventEmitter } from "node:events";
import { status, type Client, type ServiceError } from "@grpc/grpc-js";
import { Multiplexer } from "./multiplex.js";

/** gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. Probes need room. */
const MAX_CALLS = 96;
const CHECK_INTERVAL_MS = 100;
const PROBE_INTERVAL_MS = 1000;
const PROBE_TIMEOUT_MS = 1000;
const MAX_PROBE_TIMEOUT_MS = 64_000;
const MIN_SEARCH_INTERVAL_MS = 250;
const CONNECT_TIMEOUT_MS = 5000;
/** Additional connections are closed, and the checks stop, after this long without a call. */
const IDLE_MS = 30_000;
/** How long the calls in flight may continue after `close`. */
const CLOSE_GRACE_MS = 1000;
export const HEALTH_CHECK = "/grpc.health.v1.Health/Check";
/** The request of a health check. */
export const PROBE = Buffer.alloc(0);
/** The reason in the error of an abandoned attempt. */
export const SILENT = "the connection is silent";

/** Passes an encoded message through gRPC. */
export const same = (bytes: Buffer) => bytes;

/** Whether a failed probe shows that the other side is alive. A proxy may not route the method. */
export function isResponse({ code }: ServiceError): boolean {
  return code !== status.UNAVAILABLE && code !== status.CANCELLED && code !== status.DEADLINE_EXCEEDED;
}

/** Opens a channel to endpoint number `at`, whose sockets are destroyed when `signal` aborts. */
export type Open = (at: number, signal: AbortSignal) => Client;

/** The share of one call in the connection of its current attempt. */
export class Lease {
  connection?: Connection;
  /** The gRPC call of the attempt. */
  sent?: { cancel(): void };
  /** Whether the request of the attempt may have reached a server. */
  isSent = false;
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
    this.isSent = true;
    if (this.connection) this.connection.confirmed = true;
  }

  markBroken(): void {
    if (this.connection) this.connection.confirmed = false;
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

/** A gRPC channel to endpoint number `at`. All its calls agree in `isPipeline` and `probeTimeoutMs`. */
class Connection {
  readonly client: Client;
  readonly multiplexer: Multiplexer;
  readonly leases = new Set<Lease>();
  readonly #sockets = new AbortController();
  isPipeline = false;
  probeTimeoutMs = PROBE_TIMEOUT_MS;
  usedAt = performance.now();
  nextProbeAt = this.usedAt + PROBE_INTERVAL_MS / 2;
  /** The pending probe, with the time at which it exceeded its timeout. */
  probe?: { cancel(): void; sentAt: number; overdueAt?: number };
  confirmed = false;
  /** Whether it takes no more calls. */
  retired = false;
  abandoned = false;

  constructor(
    readonly at: number,
    open: Open,
  ) {
    this.client = open(at, this.#sockets.signal);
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

/** Opens as many connections as the calls need, and closes those that are silent while another one responds. */
export class Connections {
  /** The one that has responded last comes first. */
  #all: Connection[] = [];
  readonly #silent: boolean[];
  #checks?: ReturnType<typeof setInterval>;
  #usedAt = 0;
  #respondedAt = 0;
  #searchedAt = -Infinity;
  #closedAt = Infinity;

  constructor(
    endpoints: number,
    private readonly open: Open,
  ) {
    this.#silent = Array<boolean>(endpoints).fill(false);
  }

  /** Whether endpoint number `at` has not responded since one of its probes became overdue. */
  isSilent(at: number): boolean {
    return this.#silent[at];
  }

  /** Gives `lease` a connection to endpoint number `at`. */
  acquire(at: number, lease: Lease): Client {
    const now = performance.now();
    const [{ isPipeline }, timeoutMs] = [lease, lease.nextProbeTimeout(now)];
    const connection = this.#all.find((each) => each.at === at && each.accepts(isPipeline, timeoutMs)) ?? this.#open(at);
    lease.release();
    connection.leases.add(lease);
    lease.isSent = false;
    [connection.isPipeline, connection.probeTimeoutMs, lease.connection] = [isPipeline, timeoutMs, connection];
    connection.usedAt = this.#usedAt = now;
    this.#checks ??= setInterval(() => this.#check(), CHECK_INTERVAL_MS).unref();
    return connection.client;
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

  #open(at: number): Connection {
    const connection = new Connection(at, this.open);
    this.#all.push(connection);
    return connection;
  }

  #check(): void {
    const now = performance.now();
    for (const connection of this.#all) this.#update(connection, now);
    const closing = this.#all.filter((connection) => this.#shouldClose(connection, now));
    this.#all = this.#all.filter((connection) => !closing.includes(connection));
    for (const connection of closing) connection.close();
    if (now < this.#closedAt && now - this.#usedAt <= IDLE_MS) this.#search(now);
    else if (!this.#all.some(({ leases, probe }) => leases.size || probe)) this.#checks = void clearInterval(this.#checks);
  }

  #update(connection: Connection, now: number): void {
    const { leases, probe } = connection;
    connection.multiplexer.check(now);
    if (leases.size) connection.usedAt = this.#usedAt = now;
    if (!probe) {
      if (leases.size && now >= connection.nextProbeAt) this.#probe(connection, now);
    } else if (!probe.overdueAt && now - probe.sentAt >= connection.probeTimeoutMs) {
      [probe.overdueAt, this.#silent[connection.at]] = [now, true];
    }
  }

  #shouldClose(connection: Connection, now: number): boolean {
    const { at, leases, probe, retired, silentSince, usedAt } = connection;
    // If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
    if (leases.size) return this.#respondedAt > silentSince || now - this.#closedAt >= CLOSE_GRACE_MS;
    if (retired || (probe && now - probe.sentAt >= CONNECT_TIMEOUT_MS)) return true;
    return now - usedAt >= IDLE_MS && connection !== this.#all.find((each) => each.at === at);
  }

  /** Probes every endpoint while calls wait on a silent connection, and otherwise those that were silent. */
  #search(now: number): void {
    const since = Math.min(...this.#all.map(({ silentSince }) => silentSince));
    const [isUrgent, waitedMs] = [since < Infinity, this.#searchedAt - since];
    const backoffMs = waitedMs < 0 ? 0 : Math.min(Math.max(waitedMs, MIN_SEARCH_INTERVAL_MS), CONNECT_TIMEOUT_MS);
    if (now - this.#searchedAt < (isUrgent ? backoffMs : CONNECT_TIMEOUT_MS)) return;
    for (const [at, isSilent] of this.#silent.entries()) {
      if (!isUrgent && !isSilent) continue;
      this.#probe(this.#all.find((each) => each.at === at && !each.probe && !each.retired) ?? this.#open(at), now);
      this.#searchedAt = now;
    }
  }

  #probe(connection: Connection, now: number): void {
    const call = connection.client.makeUnaryRequest(HEALTH_CHECK, same, same, PROBE, (error) => {
      [connection.probe, connection.confirmed] = [undefined, !error || isResponse(error)];
      if (!connection.confirmed) {
        connection.retired ||= !connection.leases.size;
      } else if (this.#all.includes(connection)) {
        [this.#silent[connection.at], this.#respondedAt] = [false, performance.now()];
        this.#all = [connection, ...this.#all.filter((each) => each !== connection)];
      }
    });
    [connection.probe, connection.nextProbeAt] = [{ cancel: () => call.cancel(), sentAt: now }, now + PROBE_INTERVAL_MS];
  }
}
