/** Comparison of values by their contents. */
import { BigInteger, Decimal, Edn, Keyword, Sym, Tagged, Uri, Uuid } from "../../values.js";

const TEXTUAL = [Keyword, Uuid, Decimal, Sym, Uri, BigInteger, Edn];
/** A `Map` does not distinguish the keys 0 and -0. */
const NEGATIVE_ZERO = Symbol();

/** Returns a string that two values have in common exactly if they are equal. */
export function keyOf(x: unknown): string {
  if (typeof x === "string") return JSON.stringify(x);
  if (typeof x !== "object" || x === null) return Object.is(x, -0) ? "-0" : String(x);
  if (Array.isArray(x)) return `[${x.map(keyOf)}]`;
  const textual = TEXTUAL.findIndex((type) => x instanceof type);
  if (textual >= 0) return `:${textual}${JSON.stringify(x)}`;
  if (x instanceof Date) return `@${x.getTime()}`;
  if (x instanceof Uint8Array) return `<${x.join()}>`;
  if (x instanceof Tagged) return `#${keyOf([x.tag, x.value])}`;
  if (x instanceof Set || x instanceof Map) return `${x instanceof Set ? "set" : "map"}${unorderedKey(x)}`;
  return unorderedKey(Object.entries(x));
}

/** Whether two values have the same `keyOf`. It stops at the first difference, and mostly builds no keys. */
export function equal(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (typeof a === typeof b && typeof a !== "object") return false;
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((item, at) => equal(item, b[at]));
  if (!isRecord(a) || !isRecord(b)) return keyOf(a) === keyOf(b);
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length && keys.every((key) => Object.hasOwn(b, key) && equal(a[key], b[key]));
}

function isRecord(x: unknown): x is Record<string, unknown> {
  return typeof x === "object" && x !== null && Object.getPrototypeOf(x) === Object.prototype;
}

/** Like `keyOf`, for a collection whose order does not matter. */
export function unorderedKey(items: Iterable<unknown>): string {
  return `{${Array.from(items, keyOf).sort()}}`;
}

/** The result of comparing two multisets. */
export interface Difference<T> {
  added: readonly T[];
  removed: readonly T[];
}

/** Compares by identity first, so that only the remaining items need a key. `onEqual` gets each pair of equal copies. */
export function difference<T>(
  before: readonly T[],
  after: readonly T[],
  key: (item: T) => string,
  onEqual?: (old: T, copy: T) => void,
): Difference<T> {
  const rest = cancel({ removed: before, added: after }, (item) => (Object.is(item, -0) ? NEGATIVE_ZERO : item));
  return cancel(rest, key, onEqual);
}

function cancel<T>(both: Difference<T>, key: (item: T) => unknown, onEqual?: (old: T, copy: T) => void): Difference<T> {
  if (!both.added.length || !both.removed.length) return both;
  const indexes = new Map<unknown, number[]>();
  both.removed.map(key).forEach((itemKey, at) => indexes.get(itemKey)?.push(at) ?? indexes.set(itemKey, [at]));
  const matched = new Uint8Array(both.removed.length);
  const added = both.added.filter((item) => {
    const at = indexes.get(key(item))?.pop();
    if (at === undefined) return true;
    matched[at] = 1;
    onEqual?.(both.removed[at], item);
    return false;
  });
  return { added, removed: both.removed.filter((_, at) => !matched[at]) };
}
