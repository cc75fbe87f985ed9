/** The relation between provisional ids and the ids that they stand for. */
import type { EntityId } from "annalsdb/browser";
import { decode } from "annalsdb/internal";
import type { Alias } from "./generated/annals/replica/v1/replica_pb.js";

export class Ids {
  /** By provisional id. */
  readonly #current = new Map<EntityId, EntityId>();
  /** The first provisional id that each entity had. */
  readonly #first = new Map<EntityId, EntityId>();

  add(alias: Alias): void {
    const [provisional, entity] = [decode.integer(alias.provisional), decode.integer(alias.entity)];
    const previous = this.current(provisional);
    if (this.#first.get(previous) === provisional) this.#first.delete(previous);
    if (!this.#first.has(entity)) this.#first.set(entity, provisional);
    this.#current.set(provisional, entity);
  }

  /** Returns the id that `id` stands for now. */
  current(id: EntityId): EntityId {
    return this.#current.get(normalized(id)) ?? id;
  }

  key(id: EntityId): string {
    return `${this.#first.get(normalized(this.current(id))) ?? id}`;
  }
}

function normalized(id: EntityId): EntityId {
  return typeof id === "bigint" ? decode.integer(id) : id;
}
