// The transactions behind Delete, Revert and Restore. They only open the transact screen, which previews them.
import type { Reader } from "../../api/reader.ts";
import type { Attribute } from "../../model/schema.ts";
import { type Id, idValue, keyword, toEdn, type Value } from "../../model/value.ts";

export const deletion = (e: Id): string => `[[:db/retractEntity ${e}]]`;

export const reversal = (t: number): string => `[[:db/revert ${t}]]`;

/** Makes an earlier value current again. */
export async function restoration(latest: Reader, e: Id, attribute: Attribute, value: Value): Promise<string> {
  if (attribute.isMany) return `[[:db/add ${e} :${attribute.ident} ${toEdn(value)}]]`;
  const query = "[:find ?v . :in $ ?e ?a :where [?e ?a ?v]]";
  const current = await latest.query<Value>(query, [idValue(e), keyword(attribute.ident)]);
  return `[[:db/cas ${e} :${attribute.ident} ${toEdn(current)} ${toEdn(value)}]]`;
}
