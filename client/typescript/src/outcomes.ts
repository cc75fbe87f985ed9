/** Decides whether the error of a write is a rejection. The rule is in docs/contract.md, under "Unknown outcomes". */
import * as decode from "./decode.js";
import { AnnalsError, unknownOutcome } from "./errors.js";

const MAX_UNKNOWN_IDS = 1024;

/** @internal How an attempt that may have been sent has failed. */
export interface FailedAttempt {
  /** Whether the error comes from a server, and not from gRPC or a proxy. */
  isFromAnnals: boolean;
  isStream: boolean;
  /** Whether a response preceded the error. */
  progressed: boolean;
}

/** @internal Whether an attempt can take effect although it has ended with this error. */
export function isUnanswered({ kind, code, details }: AnnalsError, attempt: FailedAttempt): boolean {
  if (!attempt.isFromAnnals || code === "UNKNOWN_OUTCOME" || code === "DEADLINE_EXCEEDED") return true;
  if (code === "CANCELLED") return !("cancelled-by" in details);
  // A server can end a stream regardless of its transactions, such as at shutdown or when the credential expires.
  return attempt.isStream && (kind === "unavailable" || (attempt.progressed && code === "UNAUTHENTICATED"));
}

/** @internal Whether an Annals error before the first response shows that a live stream has applied nothing. */
export function rejectsStream({ kind }: AnnalsError): boolean {
  // With any other kind, the server may have started on the transactions, and then failed for a reason of its own.
  return kind === "incorrect" || kind === "forbidden" || kind === "not-found" || kind === "unsupported";
}

/** @internal Whether the writer has made sure that no attempt of the transaction can commit. */
export function isFinal(error: unknown): boolean {
  return error instanceof AnnalsError && error.details.final === "true";
}

/** @internal The latest transactions whose outcome the client has reported as unknown. A call with such an id is resent. */
export class UnknownIds {
  readonly #ids = new Set<string>();

  has(txId: Uint8Array): boolean {
    return this.#ids.size > 0 && this.#ids.has(decode.uuid(txId).text);
  }

  /** Returns the error for a transaction that has had an unanswered attempt: `error` if it is final, or else `UNKNOWN_OUTCOME`. */
  decide(error: unknown, txId: Uint8Array, hint?: string): unknown {
    if (isFinal(error)) return error;
    const id = decode.uuid(txId).text;
    this.#ids.delete(id);
    if (this.#ids.add(id).size > MAX_UNKNOWN_IDS) this.#ids.delete(this.#ids.values().next().value as string);
    return unknownOutcome(error, hint ?? `to learn the outcome, send the same data again with the txId ${id}`, { "tx-id": id });
  }
}
