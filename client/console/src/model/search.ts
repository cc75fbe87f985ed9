import type { Attribute } from "./schema.ts";
import { toEdn } from "./value.ts";

/** Matches the entities that have each word of a search box in any of the attributes. `columns` binds the matches. */
export function searchClause(attributes: Attribute[], typed: string, columns: string): string {
  const idents = attributes.map(({ ident }) => `:${ident}`).join(" ");
  return `[(fulltext $ [${idents}] {:search ${toEdn(typed)} :syntax :plain}) [[${columns}]]]`;
}
