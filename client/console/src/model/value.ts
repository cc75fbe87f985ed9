// Values in the API's typed JSON form, which keeps decimals and large integers exact.

export type Value = null | boolean | number | string | Value[] | { [key: string]: Value };

/** An entity id in decimal. Ids can exceed the integers that JavaScript represents. */
export type Id = string;

/** The entity id of a transaction is this plus its t. */
const TRANSACTIONS = 2 ** 43;

/** The tag and contents of a value such as `{"#inst": "…"}`. */
export function tagged(value: Value): [tag: string, contents: Value] | undefined {
  const entries = isObject(value) ? Object.entries(value) : [];
  return entries.length === 1 && entries[0]?.[0].startsWith("#") ? entries[0] : undefined;
}

export const isObject = (value: Value | undefined): value is { [key: string]: Value } =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** An attribute of a pulled entity. An attribute can have a name such as `constructor`. */
export const field = (entity: Value | undefined, name: string): Value =>
  (isObject(entity) && Object.hasOwn(entity, name) ? entity[name] : null) ?? null;

/** A value without its type's notation: the characters of a string, the name of a keyword, the digits of an id. */
export function plain(value: Value): string {
  const contents = tagged(value)?.[1] ?? value;
  return typeof contents === "object" ? toEdn(value) : String(contents);
}

/** The id of a reference, also as a pull returns it. */
export const idOf = (value: Value): Id => plain(field(value, "db/id") ?? value);

export const idValue = (id: Id): Value => ({ "#long": id });

export const keyword = (name: string): Value => ({ "#keyword": name });

export const transactionId = (t: number): number => TRANSACTIONS + t;

/** The t of an entity that is a transaction. */
export function tOf(id: Id): number | undefined {
  const t = Number(id) - TRANSACTIONS;
  return t >= 0 && t < 2 ** 42 ? t : undefined;
}

/** Whether this is the id of a new entity in a preview. Those come from the last 2^32 values of the entity counter. */
export const isProvisional = (id: Id): boolean => BigInt(id) % 2n ** 42n >= 2n ** 42n - 2n ** 32n;

export function typeOf(value: Value): string {
  if (value === null) return "nil";
  if (Array.isArray(value)) return "tuple";
  if (typeof value === "number") return Number.isInteger(value) ? "long" : "double";
  if (typeof value !== "object") return typeof value;
  const tag = tagged(value)?.[0].slice(1) ?? "map";
  return tag === "inst" ? "instant" : tag;
}

export const isNumeric = (type: string | null | undefined): boolean =>
  ["long", "double", "float", "bigint", "bigdec"].includes(type ?? "");

export function toEdn(value: Value): string {
  if (value === null) return "nil";
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value !== "object") return String(value);
  if (Array.isArray(value)) return `[${value.map(toEdn).join(" ")}]`;
  const tag = tagged(value);
  if (tag) return taggedEdn(...tag);
  const entries = Object.entries(value).map(([key, member]) => `:${key} ${toEdn(member)}`);
  return `{${entries.join(", ")}}`;
}

function taggedEdn(tag: string, contents: Value): string {
  const [text, items] = [plain(contents), Array.isArray(contents) ? contents : []];
  switch (tag) {
    case "#keyword":
      return `:${text}`;
    case "#symbol":
    case "#long":
      return text;
    case "#bigint":
      return `${text}N`;
    case "#bigdec":
      return `${text}M`;
    case "#double":
    case "#float":
      return floatingEdn(text);
    case "#char":
      return `\\${text}`;
    case "#set":
      return `#{${items.map(toEdn).join(" ")}}`;
    case "#list":
      return `(${items.map(toEdn).join(" ")})`;
    case "#map":
      return `{${items.map((entry) => toEdn(entry).slice(1, -1)).join(", ")}}`;
    default:
      return `${tag} ${toEdn(contents)}`;
  }
}

function floatingEdn(text: string): string {
  if (text === "NaN") return "##NaN";
  if (text.includes("Inf")) return text.startsWith("-") ? "##-Inf" : "##Inf";
  return /[.e]/i.test(text) ? text : `${text}.0`;
}
