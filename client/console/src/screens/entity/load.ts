// The reads of the entity screen. What they return is bounded, however many values and references an entity has.
import type { Reader } from "../../api/reader.ts";
import type { DatomRow, Page } from "../../api/types.ts";
import { type Change, entitiesOf, netChanges } from "../../model/changes.ts";
import { loadLabels } from "../../model/labels.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { loadTransactions } from "../../model/transactions.ts";
import { type Id, idOf, idValue, keyword, plain, tOf, type Value } from "../../model/value.ts";

const MAX_VALUES = 50;
const DATOMS_PER_REQUEST = 1000;
/** Sorting a longer history by time is left to the user to request. */
const LONG_HISTORY_DATOMS = 5000;
const MAX_REFERENCES = 12;
const MAX_HISTORY_DATOMS = 500;
const MAX_HISTORY_TRANSACTIONS = 20;

export interface Fact {
  attribute: Attribute;
  /** Null for an empty field. */
  value: Value;
  t?: number;
  /** Whether this stands for the values that are not listed. */
  isRemainder?: boolean;
}

/** The first entities that refer to another one with an attribute. */
export interface Referrers {
  attribute: Attribute;
  ids: Id[];
  hasMore: boolean;
}

const HISTORY = `[:find ?tx ?a ?v ?added :in $ ?e :where [?e ?a ?v ?tx ?added]
  :order-by ?tx :desc ?a ?v :limit ${MAX_HISTORY_DATOMS}]`;

export async function loadEntity(reader: Reader, schema: Schema, e: Id) {
  const [own, incoming] = await Promise.all([
    firstDatoms(reader, schema, "eavt", e, MAX_VALUES),
    firstDatoms(reader, schema, "vaet", e, MAX_REFERENCES),
  ]);
  const facts = own.flatMap(({ attribute, datoms, hasMore }): Fact[] => [
    ...datoms.map(([, , value, tx]) => ({ attribute, value, t: tOf(idOf(tx)) ?? 0 })),
    ...(hasMore && attribute.isMany ? [{ attribute, value: null, isRemainder: true }] : []),
  ]);
  const references = incoming.map(({ attribute, datoms, hasMore }): Referrers => ({
    attribute,
    ids: datoms.map(([from]) => idOf(from)),
    hasMore,
  }));
  const targets = facts.filter(({ attribute }) => attribute.type === "ref").map(({ value }) => idOf(value));
  const labels = await loadLabels(reader, schema, [e, ...targets, ...references.flatMap(({ ids }) => ids)]);
  return { facts, references, labels };
}

/** Reads the first datoms of each attribute from an index that starts with this entity, and seeks past the others. */
async function firstDatoms(reader: Reader, schema: Schema, index: "eavt" | "vaet", e: Id, limit: number) {
  const attributes = [...schema.byIdent.values()].filter(({ type }) => index === "eavt" || type === "ref");
  const found: { attribute: Attribute; datoms: DatomRow[]; hasMore: boolean }[] = [];
  for (let from: Attribute | undefined; ;) {
    const start = from ? { mode: "seek", components: [idValue(e), keyword(from.ident)] } : { components: [idValue(e)] };
    const page = await reader.read<Page<DatomRow[]>>("datoms", {
      index,
      ...start,
      page_rows: DATOMS_PER_REQUEST,
      typed: true,
    });
    const rows = page.result.filter(([entity, , value]) => idOf(index === "eavt" ? entity : value) === e);
    const isCut = !!page.next && rows.length === page.result.length;
    const groups = [...Map.groupBy(rows, ([, a]) => plain(a))];
    const last = schema.byIdent.get(groups.at(-1)?.[0] ?? "");
    // An attribute that the page has cut is read again, unless it has filled the page.
    const isRepeated = isCut && groups.length > 1;
    for (const [ident, datoms] of isRepeated ? groups.slice(0, -1) : groups) {
      const attribute = schema.byIdent.get(ident);
      const hasMore = datoms.length > limit || (isCut && !isRepeated);
      if (attribute) found.push({ attribute, datoms: datoms.slice(0, limit), hasMore });
    }
    from = isRepeated || !last ? last : attributes[attributes.indexOf(last) + 1];
    if (!isCut || !from) return found;
  }
}

export async function hasLongHistory(reader: Reader, e: Id): Promise<boolean> {
  const probe = { index: "eavt", components: [idValue(e)], history: true, offset: LONG_HISTORY_DATOMS, limit: 1 };
  return (await reader.read<Page<DatomRow[]>>("datoms", probe)).result.length > 0;
}

/** The changes of an entity by transaction, from `until` backward. `older` is where the next page starts. */
export async function loadTimeline(reader: Reader, schema: Schema, e: Id, until: number) {
  const past = reader.at(Math.min(until, reader.snapshot.t));
  const rows = await past.query<[Value, Value, Value, boolean][]>(HISTORY, [idValue(e)], { history: true });
  const all = [...Map.groupBy(rows, ([tx]) => tOf(idOf(tx)) ?? 0)];
  // The limit can divide the last transaction. It then starts the next page, unless it fills this one.
  const isDivided = rows.length === MAX_HISTORY_DATOMS;
  const shown = all.slice(0, Math.min(MAX_HISTORY_TRANSACTIONS, isDivided ? Math.max(all.length - 1, 1) : all.length));
  const changes = shown.map(([, rows]): Change[] => {
    const datoms = rows.map(([, a, v, added]) => ({ e, a: schema.byId.get(idOf(a))?.ident ?? idOf(a), v, added }));
    return netChanges(datoms, schema);
  });
  const ts = shown.map(([t]) => t);
  const [transactions, labels] = await Promise.all([
    loadTransactions(reader, schema, ts),
    loadLabels(reader, schema, entitiesOf(changes.flat(), schema)),
  ]);
  const isIncomplete = isDivided && all.length === 1;
  const entries = transactions.map((transaction, at) => ({ transaction, changes: changes[at] ?? [], isIncomplete }));
  const oldest = ts.at(-1) ?? 0;
  return { entries, labels, older: (isDivided || all.length > shown.length) && oldest > 0 ? oldest - 1 : undefined };
}
