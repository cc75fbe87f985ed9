// A form for a new row. It only opens the transact screen, which previews the row.
import { use, useState } from "react";
import { Reader, type Snapshot } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Form } from "../../components/Form.tsx";
import { Failure } from "../../components/States.tsx";
import { LabelsContext } from "../../components/Value.tsx";
import { ValueField } from "../../components/ValueField.tsx";
import { sentence } from "../../model/format.ts";
import type { Labels } from "../../model/labels.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { type Entry, resolveEntry } from "../../model/targets.ts";
import { idOf, isProvisional, toEdn } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { isEditable } from "../entity/edits.ts";
import { speculate } from "../transact/preview.ts";
import type { TableView } from "./tableQuery.ts";

/** By ident. */
type Entries = ReadonlyMap<string, Entry>;

const TEMPID = "new row";

export function AddRowDialog({ view, onClose }: { view: TableView; onClose: () => void }) {
  const [route, { latest, schema }, action] = [useRoute(), useDatabase(), useAction()];
  const labels = use(LabelsContext);
  const [initial] = useState(() => filteredEntries(view, labels));
  const [entries, setEntries] = useState(initial);
  const [errors, setErrors] = useState<ReadonlyMap<string, string>>(new Map());
  const attributes = view.attributes.filter(isEditable);
  const filled = attributes.filter(({ ident }) => entries.get(ident)?.text);
  const submit = async () => {
    const { data, errors } = await addition(latest, schema, filled, entries);
    setErrors(errors);
    if (errors.size > 0) throw new Error(`check ${[...errors.keys()].map((ident) => `:${ident}`).join(", ")}`);
    await checkIsNew(latest, data, filled);
    navigate(route.to("transact", { data }));
  };
  return (
    <Dialog title={`Add a row to ${view.namespace}`} isDirty={entries !== initial} onClose={onClose}>
      <Form onSubmit={() => filled.length > 0 && action.run(submit)}>
        <div className="fields">
          {attributes.map((attribute) => (
            <div key={attribute.ident}>
              <span title={attribute.doc}>
                {attribute.name} {attribute.isUnique && <small>unique</small>}
              </span>
              <ValueField
                attribute={attribute}
                label={attribute.name}
                entry={entries.get(attribute.ident) ?? { text: "" }}
                isInvalid={errors.has(attribute.ident)}
                onChange={(entry) => setEntries(new Map(entries).set(attribute.ident, entry))}
              />
              <span className="invalid">{errors.get(attribute.ident)}</span>
            </div>
          ))}
        </div>
        {action.error && <Failure error={action.error} />}
        <div className="row spread">
          <span className="muted">An empty field gets no value.</span>
          <Button type="submit" kind="primary" disabled={filled.length === 0 || action.isBusy}>
            Preview
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}

/** A new row starts with the values that the table is filtered by. */
function filteredEntries({ filters }: TableView, labels: Labels): Entries {
  const equalities = filters.filter(({ operator, attribute }) => operator === "=" && !attribute.isUnique);
  return new Map(
    equalities.map(({ attribute: { ident, type }, text }) => {
      const label = type === "ref" ? labels.get(text) : undefined;
      return [ident, label === undefined ? { text } : { text: label, id: text }];
    }),
  );
}

async function addition(latest: Snapshot, schema: Schema, attributes: Attribute[], entries: Entries) {
  const [forms, errors] = [[] as string[], new Map<string, string>()];
  for (const attribute of attributes) {
    try {
      const edn = await resolveEntry(
        new Reader(latest),
        schema,
        attribute,
        entries.get(attribute.ident) ?? { text: "" },
      );
      forms.push(`[:db/add ${toEdn(TEMPID)} :${attribute.ident} ${edn}]`);
    } catch (error) {
      errors.set(attribute.ident, sentence((error as Error).message));
    }
  }
  return { data: `[${forms.join("\n ")}]`, errors };
}

/** Reports a rejection while the form is still open. With an existing identity, the row would overwrite another. */
async function checkIsNew(latest: Snapshot, data: string, attributes: Attribute[]): Promise<void> {
  const { tempids } = await speculate(latest, data);
  if (isProvisional(idOf(tempids[TEMPID] ?? 0))) return;
  const keys = attributes.filter(({ isUnique }) => isUnique).map(({ name }) => name);
  throw new Error(`another row already has this ${keys.join(" or ")}`);
}
