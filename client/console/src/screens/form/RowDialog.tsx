// The form that adds or edits a row. It only opens the transact screen, which previews the change.
import { useState } from "react";
import { Reader } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Form } from "../../components/Form.tsx";
import { Failure } from "../../components/States.tsx";
import { requiredOf } from "../../model/required.ts";
import { resolveEntry } from "../../model/targets.ts";
import type { Id } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { loadPreview } from "../transact/preview.ts";
import { FieldEditor } from "./FieldEditor.tsx";
import { type Field, isChanged, isFilled } from "./fields.ts";
import { type FieldErrors, transactionOf } from "./transaction.ts";

interface Props {
  title: string;
  /** Absent for a new row. */
  e?: Id;
  /** The tables of the row. */
  namespaces: string[];
  /** Later changes of these are ignored. */
  initial: Field[];
  /** The input that gets the focus, instead of the first. */
  focus?: { ident: string; slot: number };
  onClose: () => void;
}

export function RowDialog({ title, e, namespaces, initial, focus, onClose }: Props) {
  const [route, { latest, schema }, action] = [useRoute(), useDatabase(), useAction()];
  const [fields, setFields] = useState(initial);
  const [untouched] = useState(fields);
  const [errors, setErrors] = useState<FieldErrors>(new Map());
  const present = fields.filter(isFilled).map(({ attribute }) => attribute.ident);
  const required = requiredOf(schema, namespaces, present);
  const hasChanges = fields.some(isChanged);
  const submit = async () => {
    const reader = new Reader(latest);
    const { data, errors } = await transactionOf(e, fields, required, (attribute, entry) =>
      resolveEntry(reader, schema, attribute, entry),
    );
    setErrors(errors);
    if (errors.size > 0) throw new Error(`check ${[...errors.keys()].map((ident) => `:${ident}`).join(", ")}`);
    const obstacle = (await loadPreview(latest, schema, data))?.obstacle;
    if (obstacle) throw new Error(obstacle);
    navigate(route.to("transact", { data }));
  };
  return (
    <Dialog title={title} isDirty={hasChanges && fields !== untouched} onClose={onClose}>
      <Form onSubmit={() => hasChanges && action.run(submit)}>
        <div className="fields">
          {fields.map((field, at) => {
            const { ident, namespace, name } = field.attribute;
            return (
              <FieldEditor
                key={ident}
                field={field}
                label={namespaces.length === 1 && namespace === namespaces[0] ? name : ident}
                isRequired={required.has(ident)}
                error={errors.get(ident)}
                focused={focus?.ident === ident ? focus.slot : undefined}
                onChange={(changed) => setFields(fields.with(at, changed))}
              />
            );
          })}
        </div>
        {action.error && <Failure error={action.error} />}
        <div className="row spread">
          <span className="muted">An empty field has no value.</span>
          <Button type="submit" kind="primary" disabled={!hasChanges || action.isBusy}>
            Preview
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}
