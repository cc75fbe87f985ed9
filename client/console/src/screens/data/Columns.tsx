// Hides columns. The choice is a preference, so it stays in the browser and is not part of the address.
import { useState } from "react";
import { store, stored } from "../../api/storage.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import type { Attribute } from "../../model/schema.ts";
import { useDatabase } from "../../state/database.ts";

interface Props {
  attributes: Attribute[];
  /** Idents. */
  hidden: string[];
  onChange: (hidden: string[]) => void;
}

export function useHiddenColumns(namespace: string): [string[], Props["onChange"]] {
  const key = `hidden.${useDatabase().snapshot.name} ${namespace}`;
  const [hidden, setHidden] = useState(() => JSON.parse(stored("localStorage", key) ?? "[]") as string[]);
  return [hidden, (hidden) => (store("localStorage", key, JSON.stringify(hidden)), setHidden(hidden))];
}

export function Columns({ attributes, hidden, onChange }: Props) {
  const [isOpen, setOpen] = useState(false);
  const count = attributes.filter(({ ident }) => hidden.includes(ident)).length;
  const toggle = (ident: string) =>
    onChange(hidden.includes(ident) ? hidden.filter((other) => other !== ident) : [...hidden, ident]);
  return (
    <>
      <Button kind="quiet" icon="table" onClick={() => setOpen(true)}>
        Columns{count > 0 && ` (${count} hidden)`}
      </Button>
      {isOpen && (
        <Dialog title="Columns" onClose={() => setOpen(false)}>
          <div className="stack">
            <div className="choices">
              {attributes.map(({ ident, name }) => (
                <label key={ident}>
                  <input type="checkbox" checked={!hidden.includes(ident)} onChange={() => toggle(ident)} />
                  {name}
                </label>
              ))}
            </div>
            <div className="row">
              <Button onClick={() => onChange([])}>Show all</Button>
              <Button onClick={() => onChange(attributes.map(({ ident }) => ident))}>Hide all</Button>
            </div>
          </div>
        </Dialog>
      )}
    </>
  );
}
