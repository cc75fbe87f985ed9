/** Collects the status of a replica from its parts. */
import type { AnnalsError } from "annalsdb/browser";
import type { Status } from "./api.js";
import type { Driver } from "./driver.js";

export class StatusReport {
  /** The latest failure of the replica itself. */
  error?: AnnalsError;
  /** Set from an erasure of the store until it is filled again, because the error of the connection hides `error`. */
  erasure?: AnnalsError;
  #latest?: Status;
  #taken?: Status;

  constructor(private readonly driver: Driver) {}

  /** The same object until it changes. */
  get current(): Status {
    const { state, role, isClosed, persistence, transactions, rejections } = this.driver;
    const { connection, error, storageError } = role.status;
    const status: Status = {
      connection: isClosed ? "closed" : connection,
      error: isClosed ? this.error : (error ?? this.error),
      storageError: persistence.error ?? storageError ?? this.erasure,
      t: Number(state.basisT),
      era: state.era,
      complete: state.complete,
      pending: state.pending,
      unstored: transactions.unstored.size,
      rejections: rejections.list,
      owner: role.state === "owner" && !isClosed,
    };
    const old = this.#latest;
    const isSame = old && (Object.keys(status) as (keyof Status)[]).every((key) => status[key] === old[key]);
    return (this.#latest = isSame ? old : status);
  }

  /** Returns whether it has changed since the previous call. */
  takeChange(): boolean {
    const before = this.#taken;
    return (this.#taken = this.current) !== before;
  }
}
