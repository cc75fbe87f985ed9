/** What the results of queries, pulls and scopes have in common. */
import type { AnnalsError } from "../../errors.js";
import type { LiveChange } from "../../generated/annals/v1/live_pb.js";
import type { List } from "./list.js";

/** The result of a subscription at one basis. It never changes. */
export interface Snapshot {
  /** The basis at which the subscription got this result. */
  readonly t: number;
  /** The number of rows or entities. */
  readonly size: number;
  /** Set if the query fails at this basis. The result is then empty, and the subscription continues. */
  readonly error?: AnnalsError;
}

/** A result as a list of rows or entities. */
export interface Version<Item> {
  t: number;
  items: List<Item>;
  error?: AnnalsError;
  /** Further state, such as whether a replica's result is complete. Versions with different flags are different. */
  flags?: number;
}

/** One kind of result. */
export interface Model<Item, S> {
  /** Applies the edits in a change. The caller has already handled `reset` and `error`. */
  edit(items: List<Item>, change: LiveChange): List<Item>;
  /** Returns a string that only equal items have in common. */
  key(item: Item): string;
  /** Whether two items have the same key. */
  equal(a: Item, b: Item): boolean;
  /** Returns the snapshot for a consumer whose previous snapshot had the items `previous`. */
  snapshot(version: Version<Item>, previous: List<Item>): S;
}

/** Returns a function that calls `compute` at most once. */
export function lazy<T extends object>(compute: () => T): () => T {
  let value: T | undefined;
  return () => (value ??= compute());
}
