/** The loop that retries the calls of a client across its routes. */
import type { Readable } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { createSecureContext, type SecureContext } from "node:tls";
import { create, toBinary, type DescMethod } from "@bufbuild/protobuf";
import { Metadata, status, type Client, type ClientDuplexStream, type ServiceError } from "@grpc/grpc-js";
import { openChannel } from "./channel.js";
import { Connections, HEALTH_CHECK, Lease, PROBE, SILENT, isResponse, same } from "./connections.js";
import * as decode from "./decode.js";
import { AnnalsError, unreachable } from "./errors.js";
import { Itinerary } from "./itinerary.js";
import { ShortReads } from "./multiplex.js";
import { isFinal, isUnanswered } from "./outcomes.js";
import type { Settings } from "./profile.js";
import { BACKOFF_FIRST_MS, asksToReconnect, isTransient } from "./retry.js";
import { Routes, type Purpose, type Route } from "./routes.js";
import { foundNoConnection, fromStatus, isFromAnnals } from "./status.js";

/** Options that every call takes. */
export interface CallOptions {
  /** Includes retries, and limits the wait for the next rows rather than the whole result. */
  timeoutMs?: number;
  /** Cancels the call. It then throws the reason of the signal, or `UNKNOWN_OUTCOME` if a write may have been committed. */
  signal?: AbortSignal;
}

/** An operation whose request is always safe to send again. Its fields may change between responses. */
export interface Call extends Purpose {
  method: DescMethod;
  /** The request, or all of them for a streaming method. */
  requests(): object[];
  /** The message that the position of an error refers to, if that is not the first request. */
  source?(): unknown;
  /** The route of the latest attempt. If set in advance, it is tried first. */
  route?: Route;
  done?: boolean;
  /** A unary method that can replace a streaming one. */
  fallback?: DescMethod;
  /** The query or pattern of a unary read. If its latest run was short, the first attempt may be multiplexed. */
  text?: string;
  /** Whether a retry starts from the beginning, so that responses do not extend the timeout. */
  restarts?: boolean;
  /** Whether an attempt was unanswered, so that it may take effect. */
  inDoubt?: boolean;
  /** Receives the error of each attempt. */
  onError?(error: AnnalsError): void;
}

const CERTIFICATE_CHECK_MS = 1000;
/** A result stream holds one of the server's 256 workers while it is not read. Further results are fetched in chunks. */
const MAX_RESULT_STREAMS = 128;
const READ_TIMEOUT_HINT =
  'increase the timeout; if the transactors have no majority, the read level "session" reads possibly stale data';

/** The routes and their connections, which are opened on first use and replaced when the certificates change. */
export class Pool {
  readonly routes: Routes;
  readonly #connections: Connections;
  readonly #resultStreams = new Set<Lease>();
  readonly #shortReads = new ShortReads();
  readonly #multiplexes: boolean;
  #tls?: { files: Buffer; context: SecureContext };
  #checkAt = 0;
  #closed = false;
  readonly #closeListeners = new Set<() => void>();

  constructor(
    private readonly profile: Settings,
    readonly timeoutMs: number,
    private readonly headers: () => Record<string, string>,
    { multiplex = true, routeByDatabase = false } = {},
  ) {
    [this.routes, this.#multiplexes] = [new Routes(profile.endpoints, routeByDatabase), multiplex];
    this.#connections = new Connections(this.routes, (address, signal) => openChannel(address, this.#context(), signal));
    this.#context();
  }

  close(): void {
    this.#closed = true;
    for (const listener of this.#closeListeners) listener();
    this.#connections.close();
  }

  /** Registers an endless operation that must stop with the client. Returns a function that unregisters it. */
  onClose(listener: () => void): () => void {
    this.#closeListeners.add(listener);
    return () => this.#closeListeners.delete(listener);
  }

  /** Starts a bidirectional call without a deadline. `signal` only interrupts the wait for the credential. */
  async duplex(route: Route, method: DescMethod, lease: Lease, signal: AbortSignal): Promise<ClientDuplexStream<Buffer, Buffer>> {
    const metadata = metadataOf(await this.#headers(Date.now() + this.timeoutMs, signal));
    signal.throwIfAborted();
    const stream = this.#acquire(route, lease).makeBidiStreamRequest(pathOf(method), same, same, metadata);
    return lease.track(stream);
  }

  /** Yields responses until the consumer stops or marks the call as done. */
  async *drive<Response>(call: Call, options: CallOptions): AsyncGenerator<Response> {
    const fromNow = () => Date.now() + (options.timeoutMs ?? this.timeoutMs);
    const lease = new Lease(call.method.methodKind === "bidi_streaming");
    const itinerary = new Itinerary(this.routes, call, lease);
    let deadline = fromNow();
    try {
      while (!call.done) {
        const route = (call.route = itinerary.enter(performance.now(), call.route));
        if (call.fallback && this.#resultStreams.size >= MAX_RESULT_STREAMS) call.method = call.fallback;
        const { method, text } = call;
        let progressed = false;
        let error: AnnalsError;
        try {
          for await (const response of this.#send(route, call, lease, deadline, options.signal)) {
            itinerary.responded(lease.sentAt, performance.now());
            const message = decode.message(method.output, response) as Response & object;
            if (text !== undefined && this.#multiplexes) this.#shortReads.record(text, message, response.length);
            yield message;
            if (call.done) return;
            // A stream starts with a header, which repeating the call would only repeat.
            if ((progressed || method.methodKind !== "server_streaming") && !call.restarts) {
              deadline = fromNow();
              itinerary.reset();
            }
            progressed = true;
          }
          if (method.methodKind === "unary") continue;
          [error, call.inDoubt] = [unreachable(route.endpoint.address, "the stream ended early"), true];
        } catch (failure) {
          if (options.signal?.aborted || !isStatus(failure)) {
            call.inDoubt ||= lease.isSent;
            throw options.signal?.aborted ? options.signal.reason : failure;
          }
          error = this.#errorOf(failure, call, lease, route.endpoint.address);
          call.onError?.(error);
          if (isFinal(error)) throw error;
          const attempt = { isFromAnnals: isFromAnnals(failure), isStream: method.methodKind !== "unary", progressed };
          call.inDoubt ||= lease.isSent && (progressed || !foundNoConnection(failure)) && isUnanswered(error, attempt);
          if (this.profile.bearer && failure.code === status.UNAUTHENTICATED) {
            if (!progressed) throw error;
            // The key expired or was revoked during a stream. The next attempt may have a new one.
            continue;
          }
        }
        if (error.code === "DEADLINE_EXCEEDED" && progressed && Date.now() < deadline) continue;
        await this.#pauseAfter(error, itinerary, deadline, options.signal);
      }
    } finally {
      itinerary.leave();
    }
  }

  /** Waits until the next attempt, or throws if there is none. */
  async #pauseAfter(error: AnnalsError, itinerary: Itinerary, deadline: number, signal?: AbortSignal): Promise<void> {
    if (!isTransient(error) || this.#closed) throw error;
    const pause = itinerary.next(error);
    // Another server may accept the certificate or have the t of `asOf`, but waiting does not help.
    const isAhead = error.code === "BASIS_NOT_REACHED" && "as-of" in error.details;
    const isLasting = (error.code === "UNAUTHENTICATED" || isAhead) && !asksToReconnect(error);
    if ((isLasting && itinerary.hasTriedAll) || Date.now() + pause + BACKOFF_FIRST_MS >= deadline) throw error;
    await setTimeout(pause, undefined, { signal }).catch(() => {});
    signal?.throwIfAborted();
    // On a busy machine, the pause can take longer.
    if (Date.now() + BACKOFF_FIRST_MS >= deadline) throw error;
  }

  async *#send(route: Route, call: Call, lease: Lease, deadline: number, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    lease.isSent = false;
    signal?.throwIfAborted();
    // A shared stream would hold all reads on one server of a balancer.
    const isShort = call.text !== undefined && this.#shortReads.has(call.text) && performance.now() >= route.endpoint.balancesUntil;
    call.text = undefined;
    const { input, methodKind } = call.method;
    const requests = call.requests().map((request) => Buffer.from(toBinary(input, create(input, request as never))));
    const headers = await this.#headers(deadline, signal);
    signal?.throwIfAborted();
    const [channel, path] = [this.#acquire(route, lease), pathOf(call.method)];
    const cancel = () => lease.sent?.cancel();
    signal?.addEventListener("abort", cancel);
    try {
      if (call.fallback && methodKind !== "unary") this.#resultStreams.add(lease);
      // gRPC does not report whether a call that timed out was ever sent, so a new connection is probed first.
      if (!lease.isConfirmed) {
        await unary(channel, lease, HEALTH_CHECK, PROBE, this.#connections.probeHeaders(), deadline).catch((failure: ServiceError) => {
          if (!isResponse(failure) || isFromAnnals(failure)) throw failure;
        });
        signal?.throwIfAborted();
      }
      lease.markSent();
      if (methodKind === "unary") {
        const shared = isShort ? lease.connection?.multiplexer.start(path, requests[0], headers, deadline) : undefined;
        lease.sent = shared;
        let response = shared && (await shared.response);
        if (!response) {
          signal?.throwIfAborted();
          response = await unary(channel, lease, path, requests[0], metadataOf(headers), deadline);
        }
        lease.release();
        yield response;
        return;
      }
      const stream = lease.track(channel.makeBidiStreamRequest(path, same, same, metadataOf(headers), { deadline }));
      stream.once("status", () => this.#resultStreams.delete(lease));
      requests.forEach((request) => stream.write(request));
      yield* responses(stream.end());
    } finally {
      signal?.removeEventListener("abort", cancel);
      cancel();
      lease.release();
      this.#resultStreams.delete(lease);
    }
  }

  #errorOf(failure: ServiceError, call: Call, lease: Lease, endpoint: string): AnnalsError {
    if (lease.abandoned && this.#closed) return new AnnalsError("interrupted", "CANCELLED", "the client is closed");
    if (lease.abandoned) return unreachable(endpoint, SILENT);
    if (!lease.isSent && failure.code === status.DEADLINE_EXCEEDED) return unreachable(endpoint, "timed out while connecting");
    if (failure.code === status.UNAVAILABLE && !isFromAnnals(failure)) lease.markBroken();
    const error = fromStatus(failure, call.source?.() ?? call.requests()[0], endpoint);
    if (error.code !== "DEADLINE_EXCEEDED" || call.database === undefined || error.hint) return error;
    return new AnnalsError(error.kind, error.code, error.message, { hint: READ_TIMEOUT_HINT, details: error.details });
  }

  async #headers(deadline: number, signal?: AbortSignal): Promise<Record<string, string>> {
    if (!this.profile.bearer) return this.headers();
    return { authorization: `Bearer ${await this.profile.bearer(deadline, signal)}`, ...this.headers() };
  }

  #acquire(route: Route, lease: Lease): Client {
    if (this.#closed) throw new Error("the client is closed");
    this.#context();
    return this.#connections.acquire(route, lease);
  }

  /** A half-written renewal is ignored until the next check. */
  #context(): SecureContext {
    if (this.#tls && Date.now() < this.#checkAt) return this.#tls.context;
    this.#checkAt = Date.now() + CERTIFICATE_CHECK_MS;
    const pems = [this.profile.ca, this.profile.key, this.profile.cert].filter((pem) => pem !== undefined);
    try {
      const contents = pems.map((pem) => pem.read());
      const [[ca, key, cert], files] = [contents, Buffer.concat(contents)];
      if (this.#tls?.files.equals(files)) return this.#tls.context;
      // Node.js would accept any text, and then trust no server.
      if (!ca.includes("CERTIFICATE-----")) throw new Error("ca contains no PEM certificate");
      this.#tls = { files, context: createSecureContext({ ca, key, cert }) };
      this.#connections.retire();
    } catch (error) {
      if (this.#tls) return this.#tls.context;
      if (error instanceof AnnalsError) throw error;
      throw new AnnalsError("incorrect", "CONFIG", `cannot use ${pems.map(({ name }) => name).join(", ")}: ${error}`);
    }
    return this.#tls.context;
  }
}

function pathOf({ parent, name }: DescMethod): string {
  return `/${parent.typeName}/${name}`;
}

function metadataOf(headers: Record<string, string>): Metadata {
  const metadata = new Metadata();
  for (const [key, value] of Object.entries(headers)) metadata.set(key, value);
  return metadata;
}

function unary(channel: Client, lease: Lease, path: string, request: Buffer, metadata: Metadata, deadline: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    lease.sent = channel.makeUnaryRequest(path, same, same, request, metadata, { deadline }, (error, body) =>
      body ? resolve(body) : reject(error),
    );
  });
}

/** Iterating a failed stream directly would drop the responses that arrived before the failure. */
async function* responses(stream: Readable): AsyncGenerator<Buffer> {
  let failure: Error | undefined;
  let finished = false;
  let wake = () => {};
  stream.on("error", (error) => (failure = error));
  stream.on("readable", () => wake());
  stream.on("status", () => {
    finished = true;
    wake();
  });
  for (;;) {
    const response: Buffer | null = stream.read();
    if (response) yield response;
    else if (failure) throw failure;
    else if (finished) return;
    else await new Promise<void>((resolve) => (wake = resolve));
  }
}

function isStatus(failure: unknown): failure is ServiceError {
  return Object(failure).metadata instanceof Metadata;
}

/** Returns the response of a unary call. */
export async function run<Response>(pool: Pool, call: Call, options: CallOptions): Promise<Response> {
  for await (const response of pool.drive<Response>(call, options)) return response;
  throw new Error("a call ended without a response");
}
