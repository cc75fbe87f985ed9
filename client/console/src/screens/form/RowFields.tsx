import type { Attribute } from "../../model/schema.ts";
import { useDatabase } from "../../state/database.ts";
import { Conflict } from "./Conflict.tsx";
import { FieldEditor } from "./FieldEditor.tsx";
import { conflicts, type Field, requiredFields, type Row, withRow } from "./fields.ts";
import type { RowForm } from "./rowForm.ts";
import { componentPrefix, type FieldErrors } from "./transaction.ts";

interface Props {
  row: Row;
  /** The start of the paths of its fields in `errors`. */
  prefix: string;
  errors: FieldErrors;
  focus?: RowForm["focus"];
  currentField?: (attribute: Attribute) => Field;
  onChange: (row: Row) => void;
}

/** The fields of a row, and within them those of its new components. */
export function RowFields({ row, prefix, errors, focus, currentField, onChange }: Props) {
  const required = requiredFields(useDatabase().schema, row);
  const editorOf = (field: Field, at: number) => {
    const { ident, namespace, name } = field.attribute;
    const change = (changed: Field) => onChange({ ...row, fields: row.fields.with(at, changed) });
    const current = currentField?.(field.attribute);
    return (
      <FieldEditor
        key={ident}
        field={field}
        label={row.namespaces.length === 1 && namespace === row.namespaces[0] ? name : ident}
        isRequired={required.has(ident)}
        error={errors.get(prefix + ident)}
        focused={focus?.ident === ident ? focus.slot : undefined}
        renderComponent={(component, slot) => (
          <RowFields
            row={component}
            prefix={componentPrefix(prefix + ident, slot)}
            errors={errors}
            onChange={(changed) => change(withRow(field, slot, changed))}
          />
        )}
        onChange={change}
      >
        {current && conflicts(field, current) && <Conflict field={field} current={current} onChange={change} />}
      </FieldEditor>
    );
  };
  return <div className="fields">{row.fields.map(editorOf)}</div>;
}
