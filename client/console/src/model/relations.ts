// Which namespaces refer to each other. A reference need not declare its target, so a few of each attribute are sampled.
import type { Reader } from "../api/reader.ts";
import { type Attribute, isBuiltIn, namespaceOf, type Schema } from "./schema.ts";
import { idOf, idValue, plain, typeOf, type Value } from "./value.ts";

export interface Relation {
  attribute: Attribute;
  target: string;
}

const SAMPLES = `[:find ?a ?found :in $ [?a ...] :where
  [(q [:find ?e ?target :in $ ?a :where [?e ?a ?target] :limit 5] $ ?a) [[_ ?target]]]
  (or-join [?target ?found]
    [(q [:find [?found ...] :in $ ?target :where [?target ?found]] $ ?target) [?found ...]]
    [?target :db/ident ?found])]`;

/** Like `loadRelations`, but a checked reference has the namespace that it declares. */
export async function loadTargets(reader: Reader, schema: Schema, of: Attribute[]): Promise<Relation[]> {
  const references = of.filter(({ type }) => type === "ref");
  const declared = references.flatMap((attribute) =>
    attribute.target === undefined || attribute.target === "db/id"
      ? []
      : { attribute, target: namespaceOf(attribute.target) },
  );
  const others = references.filter((reference) => !declared.some(({ attribute }) => attribute === reference));
  return [...declared, ...(others.length > 0 ? await loadRelations(reader, schema, others) : [])];
}

export async function loadRelations(reader: Reader, schema: Schema, of = schema.attributes): Promise<Relation[]> {
  const references = of.filter(({ type }) => type === "ref");
  const rows = await reader.query<[Value, Value][]>(SAMPLES, [references.map(({ id }) => idValue(id))]);
  const byAttribute = Map.groupBy(rows, ([a]) => idOf(a));
  return references.flatMap((attribute) => {
    const found = (byAttribute.get(attribute.id) ?? []).map(([, found]) => found);
    const used = found.flatMap((id) => schema.byId.get(idOf(id)) ?? []).filter((used) => !isBuiltIn(used));
    // The values of an enumeration have only an ident.
    const idents = found.filter((value) => typeOf(value) === "keyword").map((ident) => namespaceOf(plain(ident)));
    const targets = used.length > 0 ? used.map(({ namespace }) => namespace) : idents;
    return [...new Set(targets)].map((target) => ({ attribute, target }));
  });
}
