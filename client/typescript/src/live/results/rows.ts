/** The result of a live query or pull. */
import * as decode from "../../decode.js";
import type { ResultHeader } from "../../generated/annals/v1/common_pb.js";
import type { LiveChange } from "../../generated/annals/v1/live_pb.js";
import { asWritten } from "../../rows.js";
import { difference, equal, keyOf } from "./equality.js";
import type { List } from "./list.js";
import { lazy, type Model, type Snapshot, type Version } from "./model.js";

/** The rows of a query or a pull. A row that has not changed is the same object as in the previous snapshot. */
export interface RowsSnapshot<T> extends Snapshot {
  /** All rows, as `query(...).all()` or `pullMany` returns them. The array is built on first use. */
  readonly rows: readonly T[];
  /** The rows that the previous snapshot did not have. A changed row is both removed and added. */
  readonly added: readonly T[];
  /** The rows of the previous snapshot that are gone. */
  readonly removed: readonly T[];
}

export class RowsModel<T> implements Model<T, RowsSnapshot<T>> {
  readonly key = keyOf;
  readonly equal = equal;
  #header?: ResultHeader;

  edit(items: List<T>, change: LiveChange): List<T> {
    const header = (this.#header = change.header ?? this.#header);
    const rows = header && change.rows ? (asWritten({ header, rows: decode.rows(change.rows) }) as T[]) : [];
    let next = 0;
    for (const { at, removed, inserted } of change.splices) {
      items = items.splice(at, removed, rows.slice(next, (next += inserted)));
    }
    return items;
  }

  snapshot({ t, items, error }: Version<T>, previous: List<T>): RowsSnapshot<T> {
    const changes = lazy(() => difference(...previous.unshared(items), keyOf));
    return {
      t,
      size: items.size,
      error,
      get rows() { return items.toArray(); },
      get added() { return changes().added; },
      get removed() { return changes().removed; },
    };
  }
}
