/** Channels to the peer servers, and the loop that retries calls across them. */
import { isIP } from "node:net";
import type { Readable } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { checkServerIdentity, createSecureContext, type SecureContext } from "node:tls";
import { create, toBinary, type DescMethod } from "@bufbuild/protobuf";
import { Client, Metadata, credentials, status, type ClientDuplexStream, type ServiceError } from "@grpc/grpc-js";
import { Channels } from "./channels.js";
import * as decode from "./decode.js";
import { AnnalsError, unreachable } from "./errors.js";
import type { Settings } from "./profile.js";
import { BACKOFF_FIRST_MS, Failover, isTransient } from "./retry.js";
import { fromStatus } from "./status.js";

/** Options that every call takes. */
export interface CallOptions {
  /** Includes retries, and limits the wait for the next rows rather than the whole result. */
  timeoutMs?: number;
  /** Cancels the call, which then throws the reason of the signal. */
  signal?: AbortSignal;
}

/** An operation whose request is always safe to send again. Its fields may change between responses. */
export interface Call {
  method: DescMethod;
  /** The request, or all of them for a streaming method. */
  requests(): object[];
  /** The message that the position of an error refers to, if that is not the first request. */
  source?(): unknown;
  /** The endpoint of the latest attempt. If set in advance, it is tried first. */
  at?: number;
  done?: boolean;
  /** Whether a retry starts from the beginning, so that responses do not extend the timeout. */
  restarts?: boolean;
  /** Whether a failed attempt may have taken effect. */
  inDoubt?: boolean;
}

export const MESSAGE_BYTES = 64 << 20;
/** An endpoint that failed is skipped for this long, unless all have failed. */
const REST_MS = 5000;
const same = (bytes: Buffer) => bytes;
const CERTIFICATE_CHECK_MS = 1000;
const CHANNEL_OPTIONS = {
  "grpc.max_receive_message_length": MESSAGE_BYTES,
  "grpc.keepalive_time_ms": 5000,
  "grpc.keepalive_timeout_ms": 5000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000,
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
  "grpc.use_local_subchannel_pool": 1,
};

/** The channels to each endpoint, opened on first use and replaced when the certificate files change. */
export class Pool {
  #channels: (Channels | undefined)[] = [];
  #restingUntil: number[] = [];
  #turn = Math.floor(Math.random() * 1000);
  #tls?: { files: Buffer; context: SecureContext };
  #checkAt = 0;
  #closed = false;
  readonly #closeListeners = new Set<() => void>();

  constructor(
    private readonly profile: Settings,
    readonly timeoutMs: number,
    private readonly headers: () => Record<string, string>,
  ) {
    this.#context();
  }

  close(): void {
    this.#closed = true;
    for (const listener of this.#closeListeners) listener();
    this.#closeChannels();
  }

  /** Registers an endless operation that must stop with the client. Returns a function that unregisters it. */
  onClose(listener: () => void): () => void {
    this.#closeListeners.add(listener);
    return () => this.#closeListeners.delete(listener);
  }

  get endpoints(): readonly string[] {
    return this.profile.endpoints;
  }

  /** Returns the endpoint selection of one operation, which starts at `at`. */
  failover(at = this.#nextEndpoint()): Failover {
    return new Failover(this.endpoints.length, at, (failed) => (this.#restingUntil[failed] = Date.now() + REST_MS));
  }

  /** Starts a bidirectional call without a deadline. `signal` only interrupts the wait for the credential. */
  async duplex(at: number, method: DescMethod, signal: AbortSignal): Promise<ClientDuplexStream<Buffer, Buffer>> {
    const metadata = await this.#metadata(Date.now() + this.timeoutMs, signal);
    const path = `/${method.parent.typeName}/${method.name}`;
    return this.#channelsTo(at).stream((channel) => channel.makeBidiStreamRequest(path, same, same, metadata));
  }

  /** Yields responses until the consumer stops or marks the call as done. */
  async *drive<Response>(call: Call, options: CallOptions): AsyncGenerator<Response> {
    const { endpoints } = this.profile;
    const fromNow = () => Date.now() + (options.timeoutMs ?? this.timeoutMs);
    const failover = this.failover(call.at);
    let deadline = fromNow();
    while (!call.done) {
      const at = (call.at = failover.at);
      const { method } = call;
      let progressed = false;
      let error: AnnalsError;
      try {
        for await (const response of this.#send(at, call, deadline, options.signal)) {
          yield decode.message(method.output, response) as Response;
          if (call.done) return;
          // A stream starts with a header, which repeating the call would only repeat.
          const advanced = progressed || method.methodKind !== "server_streaming";
          if (advanced && !call.restarts) [deadline, failover.failures] = [fromNow(), 0];
          progressed = true;
        }
        if (method.methodKind === "unary") continue;
        error = unreachable(endpoints[at], "the stream ended early");
      } catch (failure) {
        options.signal?.throwIfAborted();
        if (!(Object(failure).metadata instanceof Metadata)) throw failure;
        error = fromStatus(failure as ServiceError, call.source?.() ?? call.requests()[0], endpoints[at]);
        if (this.profile.bearer && (failure as ServiceError).code === status.UNAUTHENTICATED) {
          if (!progressed) throw error;
          // The key expired or was revoked during a stream. The next attempt may have a new one.
          call.inDoubt = true;
          continue;
        }
      }
      if (error.code === "DEADLINE_EXCEEDED" && progressed && Date.now() < deadline) continue;
      call.inDoubt ||= mayHaveApplied(error) || (progressed && error.code === "ACCESS_STALE");
      if (!isTransient(error)) throw error;
      const pause = failover.next(error);
      const hopeless = failover.failures >= endpoints.length && ["UNAUTHENTICATED", "BASIS_NOT_REACHED"].includes(error.code);
      if (hopeless || Date.now() + pause + BACKOFF_FIRST_MS >= deadline) throw error;
      await setTimeout(pause, undefined, { signal: options.signal }).catch(() => {});
      options.signal?.throwIfAborted();
      // On a busy machine, the pause can take longer.
      if (Date.now() + BACKOFF_FIRST_MS >= deadline) throw error;
    }
  }

  async *#send(at: number, call: Call, deadline: number, signal?: AbortSignal): AsyncGenerator<Buffer> {
    signal?.throwIfAborted();
    const { input, name, parent, methodKind } = call.method;
    const requests = call.requests().map((request) => Buffer.from(toBinary(input, create(input, request as never))));
    const metadata = await this.#metadata(deadline, signal);
    signal?.throwIfAborted();
    const [channels, path] = [this.#channelsTo(at), `/${parent.typeName}/${name}`];
    let cancel = () => {};
    const abort = () => cancel();
    signal?.addEventListener("abort", abort);
    try {
      if (methodKind === "unary") {
        yield await new Promise<Buffer>((resolve, reject) => {
          const sent = channels.first.makeUnaryRequest(path, same, same, requests[0], metadata, { deadline }, (error, body) =>
            body ? resolve(body) : reject(error),
          );
          cancel = () => sent.cancel();
        });
        cancel = () => {};
        return;
      }
      const stream = channels.stream((channel) => channel.makeBidiStreamRequest(path, same, same, metadata, { deadline }));
      cancel = () => stream.cancel();
      requests.forEach((request) => stream.write(request));
      yield* responses(stream.end());
    } finally {
      signal?.removeEventListener("abort", abort);
      cancel();
    }
  }

  async #metadata(deadline: number, signal?: AbortSignal): Promise<Metadata> {
    const metadata = new Metadata();
    if (this.profile.bearer) metadata.set("authorization", `Bearer ${await this.profile.bearer(deadline, signal)}`);
    for (const [key, value] of Object.entries(this.headers())) metadata.set(key, value);
    return metadata;
  }

  #nextEndpoint(): number {
    const count = this.profile.endpoints.length;
    for (let tried = 0; tried < count; tried++) {
      const at = this.#turn++ % count;
      if (!(this.#restingUntil[at] > Date.now())) return at;
    }
    return Math.floor(Math.random() * count);
  }

  #channelsTo(at: number): Channels {
    if (this.#closed) throw new Error("the client is closed");
    const context = this.#context();
    return (this.#channels[at] ??= new Channels(() => open(this.profile.endpoints[at], context)));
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
      this.#closeChannels();
    } catch (error) {
      if (this.#tls) return this.#tls.context;
      if (error instanceof AnnalsError) throw error;
      throw new AnnalsError("incorrect", "CONFIG", `cannot use ${pems.map(({ name }) => name).join(", ")}: ${error}`);
    }
    return this.#tls.context;
  }

  #closeChannels(): void {
    for (const channel of this.#channels.splice(0)) channel?.close();
  }
}

/** grpc-js would send an IP address as the TLS server name, which Node.js warns about. It is still what is verified. */
function open(endpoint: string, context: SecureContext): Client {
  const host = endpoint.replace(/^\[|\]?:\d+$/g, "");
  const tls = credentials.createFromSecureContext(context, {
    checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
  });
  const serverName = isIP(host) ? { "grpc.ssl_target_name_override": "annals.invalid" } : {};
  // grpc-js would send even a connection to this host through `$https_proxy`.
  const proxy = /^(localhost|127(\.\d+){3}|::1)$/i.test(host) ? { "grpc.enable_http_proxy": 0 } : {};
  return new Client(endpoint, tls, { ...CHANNEL_OPTIONS, ...serverName, ...proxy });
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

function mayHaveApplied({ code, message }: AnnalsError): boolean {
  if (code === "UNREACHABLE") return !/No connection established|Name resolution failed/.test(message);
  return ["UNKNOWN_OUTCOME", "DEADLINE_EXCEEDED", "CANCELLED"].includes(code);
}

/** Returns the response of a unary call. */
export async function run<Response>(pool: Pool, call: Call, options: CallOptions): Promise<Response> {
  for await (const response of pool.drive<Response>(call, options)) return response;
  throw new Error("a call ended without a response");
}
