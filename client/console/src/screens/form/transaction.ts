// Turns the fields of a form into one transaction.
import { sentence } from "../../model/format.ts";
import type { Attribute } from "../../model/schema.ts";
import type { Entry } from "../../model/targets.ts";
import { type Id, toEdn } from "../../model/value.ts";
import { newRowTempid } from "../transact/intent.ts";
import { type Field, hasValue, isChanged, isFilled, keptValue } from "./fields.ts";

/** Returns the EDN of an entry, or throws. */
type Resolve = (attribute: Attribute, entry: Entry) => Promise<string>;

/** By ident. */
export type FieldErrors = ReadonlyMap<string, string>;

/** Adds a row, or changes the entity `e`. The transaction is complete only if there are no errors. */
export async function transactionOf(
  e: Id | undefined,
  fields: Field[],
  required: ReadonlySet<string>,
  resolve: Resolve,
): Promise<{ data: string; errors: FieldErrors }> {
  const [forms, errors] = [[] as string[], new Map<string, string>()];
  for (const field of fields) {
    const { ident } = field.attribute;
    // A stored row that is already incomplete can still be edited.
    if (e !== undefined && !isChanged(field)) continue;
    if (required.has(ident) && !isFilled(field)) errors.set(ident, "Enter a value.");
    try {
      forms.push(...formsOf(e, field, await valuesOf(field, resolve)));
    } catch (error) {
      errors.set(ident, sentence((error as Error).message));
    }
  }
  return { data: `[${forms.join("\n ")}]`, errors };
}

async function valuesOf({ attribute, slots }: Field, resolve: Resolve): Promise<string[]> {
  const values = slots.filter(hasValue).map((slot) => {
    const kept = keptValue(slot);
    return kept === undefined ? resolve(attribute, slot.entry) : toEdn(kept);
  });
  return [...new Set(await Promise.all(values))];
}

function formsOf(e: Id | undefined, { attribute: { ident, isMany }, stored }: Field, after: string[]): string[] {
  const [before, subject] = [stored.map(toEdn), `${e ?? toEdn(newRowTempid(1))} :${ident}`];
  const added = after.filter((edn) => !before.includes(edn));
  const removed = before.filter((edn) => !after.includes(edn));
  // This fails if another transaction has changed the value.
  if (e !== undefined && !isMany && added[0]) return [`[:db/cas ${subject} ${before[0] ?? "nil"} ${added[0]}]`];
  return [
    ...removed.map((edn) => `[:db/retract ${subject} ${edn}]`),
    ...added.map((edn) => `[:db/add ${subject} ${edn}]`),
  ];
}
