/** Builders of transaction data. */
import { kw, type Entity, type EntityMap, type Input, type InputObject, type Keyword, type Value } from "./values.js";

/** The types of attributes. */
export type ValueType =
  | "string" | "keyword" | "symbol" | "boolean" | "long" | "bigint" | "double" | "float" | "bigdec"
  | "instant" | "uuid" | "uri" | "bytes" | "ref" | "tuple";

/** The usual properties of an attribute. Add any other schema key to the result of {@link attribute}. */
export interface AttributeOptions {
  many?: boolean;
  unique?: "identity" | "value";
  index?: boolean;
  fulltext?: boolean;
  component?: boolean;
  doc?: string;
  /** For a reference: the attribute that its target must have, or `db/id` for any entity that exists. */
  target?: string;
  /** What deleting the target does: remove the reference (the default), fail, or delete the referring entity too. */
  onDelete?: "remove" | "reject" | "cascade";
}

/** Declares an attribute. An array of types declares a tuple. */
export function attribute(name: string, type: ValueType | ValueType[], options: AttributeOptions = {}): EntityMap {
  return {
    "db/ident": kw(name),
    "db/valueType": kw(`db.type/${Array.isArray(type) ? "tuple" : type}`),
    "db/tupleTypes": Array.isArray(type) ? type.map((slot) => kw(`db.type/${slot}`)) : undefined,
    "db/cardinality": kw(options.many ? "db.cardinality/many" : "db.cardinality/one"),
    "db/unique": options.unique && kw(`db.unique/${options.unique}`),
    "db/index": options.index,
    "db/fulltext": options.fulltext,
    "db/isComponent": options.component,
    "db/doc": options.doc,
    "db.ref/target": options.target && kw(options.target),
    "db.ref/onDelete": options.onDelete && kw(options.onDelete),
  };
}

/** Asserts a value. */
export function add(entity: Entity, attribute: string | Keyword, value: Input): Value[] {
  return [kw("db/add"), entityForm(entity), kw(attribute), value];
}

/** Retracts a value, or every value of the attribute if none is given. */
export function retract(entity: Entity, attribute: string | Keyword, ...value: [] | [Input]): Value[] {
  return [kw("db/retract"), entityForm(entity), kw(attribute), ...value];
}

/** Retracts an entity, its components, and every reference to them. */
export function retractEntity(entity: Entity): Value[] {
  return [kw("db/retractEntity"), entityForm(entity)];
}

/** Asserts `next` if the current value is `old` (`null`: no value). Otherwise the transaction fails with a conflict. */
export function cas(entity: Entity, attribute: string | Keyword, old: Input, next: Input): Value[] {
  return [kw("db/cas"), entityForm(entity), kw(attribute), old, next];
}

/**
 * Updates an entity, or fails with `ENTITY_NOT_FOUND`. `null` retracts an attribute, `undefined` leaves it unchanged, and an
 * array or a `Set` replaces the values of a cardinality-many attribute.
 */
export function patch(entity: Entity, attributes: EntityMap | InputObject): Value[] {
  return [kw("db/patch"), entityForm(entity), attributes];
}

/** Calls a stored transaction function. */
export function call(name: string | Keyword, ...args: Input[]): Value[] {
  return [kw(name), ...args];
}

/** Returns the transactions of `declare`. A composite needs its members to exist, so composites come second. */
export function declarations(definitions: readonly (EntityMap | InputObject)[]): Value[][][] {
  const [plain, composites]: Value[][][] = [[], []];
  for (const definition of definitions) (definition["db/tupleAttrs"] ? composites : plain).push([kw("db/declare"), definition]);
  return [plain, composites].filter((forms) => forms.length);
}

/** Returns a lookup ref for use as a value or a query argument, where a plain pair would be a tuple. */
export function lookup(attribute: string | Keyword, value: Value): [Keyword, Value] {
  return [kw(attribute), value];
}

/** Turns a pair into a lookup ref and a result into its id, for a position that can only hold an entity. */
export function entityForm(entity: Value): Value {
  const isPair = Array.isArray(entity) && entity.length === 2 && typeof entity[0] === "string";
  return isPair ? lookup(entity[0], entity[1]) : ((entity as EntityMap | null)?.["db/id"] ?? entity);
}

/** Whether a string is an entity id, as from a URL, and must therefore not be sent as an ident. */
export function isIdText(text: string): boolean {
  return /^\d{1,19}$/.test(text);
}
