import { useState } from "react";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Form } from "../../components/Form.tsx";
import { inputText, parseInput } from "../../model/input.ts";
import type { Id } from "../../model/value.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { replacement, retraction } from "./edits.ts";
import type { Fact } from "./load.ts";

export function EditDialog({ e, fact: { attribute, value }, onClose }: { e: Id; fact: Fact; onClose: () => void }) {
  const route = useRoute();
  const original = inputText(attribute.type, value);
  const [text, setText] = useState(original);
  const { edn, error } = parseInput(attribute.type, text);
  const preview = (data: string) => navigate(route.to("transact", { data }));
  const canPreview = edn !== undefined && text !== original;
  // A text area reports every line break as \n.
  const edit = (typed: string) => setText(original.includes("\r\n") ? typed.replace(/\r?\n/g, "\r\n") : typed);
  const Field = /[\r\n]/.test(original) || original.length > 80 ? "textarea" : "input";
  return (
    <Dialog title={`Edit :${attribute.ident}`} onClose={onClose}>
      <Form onSubmit={() => canPreview && preview(replacement(e, attribute, value, edn))}>
        <label className="field">
          {attribute.doc || "Value"}
          <Field
            value={text}
            onChange={(event) => edit(event.target.value)}
            aria-invalid={!!error}
            autoComplete="off"
          />
        </label>
        <span className="invalid" role="status">
          {error}
        </span>
        <div className="row spread">
          <Button kind="quiet" icon="trash" onClick={() => preview(retraction(e, attribute, value))}>
            Remove the value
          </Button>
          <Button type="submit" kind="primary" disabled={!canPreview}>
            Preview
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}
