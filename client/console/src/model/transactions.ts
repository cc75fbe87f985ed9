// When transactions were committed, by whom, and their other annotations.
import { Reader, type Snapshot } from "../api/reader.ts";
import type { LogEntry, Page } from "../api/types.ts";
import type { Schema } from "./schema.ts";
import { parsePeriod } from "./time.ts";
import { field, isObject, plain, transactionId, type Value } from "./value.ts";

export interface Transaction {
  t: number;
  instant?: string;
  /** Set if the database records it. */
  principal?: string;
  annotations: [attribute: string, value: Value][];
}

const BUILT_IN = ["db/id", "db/txInstant", "annals/principal", "annals.tx/id"];
const MAX_ANNOTATION_VALUES = 1000;
/** RFC 3339 has no later time. */
const MAX_INSTANT_MS = Date.parse("9999-12-31T23:59:59.999Z");

export async function loadTransactions(reader: Reader, schema: Schema, ts: number[]): Promise<Transaction[]> {
  const limited = schema.attributes
    .filter(({ isMany }) => isMany)
    .map(({ ident }) => `(:${ident} :limit ${MAX_ANNOTATION_VALUES})`);
  const entities = await reader.pull(`[* ${limited.join(" ")}]`, ts.map(transactionId));
  return ts.map((t, at) => {
    const entity = entities[at];
    const text = (name: string) => (field(entity, name) === null ? undefined : plain(field(entity, name)));
    const annotations = Object.entries(isObject(entity) ? entity : {}).filter(([name]) => !BUILT_IN.includes(name));
    return { t, instant: text("db/txInstant"), principal: text("annals/principal"), annotations };
  });
}

/** The t of `count` transactions from `newest` down. There are no gaps. */
export const countDown = (newest: number, count: number): number[] =>
  Array.from({ length: Math.max(Math.min(count, newest), 0) }, (_, at) => newest - at);

/** The t that a person has typed, or that of the last transaction until the end of a typed second, minute or day. */
export async function resolveTime(latest: Snapshot, typed: string): Promise<number> {
  if (/^\s*\d+\s*$/.test(typed)) {
    if (Number(typed) > latest.t) throw new Error(`the latest transaction is ${latest.t}`);
    return Number(typed);
  }
  const period = parsePeriod(typed);
  if (!period) throw new Error("enter the number of a transaction, or a time that exists, such as 2025-06-30 12:00");
  return lastBefore(latest, Date.parse(period.last) + 1);
}

/** The t before and the t after the changes between two typed times. A range includes the whole of a typed day. */
export async function resolveRange(latest: Snapshot, bounds: string[]): Promise<{ from: number; to: number }> {
  const days = bounds.flatMap((typed) => parsePeriod(typed) ?? []).filter(({ isDay }) => isDay);
  const ts = await Promise.all([
    ...bounds.map((typed) => resolveTime(latest, typed)),
    ...days.map(({ first }) => lastBefore(latest, Date.parse(first))),
  ]);
  return { from: Math.min(...ts), to: Math.max(...ts) };
}

async function lastBefore(latest: Snapshot, milliseconds: number): Promise<number> {
  const start = new Date(Math.min(milliseconds, MAX_INSTANT_MS)).toISOString();
  const [next] = (await new Reader(latest).read<Page<LogEntry[]>>("log", { start, page_rows: 1 })).result;
  return next ? Math.max(next.t - 1, 0) : latest.t;
}
