// The form that adds or edits a row. It only opens the transact screen, which previews the change.
import { useState } from "react";
import { Reader, type Snapshot } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Form } from "../../components/Form.tsx";
import { Failure } from "../../components/States.tsx";
import type { Attribute, Schema } from "../../model/schema.ts";
import { resolveEntry } from "../../model/targets.ts";
import type { Id } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { loadPreview } from "../transact/preview.ts";
import { type Field, isChanged, requiredFields } from "./fields.ts";
import { RowFields } from "./RowFields.tsx";
import type { FormDraft, RowForm } from "./rowForm.ts";
import { type FieldErrors, transactionOf, transactionText } from "./transaction.ts";

interface Props extends FormDraft {
  form: RowForm;
  /** Returns a field with the values that the row has now. */
  currentField?: (attribute: Attribute) => Field;
}

export function RowDialog({ form, setForm, recordPreview, currentField }: Props) {
  const [route, { latest, schema }, action] = [useRoute(), useDatabase(), useAction()];
  const [errors, setErrors] = useState<FieldErrors>(new Map());
  const hasChanges = form.fields.some(isChanged);
  const submit = async (signal: AbortSignal) => {
    const { forms, errors } = await transactionOf(form.e, form, {
      resolve: (attribute, entry) => resolveEntry(new Reader(latest, signal), schema, attribute, entry),
      required: (row) => requiredFields(schema, row),
    });
    signal.throwIfAborted();
    setErrors(errors);
    const invalid = new Set([...errors.keys()].map((path) => `:${path.split(" ").at(-1)}`));
    if (invalid.size > 0) throw new Error(`check ${[...invalid].join(", ")}`);
    const data = await checkedText(latest, schema, form.e, forms, signal);
    recordPreview(data);
    navigate(route.to("transact", { data }));
  };
  return (
    <Dialog title={form.title} isDirty={hasChanges && form.isEdited} onClose={() => setForm()}>
      <Form onSubmit={() => hasChanges && action.run(submit)}>
        <RowFields
          row={form}
          prefix=""
          errors={errors}
          focus={form.focus}
          currentField={currentField}
          onChange={({ fields }) => setForm({ ...form, fields, isEdited: true, previewed: undefined })}
        />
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

/** Reports a rejection while the form is still open. Clearing a row deletes it, with the references to it. */
async function checkedText(
  latest: Snapshot,
  schema: Schema,
  e: Id | undefined,
  forms: string[],
  signal: AbortSignal,
): Promise<string> {
  const load = (forms: string[]) => loadPreview(latest, schema, transactionText(forms), signal);
  const edit = await load(forms);
  const isCleared = e !== undefined && edit?.deleted.has(e);
  const preview = isCleared ? await load([...forms, `[:db/retractEntity ${e}]`]) : edit;
  if (preview?.obstacle) throw new Error(preview.obstacle);
  return preview?.text ?? "";
}
