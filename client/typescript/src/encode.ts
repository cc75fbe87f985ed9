/** JavaScript values to messages. Values are never printed into text, so a string cannot become code. */
import type { MessageInitShape as Init } from "@bufbuild/protobuf";
import { invalid } from "./errors.js";
import { entityForm, isIdText } from "./forms.js";
import type { EntityRefSchema, TimePointSchema, TransactionDataSchema } from "./generated/annals/v1/common_pb.js";
import type { QueryInputSchema } from "./generated/annals/v1/query_pb.js";
import type { Value as Message, ValueList } from "./generated/annals/v1/value_pb.js";
import { BigInteger, Decimal, Edn, Keyword, Sym, Tagged, Uri, Uuid, kw } from "./values.js";
import type { Entity, TxData, Value } from "./values.js";

/** Protobuf parsers stop at 100 nested messages, and a level takes two. */
const NESTING_MAX = 40;

/** Returns a complete message, which `create` does not copy again. */
export function value(x: Value, depth = 0): Message {
  return { $typeName: "annals.v1.Value", kind: typeof x === "object" && x !== null ? object(x, depth + 1) : primitive(x) };
}

function primitive(x: Value): Message["kind"] {
  if (x === null) return { case: "nilValue", value: true };
  if (typeof x === "string") {
    if (/\p{Surrogate}/u.test(x)) throw invalid(TypeError, "a string has an unpaired surrogate, which UTF-8 cannot encode");
    return { case: "stringValue", value: x };
  }
  if (typeof x === "boolean") return { case: "booleanValue", value: x };
  // A whole number beyond 2^53 may have been rounded. As a double, the server does not accept it for a long.
  if (typeof x === "number") return { case: Number.isInteger(x) && !Number.isSafeInteger(x) ? "doubleValue" : "numberValue", value: x };
  if (typeof x !== "bigint") throw invalid(TypeError, `Annals has no type for ${typeof x}`);
  // A number takes the type of its attribute. The server has no such form for larger integers.
  if (Number.isSafeInteger(Number(x))) return { case: "numberValue", value: Number(x) };
  return BigInt.asIntN(64, x) === x ? { case: "longValue", value: x } : { case: "bigintValue", value: `${x}` };
}

function object(x: Value & object, depth: number): Message["kind"] {
  if (depth > NESTING_MAX) throw invalid(RangeError, `a value is nested over ${NESTING_MAX} levels deep or contains itself`);
  if (x instanceof Keyword) return { case: "keywordValue", value: x.text };
  if (Array.isArray(x)) return { case: "vectorValue", value: list(x, depth) };
  if (isBuiltIn(x, Date)) return { case: "instantValue", value: millis(x) };
  if (x instanceof Decimal) return { case: "bigdecValue", value: x.text };
  if (x instanceof BigInteger) return { case: "bigintValue", value: x.text };
  if (x instanceof Uuid) return { case: "uuidValue", value: uuidBytes(x) };
  if (x instanceof Sym) return { case: "symbolValue", value: x.text };
  if (x instanceof Uri) return { case: "uriValue", value: x.text };
  if (x instanceof Edn) return { case: "ednValue", value: x.text };
  // The message may be sent after the caller has reused its buffer.
  if (isBuiltIn(x, Uint8Array)) return { case: "bytesValue", value: new Uint8Array(x) };
  if (x instanceof Tagged) {
    return { case: "taggedValue", value: { $typeName: "annals.v1.TaggedValue", tag: x.tag, value: value(x.value, depth) } };
  }
  if (isBuiltIn(x, Set<Value>)) return { case: "setValue", value: list(x, depth) };
  if (isBuiltIn(x, Map<Value, Value>)) return map(x.keys(), x.values(), depth);
  if (Object.getPrototypeOf(Object.getPrototypeOf(x) ?? Object.prototype) !== null) {
    const hint = /^Float(32|64)Array$/.test(x.constructor.name) ? "; use vector(values) for a vector" : "";
    throw invalid(TypeError, `Annals has no type for instances of ${x.constructor.name}${hint}`);
  }
  const entries = Object.entries(x).filter(([key, item]) => item !== undefined && !(item === null && key === "db/id"));
  const values = entries.map(([key, item]) => (key === "db/id" ? entityForm(item) : item));
  return map(entries.map(([key]) => kw(key)), values, depth);
}

/** Like `instanceof`, but also for an object of another realm. Under Jest, the APIs of Node.js return those. */
function isBuiltIn<T>(x: unknown, type: { new (): T; name: string }): x is T {
  return x instanceof Object ? x instanceof type : Object.prototype.toString.call(x) === `[object ${type.name}]`;
}

function list(values: Iterable<Value>, depth: number): ValueList {
  return { $typeName: "annals.v1.ValueList", values: items(values, depth) };
}

function map(keys: Iterable<Value>, values: Iterable<Value>, depth: number): Message["kind"] {
  const entries = { $typeName: "annals.v1.ValueMap", keys: items(keys, depth), values: items(values, depth) } as const;
  return { case: "mapValue", value: entries };
}

function items(all: Iterable<Value>, depth: number): Message[] {
  const messages = [];
  for (const item of all) messages.push(value(item, depth));
  return messages;
}

export function uuidBytes(uuid: Uuid): Uint8Array {
  return Uint8Array.from(uuid.text.match(/\w\w/g) ?? [], (digits) => parseInt(digits, 16));
}

export function input(x: Value): Init<typeof QueryInputSchema> {
  return { input: x instanceof Edn ? { case: "edn", value: x.text } : { case: "value", value: value(x) } };
}

export function transaction(data: TxData): Init<typeof TransactionDataSchema> {
  if (data instanceof Edn) return { data: { case: "edn", value: data.text } };
  if (!Array.isArray(data)) throw invalid(TypeError, "a transaction is an array of entity maps and operations, or an Edn");
  return { data: { case: "forms", value: list(data, 0) } };
}

export function entityRef(entity: Entity): Init<typeof EntityRefSchema> {
  if (typeof entity === "number" || typeof entity === "bigint") return { ref: { case: "id", value: entityId(entity) } };
  if (typeof entity === "string" && isIdText(entity)) return entityRef(BigInt(entity));
  if (entity && typeof entity === "object" && "db/id" in entity) return entityRef(entity["db/id"]);
  if (entity instanceof Edn) return { ref: { case: "edn", value: entity.text } };
  if (!Array.isArray(entity)) return { ref: { case: "ident", value: `${entity}` } };
  return { ref: { case: "lookup", value: { attribute: `${entity[0]}`, value: value(entity[1]) } } };
}

export function timePoint(point: number | bigint | Date): Init<typeof TimePointSchema> {
  if (isBuiltIn(point, Date)) return { point: { case: "instantMs", value: millis(point) } };
  const value = exact(point);
  if (value !== undefined && BigInt.asIntN(64, value) === value) return { point: { case: "tOrTx", value } };
  throw invalid(RangeError, `${point} is not a t or a transaction id`);
}

function entityId(id: number | bigint): bigint {
  const value = exact(id);
  if (value !== undefined && BigInt.asUintN(64, value) === value) return value;
  const hint = typeof id === "number" && id > Number.MAX_SAFE_INTEGER ? "pass an id beyond 2^53 as a bigint or a string" : undefined;
  throw invalid(RangeError, `${id} is not an entity id`, "INVALID_ENTITY_ID", hint);
}

/** Returns nothing for a number that has a fraction or may have been rounded. */
function exact(x: number | bigint): bigint | undefined {
  return typeof x === "number" && !Number.isSafeInteger(x) ? undefined : BigInt(x);
}

function millis(date: Date): bigint {
  if (Number.isNaN(date.getTime())) throw invalid(RangeError, "a Date is invalid");
  return BigInt(date.getTime());
}
