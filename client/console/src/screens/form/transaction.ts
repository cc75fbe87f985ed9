// Turns the fields of a form into one transaction.
import { sentence } from "../../model/format.ts";
import type { Attribute } from "../../model/schema.ts";
import type { Entry } from "../../model/targets.ts";
import { type Id, toEdn } from "../../model/value.ts";
import { newRowTempid } from "../transact/intent.ts";
import { type Field, hasValue, isChanged, isFilled, keptValue, type Row } from "./fields.ts";

/** What a transaction needs from the database. */
interface Lookups {
  /** Returns the EDN of an entry, or throws. */
  resolve: (attribute: Attribute, entry: Entry) => Promise<string>;
  /** Returns the idents that a row must have. */
  required: (row: Row) => ReadonlySet<string>;
}

/** By the path of a field, which ends with its ident. */
export type FieldErrors = ReadonlyMap<string, string>;

/** The start of the paths of the fields of a new component, which is in a slot of the field at `path`. */
export const componentPrefix = (path: string, slot: number): string => `${path} ${slot} `;

export const transactionText = (forms: string[]): string => `[${forms.join("\n ")}]`;

/** Adds a row, or changes the entity `e`. The forms are complete only if there are no errors. */
export async function transactionOf(
  e: Id | undefined,
  row: Row,
  lookups: Lookups,
): Promise<{ forms: string[]; errors: FieldErrors }> {
  const writer = new FormWriter(lookups);
  await writer.writeRow(e, row, "");
  return { forms: writer.forms, errors: writer.errors };
}

class FormWriter {
  readonly forms: string[] = [];
  readonly errors = new Map<string, string>();
  private newRows = 0;

  constructor(private readonly lookups: Lookups) {}

  /** Returns the EDN that identifies the row. */
  async writeRow(e: Id | undefined, row: Row, prefix: string): Promise<string> {
    const subject = e ?? toEdn(newRowTempid(++this.newRows));
    const required = this.lookups.required(row);
    // A stored row that is already incomplete can still be edited.
    for (const field of row.fields.filter((field) => e === undefined || isChanged(field))) {
      const path = prefix + field.attribute.ident;
      if (required.has(field.attribute.ident) && !isFilled(field)) this.errors.set(path, "Enter a value.");
      try {
        const values = await this.valuesOf(field, path);
        this.forms.push(...formsOf(subject, e === undefined, field, values));
      } catch (error) {
        this.errors.set(path, sentence((error as Error).message));
      }
    }
    return subject;
  }

  private async valuesOf({ attribute, slots }: Field, path: string): Promise<string[]> {
    const values = new Set<string>();
    for (const [at, slot] of slots.entries()) {
      const kept = keptValue(slot);
      if (slot.row && !slot.row.fields.some(isFilled)) throw new Error("Enter a value in the new row, or remove it.");
      if (slot.row) values.add(await this.writeRow(undefined, slot.row, componentPrefix(path, at)));
      else if (kept !== undefined) values.add(toEdn(kept));
      else if (hasValue(slot)) values.add(await this.lookups.resolve(attribute, slot.entry));
    }
    return [...values];
  }
}

function formsOf(subject: string, isNew: boolean, { attribute, stored }: Field, after: string[]): string[] {
  const [before, fact] = [stored.map(toEdn), `${subject} :${attribute.ident}`];
  const added = after.filter((edn) => !before.includes(edn));
  const removed = before.filter((edn) => !after.includes(edn));
  // This fails if another transaction has changed the value. It also deletes a component that it replaces.
  if (!isNew && !attribute.isMany && added[0]) return [`[:db/cas ${fact} ${before[0] ?? "nil"} ${added[0]}]`];
  return [
    ...removed.map((edn) => `[:db/retract ${fact} ${edn}]`),
    ...(attribute.isComponent ? removed.map((edn) => `[:db/retractEntity ${edn}]`) : []),
    ...added.map((edn) => `[:db/add ${fact} ${edn}]`),
  ];
}
