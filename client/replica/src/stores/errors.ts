/** The errors of stores. */
import { AnnalsError } from "annalsdb/browser";

/** Translates the failure of a store. */
export function storageError(cause: unknown): AnnalsError {
  if (cause instanceof AnnalsError) return cause;
  const { name, code, message } = Object(cause);
  const isFull = name === "QuotaExceededError" || code === "ENOSPC" || code === "EDQUOT";
  const hint = "free some space, or hold fewer scopes";
  const error = isFull
    ? new AnnalsError("busy", "DISK_FULL", "the store of the replica is full", { hint })
    : new AnnalsError("unavailable", "STORAGE", `the store of the replica failed: ${message || name || cause}`);
  return Object.assign(error, { cause });
}

/** An append has failed, although the store has some of its entries. */
export class PartialAppend extends Error {
  constructor(
    readonly stored: readonly string[],
    cause: unknown,
  ) {
    super("some entries were not stored", { cause });
  }
}
