// The form that edits the facts of an entity.
import type { Labels } from "../../model/labels.ts";
import { type Attribute, isBuiltIn, type Schema } from "../../model/schema.ts";
import { type Id, toEdn } from "../../model/value.ts";
import { type Field, formAttributes, storedField } from "../form/fields.ts";
import type { RowForm } from "../form/rowForm.ts";
import type { Fact } from "./load.ts";

interface StoredEntity {
  facts: Fact[];
  labels: Labels;
}

/** The input of `chosen` gets the focus. Without a value, that is the empty input of its attribute. */
export function editForm(schema: Schema, e: Id, entity: StoredEntity, chosen: Fact): RowForm {
  const own = entity.facts.map(({ attribute }) => attribute).filter((attribute) => !isBuiltIn(attribute));
  const namespaces = [...new Set(own.map(({ namespace }) => namespace))];
  const fieldOf = storedFields(entity);
  const slot = [...fieldOf(chosen.attribute).stored, null].map(toEdn).indexOf(toEdn(chosen.value));
  return {
    title: `Edit ${entity.labels.get(e) ?? `entity ${e}`}`,
    e,
    namespaces,
    fields: formAttributes(schema, namespaces).map(fieldOf),
    focus: { ident: chosen.attribute.ident, slot },
  };
}

/** Returns a function that gives the field of an attribute, with the entity's values. */
export function storedFields({ facts, labels }: StoredEntity): (attribute: Attribute) => Field {
  const listed = facts.filter(({ isRemainder }) => !isRemainder);
  const byAttribute = Map.groupBy(listed, ({ attribute }) => attribute.id);
  return (attribute) => storedField(attribute, byAttribute.get(attribute.id)?.map(({ value }) => value) ?? [], labels);
}
