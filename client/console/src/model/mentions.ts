// The entities that a message mentions by their ids.
import type { Labels } from "./labels.ts";
import { type Id, isProvisional } from "./value.ts";

/** A string, which is skipped, or an id: after "entity", in a datom, or with the length of a generated one. */
const MENTION = /"(?:[^"\\]|\\.)*"|((?<=\bentity )\d{1,18}\b|(?<=\[)\d{1,18}(?= :)|(?<![\d.-])\b\d{13,18}\b)/g;

/** The ids of stored entities. */
export const mentionedIds = (message: string): Id[] =>
  [...message.matchAll(MENTION)].flatMap(([, id]) => (id === undefined || isProvisional(id) ? [] : id));

export function withNames(message: string, labels: Labels): string {
  return message.replace(MENTION, (text, id: Id | undefined, at: number) => {
    if (id === undefined) return text;
    if (isProvisional(id) && message.endsWith("entity ", at)) return "(new)";
    return labels.has(id) ? `“${labels.get(id)}”` : text;
  });
}
