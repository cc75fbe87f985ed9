// Turns datoms into changes with an old and a new value.
import type { DatomRow } from "../api/types.ts";
import type { Schema } from "./schema.ts";
import { type Id, idOf, plain, type Value } from "./value.ts";

export interface Datom {
  e: Id;
  a: string;
  v: Value;
  added: boolean;
}

/** A value that was added, removed or replaced. */
export interface Change {
  e: Id;
  a: string;
  before?: Value;
  after?: Value;
}

const MAX_COUNTERPARTS = 50;

export const datomOf = ([e, a, v, , added]: DatomRow): Datom => ({ e: idOf(e), a: plain(a), v, added });

/** The net effect of datoms that are in the order of their transactions. */
export function netChanges(datoms: Datom[], schema: Pick<Schema, "byIdent">): Change[] {
  const facts = Map.groupBy(datoms, ({ e, a, v }) => JSON.stringify([e, a, v]));
  const net = [...facts.values()].flatMap((events) =>
    events[0]?.added === events.at(-1)?.added ? events.slice(-1) : [],
  );
  const changes: Change[] = [];
  for (const group of Map.groupBy(net, ({ e, a }) => `${e} ${a}`).values()) {
    const [removed, added] = [group.find(({ added }) => !added), group.find(({ added }) => added)];
    if (removed && added && group.length === 2 && !schema.byIdent.get(added.a)?.isMany) {
      changes.push({ e: added.e, a: added.a, before: removed.v, after: added.v });
    } else {
      for (const { e, a, v, added } of group) changes.push(added ? { e, a, after: v } : { e, a, before: v });
    }
  }
  return changes;
}

/** The entities that changes concern or refer to. */
export function entitiesOf(changes: Change[], schema: Schema): Id[] {
  return changes.flatMap(({ e, a, before, after }) => {
    const values = schema.byIdent.get(a)?.type === "ref" ? [before, after] : [];
    return [e, ...values.flatMap((value) => (value === undefined ? [] : [idOf(value)]))];
  });
}

/** The values that replace a removed value, or that an added value replaces. Those of many values are other changes. */
export function counterparts(change: Change, changes: Change[], side: "before" | "after"): Value[] {
  const opposite = side === "before" ? "after" : "before";
  const related = changes.filter((other) => other.e === change.e && other.a === change.a && opposite in other);
  return related.slice(0, MAX_COUNTERPARTS).map((other) => other[opposite] ?? null);
}
