// The transactions behind Edit, Delete and Restore. They only open the transact screen, which commits nothing unasked.
import { Reader, type Snapshot } from "../../api/reader.ts";
import { type Attribute, isBuiltIn } from "../../model/schema.ts";
import { type Id, idValue, keyword, toEdn, type Value } from "../../model/value.ts";

/** Whether a value can be set directly. The database computes or protects the others. */
export const isEditable = (attribute: Attribute): boolean => !attribute.isDerived && !isBuiltIn(attribute);

/** Replaces a value, or adds one if `current` is null. For a single value, this fails if someone else has changed it. */
export function replacement(e: Id, { ident, isMany }: Attribute, current: Value, edn: string): string {
  if (!isMany) return `[[:db/cas ${e} :${ident} ${toEdn(current)} ${edn}]]`;
  const addition = `[:db/add ${e} :${ident} ${edn}]`;
  return current === null ? `[${addition}]` : `[[:db/retract ${e} :${ident} ${toEdn(current)}]\n ${addition}]`;
}

export const retraction = (e: Id, { ident }: Attribute, value: Value): string =>
  `[[:db/retract ${e} :${ident} ${toEdn(value)}]]`;

export const deletion = (e: Id): string => `[[:db/retractEntity ${e}]]`;

/** Makes an earlier value current again. */
export async function restoration(latest: Snapshot, e: Id, attribute: Attribute, value: Value): Promise<string> {
  if (attribute.isMany) return replacement(e, attribute, null, toEdn(value));
  const query = "[:find ?v . :in $ ?e ?a :where [?e ?a ?v]]";
  const current = await new Reader(latest).query<Value>(query, [idValue(e), keyword(attribute.ident)]);
  return replacement(e, attribute, current, toEdn(value));
}
