import { use } from "react";
import { Button } from "../../components/Button.tsx";
import { LabelsContext } from "../../components/Value.tsx";
import type { Labels } from "../../model/labels.ts";
import type { Attribute } from "../../model/schema.ts";
import type { Entry } from "../../model/targets.ts";
import { formAttributes, newField } from "../form/fields.ts";
import { RowDialog } from "../form/RowDialog.tsx";
import { useFormDraft } from "../form/rowForm.ts";
import type { Filter } from "./filter.ts";
import type { TableView } from "./tableQuery.ts";

export function AddRow({ view: { schema, namespace, filters } }: { view: TableView }) {
  const [labels, draft] = [use(LabelsContext), useFormDraft(`table ${namespace}`)];
  const open = () => {
    const fields = formAttributes(schema, [namespace]).map((attribute) =>
      newField(attribute, filteredEntries(attribute, filters, labels)),
    );
    draft.setForm({ title: `Add a row to ${namespace}`, namespaces: [namespace], fields });
  };
  return (
    <>
      <Button icon="add" onClick={open}>
        Add row
      </Button>
      {draft.form && <RowDialog {...draft} form={draft.form} />}
    </>
  );
}

/** A new row starts with the values that the table is filtered by, unless only one row can have them. */
function filteredEntries(
  { ident, type, isUnique, isComponent }: Attribute,
  filters: Filter[],
  labels: Labels,
): Entry[] {
  const equalities = filters.filter(({ operator, attribute }) => operator === "=" && attribute.ident === ident);
  return (isUnique || isComponent ? [] : equalities).map(({ text }) => {
    const label = type === "ref" ? labels.get(text) : undefined;
    return label === undefined ? { text } : { text: label, id: text };
  });
}
