// Small components that know nothing about the database.
import type { FormEvent, MouseEvent, ReactNode } from "react";
import { ACCOUNTS } from "./model";

const ICONS = {
  board: "M4 3v10M8 3v6M12 3v8",
  close: "M4 4l8 8M12 4l-8 8",
  draft: "M3 13l.6-3L11 2.6 13.4 5 6 12.4z",
  left: "M10 3.5L5.5 8l4.5 4.5",
  plus: "M8 3v10M3 8h10",
  right: "M6 3.5L10.5 8 6 12.5",
};

export function Icon({ name }: { name: keyof typeof ICONS }) {
  return <svg className="icon" viewBox="0 0 16 16" aria-hidden><path d={ICONS[name]} /></svg>;
}

export function IconButton(props: { icon: keyof typeof ICONS; label: string; onClick: () => void }) {
  const { icon, label, onClick } = props;
  return <button className="plain" aria-label={label} title={label} onClick={onClick}><Icon name={icon} /></button>;
}

export function Avatar({ user }: { user?: string }) {
  const at = ACCOUNTS.findIndex((account) => account.user === user);
  return <span className={`avatar avatar-${at}`} aria-hidden>{user && user[0] + user.at(-1)}</span>;
}

/** The second click of a double click would press the button that has taken the place of the first. */
export function ignoreRepeatedClick(event: MouseEvent): void {
  if (event.detail > 1 && (event.target as Element).closest("button")) event.stopPropagation();
}

interface AddFieldProps {
  label: string;
  text: string;
  onType: (text: string) => void;
  onAdd: (text: string) => void;
}

/** A field that submits its text on Enter. */
export function AddField({ label, text, onType, onAdd }: AddFieldProps) {
  function submit(event: FormEvent) {
    event.preventDefault();
    if (text.trim()) onAdd(text.trim());
    onType("");
  }
  return (
    <form className="add" onSubmit={submit}>
      <Icon name="plus" />
      <input aria-label={label} placeholder={label} value={text} onChange={({ target }) => onType(target.value)} />
    </form>
  );
}

export function Notice({ title, onClose, children }: { title: string; onClose?: () => void; children: ReactNode }) {
  return (
    <div className="notice" role="alert">
      <h2>{title} {onClose && <IconButton icon="close" label="Dismiss" onClick={onClose} />}</h2>
      {children}
    </div>
  );
}

interface ChoiceProps {
  mine: string;
  theirs: string;
  onMine: () => void;
  onTheirs: () => void;
  children: ReactNode;
}

export function Choice({ mine, theirs, onMine, onTheirs, children }: ChoiceProps) {
  return (
    <div className="notice conflict" role="alert">
      <h2>Someone else also changed this task</h2>
      <p>{children}</p>
      <button onClick={onMine}><small>Keep mine</small> {mine}</button>
      <button onClick={onTheirs}><small>Keep theirs</small> {theirs}</button>
    </div>
  );
}
