/** The basis that a stream must reach before it responds. */
import type { MessageInitShape as Init } from "@bufbuild/protobuf";
import type { DatabaseValueSchema } from "../generated/annals/v1/common_pb.js";

/** A point in the history of one incarnation of a database. */
export interface Basis {
  incarnation: Uint8Array;
  t: bigint;
}

/** The newest basis that a client has seen in any of its calls, which makes it read its own writes. */
export interface ClientBasis {
  get(): Basis | undefined;
  /** What the first connection must reach, which also depends on the read level and the read token. */
  initial?(): Basis | undefined;
  advance(basis: Basis): void;
}

/** Selects a database for a stream that has `reached` a basis on an earlier connection, in a client that has `seen` one. */
export function databaseValue(name: string, reached?: Basis, seen?: Basis): Init<typeof DatabaseValueSchema> {
  const atLeast = (t: bigint) => ({ level: { case: "atLeastT", value: t } }) as const;
  if (reached) return { name, incarnation: reached.incarnation, readLevel: atLeast(newest(reached, seen)) };
  return seen ? { name, seenIncarnation: seen.incarnation, readLevel: atLeast(seen.t) } : { name };
}

/** Returns the greater t, unless `seen` belongs to another incarnation. */
export function newest(reached: Basis, seen?: Basis): bigint {
  return seen && seen.t > reached.t && sameBytes(seen.incarnation, reached.incarnation) ? seen.t : reached.t;
}

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, at) => byte === b[at]);
}
