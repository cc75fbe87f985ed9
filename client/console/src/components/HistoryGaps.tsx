import type { Attribute } from "../model/schema.ts";
import { Notice } from "./States.tsx";

const MAX_NAMED = 5;

/** Warns that a view of the past lacks the replaced values of those attributes that keep no history. */
export function HistoryGaps({ attributes }: { attributes: Attribute[] }) {
  const names = attributes.filter(({ keepsHistory }) => !keepsHistory).map(({ ident }) => `:${ident}`);
  if (names.length === 0) return null;
  return (
    <Notice kind="warning">
      Replaced values are missing for attributes without history: {names.slice(0, MAX_NAMED).join(", ")}
      {names.length > MAX_NAMED && " and others"}.
    </Notice>
  );
}
