/** Likely mistakes in valid requests, and what a client does with them. See docs/pitfalls.md. */
import { AnnalsError, markedLine, position, type Position } from "./errors.js";
import type { WarningDetail } from "./generated/annals/v1/error_pb.js";

/** What a client does with warnings. By default, it logs each once per recent query. */
export interface WarningOptions {
  /** Makes a read, a subscription, a preview or a speculation fail with `STRICT_WARNING`. A commit and `LATE_READ` never do. */
  strictWarnings?: boolean;
  /** Codes to drop, such as `PULL_TRUNCATED`. */
  ignoreWarnings?: readonly string[];
  /** Receives every warning instead of `process.emitWarning` in Node.js, or `console.warn` elsewhere. */
  onWarning?: (warning: AnnalsWarning) => void;
}

/** @internal */
export type Detail = Omit<WarningDetail, "$typeName">;

const LOGGED_MAX = 1024;
const EXCERPT_CHARACTERS = 160;

/** A likely mistake in a valid request. It does not change the result. */
export class AnnalsWarning {
  /** A stable name such as `PULL_TRUNCATED`. */
  readonly code: string;
  readonly message: string;
  /** The correction. */
  readonly hint?: string;
  readonly position?: Position;
  /** The section of the manual that explains the code. */
  readonly documentation: string;

  /** @internal */
  constructor({ code, message, hint, place, documentation }: Detail, request: unknown) {
    [this.code, this.message, this.hint, this.documentation] = [code, message, hint || undefined, documentation];
    this.position = place && position(place, request);
  }

  /** Returns the source line with `^^^` under the position, if the cause is in a text. */
  where(): string | undefined {
    return markedLine(this.position);
  }

  toString(): string {
    return `${locationOf(this)}: ${this.message}${this.hint ? `; hint: ${this.hint}` : ""}`;
  }
}

/** The warning options of a client, and what it has logged recently. */
export class WarningPolicy {
  readonly #logged = new Set<number>();
  readonly #ignored: Set<string>;
  readonly #isStrict: boolean;
  readonly #handler: WarningOptions["onWarning"];

  constructor({ strictWarnings = false, ignoreWarnings = [], onWarning }: WarningOptions = {}) {
    [this.#isStrict, this.#ignored, this.#handler] = [strictWarnings, new Set([ignoreWarnings].flat()), onWarning];
  }

  /** @internal Appends and reports the new warnings of a read. In strict mode, it throws the first. */
  collect(found: AnnalsWarning[], details: readonly Detail[], request: unknown): AnnalsWarning[] {
    if (!details.length) return found;
    const added = this.#append(found, details, request);
    if (this.#handler || !this.#isStrict) for (const warning of added) this.#report(warning, request);
    if (!this.#isStrict || !added.length) return found;
    const [{ code, message, hint, position }] = added;
    throw new AnnalsError("incorrect", "STRICT_WARNING", message, { hint, position, details: { warning: code } });
  }

  /** @internal Appends and reports a warning that may be false, so strict mode ignores it. `text` identifies the read. */
  advise(found: AnnalsWarning[], detail: Detail, text: string): void {
    for (const warning of this.#append(found, [detail], undefined)) this.#report(warning, { query: text });
  }

  /** Returns the warnings of a commit, and reports them in a microtask, so that it never looks rejected. */
  committed(details: readonly WarningDetail[] = [], request?: unknown): AnnalsWarning[] {
    const found = this.#append([], details, request);
    for (const warning of found) {
      queueMicrotask(() => {
        try {
          this.#report(warning, undefined);
        } catch (error) {
          log(`onWarning failed for a committed transaction, with ${warning}: ${String(error)}`, warning.code);
        }
      });
    }
    return found;
  }

  #append(found: AnnalsWarning[], details: readonly Detail[], request: unknown): AnnalsWarning[] {
    const known = found.length;
    for (const detail of details) {
      const warning = new AnnalsWarning(detail, request);
      if (!this.#ignored.has(warning.code) && !found.some((other) => `${other}` === `${warning}`)) found.push(warning);
    }
    return found.slice(known);
  }

  #report(warning: AnnalsWarning, request: unknown): void {
    if (this.#handler) return this.#handler(warning);
    const { query, pattern }: { query?: string; pattern?: string } = Object(request);
    const text = warning.position?.field === "pattern" ? pattern : (query ?? pattern);
    // The digits of a message are entity ids and counts, which differ between repetitions of one mistake.
    const key = hash(`${locationOf(warning)} ${warning.message.replace(/\d/g, "")} ${text}`);
    if (this.#logged.has(key)) return;
    if (this.#logged.size >= LOGGED_MAX) this.#logged.clear();
    this.#logged.add(key);
    const parts = [`${warning}`, text && `in ${excerpt(text)}`, warning.documentation && `see ${warning.documentation}`];
    log(parts.filter(Boolean).join("; "), warning.code);
  }
}

function locationOf({ code, position: at }: AnnalsWarning): string {
  return at?.line ? `${code} at ${at.field}, line ${at.line}, column ${at.column}` : code;
}

function log(line: string, code: string): void {
  const { process } = globalThis as { process?: { emitWarning?(line: string, options: object): void } };
  if (process?.emitWarning) process.emitWarning(line, { type: "AnnalsWarning", code });
  else console.warn(`annalsdb: ${line}`);
}

function excerpt(text: string): string {
  const line = [...text.trim().replace(/\s+/g, " ")];
  return line.slice(0, EXCERPT_CHARACTERS).join("") + (line.length > EXCERPT_CHARACTERS ? "..." : "");
}

/** 32 bits of FNV-1a. */
function hash(text: string): number {
  let sum = 0x811c9dc5;
  for (let at = 0; at < text.length; at++) sum = Math.imul(sum ^ text.charCodeAt(at), 0x01000193);
  return sum;
}
