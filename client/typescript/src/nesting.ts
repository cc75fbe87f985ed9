/**
 * Finds the commits that the function of `runTransaction` makes outside its transaction, which a retry would repeat. The
 * asynchronous context identifies them, so other users of the client are not affected. A browser has no such context,
 * and no `runTransaction`.
 */
import { AnnalsError } from "./errors.js";
import { formatToken } from "./freshness.js";
import type { Report } from "./transactions.js";

/** What this module needs of `AsyncLocalStorage`. */
export interface ScopeStorage {
  getStore(): Scope | undefined;
  run<T>(scope: Scope | undefined, work: () => T): T;
}

const HINT = "write through tx and pass it to helpers, or commit after runTransaction has returned";
export const WARNING = `a commit inside the function of runTransaction is not part of its transaction, and each retry repeats it; ${HINT}`;

/** Unset until the first transaction. */
let storage: ScopeStorage | undefined;

/** The commits that one attempt has made through other handles. */
export class Scope {
  isOpen = true;
  hasCommits = false;
  readonly parent: Scope | undefined = openScopes()[0];
  /** The read tokens of the commits, without their marks. */
  readonly readTokens = new Set<string>();
  readonly inFlight = new Set<Promise<void>>();

  /** Runs the function of the attempt. */
  run<T>(node: ScopeStorage, work: () => T): T {
    return (storage = node).run(this, work);
  }

  /** Throws `NESTED_COMMIT` if one of these commits has caused a conflict in the incarnation that was last seen. */
  async check(conflict: AnnalsError, lastSeen: () => Uint8Array): Promise<void> {
    await Promise.all(this.inFlight);
    const incarnation = lastSeen();
    const ts = `${conflict.details.conflicts ?? ""} ${conflict.details.t ?? ""}`.match(/\d+/g);
    const t = ts?.find((each) => this.readTokens.has(formatToken({ incarnation, t: BigInt(each) })));
    if (t === undefined) return;
    const message = `the transaction conflicts with a commit that its own function has made, at t ${t}`;
    const hint = `that commit stands, and a retry would repeat it; ${HINT}`;
    throw new AnnalsError("incorrect", "NESTED_COMMIT", message, { hint, details: { t }, cause: conflict });
  }
}

/** A call that commits. It reports to the attempts that it was started in, until `end`. */
export class Committing {
  readonly #scopes = openScopes();
  #resolve?: () => void;

  constructor() {
    if (!this.#scopes.length) return;
    const ended = new Promise<void>((resolve) => (this.#resolve = resolve));
    for (const scope of this.#scopes) {
      scope.hasCommits = true;
      scope.inFlight.add(ended);
      void ended.then(() => scope.inFlight.delete(ended));
    }
  }

  record(report: Report): Report {
    for (const { readTokens } of this.#scopes) readTokens.add(report.readToken.split(".", 2).join("."));
    return report;
  }

  end(): void {
    this.#resolve?.();
  }
}

/** Runs a call that commits one transaction. */
export async function committing(commit: () => Promise<Report>): Promise<Report> {
  const call = new Committing();
  try {
    return call.record(await commit());
  } finally {
    call.end();
  }
}

/** Runs callbacks of the application, which would otherwise inherit the context that has opened their connection. */
export function outsideTransactions(work: () => void): void {
  if (storage?.getStore()) storage.run(undefined, work);
  else work();
}

/** Returns the attempts that the caller is part of, innermost first. A timer or a promise can outlive one. */
export function openScopes(): Scope[] {
  const scopes = [];
  for (let scope = storage?.getStore(); scope; scope = scope.parent) if (scope.isOpen) scopes.push(scope);
  return scopes;
}
