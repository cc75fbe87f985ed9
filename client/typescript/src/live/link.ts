/** One connection of a live stream. */
import * as decode from "../decode.js";
import { AnnalsError, embeddedError } from "../errors.js";
import { LiveResponseSchema, type LiveResponse } from "../generated/annals/v1/live_pb.js";
import { rejectsStream } from "../outcomes.js";
import type { Connection } from "./carrier.js";

/** An idle server sends an update every 10 seconds. */
export const SILENCE_MS = 30_000;
/** A connection that has been silent for this long has missed a heartbeat. */
const STALE_MS = 15_000;

/** The fields of a response that a link needs. */
export interface Parsed {
  error: Uint8Array;
  advance?: unknown;
}

/** What a link reports to its stream. An exception in any but `failed` fails the link. */
export interface LinkEvents<R extends Parsed> {
  opened(): void;
  /** If set, gets each response before the last of an update as it arrives, and `update` gets only the last. */
  partial?(response: R): void;
  update(responses: R[], advance: NonNullable<R["advance"]>): void;
  failed(error: unknown): void;
}

/** Assembles responses into complete updates, and fails when the server is silent. It reports nothing after its end. */
export class Link<R extends Parsed = LiveResponse> implements Connection {
  /** Set while the connection is open. */
  send?: (request: Uint8Array) => void;
  /** Whether a request may have reached a server that did not reject the connection before its first response. */
  isSent = false;
  /** When the first update arrived. */
  workingSince?: number;
  /** When the latest response arrived, or else when the connection opened or the attempt began. */
  #heardAt = 0;
  /** Whether a part of an update has arrived, and its end has not. */
  #isReceiving = false;
  #hasResponded = false;
  #sentBytes = 0;
  #backlog = () => 0;
  readonly #controller = new AbortController();
  #responses: R[] = [];
  #silence?: ReturnType<typeof setTimeout>;

  constructor(
    private readonly parse: (response: Uint8Array) => R,
    private readonly events: LinkEvents<R>,
  ) {
    this.#heard();
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Whether it has missed a heartbeat, and no transfer on a slow network explains that. */
  get isStale(): boolean {
    return Date.now() - this.#heardAt > STALE_MS && !this.#isReceiving && !this.#backlog();
  }

  opened(send: (request: Uint8Array) => void, backlog = () => 0): void {
    this.#guarded(() => {
      this.#backlog = backlog;
      this.#heard();
      this.send = (request) => {
        this.isSent = true;
        this.#sentBytes += request.length;
        send(request);
      };
      this.events.opened();
    });
  }

  received(bytes: Uint8Array): void {
    this.#guarded(() => {
      this.#heard();
      const response = this.parse(bytes);
      if (response.error.length) {
        const error = embeddedError(response.error); // A status that is not from Annals becomes a fault.
        return this.failed(error, !this.#hasResponded && rejectsStream(error));
      }
      this.#hasResponded = true;
      this.#isReceiving = !response.advance;
      if (!response.advance && this.events.partial) return this.events.partial(response);
      this.#responses.push(response);
      if (!response.advance) return;
      this.workingSince ??= this.#heardAt;
      this.events.update(this.#responses.splice(0), response.advance);
    });
  }

  failed(error: unknown, isUnsent = false): void {
    if (this.signal.aborted) return;
    if (isUnsent) this.isSent = false;
    this.close();
    this.events.failed(error);
  }

  close(): void {
    clearTimeout(this.#silence);
    [this.send, this.#responses] = [undefined, []];
    this.#controller.abort();
  }

  #heard(): void {
    this.#heardAt = Date.now();
    this.#watch();
  }

  /** A backlog that shrinks is a sign of life too, because heartbeats can be late on a saturated network. */
  #watch(): void {
    const before = this.#sentBytes - this.#backlog();
    clearTimeout(this.#silence);
    this.#silence = setTimeout(() => {
      const backlog = this.#backlog();
      if (backlog > 0 && this.#sentBytes - backlog > before) this.#watch();
      else this.failed(broken(`the server was silent for ${SILENCE_MS / 1000} s`));
    }, SILENCE_MS);
  }

  #guarded(step: () => void): void {
    try {
      if (!this.signal.aborted) step();
    } catch (error) {
      this.failed(error);
    }
  }
}

export function parseResponse(bytes: Uint8Array): LiveResponse {
  return decode.message(LiveResponseSchema, bytes) as LiveResponse;
}

/** Returns the error for a connection that the client gives up. */
export function broken(message: string): AnnalsError {
  return new AnnalsError("unavailable", "UNREACHABLE", message, { hint: "check the network and the server" });
}
