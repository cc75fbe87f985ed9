/** The local reads that hooks and watched values offer. */
import type { Entity, Value } from "annalsdb/browser";
import type { Edit, LocalSubscription, Replica, View } from "./api.js";
import { isKnown, skip, type Skip } from "./skip.js";
import { NOTHING } from "./states.js";

/** A read whose rows of the type `R` are shown as a `T`. */
export interface Subject<R, T> {
  /** The values that determine `open` and `select`. */
  identity: unknown[];
  /** Absent while an argument is `skip`. */
  open?: (replica: Replica) => LocalSubscription<R>;
  select(rows: readonly R[]): T;
}

const DRAFT_CHANGES = `[:find ?change :in $ ?name
  :where [?draft :draft/name ?name] [?draft :draft/edits ?edit] [?edit :draft.edit/change ?change]]`;

export function queried<T>(draft: string | undefined, query: string | Skip, inputs: (Value | Skip)[]): Subject<T, readonly T[]> {
  const subject = { identity: ["query", draft, query, inputs], select: (rows: readonly T[]) => rows };
  if (query === skip || !isKnown(inputs)) return subject;
  return { ...subject, open: (replica) => viewOf(replica, draft).subscribe<T>(query, ...(inputs as Value[])) };
}

export function pulled<T>(draft: string | undefined, pattern: string | Skip, entity: Entity | Skip): Subject<T | null, T | null> {
  const subject = { identity: ["pull", draft, pattern, entity], select: (rows: readonly (T | null)[]) => rows[0] ?? null };
  if (pattern === skip || entity === skip) return subject;
  return { ...subject, open: (replica) => viewOf(replica, draft).subscribePull<T>(pattern, [entity]) };
}

export function diffed(replica: Replica | undefined, name: string | Skip): Subject<unknown, readonly Edit[]> {
  const identity = ["diff", name];
  if (!replica || name === skip) return { identity, select: () => NOTHING };
  return {
    identity,
    open: () => replica.subscribe(DRAFT_CHANGES, name),
    select: (rows) => (rows.length ? replica.draft(name).diff() : NOTHING),
  };
}

function viewOf(replica: Replica, draft?: string): View {
  return draft === undefined ? replica : replica.draft(draft);
}
