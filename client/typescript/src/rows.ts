/** Results that are fetched in chunks. */
import { ResultShape, type ResultHeader } from "./generated/annals/v1/common_pb.js";
import type { Value } from "./values.js";

/** Some rows of a result. */
export interface Batch {
  header: ResultHeader;
  rows: Value[][];
}

/** Yields the batches of a read that has started. Every call yields the same rows, in new arrays. */
type Read = () => AsyncIterable<Batch>;

/**
 * A result at the basis of its call. All but its first chunk is fetched as it is iterated, each time. The read starts at
 * once, and its error is thrown where the rows are used. Until then, the client's commits wait for its response, so that it
 * does not include them.
 */
export class Rows<T> implements AsyncIterable<T> {
  readonly #read: Read;
  readonly #shape: (batch: Batch) => unknown[];

  /** @internal */
  constructor(read: Read, shape: (batch: Batch) => unknown[] = asWritten) {
    [this.#read, this.#shape] = [read, shape];
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T> {
    for await (const rows of this.batches()) for (const row of rows) yield row;
  }

  /** Yields the rows in arrays, which is faster than one at a time. */
  async *batches(): AsyncGenerator<T[]> {
    for await (const batch of this.#read()) yield this.#shape(batch) as T[];
  }

  /** Returns every row. */
  all(): Promise<T[]> {
    return this.#take(Infinity);
  }

  /** Returns the first row, if there is one. */
  async first(): Promise<T | undefined> {
    return (await this.#take(1))[0];
  }

  /** Returns the only row. Throws a `RangeError` if there is none or more than one. */
  async one(): Promise<T> {
    const rows = await this.#take(2);
    if (rows.length === 1) return rows[0];
    throw new RangeError(`expected one row, but the result has ${rows.length ? "several" : "none"}`);
  }

  /** Returns the rows as arrays, whatever the shape of the query. */
  tuples<U = Value[]>(): Rows<U> {
    return new Rows(this.#read, (batch) => batch.rows);
  }

  /** Returns the rows as objects, keyed by `:keys` or by the variables of `:find` without their `?`. */
  objects<U = Record<string, Value>>(): Rows<U> {
    return new Rows(this.#read, asObjects);
  }

  async #take(atLeast: number): Promise<T[]> {
    const taken: T[] = [];
    for await (const rows of this.batches()) {
      for (const row of rows) taken.push(row);
      if (taken.length >= atLeast) break;
    }
    return taken;
  }
}

/** Returns the rows in the shape of the query's `:find`. */
export function asWritten(batch: Batch): unknown[] {
  const { shape, returnKeys } = batch.header;
  if (returnKeys?.names.length) return asObjects(batch);
  return shape === ResultShape.COLLECTION || shape === ResultShape.SCALAR ? batch.rows.map(([x]) => x) : batch.rows;
}

function asObjects({ header: { columns, returnKeys }, rows }: Batch): unknown[] {
  const names = columns.map(({ name }, at) => returnKeys?.names[at] ?? name.replace(/^\?/, ""));
  return rows.map((row) => Object.fromEntries(names.map((name, at) => [name, row[at]])));
}
