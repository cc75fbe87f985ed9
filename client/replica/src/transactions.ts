/** The promises of this tab's transactions, and the reports of failed ones. */
import { AnnalsError, Uuid, type Report, type TxData, type Value } from "annalsdb/browser";
import { decode, embeddedError, newTxId, report, unknownOutcome } from "annalsdb/internal";
import type * as wire from "annalsdb/internal/annals/v1/value_pb.js";
import type { Conflict, Edit, Rejection, Transaction } from "./api.js";
import * as pb from "./generated/annals/replica/v1/replica_pb.js";
import { Deferred, guarded } from "./promises.js";
import type { Entry } from "./stores/store.js";

/** What the application has asked for. */
export interface Intent {
  /** Unset for the commands of drafts, whose data the engine generates. */
  data?: TxData;
  /** Returns the transaction that replaces this one after a conflict. */
  retry?(conflicts: readonly Conflict[]): Transaction | undefined;
}

/** The relation of this tab to the others. */
export interface Audience {
  /** Whether another tab with this id is open. */
  isOpen(tab: string): boolean;
  isOwner(): boolean;
  /** Tells the other tabs that this one has the rejection of its transaction. */
  acknowledge(id: string): void;
  onRejected?: (rejection: Rejection) => void;
}

interface Pending extends Intent {
  entry: Entry;
  isStored: boolean;
  stored: Deferred<void>;
  committed: Deferred<Report>;
}

/** A transaction id ends with the id of its tab, so that only that tab reports its rejection while it is open. */
const TAB_BYTES = 4;
/** As many as the queue can hold. */
const REJECTIONS_MAX = 10_000;

/** Only `deliver` calls the application. */
export class Transactions {
  readonly tab: string;
  rejections: readonly Rejection[] = [];
  readonly #tabBytes = crypto.getRandomValues(new Uint8Array(TAB_BYTES));
  readonly #pending = new Map<string, Pending>();
  readonly #failed: { rejection: Rejection; pending?: Pending }[] = [];
  /** The rejections that another tab has yet to acknowledge, and as `undefined` those that it has acknowledged early. */
  readonly #ofOthers = new Map<string, Rejection | undefined>();

  constructor(private readonly audience: Audience) {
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
    this.#pending.set(id.text, { ...intent, entry, isStored: false, stored, committed });
    const tempids = Object.fromEntries(queued.tempids.map(({ name, entity }) => [name, decode.integer(entity)]));
    const unpredicted = queued.unpredicted.length ? embeddedError(queued.unpredicted) : undefined;
    return [{ id, tempids, unpredicted, stored: stored.promise, committed: committed.promise }, entry];
  }

  /** Records the result of storing a transaction. */
  stored(id: string, error?: AnnalsError): void {
    const pending = this.#pending.get(id);
    if (!pending) return;
    pending.isStored = !error;
    if (!error) return pending.stored.resolve();
    this.#pending.delete(id);
    pending.stored.reject(error);
    const data = pending.data ?? formsOf((decode.message(pb.QueueEntrySchema, pending.entry.bytes) as pb.QueueEntry).forms);
    this.#failed.push({ rejection: { id: new Uuid(id), data, error, conflicts: [] }, pending });
  }

  settle({ outcome: settled, data: forms, conflicts }: pb.Settled): void {
    if (!settled) return;
    const [id, { outcome }] = [decode.uuid(settled.txId), settled];
    const pending = this.#pending.get(id.text);
    this.#pending.delete(id.text);
    pending?.stored.resolve();
    if (outcome.case !== "rejected") return pending?.committed.resolve(report(outcome.value));
    const error = embeddedError(outcome.value);
    // This tab has missed the outcome, so the application must not offer the data again.
    if (error.code === "UNKNOWN_OUTCOME") return pending?.committed.reject(error);
    // After a restart of the engine, it can repeat an outcome of this tab.
    if (!pending && tabOf(id.text) === this.tab) return;
    const data = pending?.data ?? formsOf(forms?.data.case === "forms" ? forms.data.value : undefined);
    const rejection = { id, data, error, conflicts: conflicts.flatMap(conflictOf) };
    if (!pending && this.audience.isOpen(tabOf(id.text))) return this.ofOtherTab(id.text, rejection);
    if (pending) this.audience.acknowledge(id.text);
    this.#failed.push({ rejection, pending });
  }

  /** Records another tab's rejection, or without one its acknowledgment. They arrive in either order, and cancel out. */
  ofOtherTab(id: string, rejection?: Rejection): void {
    const isPair = this.#ofOthers.has(id) && !this.#ofOthers.get(id) !== !rejection;
    if (isPair) this.#ofOthers.delete(id);
    else if (this.#ofOthers.size < REJECTIONS_MAX) this.#ofOthers.set(id, rejection);
  }

  /** Gives up the stored transactions that have left `queue` without an outcome, and returns their ids. */
  forgetMissing(queue: readonly Entry[]): string[] {
    const present = new Set(queue.map(({ id }) => id));
    const missing = [...this.#pending].filter(([id, { isStored }]) => isStored && !present.has(id)).map(([id]) => id);
    const cause = new AnnalsError("unavailable", "STORAGE", "the store no longer has the transaction or its outcome");
    for (const id of missing) this.#abandon(id, cause, "query the data to see whether it was committed");
    return missing;
  }

  /** Runs the handlers of the failed transactions. */
  deliver(): void {
    for (const [id, rejection] of this.#ofOthers) {
      if (this.audience.isOpen(tabOf(id))) continue;
      this.#ofOthers.delete(id);
      if (rejection) this.#failed.push({ rejection });
    }
    for (const { rejection, pending } of this.#failed.splice(0)) {
      const retried = rejection.conflicts.length ? guarded(() => pending?.retry?.(rejection.conflicts)) : undefined;
      if (retried) {
        pending?.committed.resolve(retried.committed);
        continue;
      }
      pending?.committed.reject(rejection.error);
      this.rejections = [...this.rejections, rejection].slice(-REJECTIONS_MAX);
      if (pending || this.audience.isOwner()) guarded(() => this.audience.onRejected?.(rejection));
    }
  }

  dismiss(rejection: Rejection): void {
    if (this.rejections.includes(rejection)) this.rejections = this.rejections.filter((other) => other !== rejection);
  }

  close(cause: AnnalsError): void {
    const hint = "do not repeat it: the next replica on this store sends it";
    for (const id of this.#pending.keys()) this.#abandon(id, cause, hint);
  }

  #abandon(id: string, cause: AnnalsError, hint: string): void {
    const [pending, error] = [this.#pending.get(id), unknownOutcome(cause, hint, { "tx-id": id })];
    this.#pending.delete(id);
    pending?.stored.reject(error);
    pending?.committed.reject(error);
  }
}

export function editOf({ entity, attribute, base, value }: pb.Edit): Edit {
  return { entity: decode.integer(entity), attribute, base: valueOf(base), value: valueOf(value) };
}

function conflictOf({ mine, theirs }: pb.Conflict): Conflict[] {
  if (!mine) return [];
  const { value, ...edit } = editOf(mine);
  return [{ ...edit, mine: value, theirs: valueOf(theirs) }];
}

function valueOf(value?: wire.Value): Value {
  return value ? decode.value(value) : null;
}

function formsOf(forms?: wire.ValueList): TxData {
  return (forms?.values.map(decode.value) ?? []) as TxData;
}

function tabOf(id: string): string {
  return id.slice(-2 * TAB_BYTES);
}
