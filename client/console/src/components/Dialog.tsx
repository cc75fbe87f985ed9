import { type ReactNode, useId, useState } from "react";
import { Button } from "./Button.tsx";
import { Form } from "./Form.tsx";

interface Props {
  title: string;
  onClose: () => void;
  children: ReactNode;
}

function open(dialog: HTMLDialogElement | null) {
  dialog?.showModal();
  dialog?.querySelector("input")?.focus();
  // Closing returns the focus to where it was.
  return () => dialog?.close();
}

export function Dialog({ title, onClose, children }: Props) {
  const id = useId();
  return (
    <dialog ref={open} onCancel={onClose} aria-labelledby={id}>
      <div className="row spread">
        <h2 id={id}>{title}</h2>
        <Button icon="close" kind="quiet" label="Close" onClick={onClose} />
      </div>
      {children}
    </dialog>
  );
}

interface ConfirmProps extends Props {
  database: string;
  action: string;
  onConfirm: () => void;
}

/** Asks for the name of the database before something that cannot be undone. */
export function ConfirmDialog({ database, action, onConfirm, children, ...dialog }: ConfirmProps) {
  const [typed, setTyped] = useState("");
  return (
    <Dialog {...dialog}>
      <Form onSubmit={() => typed === database && onConfirm()}>
        {children}
        <label className="field">
          Type {database} to confirm
          <input value={typed} onChange={(event) => setTyped(event.target.value)} autoComplete="off" />
        </label>
        <Button type="submit" kind="danger" disabled={typed !== database}>
          {action}
        </Button>
      </Form>
    </Dialog>
  );
}
