// An open form. It is a draft like the text of an editor: Back and a reload return to it, until it is committed.
import { useState } from "react";
import type { Id } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { hasEditMark, type OwnStore, useEditMark, useOwnStore } from "../../state/owner.ts";
import type { Row } from "./fields.ts";

export interface RowForm extends Row {
  title: string;
  /** Absent for a new row. */
  e?: Id;
  /** The input that gets the focus, instead of the first. */
  focus?: { ident: string; slot: number };
  isEdited?: boolean;
  /** The transaction that it has opened in the preview. */
  previewed?: string;
}

export interface FormDraft {
  form?: RowForm;
  /** Opens or changes the form. Without an argument, closes and discards it. */
  setForm: (form?: RowForm) => void;
  recordPreview: (transaction: string) => void;
}

/** By subject. */
type Forms = Record<string, RowForm | undefined>;

/** `subject` names the table or the entity of the form. */
export function useFormDraft(subject: string): FormDraft {
  const store = useForms();
  const [form, setForm] = useState(() => (hasEditMark(subject) ? store.read()?.[subject] : undefined));
  useEditMark(subject, form !== undefined);
  const save = (form: RowForm | undefined) => store.write({ ...store.read(), [subject]: form });
  const recordPreview = (previewed: string) => {
    const saved = store.read()?.[subject];
    save(saved && { ...saved, previewed });
  };
  return { form, setForm: (form) => (save(form), setForm(form)), recordPreview };
}

/** Returns a function that discards the form from which a committed transaction came. */
export function useDiscardForm(): (committed: string) => void {
  const store = useForms();
  return (committed) => {
    const others = Object.entries(store.read() ?? {}).filter(([, form]) => form?.previewed !== committed);
    store.write(others.length > 0 ? Object.fromEntries(others) : undefined);
  };
}

const useForms = (): OwnStore<Forms> => useOwnStore(`forms.${useDatabase().latest.incarnation}`);
