import { Reader } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Failure } from "../../components/States.tsx";
import type { Attribute } from "../../model/schema.ts";
import { targetNamespaces } from "../../model/targets.ts";
import { useDatabase } from "../../state/database.ts";
import { useLoad } from "../../state/load.ts";
import { formAttributes, newField, type Row } from "./fields.ts";

interface Props {
  attribute: Attribute;
  label: string;
  onCreate: (row: Row) => void;
}

/** A component has one owner, so a form creates it instead of choosing one. The user picks its table if unknown. */
export function NewComponent({ attribute, label, onCreate }: Props) {
  const { latest, schema } = useDatabase();
  const { data, error } = useLoad(attribute.ident, (signal) =>
    targetNamespaces(new Reader(latest, signal), schema, attribute),
  );
  if (error) return <Failure error={error} />;
  const namespaces = [...new Set(data)].filter((namespace) => schema.namespaces.has(namespace));
  const create = (namespace: string) => {
    const fields = formAttributes(schema, [namespace]).map((attribute) => newField(attribute, []));
    onCreate({ namespaces: [namespace], fields });
  };
  const [first, second] = namespaces;
  if (second === undefined) {
    return (
      <Button
        icon="add"
        label={`New ${first ?? "row"} in ${label}`}
        disabled={!first}
        onClick={() => first && create(first)}
      >
        New {first}
      </Button>
    );
  }
  return (
    <select aria-label={`New row in ${label}`} value="" onChange={(event) => create(event.target.value)}>
      <option value="">New row of…</option>
      {namespaces.map((namespace) => (
        <option key={namespace}>{namespace}</option>
      ))}
    </select>
  );
}
