// One field for each element of `:in`.
import { useDraft } from "../../state/draft.ts";

interface Props {
  names: string[];
  values: string[];
  onChange: (values: string[]) => void;
  onSubmit: () => void;
}

/** The values of the fields. They are a draft, like the text of the query whose address has `linked`. */
export function useInputs(database: string, linked: string[] | undefined): [string[], Props["onChange"]] {
  const [json, setJson] = useDraft(`inputs.${database}`, linked && JSON.stringify(linked));
  return [JSON.parse(json || "[]") as string[], (values) => setJson(JSON.stringify(values))];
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
