// The contents of the form for a row, which is new or stored.
import { inputText } from "../../model/input.ts";
import type { Labels } from "../../model/labels.ts";
import { requiredOf } from "../../model/required.ts";
import { type Attribute, isEditable, type Schema } from "../../model/schema.ts";
import type { Entry } from "../../model/targets.ts";
import { idOf, toEdn, type Value } from "../../model/value.ts";

/** The input for one value. */
export interface Slot {
  entry: Entry;
  /** The stored value that it has started with. */
  original?: { value: Value; entry: Entry };
  /** A component that the form creates. */
  row?: Row;
}

export interface Field {
  attribute: Attribute;
  /** Its values when the form was opened. */
  stored: Value[];
  /** For many values, the last one is empty. */
  slots: Slot[];
}

export interface Row {
  /** Its tables. */
  namespaces: string[];
  fields: Field[];
}

/** The attributes of these tables, and those of other namespaces that a spec can require with them. */
export function formAttributes(schema: Schema, namespaces: string[]): Attribute[] {
  const own = schema.attributes.filter(({ namespace }) => namespaces.includes(namespace));
  const required = requiredOf(
    schema,
    namespaces,
    own.map(({ ident }) => ident),
  );
  return [...new Set([...own, ...schema.attributes.filter(({ ident }) => required.has(ident))])].filter(isEditable);
}

export function newField(attribute: Attribute, entries: Entry[]): Field {
  const slots = entries.slice(0, attribute.isMany ? undefined : 1).map((entry) => ({ entry }));
  return withSlots({ attribute, stored: [], slots: [] }, slots);
}

export function storedField(attribute: Attribute, stored: Value[], labels: Labels): Field {
  const slots = stored.map((value) => {
    const id = attribute.type === "ref" ? idOf(value) : undefined;
    const entry = { text: id === undefined ? inputText(attribute.type, value) : (labels.get(id) ?? id), id };
    return { entry, original: { value, entry } };
  });
  return withSlots({ attribute, stored, slots: [] }, slots);
}

export function withEntry(field: Field, at: number, { text, id }: Entry): Field {
  const original = field.slots[at]?.original;
  // A text area reports every line break as \n.
  const entry = { text: original?.entry.text.includes("\r\n") ? text.replace(/\r?\n/g, "\r\n") : text, id };
  return withSlots(field, field.slots.with(at, { entry, original }));
}

/** Puts a new component into a slot. */
export const withRow = (field: Field, at: number, row: Row): Field =>
  withSlots(field, field.slots.with(at, { entry: { text: "" }, row }));

export const withoutSlot = (field: Field, at: number): Field => withSlots(field, field.slots.toSpliced(at, 1));

function withSlots(field: Field, slots: Slot[]): Field {
  const last = slots.at(-1);
  const needsEmpty = !last || (field.attribute.isMany && hasValue(last));
  return { ...field, slots: needsEmpty ? [...slots, { entry: { text: "" } }] : slots };
}

/** The stored value of a slot, unless it has been edited. */
export const keptValue = ({ entry, original }: Slot): Value | undefined =>
  original?.entry.text === entry.text && original.entry.id === entry.id ? original.value : undefined;

/** An empty input has no value, except for a stored empty string. */
export const hasValue = (slot: Slot): boolean =>
  slot.entry.text !== "" || slot.row !== undefined || keptValue(slot) !== undefined;

export const isFilled = ({ slots }: Field): boolean => slots.some(hasValue);

export function isChanged({ stored, slots }: Field): boolean {
  const filled = slots.filter(hasValue);
  return filled.length !== stored.length || filled.some((slot) => keptValue(slot) === undefined);
}

export function requiredFields(schema: Schema, { namespaces, fields }: Row): Set<string> {
  const present = fields.filter(isFilled).map(({ attribute }) => attribute.ident);
  return requiredOf(schema, namespaces, present);
}

/** Whether the form and another transaction have both changed a single value. `current` has the stored one. */
export const conflicts = (field: Field, current: Field): boolean =>
  !field.attribute.isMany && isChanged(field) && toEdn(field.stored) !== toEdn(current.stored);

/** The same input, as a change of the value that is stored now. */
export const rebased = (field: Field, current: Field): Field => ({
  ...current,
  slots: field.slots.map((slot) => ({ ...slot, original: current.slots[0]?.original })),
});
