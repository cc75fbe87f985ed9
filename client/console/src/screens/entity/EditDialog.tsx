import { use } from "react";
import { LabelsContext } from "../../components/Value.tsx";
import { isBuiltIn } from "../../model/schema.ts";
import { type Id, toEdn } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { formAttributes, storedField } from "../form/fields.ts";
import { RowDialog } from "../form/RowDialog.tsx";
import type { Fact } from "./load.ts";

interface Props {
  e: Id;
  facts: Fact[];
  /** The fact whose input gets the focus. Without a value, that is the empty input of its attribute. */
  chosen: Fact;
  onClose: () => void;
}

export function EditDialog({ e, facts, chosen, onClose }: Props) {
  const [{ schema }, labels] = [useDatabase(), use(LabelsContext)];
  const stored = Map.groupBy(
    facts.filter(({ isRemainder }) => !isRemainder),
    ({ attribute }) => attribute.ident,
  );
  const valuesOf = (ident: string) => stored.get(ident)?.map(({ value }) => value) ?? [];
  const own = facts.map(({ attribute }) => attribute).filter((attribute) => !isBuiltIn(attribute));
  const namespaces = [...new Set(own.map(({ namespace }) => namespace))];
  const fields = formAttributes(schema, namespaces).map((attribute) =>
    storedField(attribute, valuesOf(attribute.ident), labels),
  );
  const { ident } = chosen.attribute;
  const slot = [...valuesOf(ident), null].map(toEdn).indexOf(toEdn(chosen.value));
  const title = `Edit ${labels.get(e) ?? `entity ${e}`}`;
  return (
    <RowDialog title={title} e={e} namespaces={namespaces} initial={fields} focus={{ ident, slot }} onClose={onClose} />
  );
}
