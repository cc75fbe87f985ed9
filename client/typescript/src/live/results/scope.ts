/** The result of a live scope. */
import * as decode from "../../decode.js";
import type { LiveChange } from "../../generated/annals/v1/live_pb.js";
import type { Keyword, Value } from "../../values.js";
import { difference, keyOf, unorderedKey } from "./equality.js";
import type { List } from "./list.js";
import { lazy, type Model, type Snapshot, type Version } from "./model.js";

/** A number where that is exact, and a bigint otherwise. */
export type EntityId = number | bigint;
/** A current datom: entity, attribute and value. */
export type Fact = readonly [e: EntityId, a: Keyword, v: Value];

/** The entities of a scope. The datoms of an unchanged entity are the same array as in the previous snapshot. */
export interface ScopeSnapshot extends Snapshot {
  /** The datoms of each entity, in the order of the ids. The map is built on first use. */
  readonly entities: ReadonlyMap<EntityId, readonly Fact[]>;
  /** Returns the datoms of one entity without building `entities`, or `undefined` if it is not in the scope. */
  entity(id: EntityId): readonly Fact[] | undefined;
  /** The datoms that the previous snapshot did not have, including those of the entities that entered. */
  readonly added: readonly Fact[];
  /** The datoms of the previous snapshot that are gone, including those of the entities that left. */
  readonly removed: readonly Fact[];
  readonly entered: readonly EntityId[];
  readonly left: readonly EntityId[];
}

/** The datoms of one entity. There is at least one. */
type Member = readonly Fact[];

/** @internal The items are sorted by entity id. */
export class ScopeModel implements Model<Member, ScopeSnapshot> {
  readonly key = unorderedKey;

  equal(a: Member, b: Member): boolean {
    return a.length === b.length && idOf(a) === idOf(b) && unorderedKey(a) === unorderedKey(b);
  }

  edit(members: List<Member>, change: LiveChange): List<Member> {
    const edited = new Map<EntityId, Member>(change.left.map((id) => [decode.integer(id), []]));
    const current = (id: EntityId) => edited.get(id) ?? find(members, id) ?? [];
    for (const [id, facts] of byEntity(change.retracted)) edited.set(id, difference(current(id), facts, keyOf).removed);
    for (const [id, facts] of byEntity(change.asserted)) edited.set(id, current(id).concat(facts));
    // Adjacent entities share a splice, so that a large change does not cost one splice per entity.
    const splices: { at: number; removed: number; inserted: Member[] }[] = [];
    for (const [id, facts] of [...edited].sort(([a], [b]) => (a < b ? -1 : 1))) {
      const at = indexOf(members, id);
      let splice = splices.at(-1);
      if (!splice || splice.at + splice.removed !== at) splices.push((splice = { at, removed: 0, inserted: [] }));
      if (members.at(at)?.[0][0] === id) splice.removed++;
      if (facts.length) splice.inserted.push(facts);
    }
    return splices.reduceRight((list, { at, removed, inserted }) => list.splice(at, removed, inserted), members);
  }

  snapshot({ t, items, error }: Version<Member>, previous: List<Member>): ScopeSnapshot {
    const entities = lazy(() => new Map(items.toArray().map((member) => [idOf(member), member])));
    const members = lazy(() => difference(...previous.unshared(items), unorderedKey));
    const facts = lazy(() => difference(members().removed.flat(), members().added.flat(), keyOf));
    const ids = lazy(() => difference(members().removed.map(idOf), members().added.map(idOf), keyOf));
    return {
      t,
      size: items.size,
      error,
      entity: (id) => find(items, decode.integer(BigInt(id))),
      get entities() { return entities(); },
      get added() { return facts().added; },
      get removed() { return facts().removed; },
      get entered() { return ids().added; },
      get left() { return ids().removed; },
    };
  }
}

function idOf(member: Member): EntityId {
  return member[0][0];
}

function indexOf(members: List<Member>, id: EntityId): number {
  return members.search((member) => idOf(member) < id);
}

function find(members: List<Member>, id: EntityId): Member | undefined {
  const member = members.at(indexOf(members, id));
  return member && idOf(member) === id ? member : undefined;
}

function byEntity(chunk: LiveChange["asserted"]): Map<EntityId, Fact[]> {
  const groups = new Map<EntityId, Fact[]>();
  for (const fact of (chunk ? decode.rows(chunk) : []) as unknown as Fact[]) {
    if (!groups.get(fact[0])?.push(fact)) groups.set(fact[0], [fact]);
  }
  return groups;
}
