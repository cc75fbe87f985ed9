/** An immutable list whose versions share their unchanged parts. */

const CHUNK_MAX = 256;
const CHUNK_MIN = CHUNK_MAX / 4;
/** The arguments of a call must fit on the stack. */
const ARGUMENTS_MAX = 4096;

/** A list in chunks. An edit or a comparison of two versions costs one step per chunk, plus the chunks that differ. */
export class List<T> {
  readonly size: number;
  readonly #chunks: readonly (readonly T[])[];
  /** The index after the last item of each chunk. */
  readonly #ends: number[];
  #array?: readonly T[];

  constructor(chunks: readonly (readonly T[])[] = []) {
    let size = 0;
    this.#chunks = chunks;
    this.#ends = chunks.map(({ length }) => (size += length));
    this.size = size;
  }

  /** Returns the same array on every call. */
  toArray(): readonly T[] {
    return (this.#array ??= flatten(this.#chunks));
  }

  at(index: number): T | undefined {
    const chunk = this.#chunkOf(index);
    return this.#chunks[chunk]?.[index - this.#start(chunk)];
  }

  /** In a sorted list, returns the index of the first item that is not `before` the one sought. */
  search(before: (item: T) => boolean): number {
    const chunk = bisect(this.#chunks, (items) => before(items[items.length - 1]));
    return this.#start(chunk) + bisect(this.#chunks[chunk] ?? [], before);
  }

  splice(at: number, removed: number, inserted: readonly T[]): List<T> {
    if (at + removed > this.size) throw new RangeError(`cannot remove ${removed} items at ${at} of ${this.size}`);
    const chunks = this.#chunks;
    const first = Math.max(0, Math.min(this.#chunkOf(at), chunks.length - 1));
    let last = Math.max(first, this.#chunkOf(at + removed - 1));
    const head = chunks[first]?.slice(0, at - this.#start(first)) ?? [];
    let items = head.concat(inserted, chunks[last]?.slice(at + removed - this.#start(last)) ?? []);
    if (items.length < CHUNK_MIN) items = items.concat(chunks[++last] ?? []);
    return new List(chunks.slice(0, first).concat(split(items), chunks.slice(last + 1)));
  }

  /** Returns the items of this list and of `other`, except most of those that they have in common. */
  unshared(other: List<T>): [own: readonly T[], others: readonly T[]] {
    const [own, others] = trim(this.#chunks, other.#chunks);
    if (own.length === 1 && others.length === 1) return trim(own[0], others[0]);
    return trim(flatten(without(own, others)), flatten(without(others, own)));
  }

  /** Replaces items, but only in the chunks that `other` does not have. */
  mapUnshared(other: List<T>, replace: (item: T) => T): List<T> {
    const shared = new Set(other.#chunks);
    return new List(this.#chunks.map((chunk) => (shared.has(chunk) ? chunk : chunk.map(replace))));
  }

  equals(other: List<T>, same: (a: T, b: T) => boolean): boolean {
    if (this.size !== other.size) return false;
    const [own, others] = trim(this.#chunks, other.#chunks).map(flatten);
    return own.every((item, at) => Object.is(item, others[at]) || same(item, others[at]));
  }

  #chunkOf(index: number): number {
    return bisect(this.#ends, (end) => end <= index);
  }

  #start(chunk: number): number {
    return chunk ? this.#ends[chunk - 1] : 0;
  }
}

/** Returns the number of leading items that satisfy `before`. */
function bisect<T>(items: readonly T[], before: (item: T) => boolean): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (before(items[middle])) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Divides items into the fewest chunks, of equal sizes. */
function split<T>(items: readonly T[]): (readonly T[])[] {
  const count = Math.ceil(items.length / CHUNK_MAX);
  if (count === 1) return [items];
  const bound = (piece: number) => Math.floor((piece * items.length) / count);
  return Array.from({ length: count }, (_, piece) => items.slice(bound(piece), bound(piece + 1)));
}

/** Removes the common prefix and suffix. */
function trim<T>(a: readonly T[], b: readonly T[]): [readonly T[], readonly T[]] {
  const shorter = Math.min(a.length, b.length);
  let [prefix, suffix] = [0, 0];
  while (prefix < shorter && Object.is(a[prefix], b[prefix])) prefix++;
  while (prefix + suffix < shorter && Object.is(a[a.length - 1 - suffix], b[b.length - 1 - suffix])) suffix++;
  return [a.slice(prefix, a.length - suffix), b.slice(prefix, b.length - suffix)];
}

function without<T>(items: readonly T[], excluded: readonly T[]): T[] {
  const set = new Set(excluded);
  return items.filter((item) => !set.has(item));
}

/** Many times faster than `Array.flat`. */
function flatten<T>(chunks: readonly (readonly T[])[]): T[] {
  let items: T[] = [];
  for (let at = 0; at < chunks.length; ) items = items.concat(...chunks.slice(at, (at += ARGUMENTS_MAX)));
  return items;
}
