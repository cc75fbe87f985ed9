// One field for each element of `:in`.
import { useState } from "react";

interface Props {
  names: string[];
  values: string[];
  onChange: (values: string[]) => void;
  onSubmit: () => void;
}

/** The values of the fields, which start again from those of the address when that changes. */
export function useInputs(linked: string[]): [string[], (values: string[]) => void] {
  const from = JSON.stringify(linked);
  const [edit, setEdit] = useState({ from, values: linked });
  if (edit.from !== from) setEdit({ from, values: linked });
  return [edit.values, (values) => setEdit({ from, values })];
}

export function Inputs({ names, values, onChange, onSubmit }: Props) {
  if (names.length === 0) return null;
  return (
    <div className="inputs">
      {names.map((name, at) => (
        <label key={at}>
          <code>{name}</code>
          <textarea
            rows={1}
            spellCheck={false}
            placeholder={name === "%" ? "[[(rule ?x) …]]" : 'An EDN value, such as 42 or "text"'}
            value={values[at] ?? ""}
            onChange={(event) =>
              onChange(names.map((_, other) => (other === at ? event.target.value : (values[other] ?? ""))))
            }
            onKeyDown={(event) => {
              if (event.key !== "Enter" || event.shiftKey) return;
              event.preventDefault();
              onSubmit();
            }}
          />
        </label>
      ))}
    </div>
  );
}
