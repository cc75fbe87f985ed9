// The Datalog behind a search box.
import { parseInput } from "./input.ts";
import { firstNameOf, labelAttributes } from "./labels.ts";
import type { Relation } from "./relations.ts";
import type { Attribute, Schema } from "./schema.ts";
import { isNumeric, toEdn } from "./value.ts";

const MAX_SEARCHED_NAMES = 16;
/** A word with the character that ends it. Without one, it may be incomplete. */
const WORD = /[\p{L}\p{N}\p{M}]+.?/gsu;

const isText = ({ type }: Attribute): boolean => type === "string" || type === undefined;

const isWholeNumber = ({ type }: Attribute): boolean => type === "long" || type === "bigint";

export const isSearchable = (attribute: Attribute): boolean =>
  isText(attribute) || isWholeNumber(attribute) || attribute.type === "ref";

/** Matches the entities that have each word of a search box in any of the attributes. `columns` binds the matches. */
export function searchClause(attributes: Attribute[], typed: string, columns: string): string {
  const idents = attributes.map(({ ident }) => `:${ident}`).join(" ");
  return `[(fulltext $ [${idents}] ${plainSearch(typed)}) [[${columns}]]]`;
}

/** Binds ?e to the rows that have each word in a string, as a whole number, or in the name of a referenced entity. */
export function rowSearchClauses(
  schema: Schema,
  attributes: Attribute[],
  relations: Relation[],
  typed: string,
): string[] {
  const [own, words] = [attributes.filter(isText), typed.match(WORD) ?? [typed]];
  const isOnlyText = relations.length === 0 && words.every((word) => numberBranches(attributes, word).length === 0);
  if (isOnlyText && own.length > 0) return [searchClause(own, typed, "?e")];
  return words.map((word) => {
    const referring = [...Map.groupBy(relations, ({ target }) => target)].map(([namespace, group]) => {
      const names = nameBranches(schema, namespace, word).map((clauses) => `(and ${clauses})`);
      const references = group.map(({ attribute }) => `[?e :${attribute.ident} ?target]`);
      return `(and (or-join [?target] ${names.join(" ")}) (or ${references.join(" ")}))`;
    });
    const branches = [
      ...(own.length > 0 ? [searchClause(own, word, "?e")] : []),
      ...numberBranches(attributes, word),
      ...referring,
    ];
    return branches.length > 0
      ? `(or-join [?e]\n          ${branches.join("\n          ")})`
      : "[(ground []) [?e ...]]";
  });
}

/** Each binds ?e to the entities in which an attribute equals the word. */
function numberBranches(attributes: Attribute[], word: string): string[] {
  const digits = /^(\d+)[^\p{L}\p{N}\p{M}]?$/u.exec(word)?.[1] ?? "";
  return attributes.filter(isWholeNumber).flatMap(({ ident, type }) => {
    const { edn } = parseInput(type, digits);
    return edn === undefined ? [] : `[?e :${ident} ${edn}]`;
  });
}

/** Each binds ?target to entities whose name has the word. As in `labelOf`, only the best name of an entity counts. */
function nameBranches(schema: Schema, namespace: string, word: string): string[] {
  const names = labelAttributes({ attributes: schema.namespaces.get(namespace) ?? [] }).slice(0, MAX_SEARCHED_NAMES);
  const hasWord = (parts: string) => `[(str ${parts}) ?name] [(fulltext-positions ?name ${plainSearch(word)}) [[_ _]]]`;
  const named = names.map((attribute) => {
    const { ident, type } = attribute;
    const prefix = isNumeric(type) ? `${toEdn(`${namespace} `)} ` : "";
    if (type !== "string") return `[?target :${ident} ?key] ${hasWord(`${prefix}?key`)}`;
    const first = schema.byIdent.get(firstNameOf(attribute) ?? "");
    if (first?.type !== "string") return searchClause([attribute], word, "?target");
    return `${searchClause([first, attribute], word, "?target")} [?target :${ident}]`;
  });
  const enumerated = `[?target :db/ident ?ident] ${hasWord("?ident")}`;
  const without = names.map(({ ident }) => `(not [?target :${ident}])`);
  return [...named, enumerated].map((clauses, at) => [clauses, ...without.slice(0, at)].join(" "));
}

const plainSearch = (typed: string): string => `{:search ${toEdn(typed)} :syntax :plain}`;
