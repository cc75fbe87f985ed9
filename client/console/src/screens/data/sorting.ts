// The order of a table. A row without a value stays, and comes last.
import { firstNameOf, labelAttributes } from "../../model/labels.ts";
import type { Relation } from "../../model/relations.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { toEdn } from "../../model/value.ts";

const MAX_NAME_ATTRIBUTES = 16;

/** Binds ?sort for each ?e. A reference is sorted by the name that the table shows for it. */
export function sortClause(schema: Schema, { ident, type }: Attribute, relations: Relation[]): string {
  if (type !== "ref") return `(optional [?e :${ident} ?sort])`;
  const namespaces = relations.filter(({ attribute }) => attribute.ident === ident).map(({ target }) => target);
  const attributes = schema.attributes.filter(({ namespace }) => namespaces.includes(namespace));
  const names = labelAttributes({ attributes }).slice(0, MAX_NAME_ATTRIBUTES);
  const named = names.map((attribute) => nameClauses(schema, attribute));
  // As in `labelOf`, only the best name of an entity counts.
  const without = names.map(({ ident }) => `(not [?sorted :${ident}])`);
  const branches = [...named, "[?sorted :db/ident ?ident] [(str ?ident) ?label]"].map(
    (clauses, at) => `(and ${[clauses, ...without.slice(0, at)].join(" ")})`,
  );
  return `(optional [?e :${ident} ?sorted]
          (or-join [?sorted ?label]
            ${branches.join("\n            ")})
          [(sort-key ?label) ?sort])`;
}

/** Binds ?label to the name that an attribute gives to ?sorted. */
function nameClauses(schema: Schema, attribute: Attribute): string {
  const { ident, namespace, type } = attribute;
  const own = `[?sorted :${ident} ?own]`;
  // Leading zeros put order 9 before order 10.
  if (type === "long") return `${own} [(format "%s %020d" ${toEdn(namespace)} ?own) ?label]`;
  const first = schema.byIdent.get(firstNameOf(attribute) ?? "");
  if (first?.type !== "string") return `${own} [(str ?own) ?label]`;
  const full = `[(get-else $ ?sorted :${first.ident} "") ?first] [(str ?first " " ?own) ?full]`;
  return `${own} ${full} [(clojure.string/trim ?full) ?label]`;
}
