// The reads of the entity screen. Each is bounded, however many values and references an entity has.
import type { Reader } from "../../api/reader.ts";
import { type Change, entitiesOf, netChanges } from "../../model/changes.ts";
import { loadLabels } from "../../model/labels.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { loadTransactions } from "../../model/transactions.ts";
import { type Id, idOf, idValue, keyword, plain, tOf, type Value } from "../../model/value.ts";

export const MAX_VALUES = 50;
export const MAX_REFERENCES = 12;
const MAX_HISTORY_DATOMS = 500;
const MAX_HISTORY_TRANSACTIONS = 20;

export interface Fact {
  attribute: Attribute;
  value: Value;
  t: number;
}

const FACTS = `[:find ?a ?v ?tx :in $ ?e :where
  [(q [:find [?a ...] :in $ ?e :where [?e ?a]] $ ?e) [?a ...]]
  [(q [:find ?v ?tx :in $ ?e ?a :where [?e ?a ?v ?tx] :limit ${MAX_VALUES + 1}] $ ?e ?a) [[?v ?tx]]]
  :order-by ?a ?v]`;
const REFERENCES = `[:find ?a ?from :in $ ?e [?a ...] :where
  [(q [:find [?from ...] :in $ ?e ?a :where [?from ?a ?e] :limit ${MAX_REFERENCES + 1}] $ ?e ?a) [?from ...]]
  :order-by ?a ?from]`;
const HISTORY = `[:find ?tx ?a ?v ?added :in $ ?e :where [?e ?a ?v ?tx ?added]
  :order-by ?tx :desc ?a ?v :limit ${MAX_HISTORY_DATOMS}]`;

export async function loadEntity(reader: Reader, schema: Schema, e: Id) {
  const referring = schema.attributes.filter(({ type }) => type === "ref").map(({ ident }) => keyword(ident));
  const [rows, incoming] = await Promise.all([
    reader.query<[Value, Value, Value][]>(FACTS, [idValue(e)]),
    reader.query<[Value, Value][]>(REFERENCES, [idValue(e), referring]),
  ]);
  const facts = rows.flatMap(([a, value, tx]): Fact[] => {
    const attribute = schema.byId.get(idOf(a));
    return attribute ? [{ attribute, value, t: tOf(idOf(tx)) ?? 0 }] : [];
  });
  const references = incoming.map(([a, from]) => ({ ident: plain(a), from: idOf(from) }));
  const targets = facts.filter(({ attribute }) => attribute.type === "ref").map(({ value }) => idOf(value));
  const labels = await loadLabels(reader, schema, [e, ...targets, ...references.map(({ from }) => from)]);
  return { facts, references, labels };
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
    loadTransactions(reader, ts),
    loadLabels(reader, schema, entitiesOf(changes.flat(), schema)),
  ]);
  const isIncomplete = isDivided && all.length === 1;
  const entries = transactions.map((transaction, at) => ({ transaction, changes: changes[at] ?? [], isIncomplete }));
  const oldest = ts.at(-1) ?? 0;
  return { entries, labels, older: (isDivided || all.length > shown.length) && oldest > 0 ? oldest - 1 : undefined };
}
