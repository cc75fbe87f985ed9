/** The current result of one subscription. */
import { embeddedError, type AnnalsError } from "../../errors.js";
import type { LiveChange } from "../../generated/annals/v1/live_pb.js";
import { Listeners } from "../listeners.js";
import type { Sink } from "../stream.js";
import { difference } from "./equality.js";
import { List } from "./list.js";
import type { Model, Version } from "./model.js";

/** Up to this many pairs of a removed and an added item, comparing each pair is faster than building keys. */
const PAIRS_MAX = 16;

/**
 * Turns changes into immutable versions. Nothing is queued for a consumer: it keeps the version that it saw last, and its
 * next snapshot is the difference from that.
 */
export class Result<Item, S> implements Sink {
  readonly listeners = new Listeners();
  version?: Version<Item>;
  /** The snapshot of `version`, relative to the version before it. */
  current?: S;
  ended = false;
  error?: Error;
  #changed = false;

  constructor(
    private readonly model: Model<Item, S>,
    /** The message that the position of an error refers to. */
    private readonly source: unknown,
  ) {}

  apply(changes: LiveChange[], t: number, flags?: number): void {
    const before = this.version?.items ?? new List<Item>();
    let items = before;
    let error = this.version?.error;
    for (const change of changes) {
      if (change.error.length) [items, error] = [new List(), embeddedError(change.error, this.source)];
      else if (change.reset) [items, error] = [this.model.edit(new List(), change), undefined];
      else items = this.model.edit(items, change);
    }
    const version = { t, items: this.#reuse(before, items), error, flags };
    if (this.version && this.#same(this.version, version)) return;
    this.current = this.model.snapshot(version, before);
    this.version = version;
    this.#changed = true;
  }

  end(error?: Error): void {
    if (!this.ended) [this.ended, this.error, this.#changed] = [true, error, true];
  }

  notify(): void {
    if (!this.#changed) return;
    this.#changed = false;
    this.listeners.notify();
  }

  /** Returns the current snapshot for a consumer that last saw `seen`, unless it has the same result. */
  since(seen?: Version<Item>): S | undefined {
    if (!this.version || (seen && this.#same(seen, this.version))) return undefined;
    return this.model.snapshot(this.version, seen?.items ?? new List());
  }

  /** Replaces new items by the equal ones that were removed, so that items keep their identity in a move or a reset. */
  #reuse(before: List<Item>, after: List<Item>): List<Item> {
    if (!before.size || before === after) return after;
    const [removed, added] = before.unshared(after);
    const isFew = removed.length * added.length <= PAIRS_MAX;
    if (isFew && !removed.some((old) => added.some((copy) => this.model.equal(old, copy)))) return after;
    const originals = new Map<Item, Item>();
    difference(removed, added, this.model.key, (old, copy) => originals.set(copy, old));
    return originals.size ? after.mapUnshared(before, (item) => originals.get(item) ?? item) : after;
  }

  #same(a: Version<Item>, b: Version<Item>): boolean {
    if (a === b) return true;
    return a.flags === b.flags && describe(a.error) === describe(b.error) && a.items.equals(b.items, this.model.equal);
  }
}

/** The request id differs between connections. */
function describe(error?: AnnalsError): string | undefined {
  return error && `${error.code} ${error.message.replace(` (request ${error.requestId})`, "")}`;
}
