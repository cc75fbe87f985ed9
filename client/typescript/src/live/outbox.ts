/** The transactions of a live stream that have no outcome yet. */
import { create, toBinary } from "@bufbuild/protobuf";
import * as decode from "../decode.js";
import * as encode from "../encode.js";
import { AnnalsError, embeddedError, unknownOutcome } from "../errors.js";
import { LiveRequestSchema, type LiveOutcome, type LiveRequest } from "../generated/annals/v1/live_pb.js";
import { MAX_TIMER_MS } from "../retry.js";
import { report, type Report } from "../transactions.js";
import { Edn, type TxData } from "../values.js";
import { sameBytes } from "./basis.js";

const WINDOW_TRANSACTIONS = 256;
/** All transactions in flight are resent in one request, which must stay under the server's size limit. */
const WINDOW_BYTES = 8 << 20;
/** The server ends the whole stream after a larger request. */
const REQUEST_BYTES = 16 << 20;

interface Pending {
  txId: Uint8Array;
  /** An encoded `LiveRequest` with only this transaction. */
  request: Uint8Array;
  /** The text that the position of an error refers to. */
  edn?: string;
  /** Whether a server may have accepted it, even if the current connection is rejected. */
  resent: boolean;
  /** Unset once the caller has a result. */
  caller?: { resolve(report: Report): void; reject(error: unknown): void; timer: ReturnType<typeof setTimeout> };
}

/** Releases transactions in order, as far as the window allows, and settles their promises. */
export class Outbox {
  readonly #waiting = new Set<Pending>();
  #inFlight: Pending[] = [];

  constructor(
    private readonly timeoutMs: number,
    /** Returns the error for a transaction whose time is up. */
    private readonly timeoutError: () => AnnalsError,
    /** Receives each rejection before its caller does. */
    private readonly onRejection: (error: AnnalsError) => void,
  ) {}

  add(data: TxData, txId: Uint8Array): Promise<Report> {
    const message = create(LiveRequestSchema, { transactions: [{ txId, data: encode.transaction(data) }] });
    const edn = data instanceof Edn ? data.text : undefined;
    const pending: Pending = { txId, request: toBinary(LiveRequestSchema, message), edn, resent: false };
    if (pending.request.length > REQUEST_BYTES) {
      const text = `the transaction has ${pending.request.length} bytes, and the maximum is ${REQUEST_BYTES}`;
      throw new AnnalsError("busy", "MESSAGE_TOO_LARGE", text, { hint: "split the transaction" });
    }
    this.#waiting.add(pending);
    return new Promise((resolve, reject) => {
      // One that is in flight keeps its place in the window, because the server still counts it.
      const expire = () => fail(pending, this.timeoutError(), !this.#waiting.delete(pending));
      pending.caller = { resolve, reject, timer: setTimeout(expire, Math.min(this.timeoutMs, MAX_TIMER_MS)) };
    });
  }

  /** Returns the requests that can be sent now. */
  take(): Uint8Array[] {
    const requests = [];
    let bytes = this.#inFlight.reduce((sum, { request }) => sum + request.length, 0);
    for (const pending of this.#waiting) {
      bytes += pending.request.length;
      if (this.#inFlight.length >= WINDOW_TRANSACTIONS || (this.#inFlight.length && bytes > WINDOW_BYTES)) break;
      this.#waiting.delete(pending);
      this.#inFlight.push(pending);
      requests.push(pending.request);
    }
    return requests;
  }

  /** Marks the transactions in flight as sent on an earlier connection. */
  disconnected(): void {
    for (const pending of this.#inFlight.filter(({ resent }) => !resent)) {
      const message = decode.message(LiveRequestSchema, pending.request) as LiveRequest;
      message.transactions[0].resent = pending.resent = true;
      pending.request = toBinary(LiveRequestSchema, message);
    }
  }

  /** Returns the requests to repeat on a new connection. Transactions that have timed out are dropped. */
  resend(): Uint8Array[] {
    this.#inFlight = this.#inFlight.filter(({ caller }) => caller);
    return this.#inFlight.map(({ request }) => request);
  }

  settle({ txId, outcome }: LiveOutcome): void {
    const at = this.#inFlight.findIndex((pending) => sameBytes(pending.txId, txId));
    if (at < 0) return;
    const pending = this.#inFlight[at];
    if (outcome.case === "rejected") {
      const error = embeddedError(outcome.value, { data: pending.edn });
      this.onRejection(error);
      fail(pending, error, false);
    } else {
      const committed = report(outcome.value);
      takeCaller(pending)?.resolve(committed);
    }
    this.#inFlight.splice(at, 1);
  }

  /** Fails all transactions. `refused` means that the server rejected the current connection before it did anything. */
  end(error: unknown, refused: boolean): void {
    for (const pending of this.#inFlight.splice(0)) fail(pending, error, pending.resent || !refused);
    for (const pending of this.#waiting) fail(pending, error, false);
    this.#waiting.clear();
  }
}

function takeCaller(pending: Pending): Pending["caller"] {
  const { caller } = pending;
  clearTimeout(caller?.timer);
  pending.caller = undefined;
  return caller;
}

function fail(pending: Pending, error: unknown, inDoubt: boolean): void {
  if (inDoubt) {
    const id = decode.uuid(pending.txId).text;
    error = unknownOutcome(error, `to learn the outcome, send the same data again with the txId ${id}`, { "tx-id": id });
  }
  takeCaller(pending)?.reject(error);
}
