// The attributes of a database, grouped into the namespaces that the console shows as tables.
import type { Reader } from "../api/reader.ts";
import { field, type Id, idOf, plain, type Value } from "./value.ts";

export interface Attribute {
  id: Id;
  /** The ident, without its colon. */
  ident: string;
  namespace: string;
  name: string;
  /** An attribute that its first use has declared has no type. */
  type?: string;
  /** The attribute that the target of a checked reference must have. */
  target?: string;
  isMany: boolean;
  isUnique: boolean;
  isComponent: boolean;
  keepsHistory: boolean;
  /** Whether it is a unique identity, which an imported primary key becomes. */
  isIdentity: boolean;
  /** The idents from which a composite tuple is computed. */
  members?: string[];
  /** Such as `indexed` or `component`. */
  traits: string[];
  doc: string;
}

/** What an entity spec requires. The attributes are given by their idents. */
export interface Spec {
  ident: string;
  required: string[];
  /** An entity with one of these is always checked. */
  always: string[];
}

export interface Schema {
  /** When it was read. */
  t: number;
  /** The attributes that users have declared, in that order. */
  attributes: Attribute[];
  /** These two include the built-in attributes. */
  byIdent: Map<string, Attribute>;
  byId: Map<Id, Attribute>;
  /** Sorted by name. */
  namespaces: Map<string, Attribute[]>;
  specs: Spec[];
}

const QUERY = `[:find [(pull ?a [:db/id :db/ident :db/doc :db/index :db/fulltext :db/isComponent :db/noHistory :db/tupleAttrs
                               :db.ref/target {:db/valueType [:db/ident] :db/cardinality [:db/ident] :db/unique [:db/ident]}]) ...]
                :where [_ :db.install/attribute ?a]]`;
/** A spec can list the former name of an attribute. */
const SPECS = `[:find ?spec ?ident ?list ?attribute :where
  [(ground [:db.entity/attrs :db.entity/always]) [?list ...]] [?spec ?list ?name]
  [(entid $ ?name) ?a] [?a :db/ident ?attribute] [(get-else $ ?spec :db/ident "") ?ident]]`;
const TRAITS = {
  "db/index": "indexed",
  "db/fulltext": "full text",
  "db/isComponent": "component",
  "db/noHistory": "no history",
};
/** Stands for the namespace of attributes that have none. No keyword can contain it. */
const NO_NAMESPACE = "(no namespace)";

export async function loadSchema(reader: Reader): Promise<Schema> {
  const [entities, specs] = await Promise.all([reader.query<Value[]>(QUERY), loadSpecs(reader)]);
  const all = entities.map(attributeOf).sort((x, y) => Number(x.id) - Number(y.id));
  const attributes = all.filter((attribute) => !isBuiltIn(attribute));
  const namespaces = [...Map.groupBy(attributes, ({ namespace }) => namespace)];
  return {
    t: reader.snapshot.t,
    attributes,
    byIdent: new Map(all.map((attribute) => [attribute.ident, attribute])),
    byId: new Map(all.map((attribute) => [attribute.id, attribute])),
    namespaces: new Map(namespaces.sort(([x], [y]) => x.localeCompare(y))),
    specs,
  };
}

async function loadSpecs(reader: Reader): Promise<Spec[]> {
  const rows = (await reader.query<Value[][]>(SPECS)).map((row) => row.map(plain));
  return [...Map.groupBy(rows, ([spec]) => spec).values()].map((rows) => {
    const listed = (name: string) => rows.flatMap(([, , list, attribute = ""]) => (list === name ? attribute : []));
    return { ident: rows[0]?.[1] ?? "", required: listed("db.entity/attrs"), always: listed("db.entity/always") };
  });
}

/** Whether a value can be set directly. The database computes or protects the others. */
export const isEditable = (attribute: Attribute): boolean => !attribute.members && !isBuiltIn(attribute);

export const isBuiltIn = ({ namespace }: Attribute): boolean => /^(db|annals)(\.|$)/.test(namespace);

export const namespaceOf = (ident: string): string => ident.slice(0, Math.max(ident.indexOf("/"), 0)) || NO_NAMESPACE;

function attributeOf(entity: Value): Attribute {
  const ident = plain(field(entity, "db/ident"));
  const option = (name: string) => {
    const value = field(field(entity, name), "db/ident");
    return value === null ? undefined : plain(value).split("/")[1];
  };
  const [unique, members] = [option("db/unique"), field(entity, "db/tupleAttrs")];
  const traits = Object.entries(TRAITS).flatMap(([name, trait]) => (field(entity, name) ? [trait] : []));
  return {
    id: idOf(entity),
    ident,
    namespace: namespaceOf(ident),
    name: ident.slice(ident.indexOf("/") + 1) || ident,
    type: option("db/valueType"),
    target: plain(field(entity, "db.ref/target") ?? "") || undefined,
    isMany: option("db/cardinality") === "many",
    isUnique: unique !== undefined,
    isComponent: field(entity, "db/isComponent") === true,
    keepsHistory: !field(entity, "db/noHistory"),
    isIdentity: unique === "identity",
    members: Array.isArray(members) ? members.map(plain) : undefined,
    traits: unique ? [`unique ${unique}`, ...traits] : traits,
    doc: plain(field(entity, "db/doc") ?? ""),
  };
}
