/** Turns the changes that the engine reports into results for the application. */
import type { AnnalsError, Entity, Value } from "annalsdb/browser";
import { Result, RowsModel, Subscription, asWritten, decode, embeddedError, encode } from "annalsdb/internal";
import type { List, Subject, Version } from "annalsdb/internal";
import type { LocalSnapshot, LocalSubscription } from "./api.js";
import type { LocalChange } from "./generated/annals/replica/v1/replica_pb.js";

/** The bits of `Version.flags`. */
const [COMPLETE, PENDING] = [1, 2];

export function querySubject(query: string, inputs: readonly Value[]): Subject {
  return { case: "query", value: { query, inputs: inputs.map(encode.input) } };
}

export function pullSubject(pattern: string, entities: readonly Entity[]): Subject {
  return { case: "pull", value: { pattern, entities: entities.map(encode.entityRef) } };
}

/** Returns the rows of a single read, or throws its error. */
export function rowsOf<T>({ change }: LocalChange, subject: Subject): T[] {
  if (change?.error.length) throw embeddedError(change.error, subject.value);
  return change?.header && change.rows ? (asWritten({ header: change.header, rows: decode.rows(change.rows) }) as T[]) : [];
}

/** Whether an error may only mean that data has not been loaded yet. An incomplete result is then empty instead. */
export function isMissingData(error?: AnnalsError): boolean {
  return error?.code === "NOT_AN_ATTRIBUTE" || error?.code === "NOT_AN_ENTITY";
}

class LocalModel<T> extends RowsModel<T> {
  override snapshot(version: Version<T>, previous: List<T>): LocalSnapshot<T> {
    const { flags = 0, error } = version;
    const [complete, pending] = [(flags & COMPLETE) !== 0, (flags & PENDING) !== 0];
    const shown = !complete && isMissingData(error) ? undefined : error;
    return Object.assign(super.snapshot(version, previous), { complete, pending, error: shown });
  }
}

interface Entry {
  result: Result<unknown, LocalSnapshot<unknown>>;
  pending: boolean;
}

/** The results of local subscriptions. Only `notify` calls the application. */
export class Subscriptions {
  readonly #entries = new Map<bigint, Entry>();
  readonly #changed = new Set<Entry>();
  #lastId = 0n;
  #complete = false;

  /** Adds a subscription with an empty result, until its first change. */
  add<T>(subject: Subject, unsubscribe: (id: bigint) => void): { id: bigint; subscription: LocalSubscription<T> } {
    const [id, result] = [++this.#lastId, new Result<unknown, LocalSnapshot<unknown>>(new LocalModel(), subject.value)];
    result.apply([], 0);
    this.#entries.set(id, { result, pending: false });
    const subscription = new Subscription(result, () => this.#entries.delete(id) && unsubscribe(id));
    return { id, subscription: subscription as unknown as LocalSubscription<T> };
  }

  /** Applies the changes of one output. */
  apply(changes: readonly LocalChange[], t: number, complete: boolean): void {
    const all = complete === this.#complete ? [] : [...this.#entries.values()];
    const affected = new Map<Entry, NonNullable<LocalChange["change"]>[]>(all.map((entry) => [entry, []]));
    this.#complete = complete;
    for (const { change, pending } of changes) {
      const entry = change && this.#entries.get(change.id);
      if (!entry) continue;
      entry.pending = pending;
      if (!affected.get(entry)?.push(change)) affected.set(entry, [change]);
    }
    for (const [entry, own] of affected) {
      try {
        if (!entry.result.ended) entry.result.apply(own, t, (complete ? COMPLETE : 0) | (entry.pending ? PENDING : 0));
      } catch (error) {
        entry.result.end(error as Error); // For example, an instant that is outside the range of Date.
      }
      this.#changed.add(entry);
    }
  }

  /** Ends one subscription with an error. */
  fail(id: bigint, error?: Error): void {
    const entry = this.#entries.get(id);
    if (!entry) return;
    this.#entries.delete(id);
    entry.result.end(error);
    this.#changed.add(entry);
  }

  /** Empties all results. They keep no rows, not even as `removed`. */
  clear(): void {
    for (const entry of this.#entries.values()) {
      entry.result.version = undefined;
      entry.result.apply([], 0);
      this.#changed.add(entry);
    }
  }

  /** Ends all subscriptions. */
  end(error?: Error): void {
    for (const id of this.#entries.keys()) this.fail(id, error);
  }

  /** Calls the listeners of the subscriptions that have changed. */
  notify(): void {
    for (const entry of this.#changed) {
      this.#changed.delete(entry);
      entry.result.notify();
    }
  }
}
