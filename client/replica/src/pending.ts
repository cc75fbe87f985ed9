/** The list of pending writes. It costs nothing unless the application asks for it. */
import { decode, equal } from "annalsdb/internal";
import type { PendingWrite } from "./api.js";
import type * as pb from "./generated/annals/replica/v1/replica_pb.js";
import { dataOf } from "./rejections.js";

export class PendingWrites {
  #list: readonly PendingWrite[] = [];
  #isStale = true;
  /** Whether the application has `#list`, and so must hear of the next change. */
  #isWatched = false;
  #hasChanged = false;

  constructor(
    /** Returns nothing while there is no engine. */
    private readonly fetch: () => pb.PendingWrite[] | undefined,
    private readonly isStored: (id: string) => boolean,
  ) {}

  /** The same array until it changes, and the same object for a write that has not changed. */
  get list(): readonly PendingWrite[] {
    this.#refresh();
    this.#isWatched = true;
    return this.#list;
  }

  /** Notes that the queue or its predictions may have changed. */
  invalidate(): void {
    this.#isStale = true;
  }

  clear(): void {
    this.#set([]);
  }

  /** Returns whether a list that the application got has been replaced since the previous call. */
  takeChange(): boolean {
    if (this.#isWatched) this.#refresh();
    const hasChanged = this.#hasChanged;
    this.#hasChanged = false;
    return hasChanged;
  }

  #refresh(): void {
    const queue = this.#isStale ? this.fetch() : undefined;
    if (!queue) return;
    this.#isStale = false;
    const known = new Map(this.#list.map((write) => [write.id.text, write]));
    this.#set(queue.map(({ txId, data: forms, predicted }) => {
      const [id, data] = [decode.uuid(txId.length ? txId : new Uint8Array(16)), dataOf(forms)];
      const [old, stored] = [known.get(id.text), this.isStored(id.text)];
      const isSame = old?.stored === stored && old.predicted === predicted && equal(old.data, data);
      return isSame ? old : { id, data, stored, predicted };
    }));
  }

  #set(list: PendingWrite[]): void {
    if (list.length === this.#list.length && list.every((write, at) => write === this.#list[at])) return;
    this.#hasChanged ||= this.#isWatched;
    [this.#list, this.#isWatched] = [list, false];
  }
}
