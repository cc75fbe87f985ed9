// The shortened form of entity ids that tables show.
import type { Reader } from "../api/reader.ts";
import type { DatomRow, Page } from "../api/types.ts";
import { type Id, idOf, idValue, tOf } from "./value.ts";

const SHOWN_DIGITS = 7;
const MAX_WHOLE_LENGTH = 9;
const SHORT_ID = /^(?:…|\.\.\.)?(\d{7})$/;
/** Each partition takes one seek, and so does each further ten million entities. */
const MAX_SEEKS = 100;

/** The leading digits of an id are its partition, which most entities share. */
export const shortId = (id: Id): string => (id.length > MAX_WHOLE_LENGTH ? `…${id.slice(-SHOWN_DIGITS)}` : id);

export const isShortId = (text: string): boolean => SHORT_ID.test(text);

/** The entities that a shortened id can stand for, among those that have or had facts. */
export async function expandShortId(reader: Reader, text: string): Promise<Id[]> {
  const digits = SHORT_ID.exec(text)?.[1];
  if (digits === undefined) return [];
  const step = 10n ** BigInt(SHOWN_DIGITS);
  const found: Id[] = [];
  let candidate = BigInt(digits);
  for (let seeks = 0; seeks < MAX_SEEKS; seeks++) {
    const next = await firstEntityFrom(reader, String(candidate));
    if (next === undefined) break;
    if (next === String(candidate) && tOf(next) === undefined) found.push(next);
    // No entity is between the candidate and `next`.
    const skipped = (BigInt(next) - candidate - 1n) / step;
    candidate += (skipped + 1n) * step;
  }
  return found;
}

async function firstEntityFrom(reader: Reader, id: Id): Promise<Id | undefined> {
  const seek = { index: "eavt", mode: "seek", components: [idValue(id)], history: true, limit: 1, typed: true };
  const [datom] = (await reader.read<Page<DatomRow[]>>("datoms", seek)).result;
  return datom && idOf(datom[0]);
}
