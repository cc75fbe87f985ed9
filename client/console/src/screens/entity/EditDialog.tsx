import { use, useState } from "react";
import { Reader } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Form } from "../../components/Form.tsx";
import { LabelsContext } from "../../components/Value.tsx";
import { ValueField } from "../../components/ValueField.tsx";
import { sentence } from "../../model/format.ts";
import { inputText } from "../../model/input.ts";
import type { Labels } from "../../model/labels.ts";
import { type Entry, resolveEntry } from "../../model/targets.ts";
import { type Id, idOf } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { replacement, retraction } from "./edits.ts";
import type { Fact } from "./load.ts";

/** Changes or removes a value, or adds one if the fact has none. */
export function EditDialog({ e, fact, onClose }: { e: Id; fact: Fact; onClose: () => void }) {
  const [route, { latest, schema }, action] = [useRoute(), useDatabase(), useAction()];
  const { attribute, value } = fact;
  const labels = use(LabelsContext);
  const [original] = useState(() => entryOf(fact, labels));
  const [entry, setEntry] = useState(original);
  const isChanged = entry.text !== original.text || entry.id !== original.id;
  const preview = (data: string) => navigate(route.to("transact", { data }));
  const submit = async () =>
    preview(replacement(e, attribute, value, await resolveEntry(new Reader(latest), schema, attribute, entry)));
  // A text area reports every line break as \n.
  const edit = (typed: Entry) =>
    setEntry(original.text.includes("\r\n") ? { ...typed, text: typed.text.replace(/\r?\n/g, "\r\n") } : typed);
  return (
    <Dialog title={`${value === null ? "Add" : "Edit"} :${attribute.ident}`} isDirty={isChanged} onClose={onClose}>
      <Form onSubmit={() => isChanged && action.run(submit)}>
        {attribute.doc && <p className="muted">{attribute.doc}</p>}
        <ValueField attribute={attribute} label="Value" entry={entry} isInvalid={!!action.error} onChange={edit} />
        <span className="invalid" role="status">
          {action.error && sentence(action.error.message)}
        </span>
        <div className="row">
          {value !== null && (
            <Button kind="quiet" icon="trash" onClick={() => preview(retraction(e, attribute, value))}>
              Remove the value
            </Button>
          )}
          <span className="end">
            <Button type="submit" kind="primary" disabled={!isChanged || action.isBusy}>
              Preview
            </Button>
          </span>
        </div>
      </Form>
    </Dialog>
  );
}

function entryOf({ attribute: { type }, value }: Fact, labels: Labels): Entry {
  if (value === null) return { text: "" };
  return type === "ref"
    ? { text: labels.get(idOf(value)) ?? idOf(value), id: idOf(value) }
    : { text: inputText(type, value) };
}
