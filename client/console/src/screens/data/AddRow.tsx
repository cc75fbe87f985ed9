import { use } from "react";
import { LabelsContext } from "../../components/Value.tsx";
import type { Labels } from "../../model/labels.ts";
import type { Attribute } from "../../model/schema.ts";
import type { Entry } from "../../model/targets.ts";
import { formAttributes, newField } from "../form/fields.ts";
import { RowDialog } from "../form/RowDialog.tsx";
import type { Filter } from "./filter.ts";
import type { TableView } from "./tableQuery.ts";

export function AddRowDialog({ view, onClose }: { view: TableView; onClose: () => void }) {
  const { schema, namespace, filters } = view;
  const labels = use(LabelsContext);
  const fields = formAttributes(schema, [namespace]).map((attribute) =>
    newField(attribute, filteredEntries(attribute, filters, labels)),
  );
  return <RowDialog title={`Add a row to ${namespace}`} namespaces={[namespace]} initial={fields} onClose={onClose} />;
}

/** A new row starts with the values that the table is filtered by. */
function filteredEntries({ ident, type, isUnique }: Attribute, filters: Filter[], labels: Labels): Entry[] {
  const equalities = filters.filter(({ operator, attribute }) => operator === "=" && attribute.ident === ident);
  return (isUnique ? [] : equalities).map(({ text }) => {
    const label = type === "ref" ? labels.get(text) : undefined;
    return label === undefined ? { text } : { text: label, id: text };
  });
}
