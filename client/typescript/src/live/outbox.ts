/** The transactions of a live stream that have no outcome yet. */
import { create, toBinary } from "@bufbuild/protobuf";
import * as decode from "../decode.js";
import * as encode from "../encode.js";
import { AnnalsError, embeddedError } from "../errors.js";
import { LiveRequestSchema, type LiveOutcome, type LiveRequest } from "../generated/annals/v1/live_pb.js";
import type { UnknownIds } from "../outcomes.js";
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
  /** Whether an earlier connection or call may have sent it. Only an outcome decides then. */
  resent: boolean;
  /** Whether it waits for earlier reads. */
  isHeld: boolean;
  /** Unset once the caller has a result. */
  caller?: { resolve(report: Report): void; reject(error: unknown): void; timer: ReturnType<typeof setTimeout> };
}

/** Releases transactions in order, as far as the window allows, and settles their promises. */
export class Outbox {
  readonly #waiting = new Set<Pending>();
  #inFlight: Pending[] = [];

  constructor(
    private readonly timeoutMs: number,
    private readonly unknownIds: UnknownIds,
    /** Returns the error for a transaction whose time is up. */
    private readonly timeoutError: () => AnnalsError,
    /** Receives each rejection before its caller does. */
    private readonly onRejection: (error: AnnalsError) => void,
  ) {}

  /** Whether a new connection repeats a transaction that an earlier one may have committed. */
  get isInDoubt(): boolean {
    return this.#inFlight.some(({ resent, caller }) => resent && caller);
  }

  /** Neither the transaction nor a later one is sent before `after` has resolved. */
  add(data: TxData, txId: Uint8Array, after?: Promise<unknown>): Promise<Report> {
    const resent = this.unknownIds.has(txId);
    const message = create(LiveRequestSchema, { transactions: [{ txId, data: encode.transaction(data), resent }] });
    const edn = data instanceof Edn ? data.text : undefined;
    const pending: Pending = { txId, request: toBinary(LiveRequestSchema, message), edn, resent, isHeld: after !== undefined };
    if (pending.request.length > REQUEST_BYTES) {
      const text = `the transaction has ${pending.request.length} bytes, and the maximum is ${REQUEST_BYTES}`;
      throw new AnnalsError("busy", "MESSAGE_TOO_LARGE", text, { hint: "split the transaction" });
    }
    this.#waiting.add(pending);
    void after?.then(() => (pending.isHeld = false));
    return new Promise((resolve, reject) => {
      // One that is in flight keeps its place in the window, because the server still counts it.
      const expire = () => this.#fail(pending, this.timeoutError(), !this.#waiting.delete(pending) || pending.resent);
      pending.caller = { resolve, reject, timer: setTimeout(expire, Math.min(this.timeoutMs, MAX_TIMER_MS)) };
    });
  }

  /** Returns the requests that can be sent now. */
  take(): Uint8Array[] {
    const requests = [];
    let bytes = this.#inFlight.reduce((sum, { request }) => sum + request.length, 0);
    for (const pending of this.#waiting) {
      if (pending.isHeld) break;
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
      this.#fail(pending, error, false);
    } else {
      const committed = report(outcome.value);
      takeCaller(pending)?.resolve(committed);
    }
    this.#inFlight.splice(at, 1);
  }

  /** Fails all transactions, after `disconnected` if those in flight may have been sent. */
  end(error: unknown): void {
    for (const pending of [...this.#inFlight.splice(0), ...this.#waiting]) this.#fail(pending, error, pending.resent);
    this.#waiting.clear();
  }

  /** Returns the error for a transaction that cannot be added. An earlier call may have sent its id. */
  unsentError(error: unknown, txId: Uint8Array): unknown {
    return this.unknownIds.has(txId) ? this.unknownIds.decide(error, txId) : error;
  }

  #fail(pending: Pending, error: unknown, inDoubt: boolean): void {
    takeCaller(pending)?.reject(inDoubt ? this.unknownIds.decide(error, pending.txId) : error);
  }
}

function takeCaller(pending: Pending): Pending["caller"] {
  const { caller } = pending;
  clearTimeout(caller?.timer);
  pending.caller = undefined;
  return caller;
}
