// Finds the entities that a reference can point to, by what a person types.
import { Problem } from "../api/http.ts";
import type { Reader } from "../api/reader.ts";
import type { Page } from "../api/types.ts";
import { parseInput } from "./input.ts";
import { firstNameOf, labelAttributes, loadLabels } from "./labels.ts";
import { loadTargets } from "./relations.ts";
import type { Attribute, Schema } from "./schema.ts";
import { searchClause } from "./search.ts";
import { isOpaque, isSecret } from "./secrets.ts";
import { expandShortId } from "./shortId.ts";
import { field, type Id, idOf, idValue, isNumeric, plain, toEdn, type Value } from "./value.ts";

export interface Target {
  id: Id;
  label: string;
  /** Some of its values, which distinguish entities of the same name. */
  detail: string;
}

/** The contents of a field. `id` is set once a reference has been chosen from the list. */
export interface Entry {
  text: string;
  id?: Id;
}

interface Match {
  id: Id;
  isExact: boolean;
}

export const MAX_TARGETS = 20;
const MAX_SEARCHED_ATTRIBUTES = 16;
const MAX_DETAILS = 8;
const MAX_DETAIL_LENGTH = 24;

/** The EDN of a field's value. Throws if it is invalid, or does not identify exactly one entity. */
export async function resolveEntry(reader: Reader, schema: Schema, attribute: Attribute, entry: Entry) {
  if (attribute.type !== "ref") {
    const { edn, error } = parseInput(attribute.type, entry.text);
    if (edn === undefined) throw new Error(error);
    return edn;
  }
  if (entry.id !== undefined) return entry.id;
  const namespaces = await targetNamespaces(reader, schema, attribute);
  const matches = await findMatches(reader, schema, namespaces, entry.text.trim());
  const [exact, another] = matches.filter(({ isExact }) => isExact);
  if (exact && !another) return exact.id;
  if (another) throw new Error("Several entities have this name. Choose one from the list.");
  throw new Error(matches.length > 0 ? "Choose an entity from the list." : "No entity with this name or id was found.");
}

/** The best matches first. */
export async function findTargets(reader: Reader, schema: Schema, attribute: Attribute, typed: string) {
  const namespaces = await targetNamespaces(reader, schema, attribute);
  const details = namespaces
    .flatMap((namespace) => schema.namespaces.get(namespace) ?? [])
    .filter(({ isMany, type }) => !isMany && (type === "string" || type === "long"))
    .filter((attribute) => !isSecret(attribute))
    .slice(0, MAX_DETAILS);
  const named = (await findMatches(reader, schema, namespaces, typed.trim())).map(({ id }) => id);
  const ids = named.length > 0 ? named : await findByWords(reader, details, typed);
  const [labels, entities] = await Promise.all([
    loadLabels(reader, schema, ids),
    reader.pull(`[:db/id ${details.map(({ ident }) => `:${ident}`).join(" ")}]`, ids.map(idValue)),
  ]);
  return ids.map((id, at): Target => {
    const label = labels.get(id) ?? id;
    const values = details.map(({ ident }) => plain(field(entities[at], ident) ?? ""));
    const shown = values.filter((value) => !isOpaque(value)).map((value) => value.slice(0, MAX_DETAIL_LENGTH));
    return { id, label, detail: shown.filter((value) => value && !label.includes(value)).join(" · ") };
  });
}

/** The namespace that a checked reference declares, or those that some of its values have, or else a guess. */
export async function targetNamespaces(reader: Reader, schema: Schema, attribute: Attribute): Promise<string[]> {
  const known = await loadTargets(reader, schema, [attribute]);
  if (known.length > 0) return known.map(({ target }) => target);
  return schema.namespaces.has(attribute.name) ? [attribute.name] : [attribute.name, ...schema.namespaces.keys()];
}

async function findMatches(reader: Reader, schema: Schema, namespaces: string[], text: string): Promise<Match[]> {
  if (!text) return (await findFirst(reader, schema, namespaces)).map((id) => ({ id, isExact: false }));
  const groups = await Promise.all([findIdentified(reader, schema, text), findNamed(reader, schema, namespaces, text)]);
  const matches = groups.flat().sort((x, y) => Number(y.isExact) - Number(x.isExact));
  return matches.filter(({ id }, at) => matches.findIndex((match) => match.id === id) === at).slice(0, MAX_TARGETS);
}

async function findFirst(reader: Reader, schema: Schema, namespaces: string[]): Promise<Id[]> {
  const [first] = namespaces.flatMap((namespace) => schema.namespaces.get(namespace) ?? []);
  const where = first ? `[?e :${first.ident}]` : enumeration(namespaces);
  return (await reader.query<Value[]>(`[:find [?e ...] :where ${where} :order-by ?e :limit ${MAX_TARGETS}]`)).map(idOf);
}

/** An existing entity with this id, ident or lookup ref, or with an id that tables shorten to these digits. */
async function findIdentified(reader: Reader, schema: Schema, text: string): Promise<Match[]> {
  const id = /^[\d:[]/.test(text) ? await resolveIdentifier(reader, text) : undefined;
  // A small number is more likely a key than the id of a built-in entity.
  const isBuiltIn = id === text && (await loadLabels(reader, schema, [id])).get(id)?.match(/^:(db|annals)[./]/);
  const candidates = [isBuiltIn ? [] : (id ?? []), await expandShortId(reader, text)].flat();
  if (candidates.length === 0) return [];
  const query = "[:find [?e ...] :in $ [?e ...] :where [?e _]]";
  const existing = (await reader.query<Value[]>(query, [candidates.map(idValue)])).map(idOf);
  return existing.map((found) => ({ id: found, isExact: found === id }));
}

async function resolveIdentifier(reader: Reader, text: string): Promise<Id | undefined> {
  const { edn } = parseInput("ref", text);
  if (edn === undefined) return undefined;
  try {
    const { result } = await reader.read<Page<Value>>("pull", `{:pattern [:db/id] :entity ${edn}}`);
    return field(result, "db/id") === null ? undefined : idOf(result);
  } catch (error) {
    // It may be the start of a name.
    if (error instanceof Problem && error.status === 400) return undefined;
    throw error;
  }
}

/** The entities with a name or key that contains the text. The shortest come first, and so do those that equal it. */
async function findNamed(reader: Reader, schema: Schema, namespaces: string[], text: string): Promise<Match[]> {
  const attributes = namespaces.flatMap((namespace) => schema.namespaces.get(namespace) ?? []);
  const searched = labelAttributes({ attributes }).slice(0, MAX_SEARCHED_ATTRIBUTES);
  const branches = [
    ...searched.flatMap((attribute) => nameClauses(schema, attribute, text)),
    `${enumeration(namespaces)} [(name ?ident) ?name]`,
    `${enumeration(namespaces)} [(str ?ident) ?name]`,
  ];
  const query = `[:find ?e (min ?excess) :with ?name :in $ ?text :where
    (or-join [?e ?name] ${branches.map((clauses) => `(and ${clauses})`).join(" ")})
    [(sort-key ?name) ?folded] [(sort-key ?text) ?part] [(clojure.string/includes? ?folded ?part)]
    [(count ?folded) ?length] [(count ?part) ?typed] [(- ?length ?typed) ?excess]
    :order-by (min ?excess) ?e :limit ${MAX_TARGETS}]`;
  const rows = await reader.query<[Value, number][]>(query, [text]);
  return rows.map(([e, excess]) => ({ id: idOf(e), isExact: excess === 0 }));
}

/** The entities that have all of several words among these attributes, such as a name and a city. */
async function findByWords(reader: Reader, attributes: Attribute[], typed: string): Promise<Id[]> {
  const strings = attributes.filter(({ type }) => type === "string");
  if (strings.length === 0 || !/\S\s+\S/.test(typed)) return [];
  const where = searchClause(strings, typed, "?e _ _ ?score");
  const query = `[:find ?e ?score :where ${where} :order-by ?score :desc ?e :limit ${MAX_TARGETS}]`;
  return (await reader.query<[Value, Value][]>(query)).map(([e]) => idOf(e));
}

/** Binds ?name to the label that an attribute gives to ?e. A numeric key matches only as a whole. */
function nameClauses(schema: Schema, attribute: Attribute, text: string): string[] {
  const { ident, namespace, type } = attribute;
  if (isNumeric(type)) {
    const { edn } = parseInput(type, text.startsWith(`${namespace} `) ? text.slice(namespace.length) : text);
    if (edn === undefined || !/^-?\d+[NM]?$/.test(edn)) return [];
    return [`[?e :${ident} ${edn}] [(ground ${toEdn(text)}) ?name]`];
  }
  const own = `[?e :${ident} ?value] [(str ?value) ?name]`;
  const first = schema.byIdent.get(firstNameOf(attribute) ?? "");
  return first ? [own, `[?e :${ident} ?value] [?e :${first.ident} ?first] [(str ?first " " ?value) ?name]`] : [own];
}

/** Binds ?e and ?ident to the values of an enumeration, which have an ident but are not attributes. */
const enumeration = (namespaces: string[]): string =>
  `[?e :db/ident ?ident] (not [_ :db.install/attribute ?e]) [(namespace ?ident) ?namespace]
   [(contains? #{${[...new Set(namespaces)].map(toEdn).join(" ")}} ?namespace)]`;
