/** How recent a read must be: the client's session basis, read levels and read tokens. */
import { AnnalsError } from "./errors.js";
import { sameBytes, type Basis, type ClientBasis } from "./live/basis.js";

/**
 * What a read includes besides all that its client has written or read: with `linearizable` every commit before the call,
 * with `maxStalenessMs` every commit that is older than that, and with `session` nothing. Only `session` never needs a
 * majority of the transactors.
 */
export type ReadLevel = "linearizable" | "session" | { maxStalenessMs: number };

interface Observation {
  basis: Basis;
  number: number;
}

/** @internal No database has this incarnation, so a peer server catches up with the transactors before it reads. */
export const LATEST: Basis = { incarnation: new Uint8Array(16), t: 0n };

/** @internal The bases that a client has seen of each database. Reads include the newest. */
export class SessionBases {
  /** How many bases have been recorded. */
  count = 0;
  /** In the order of arrival, and only those with a greater `t` than all later ones. */
  readonly #observations = new Map<string, Observation[]>();
  readonly #confirmedAt = new Map<string, number>();

  get(name: string): Basis | undefined {
    return this.#observations.get(name)?.[0].basis;
  }

  /** Records a basis that had to include the first `covered` ones. Those beyond it were lost in a rollback. */
  advance(name: string, { incarnation, t, mark }: Basis, covered = 0): void {
    let observations = this.#observations.get(name) ?? [];
    if (observations.length && !sameBytes(observations[0].basis.incarnation, incarnation)) {
      this.#confirmedAt.delete(name);
      observations = [];
    }
    const same = observations.find(({ basis }) => basis.t === t && (!mark || basis.mark === mark));
    // A copy, because the field is a view of the whole response.
    const basis = same?.basis ?? { incarnation: observations[0]?.basis.incarnation ?? Uint8Array.from(incarnation), t, mark };
    const kept = observations.filter((each) => each.basis.t > t && each.number > covered);
    kept.push({ basis, number: ++this.count });
    this.#observations.set(name, kept);
  }

  /** Returns what the streams of a handle need. */
  of(name: string, level?: ReadLevel, token?: Basis): ClientBasis {
    return {
      get: () => this.get(name),
      required: () => this.required(name, level, token),
      advance: (basis) => this.advance(name, basis),
      covering: () => {
        const covered = this.count;
        return (basis) => this.advance(name, basis, covered);
      },
    };
  }

  /** Records that the basis includes every commit before a `performance.now()`. */
  confirm(name: string, time: number): void {
    this.#confirmedAt.set(name, time);
  }

  /**
   * Returns the basis that a read must reach. A request cannot have both a minimum t and a maximum staleness, so the
   * client enforces the latter: a read is linearizable unless a recent one has confirmed the session basis.
   */
  required(name: string, level: ReadLevel = "linearizable", token?: Basis): Basis | undefined {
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

/** @internal Returns the fields of a `DatabaseValue` that make a server reach a basis. */
export function freshness(basis?: Basis) {
  if (basis === LATEST) return { readLevel: { level: { case: "linearizable", value: {} } } } as const;
  const readLevel = { level: { case: "atLeastT", value: basis?.t ?? 0n } } as const;
  return { readLevel, seenIncarnation: basis?.incarnation, seenMark: basis?.mark };
}

/** @internal */
export function checkReadLevel(level: ReadLevel = "linearizable"): void {
  if (level === "session" || level === "linearizable" || level?.maxStalenessMs >= 0) return;
  const hint = 'use "linearizable", "session" or { maxStalenessMs: 1000 }';
  throw new AnnalsError("incorrect", "INVALID_ARGUMENT", "the readLevel is not valid", { hint });
}

/** @internal */
export function formatToken(basis?: Basis): string {
  if (!basis?.incarnation.length) return "";
  const text = `${basis.incarnation.reduce((hex, byte) => hex + byte.toString(16).padStart(2, "0"), "")}.${basis.t}`;
  return basis.mark ? `${text}.${basis.mark.toString(16).padStart(16, "0")}` : text;
}

/** @internal Returns the state that an error depends on, which later reads must include. */
export function basisOf(error: unknown): Basis | undefined {
  try {
    return error instanceof AnnalsError ? parseToken(error.details.read_token) : undefined;
  } catch {
    return undefined;
  }
}

/** @internal */
export function parseToken(token?: string | null): Basis | undefined {
  return token === undefined || token === null || token === "" ? undefined : parseBasis(token, "read token");
}

/** @internal The text is untrusted, so the error does not quote it. */
export function parseBasis(text: string, what: string): Basis {
  const parts = typeof text === "string" && /^([\da-f]{32})\.(\d{1,20})(?:\.([\da-f]{16}))?$/.exec(text);
  if (!parts || BigInt(parts[2]) >= 2n ** 64n) {
    const hint = "pass the readToken of a report or a database, or the position of a transaction, unchanged";
    throw new AnnalsError("incorrect", "INVALID_ARGUMENT", `the ${what} is malformed`, { hint });
  }
  const incarnation = Uint8Array.from(parts[1].match(/../g) ?? [], (hex) => parseInt(hex, 16));
  return { incarnation, t: BigInt(parts[2]), mark: BigInt(`0x${parts[3] ?? 0}`) };
}
