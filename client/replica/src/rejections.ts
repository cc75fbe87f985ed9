/** The list of rejections: those that the engine keeps in the store, and those that exist only in this tab. */
import { create, toBinary } from "@bufbuild/protobuf";
import type { Entity, TxData, Value } from "annalsdb/browser";
import { decode, embeddedError, encode, equal } from "annalsdb/internal";
import type * as wire from "annalsdb/internal/annals/v1/value_pb.js";
import type { Conflict, Edit, RejectedEdit, Rejection } from "./api.js";
import * as pb from "./generated/annals/replica/v1/replica_pb.js";

interface Kept {
  rejection: Rejection;
  /** The encoded `Settled`. */
  settled: Uint8Array;
}

/** As many as the queue can hold. */
const REJECTIONS_MAX = 10_000;

export class Rejections {
  /** By id, oldest first. */
  readonly #kept = new Map<string, Kept>();
  /** The ids of those that the engine does not have. */
  readonly #local = new Set<string>();
  /** Remembered, because the tab that writes the records can change before the store has a dismissal. */
  readonly #dismissed = new Set<string>();
  #shown: readonly Rejection[] = [];
  #overdue: string[] = [];
  #isStale = false;

  /** The same array until it changes. */
  get list(): readonly Rejection[] {
    this.#refresh();
    return this.#shown;
  }

  /** The ids that are dismissed, and that the engine still has. */
  get overdue(): readonly string[] {
    this.#refresh();
    return this.#overdue;
  }

  /** Whether there are some that a reload would lose. */
  get hasLocal(): boolean {
    return this.#local.size > 0;
  }

  has(id: string): boolean {
    return this.#kept.has(id) && !this.#dismissed.has(id);
  }

  /** Returns the current state of a rejection, unless it is dismissed, resolved or merged into a later one. */
  get(id: string): Rejection | undefined {
    return this.has(id) ? this.#kept.get(id)?.rejection : undefined;
  }

  /** Returns what the engine needs to resolve a rejection. It has the conflicts of `shown`, which may be outdated. */
  settledOf(shown: Rejection): pb.Settled | undefined {
    const kept = this.#kept.get(shown.id.text);
    if (!kept) return undefined;
    const settled = decode.message(pb.SettledSchema, kept.settled) as pb.Settled;
    const current = (conflict: Conflict) => settled.conflicts[kept.rejection.conflicts.findIndex((it) => equal(it, conflict))];
    return { ...settled, conflicts: shown.conflicts.map((conflict) => current(conflict) ?? messageOf(conflict)) };
  }

  apply({ dismissed, rejections }: Pick<pb.Output, "dismissed" | "rejections">): void {
    for (const id of dismissed) this.#remove(decode.uuid(id).text);
    for (const settled of rejections) this.#local.delete(this.#set(rejectionOf(settled), settled));
  }

  /** Returns the rejection that the engine has just reported, with the `data` that the application passed, if known. */
  reported(settled: pb.Settled, data?: TxData): Rejection {
    const kept = settled.outcome && this.#kept.get(decode.uuid(settled.outcome.txId).text);
    const known = kept?.rejection ?? rejectionOf(settled);
    // A later rejection may have taken over some of the data.
    const rejection = data && known.conflicts.length === settled.conflicts.length ? { ...known, data } : known;
    if (kept) [kept.rejection, this.#isStale] = [rejection, true];
    return rejection;
  }

  /** Lists a rejection that the store does not have. */
  addLocal(rejection: Rejection, settled: pb.Settled): void {
    if (this.#kept.has(rejection.id.text)) return;
    this.#local.add(this.#set(rejection, settled));
    if (this.#local.size > REJECTIONS_MAX) this.#remove(oldest(this.#local));
  }

  /** Removes a rejection that the store does not have, and returns whether it was one. */
  removeLocal(id: string): boolean {
    const isLocal = this.#local.has(id);
    if (isLocal) this.#remove(id);
    return isLocal;
  }

  dismiss(id: string): void {
    if (this.removeLocal(id)) return;
    this.#dismissed.add(id);
    if (this.#dismissed.size > REJECTIONS_MAX) this.#dismissed.delete(oldest(this.#dismissed));
    this.#isStale = true;
  }

  /** Forgets those of the engine, or `all`. */
  clear(all = false): void {
    for (const id of this.#kept.keys()) if (all || !this.#local.has(id)) this.#remove(id);
  }

  #set(rejection: Rejection, settled: pb.Settled): string {
    // A copy, because its fields are views of the whole output.
    this.#kept.set(rejection.id.text, { rejection, settled: toBinary(pb.SettledSchema, settled) });
    this.#isStale = true;
    return rejection.id.text;
  }

  #remove(id: string): void {
    this.#kept.delete(id);
    this.#local.delete(id);
    this.#isStale = true;
  }

  #refresh(): void {
    if (!this.#isStale) return;
    this.#isStale = false;
    const list = [...this.#kept].filter(([id]) => !this.#dismissed.has(id)).map(([, { rejection }]) => rejection);
    if (list.length !== this.#shown.length || list.some((it, at) => it !== this.#shown[at])) this.#shown = list;
    this.#overdue = [...this.#kept.keys()].filter((id) => this.#dismissed.has(id));
  }
}

export function editOf({ entity, attribute, base, value }: pb.Edit): Edit {
  return { entity: decode.integer(entity), attribute, base: valueOf(base), value: valueOf(value) };
}

export function dataOf(data: pb.Settled["data"]): TxData {
  return (data?.data.case === "forms" ? data.data.value.values.map(decode.value) : []) as TxData;
}

export function rejectionOf({ outcome, data, conflicts, intent, description, committedDraft }: pb.Settled): Rejection {
  const [id, none] = [decode.uuid(outcome?.txId ?? new Uint8Array(16)), new Uint8Array()];
  const { reason = "", edits = [], editedDraft } = description ?? {};
  const name = editedDraft || committedDraft;
  return {
    id,
    data: dataOf(data),
    error: embeddedError(outcome?.outcome.case === "rejected" ? outcome.outcome.value : none),
    reason,
    label: intent?.label || undefined,
    edits: edits.map(rejectedEditOf),
    draft: name ? { name, action: editedDraft ? "edit" : "commit" } : undefined,
    conflicts: conflicts.flatMap(conflictOf),
  };
}

function rejectedEditOf({ entity, attribute, value, added }: pb.RejectedEdit): RejectedEdit {
  return { entity: valueOf(entity) as Entity, attribute: attribute || null, value: valueOf(value), added };
}

function messageOf({ entity, attribute, theirs }: Conflict): pb.Conflict {
  const mine = { entity: BigInt(entity), attribute };
  return create(pb.ConflictSchema, { mine, theirs: theirs === null ? undefined : encode.value(theirs) });
}

function conflictOf({ mine, theirs }: pb.Conflict): Conflict[] {
  if (!mine) return [];
  const { value, ...edit } = editOf(mine);
  return [{ ...edit, mine: value, theirs: valueOf(theirs) }];
}

function valueOf(value?: wire.Value): Value {
  return value ? decode.value(value) : null;
}

function oldest(ids: Set<string>): string {
  return ids.values().next().value as string;
}
