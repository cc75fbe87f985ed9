/** The promises of this tab's transactions, and the reports of failed ones. */
import { create } from "@bufbuild/protobuf";
import { AnnalsError, type Report, type TxData } from "annalsdb/browser";
import { decode, embeddedError, newTxId, raw, report, unknownOutcome } from "annalsdb/internal";
import type { Rejection, Transaction } from "./api.js";
import * as pb from "./generated/annals/replica/v1/replica_pb.js";
import { Deferred, guarded } from "./promises.js";
import { rejectionOf, type Rejections } from "./rejections.js";
import type { Entry } from "./stores/store.js";

/** What the application has asked for. */
export interface Intent {
  /** Unset if the engine generates the data: for the commands of drafts, and for resolutions. */
  data?: TxData;
  /** The id of the rejection that it resolves. */
  resolves?: string;
  /** Returns the transaction that resolves the conflicts of this one. */
  retry?(rejection: Rejection): Transaction | undefined;
}

/** The relation of this tab to the others. */
export interface Audience {
  /** Whether another tab with this id is open. */
  isOpen(tab: string): boolean;
  isOwner(): boolean;
  /** Whether a tab of an earlier release, which stores no rejections, may have written the records. */
  mayLoseRejections(): boolean;
  /** Tells the other tabs that this one has the rejection of its transaction. */
  acknowledge(id: string): void;
  onRejected?: (rejection: Rejection) => void;
}

interface Pending extends Intent {
  entry: Entry;
  /** Whether the store keeps the rejection that it resolves. */
  isResolution: boolean;
  stored: Deferred<void>;
  committed: Deferred<Report>;
}

/** A rejection that has yet to be reported. */
interface Failure {
  rejection: Rejection;
  /** Unset if the transaction was never stored. */
  settled?: pb.Settled;
  pending?: Pending;
}

/** A transaction id ends with the id of its tab, so that only that tab reports its rejection while it is open. */
const TAB_BYTES = 4;
/** As many as the queue can hold. */
const OF_OTHERS_MAX = 10_000;
const UNSTORED = "It could not be saved on this device.";

/** Only `deliver` calls the application. */
export class Transactions {
  readonly tab: string;
  /** The ids of those that are not stored yet. */
  readonly unstored = new Set<string>();
  readonly #tabBytes = crypto.getRandomValues(new Uint8Array(TAB_BYTES));
  readonly #pending = new Map<string, Pending>();
  readonly #failed: Failure[] = [];
  /** The rejections that another tab has yet to acknowledge, and as `undefined` those that it has acknowledged early. */
  readonly #ofOthers = new Map<string, Failure | undefined>();

  constructor(
    private readonly rejections: Rejections,
    private readonly audience: Audience,
    /** Adds the description of the engine, if that is running. */
    private readonly describe: (settled: pb.Settled) => pb.Settled,
  ) {
    this.tab = tabOf(decode.uuid(this.newId()).text);
  }

  newId(): Uint8Array {
    const id = newTxId();
    id.set(this.#tabBytes, id.length - TAB_BYTES);
    return id;
  }

  /** Tracks a transaction that the engine has queued, and returns the entry to store. */
  add(txId: Uint8Array, queued: pb.Queued, intent: Intent): [Transaction, Entry] {
    const [id, stored, committed] = [decode.uuid(txId), new Deferred<void>(), new Deferred<Report>()];
    const entry = { id: id.text, bytes: queued.entry.slice() }; // The field is a view of the whole output.
    const isResolution = intent.resolves !== undefined && !this.rejections.removeLocal(intent.resolves);
    this.#pending.set(id.text, { ...intent, entry, isResolution, stored, committed });
    this.unstored.add(id.text);
    const tempids = Object.fromEntries(queued.tempids.map(({ name, entity }) => [name, decode.integer(entity)]));
    const unpredicted = queued.unpredicted.length ? embeddedError(queued.unpredicted) : undefined;
    return [raw({ id, tempids, unpredicted, stored: stored.promise, committed: committed.promise }), entry];
  }

  /** Records the result of storing a transaction. */
  stored(id: string, error?: AnnalsError): void {
    this.unstored.delete(id);
    if (!error) return this.#pending.get(id)?.stored.resolve();
    const pending = this.#take(id);
    pending?.stored.reject(error);
    // The rejection that it was to resolve returns to the list.
    if (!pending || pending.isResolution) return pending?.committed.reject(error);
    const settled = this.describe(settledOf(pending.entry));
    const described = rejectionOf(settled);
    const rejection = { ...described, data: pending.data ?? described.data, error, reason: UNSTORED };
    this.rejections.addLocal(rejection, settled);
    this.#failed.push({ rejection, pending });
  }

  settle(settled: pb.Settled): void {
    if (!settled.outcome) return;
    const [id, { outcome }] = [decode.uuid(settled.outcome.txId).text, settled.outcome];
    const pending = this.#take(id);
    pending?.stored.resolve();
    if (outcome.case !== "rejected") return pending?.committed.resolve(report(outcome.value));
    const error = embeddedError(outcome.value);
    // This tab has missed the outcome, so the application must not offer the data again.
    if (error.code === "UNKNOWN_OUTCOME") return pending?.committed.reject(error);
    // After a restart of the engine, it can repeat an outcome of this tab.
    if (!pending && tabOf(id) === this.tab) return;
    const rejection = this.rejections.reported(settled, pending?.data);
    if (!pending && this.audience.isOpen(tabOf(id))) return this.ofOtherTab(id, { rejection, settled });
    if (pending) this.audience.acknowledge(id);
    this.#failed.push({ rejection, settled, pending });
  }

  /** Records another tab's rejection, or without one its acknowledgment. They arrive in either order, and cancel out. */
  ofOtherTab(id: string, failure?: Failure): void {
    const isPair = this.#ofOthers.has(id) && !this.#ofOthers.get(id) !== !failure;
    if (isPair) this.#ofOthers.delete(id);
    else if (this.#ofOthers.size < OF_OTHERS_MAX) this.#ofOthers.set(id, failure);
  }

  /** Gives up the stored transactions that are not among the ids `queued`, and returns their ids. */
  forgetMissing(queued: readonly string[]): string[] {
    const present = new Set(queued);
    const missing = [...this.#pending.keys()].filter((id) => !this.unstored.has(id) && !present.has(id));
    const cause = new AnnalsError("unavailable", "STORAGE", "the store no longer has the transaction or its outcome");
    for (const id of missing) this.#abandon(id, cause, "query the data to see whether it was committed");
    return missing;
  }

  /** Runs the handlers of the failed transactions. */
  deliver(): void {
    for (const [id, failure] of this.#ofOthers) {
      if (this.audience.isOpen(tabOf(id))) continue;
      this.#ofOthers.delete(id);
      if (failure) this.#failed.push(failure);
    }
    for (const failure of this.#failed.splice(0)) this.#report(failure);
  }

  /** Rejects the promises of all transactions. */
  close(cause: AnnalsError, hint: string): void {
    for (const id of this.#pending.keys()) this.#abandon(id, cause, hint);
  }

  #report({ rejection, settled, pending }: Failure): void {
    if (settled && this.audience.mayLoseRejections()) this.rejections.addLocal(rejection, settled);
    // Another tab may have dismissed or resolved it already, and an earlier handler may have changed its conflicts.
    const listed = () => this.rejections.get(rejection.id.text);
    const tell = (current = listed()) => current && guarded(() => this.audience.onRejected?.(current));
    const current = listed();
    const retried = current?.conflicts.length ? guarded(() => pending?.retry?.(current)) : undefined;
    if (retried) {
      retried.stored.catch(() => tell());
      return pending?.committed.resolve(retried.committed);
    }
    pending?.committed.reject(rejection.error);
    if (pending || this.audience.isOwner()) tell();
  }

  #take(id: string): Pending | undefined {
    const pending = this.#pending.get(id);
    this.#pending.delete(id);
    this.unstored.delete(id);
    return pending;
  }

  #abandon(id: string, cause: AnnalsError, hint: string): void {
    const [pending, error] = [this.#take(id), unknownOutcome(cause, hint, { "tx-id": id })];
    pending?.stored.reject(error);
    pending?.committed.reject(error);
  }
}

/** Describes an entry that was never stored, so that a retry is tied to the same history. Its checks are left out. */
function settledOf({ bytes }: Entry): pb.Settled {
  const { txId, forms, checks, madeOn, era, intent } = decode.message(pb.QueueEntrySchema, bytes) as pb.QueueEntry;
  const value = { values: forms?.values.slice(0, forms.values.length - checks) };
  return create(pb.SettledSchema, { outcome: { txId }, data: { data: { case: "forms", value } }, madeOn, era, intent });
}

function tabOf(id: string): string {
  return id.slice(-2 * TAB_BYTES);
}
