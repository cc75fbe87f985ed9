// Readable names for entities, so that a reference shows more than a number.
import type { Reader } from "../api/reader.ts";
import type { Attribute, Schema } from "./schema.ts";
import { field, type Id, idValue, isNumeric, plain, tOf } from "./value.ts";

export type Labels = ReadonlyMap<Id, string>;

const MAX_LABELLED = 1000;
const MAX_CANDIDATES = 300;
const MAX_LENGTH = 80;

export async function loadLabels(reader: Reader, schema: Schema, wanted: Iterable<Id>): Promise<Labels> {
  const ids = [...new Set(wanted)].filter((id) => /^\d+$/.test(id) && tOf(id) === undefined).slice(0, MAX_LABELLED);
  const candidates = labelAttributes(schema);
  const pattern = `[:db/ident ${candidates.map(({ ident }) => `:${ident}`).join(" ")}]`;
  const entities = await reader.pull(pattern, ids.map(idValue));
  const labels = new Map<Id, string>();
  ids.forEach((id, at) => {
    const attribute = candidates.find(({ ident }) => field(entities[at], ident) !== null);
    const ident = field(entities[at], "db/ident");
    if (attribute) {
      const text = plain(field(entities[at], attribute.ident)).slice(0, MAX_LENGTH).trim();
      if (text) labels.set(id, isNumeric(attribute.type) ? `${attribute.namespace} ${text}` : text);
    } else if (ident !== null) {
      labels.set(id, `:${plain(ident)}`);
    }
  });
  return labels;
}

/** The attributes that can name an entity, the best first. */
export function labelAttributes({ attributes }: Pick<Schema, "attributes">): Attribute[] {
  const single = attributes.filter(({ isMany, type }) => !isMany && type !== "ref" && type !== "tuple");
  const names = single.filter(({ name }) => /^(name|title|label|(full|display|user)[-_]?name)$/i.test(name));
  const keys = single.filter(({ isUnique, type }) => isUnique && type !== "bytes");
  return [...new Set([...names, ...keys])].slice(0, MAX_CANDIDATES);
}
