/** How recent a read must be: the client's session basis, read levels and read tokens. */
import { AnnalsError } from "./errors.js";
import { sameBytes, type Basis } from "./live/basis.js";

/**
 * What a read includes besides all that its client has written or read: with `session` nothing, with `linearizable` every
 * commit before the call, and with `maxStalenessMs` every commit that is older than that.
 */
export type ReadLevel = "session" | "linearizable" | { maxStalenessMs: number };

/** @internal No database has this incarnation, so a peer server catches up with the transactors before it reads. */
export const LATEST: Basis = { incarnation: new Uint8Array(16), t: 0n };

/** @internal The newest basis that a client has seen of each database. Reads wait for it. */
export class SessionBases {
  readonly #bases = new Map<string, Basis>();
  readonly #confirmedAt = new Map<string, number>();

  get(name: string): Basis | undefined {
    return this.#bases.get(name);
  }

  /** A database that was deleted and created again has a new incarnation, and its `t` starts over. */
  advance(name: string, { incarnation, t }: Basis): void {
    const known = this.#bases.get(name);
    if (known && sameBytes(known.incarnation, incarnation)) {
      if (t <= known.t) return;
    } else {
      this.#confirmedAt.delete(name);
    }
    this.#bases.set(name, { incarnation: Uint8Array.from(incarnation), t });
  }

  /** Records that the basis includes every commit before a `performance.now()`. */
  confirm(name: string, time: number): void {
    this.#confirmedAt.set(name, time);
  }

  /**
   * Returns the basis that a read must reach. A request cannot have both a minimum t and a maximum staleness, so the
   * client enforces the latter: a read is linearizable unless a recent one has confirmed the session basis.
   */
  required(name: string, level: ReadLevel = "session", token?: Basis): Basis | undefined {
    if (level === "linearizable") return LATEST;
    const confirmedAt = this.#confirmedAt.get(name) ?? -Infinity;
    if (level !== "session" && performance.now() - confirmedAt >= level.maxStalenessMs) return LATEST;
    return covering(this.get(name), token);
  }
}

/** @internal Returns a basis that includes both. Only a server knows which of two incarnations is the current one. */
export function covering(a?: Basis, b?: Basis): Basis | undefined {
  if (!a || !b) return a ?? b;
  if (!sameBytes(a.incarnation, b.incarnation)) return LATEST;
  return a.t >= b.t ? a : b;
}

/** @internal */
export function checkReadLevel(level: ReadLevel = "session"): void {
  if (level === "session" || level === "linearizable" || level?.maxStalenessMs >= 0) return;
  const hint = 'use "session", "linearizable" or { maxStalenessMs: 1000 }';
  throw new AnnalsError("incorrect", "INVALID_ARGUMENT", "the readLevel is not valid", { hint });
}

/** @internal */
export function formatToken(basis?: Basis): string {
  if (!basis?.incarnation.length) return "";
  return `${basis.incarnation.reduce((hex, byte) => hex + byte.toString(16).padStart(2, "0"), "")}.${basis.t}`;
}

/** @internal Returns the state that an error depends on, which later reads must include. */
export function basisOf(error: unknown): Basis | undefined {
  try {
    return error instanceof AnnalsError ? parseToken(error.details.read_token) : undefined;
  } catch {
    return undefined;
  }
}

/** @internal The token is untrusted, so the error does not quote it. */
export function parseToken(token?: string | null): Basis | undefined {
  if (token === undefined || token === null || token === "") return undefined;
  const parts = typeof token === "string" && /^([\da-f]{32})\.(\d{1,20})$/.exec(token);
  if (!parts || BigInt(parts[2]) >= 2n ** 64n) {
    const hint = "pass the readToken of a report or a database unchanged";
    throw new AnnalsError("incorrect", "INVALID_ARGUMENT", "the read token is malformed", { hint });
  }
  return { incarnation: Uint8Array.from(parts[1].match(/../g) ?? [], (hex) => parseInt(hex, 16)), t: BigInt(parts[2]) };
}
