/** The basis that a stream must reach before it responds. */

/**
 * A state of a database and its history. Its text is a read token or a position; see docs/design/failures.md#positions.
 */
export interface Basis {
  incarnation: Uint8Array;
  t: bigint;
  /** Distinguishes the transactions that have had this `t`. It is 0 or absent if it is unknown. */
  mark?: bigint;
}

/** The newest basis that a client has seen in any of its calls, which makes it read its own writes. */
export interface ClientBasis {
  get(): Basis | undefined;
  /** What a connection must reach, which also depends on the read level and the read token. */
  required(): Basis | undefined;
  advance(basis: Basis): void;
  /** Returns `advance` for a request that is built afterwards, and whose response includes the client's basis. */
  covering(): (basis: Basis) => void;
}

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, at) => byte === b[at]);
}
