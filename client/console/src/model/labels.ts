// Readable names for entities, so that a reference shows more than a number.
import type { Reader } from "../api/reader.ts";
import type { Attribute, Schema } from "./schema.ts";
import { isSecret } from "./secrets.ts";
import { field, type Id, idValue, isNumeric, plain, tOf, type Value } from "./value.ts";

export type Labels = ReadonlyMap<Id, string>;

const MAX_LABELLED = 1000;
const MAX_CANDIDATES = 300;
const MAX_LENGTH = 80;
const LAST_NAME = /^last[-_]?name$/i;
/** The names of attributes that name an entity, the best first. */
const NAMES = [/^(name|(full|display|user|company)[-_]?name)$/i, LAST_NAME, /^(title|label)$/i];

export async function loadLabels(reader: Reader, schema: Schema, wanted: Iterable<Id>): Promise<Labels> {
  const ids = [...new Set(wanted)].filter((id) => /^\d+$/.test(id) && tOf(id) === undefined).slice(0, MAX_LABELLED);
  const candidates = labelAttributes(schema);
  const entities = await reader.pull(labelPattern(schema, candidates), ids.map(idValue));
  const labels = ids.map((id, at) => [id, labelOf(entities[at], candidates).slice(0, MAX_LENGTH)] as const);
  return new Map(labels.filter(([, label]) => label));
}

/** The attributes that can name an entity, the best first. */
export function labelAttributes({ attributes }: Pick<Schema, "attributes">): Attribute[] {
  const single = attributes.filter(({ isMany, type }) => !isMany && type !== "ref" && type !== "tuple");
  const names = NAMES.flatMap((pattern) => single.filter(({ name }) => pattern.test(name)));
  const keys = single.filter((attribute) => attribute.isUnique && attribute.type !== "bytes" && !isSecret(attribute));
  return [...new Set([...names, ...keys])].slice(0, MAX_CANDIDATES);
}

/** The ident of the attribute that would hold the first name, if this one holds a last name. */
export const firstNameOf = ({ ident, name }: Attribute): string | undefined =>
  LAST_NAME.test(name) ? ident.replace(/last(?=[-_]?name$)/i, "first") : undefined;

/** Pulls what `labelOf` needs. */
export function labelPattern(schema: Schema, candidates: Attribute[]): string {
  const idents = candidates.flatMap((attribute) => [attribute.ident, firstNameOf(attribute) ?? []].flat());
  const declared = [...new Set(idents)].filter((ident) => schema.byIdent.has(ident));
  return `[:db/id :db/ident ${declared.map((ident) => `:${ident}`).join(" ")}]`;
}

/** The name of a pulled entity, or the empty string. */
export function labelOf(entity: Value | undefined, candidates: Attribute[]): string {
  const text = (ident: string | undefined) => plain((ident === undefined ? null : field(entity, ident)) ?? "");
  const attribute = candidates.find(({ ident }) => field(entity, ident) !== null);
  if (!attribute) return text("db/ident") && `:${text("db/ident")}`;
  const prefix = isNumeric(attribute.type) ? attribute.namespace : text(firstNameOf(attribute));
  return `${prefix} ${text(attribute.ident)}`.trim();
}
