/** What tabs tell each other. */
import { AnnalsError } from "annalsdb/browser";
import type { Status } from "../api.js";
import type { ScopeKey } from "../scopes.js";

/** The part of the status that the owner determines. */
export interface SharedStatus extends Pick<Status, "connection" | "error" | "storageError"> {
  /** Whether another attempt to connect is unlikely to end `error`. */
  isLasting?: boolean;
}

/** Errors lose their class and their fields in a channel. */
type PlainError = Pick<AnnalsError, "kind" | "code" | "message" | "hint" | "details">;

type PlainStatus = Omit<SharedStatus, "error" | "storageError"> & { error?: PlainError; storageError?: PlainError };

/** Tabs may run different releases, so fields can only be added. */
export interface Message {
  from: string;
  /** Whether the sender has work that is not in the store. Releases that store no rejections omit it. */
  hasUnsaved?: boolean;
  /** Requests everyone's scopes. */
  isNew?: boolean;
  hasClosed?: boolean;
  scopes?: ScopeKey[];
  storeChanged?: boolean;
  /** The id of a transaction of the sender, whose rejection it reports. */
  acknowledged?: string;
  /** The ids of rejections that the owner is to remove from the store. */
  dismissed?: readonly string[];
  /** Requests a message from everyone that has this as its `answers`. */
  asks?: string;
  answers?: string;
  /** Requests the owner's status. */
  ping?: boolean;
  status?: PlainStatus;
}

export function plainStatus(status: SharedStatus): PlainStatus {
  return { ...status, error: plain(status.error), storageError: plain(status.storageError) };
}

/** An error that is equal to that of `known` keeps its identity. */
export function revivedStatus(status: PlainStatus, known: SharedStatus): SharedStatus {
  const [error, storageError] = [revived(status.error, known.error), revived(status.storageError, known.storageError)];
  return { ...status, error, storageError };
}

function plain(error?: AnnalsError): PlainError | undefined {
  return error && { kind: error.kind, code: error.code, message: error.message, hint: error.hint, details: error.details };
}

function revived(error?: PlainError, known?: AnnalsError): AnnalsError | undefined {
  if (error?.message === known?.message) return known;
  return error && new AnnalsError(error.kind, error.code, error.message, { hint: error.hint, details: error.details });
}
