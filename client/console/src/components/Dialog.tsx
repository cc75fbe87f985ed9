import { type KeyboardEvent, type ReactNode, type SyntheticEvent, useId, useState } from "react";
import { Button } from "./Button.tsx";
import { Form } from "./Form.tsx";

interface Props {
  title: string;
  onClose: () => void;
  children: ReactNode;
}

function open(dialog: HTMLDialogElement | null) {
  dialog?.showModal();
  (dialog?.querySelector("[data-autofocus]") ?? dialog)
    ?.querySelector<HTMLElement>("input, textarea:not([readonly])")
    ?.focus();
  // Closing returns the focus to where it was.
  return () => dialog?.close();
}

/** With `isDirty`, closing it asks first. */
export function Dialog({ title, isDirty, onClose, children }: Props & { isDirty?: boolean }) {
  const id = useId();
  // The field or button that had the focus when the question appeared.
  const [askedFrom, setAskedFrom] = useState<HTMLElement>();
  const keep = () => (askedFrom?.focus(), setAskedFrom(undefined));
  const close = (event: SyntheticEvent) => {
    if (!isDirty || !event.cancelable) return onClose();
    event.preventDefault();
    if (askedFrom) keep();
    else setAskedFrom(document.activeElement as HTMLElement);
  };
  // A browser lets a page prevent only one `cancel` in a row, but any number of keys.
  const onKeyDown = (event: KeyboardEvent) =>
    isDirty && event.key === "Escape" && !event.defaultPrevented && close(event);
  return (
    <dialog ref={open} onCancel={close} onKeyDown={onKeyDown} aria-labelledby={id}>
      <div className="row spread">
        <h2 id={id}>{title}</h2>
        <Button icon="close" kind="quiet" label="Close" onClick={close} />
      </div>
      {askedFrom && (
        <div className="notice warning row" role="alert">
          <div>Discard your changes?</div>
          <Button autoFocus onClick={keep}>
            Keep editing
          </Button>
          <Button onClick={onClose}>Discard</Button>
        </div>
      )}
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
