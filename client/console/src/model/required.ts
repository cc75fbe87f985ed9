// Which attributes a row must have.
import type { Schema } from "./schema.ts";

/**
 * The idents that a row of these tables requires once it has the attributes `present`: a key of each table, and the
 * attributes of the specs that apply. An import writes the `NOT NULL` columns of a table to `:table/spec`.
 */
export function requiredOf(schema: Schema, namespaces: string[], present: string[]): Set<string> {
  const fieldsOf = (ident: string) => schema.byIdent.get(ident)?.members ?? [ident];
  const required = new Set<string>();
  for (const namespace of namespaces) {
    const identities = schema.namespaces.get(namespace)?.filter(({ isIdentity }) => isIdentity) ?? [];
    const keys = identities.map(({ ident }) => fieldsOf(ident));
    const key = keys.find((fields) => fields.every((ident) => present.includes(ident))) ?? keys[0];
    for (const ident of key ?? []) required.add(ident);
  }
  const isPresent = (ident: string) => fieldsOf(ident).some((field) => present.includes(field) || required.has(field));
  // What one spec requires can make another one apply.
  for (let size = -1; size < required.size;) {
    size = required.size;
    for (const spec of schema.specs) {
      const applies = spec.always.some(isPresent) || namespaces.some((namespace) => spec.ident === `${namespace}/spec`);
      if (applies) for (const ident of spec.required.flatMap(fieldsOf)) required.add(ident);
    }
  }
  return required;
}
