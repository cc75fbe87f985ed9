// What the text of a transaction means to do, where the database would silently do something else: it turns a new row
// into an update of another, and ignores the removal of a value that is gone. The token of the preview extends these
// checks to the commit.
import type { Report } from "../../api/types.ts";
import type { Datom } from "../../model/changes.ts";
import { vectorForms } from "../../model/edn.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { type Id, idOf, isProvisional, toEdn } from "../../model/value.ts";

/** The values that a transaction explicitly removes from an attribute of an entity. */
export interface Removal {
  e: Id;
  attribute: Attribute;
  count: number;
}

const NEW_ROW = /^new row( \d+)?$/;

/** The tempid of a row that must not exist yet. A transaction numbers its rows from 1. */
export const newRowTempid = (number: number): string => (number === 1 ? "new row" : `new row ${number}`);

/** Describes the first new row that has the identity of an existing one. */
export function findTakenKey(text: string, { tempids }: Report, schema: Schema): string | undefined {
  const [tempid] = Object.entries(tempids).find(([name, id]) => NEW_ROW.test(name) && !isProvisional(idOf(id))) ?? [];
  if (tempid === undefined) return undefined;
  const written = vectorForms(text).flatMap(([, e, a]) => (e === toEdn(tempid) ? (attributeOf(a, schema) ?? []) : []));
  const keys = written.filter(({ isIdentity }) => isIdentity).map(({ name }) => name);
  return `another row already has this ${keys.join(" or ") || "key"}`;
}

export function removalsOf(text: string, schema: Schema): Removal[] {
  const forms = vectorForms(text).filter(([name, e = ""]) => name === ":db/retract" && /^\d+$/.test(e));
  return [...Map.groupBy(forms, ([, e, a]) => `${e} ${a}`).values()].flatMap((group) => {
    const [, e = "", a] = group[0] ?? [];
    const attribute = attributeOf(a, schema);
    const values = new Set(group.filter((form) => form.length > 3).map((form) => form.join(" ")));
    return attribute ? { e, attribute, count: values.size } : [];
  });
}

/** The removals of which a value is already gone. */
export function missedRemovals(removals: Removal[], datoms: Datom[]): Removal[] {
  const removed = Map.groupBy(
    datoms.filter(({ added }) => !added),
    ({ e, a }) => `${e} ${a}`,
  );
  return removals.filter(({ e, attribute, count }) => (removed.get(`${e} ${attribute.ident}`)?.length ?? 0) < count);
}

export const describeMissed = ({ e, attribute }: Removal): string =>
  `entity ${e} no longer has the value of :${attribute.ident} that this removes`;

const attributeOf = (keyword: string | undefined, schema: Schema): Attribute | undefined =>
  schema.byIdent.get(keyword?.slice(1) ?? "");
