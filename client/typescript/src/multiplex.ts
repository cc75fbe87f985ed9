/**
 * Sends the short reads of a busy connection on one `Multiplex` stream, which saves an HTTP/2 request for each. A read
 * can be repeated, so one that the stream cannot finish is sent separately. Each still holds a lease of the connection.
 */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Metadata, status, type Client, type ClientDuplexStream } from "@grpc/grpc-js";
import * as pb from "./generated/annals/v1/multiplex_pb.js";
import type { ReadChunkResponse } from "./generated/annals/v1/query_pb.js";
import { MAX_TIMER_MS } from "./retry.js";
import { STATUS_DETAILS } from "./status.js";

const MULTIPLEX = "/annals.v1.MultiplexService/Multiplex";
/** This many short reads between two checks open a stream. */
const BUSY_READS = 16;
/** A stream takes reads for this long, so that load stays balanced. */
const LIFETIME_MS = 2000;
/** The wait after a server or a proxy has not accepted a stream. */
const REJECTED_PAUSE_MS = 10_000;
/** The 96 calls of a connection then fit into one message, which may have 256 KiB. */
const MAX_REQUEST_BYTES = 2048;
const MAX_TRACEPARENT_LENGTH = 100;
const MAX_RESPONSE_BYTES = 64 << 10;
/** A query that takes the server longer is worth balancing separately. */
const MAX_ELAPSED_US = 2000n;
const MAX_SHORT_READS = 1024;

/** The queries and pull patterns whose latest run was short. */
export class ShortReads {
  readonly #texts = new Set<string>();

  has(text: string): boolean {
    return this.#texts.has(text);
  }

  /** Records the first response of a run, and its size. */
  record(text: string, response: object, bytes: number): void {
    const { header, trailer } = response as Partial<ReadChunkResponse>;
    const isFast = !header || (trailer !== undefined && trailer.elapsedUs <= MAX_ELAPSED_US);
    if (!isFast || bytes > MAX_RESPONSE_BYTES || text.length > MAX_REQUEST_BYTES) return void this.#texts.delete(text);
    if (this.#texts.size >= MAX_SHORT_READS) this.#texts.clear();
    this.#texts.add(text);
  }
}

/** A read on a stream. */
export interface MultiplexedRead {
  /** Rejects like a gRPC call. It is `undefined` if the read must be sent separately. */
  response: Promise<Uint8Array | undefined>;
  cancel(): void;
}

/** Decides when the reads of a connection share a stream. No read waits for one to open. */
export class Multiplexer {
  #stream?: SharedStream;
  /** Since the last check. */
  #reads = 0;
  #pausedUntil = 0;

  constructor(private readonly client: Client) {}

  /** Starts a read, unless it must be sent separately. */
  start(path: string, request: Uint8Array, headers: Record<string, string>, deadline: number): MultiplexedRead | undefined {
    const { authorization, traceparent = "", ...others } = headers;
    if (request.length > MAX_REQUEST_BYTES || traceparent.length > MAX_TRACEPARENT_LENGTH || Object.keys(others).length) return;
    if (++this.#reads >= BUSY_READS && !this.#stream && performance.now() >= this.#pausedUntil) {
      this.#stream = new SharedStream(this.client, authorization);
    }
    const [stream, timeoutMs] = [this.#stream, Math.ceil(deadline - Date.now())];
    if (!stream?.isConfirmed || stream.isRetired || stream.authorization !== authorization || !(timeoutMs > 0)) return;
    return stream.start(path, request, traceparent, timeoutMs > MAX_TIMER_MS ? 0 : timeoutMs);
  }

  /** Retires a stream that is old or unused. An open one would keep the program running. */
  check(now: number): void {
    const stream = this.#stream;
    if (stream && (stream.isRetired || !this.#reads || now - stream.openedAt >= LIFETIME_MS)) {
      if (!stream.isConfirmed && this.#reads) this.#pausedUntil = now + REJECTED_PAUSE_MS;
      stream.retire();
      this.#stream = undefined;
    }
    this.#reads = 0;
  }
}

interface Waiter {
  resolve(response?: Uint8Array): void;
  reject(failure: Error): void;
  timer?: ReturnType<typeof setTimeout>;
}

/** One `Multiplex` call. It takes reads from the server's first response until it is retired. */
class SharedStream {
  readonly openedAt = performance.now();
  isConfirmed = false;
  isRetired = false;
  readonly #call: ClientDuplexStream<pb.MultiplexRequest, pb.MultiplexResponse>;
  readonly #waiting = new Map<bigint, Waiter>();
  #unsent?: pb.MultiplexRequest;
  #number = 0n;
  #isFinished = false;

  constructor(
    client: Client,
    readonly authorization?: string,
  ) {
    const metadata = new Metadata();
    if (authorization) metadata.set("authorization", authorization);
    const serialize = (request: pb.MultiplexRequest) => Buffer.from(toBinary(pb.MultiplexRequestSchema, request));
    this.#call = client.makeBidiStreamRequest(MULTIPLEX, serialize, (bytes) => fromBinary(pb.MultiplexResponseSchema, bytes), metadata);
    this.#call.on("data", ({ outcomes }: pb.MultiplexResponse) => {
      this.isConfirmed = true;
      for (const outcome of outcomes) this.#deliver(outcome);
    });
    this.#call.on("error", () => {}); // The separate calls report the cause.
    this.#call.on("status", () => {
      this.isRetired = this.#isFinished = true;
      for (const number of this.#waiting.keys()) this.#remove(number)?.resolve();
    });
  }

  /** A `timeoutMs` of 0 is no limit. */
  start(method: string, request: Uint8Array, traceparent: string, timeoutMs: number): MultiplexedRead {
    const number = ++this.#number;
    this.#nextRequest().calls.push({ $typeName: "annals.v1.MultiplexedCall", number, method, request, timeoutMs, traceparent });
    const response = new Promise<Uint8Array | undefined>((resolve, reject) => {
      const expire = () => this.#cancel(number, status.DEADLINE_EXCEEDED, "Deadline exceeded");
      this.#waiting.set(number, { resolve, reject, timer: timeoutMs ? setTimeout(expire, timeoutMs) : undefined });
    });
    return { response, cancel: () => this.#cancel(number, status.CANCELLED, "Cancelled on client") };
  }

  /** Ends the stream after its last outcome. */
  retire(): void {
    this.isRetired = true;
    if (this.#isFinished || this.#waiting.size || this.#unsent) return;
    this.#isFinished = true;
    this.#call.end();
    setTimeout(() => this.#call.cancel(), LIFETIME_MS).unref(); // in case the server does not end it
  }

  #deliver({ number, responses, status: encoded }: pb.MultiplexedOutcome): void {
    const waiter = this.#remove(number);
    if (encoded.length) {
      const code = codeOf(encoded);
      // A balancer may know a better server.
      this.isRetired ||= code === status.UNAVAILABLE || code === status.RESOURCE_EXHAUSTED;
      waiter?.reject(failure(code, "the call failed", encoded));
    } else {
      waiter?.resolve(responses[0]); // There is none if the read was declined or too large.
    }
    if (this.isRetired) this.retire();
  }

  #cancel(number: bigint, code: status, details: string): void {
    const waiter = this.#remove(number);
    if (!waiter) return;
    this.#nextRequest().cancelled.push(number);
    waiter.reject(failure(code, details));
  }

  #remove(number: bigint): Waiter | undefined {
    const waiter = this.#waiting.get(number);
    this.#waiting.delete(number);
    clearTimeout(waiter?.timer);
    return waiter;
  }

  /** Returns the message that is sent once the pending promise callbacks have added their reads. */
  #nextRequest(): pb.MultiplexRequest {
    if (this.#unsent) return this.#unsent;
    const request = (this.#unsent = create(pb.MultiplexRequestSchema));
    process.nextTick(() => {
      this.#unsent = undefined;
      // Reads that are cancelled already are not sent, so they cannot make the message too large.
      request.calls = request.calls.filter(({ number }) => this.#waiting.has(number));
      if (!this.#isFinished) this.#call.write(request);
      if (this.isRetired) this.retire();
    });
    return request;
  }
}

/** Returns the code of a failure's google.rpc.Status, which is its first field. */
function codeOf(encoded: Uint8Array): status {
  return encoded[0] === 0x08 ? encoded[1] : status.UNKNOWN;
}

/** Returns the error that a separate gRPC call would have. */
function failure(code: status, details: string, encoded?: Uint8Array): Error {
  const metadata = new Metadata();
  if (encoded) metadata.set(STATUS_DETAILS, Buffer.from(encoded));
  return Object.assign(new Error(details), { code, details, metadata });
}
