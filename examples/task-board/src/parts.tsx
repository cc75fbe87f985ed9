// Small components that know nothing about the database.
import { useState, type FormEvent } from "react";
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

/** A field that submits its text on Enter. */
export function AddField({ label, onAdd }: { label: string; onAdd: (text: string) => void }) {
  const [text, setText] = useState("");
  function submit(event: FormEvent) {
    event.preventDefault();
    if (text.trim()) onAdd(text.trim());
    setText("");
  }
  return (
    <form className="add" onSubmit={submit}>
      <Icon name="plus" />
      <input aria-label={label} placeholder={label} value={text} onChange={({ target }) => setText(target.value)} />
    </form>
  );
}
