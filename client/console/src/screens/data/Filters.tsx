import { useState } from "react";
import { Button } from "../../components/Button.tsx";
import { Form } from "../../components/Form.tsx";
import { Icon } from "../../components/Icon.tsx";
import { parseInput } from "../../model/input.ts";
import type { Attribute } from "../../model/schema.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { type Filter, filterParameter, OPERATOR_NAMES, operatorsOf, type TableView, takesValue } from "./tableQuery.ts";

export function Filters({ view: { filters, attributes } }: { view: TableView }) {
  const route = useRoute();
  const [isAdding, setAdding] = useState(false);
  const linkWith = (filters: Filter[]) => route.with({ filter: filters.map(filterParameter), offset: undefined });
  const add = (filter: Filter) => {
    navigate(linkWith([...filters, filter]));
    setAdding(false);
  };
  return (
    <div className="toolbar">
      {filters.map((filter, at) => {
        const text = `${filter.attribute.name} ${OPERATOR_NAMES.get(filter.operator)} ${filter.text}`;
        return (
          <a
            key={at}
            className="filter"
            href={linkWith(filters.toSpliced(at, 1))}
            aria-label={`Remove the filter ${text}`}
          >
            <span className="clipped">{text}</span>
            <Icon name="close" />
          </a>
        );
      })}
      {isAdding ? (
        <FilterForm attributes={attributes} onAdd={add} onCancel={() => setAdding(false)} />
      ) : (
        <Button icon="add" kind="quiet" onClick={() => setAdding(true)}>
          Add filter
        </Button>
      )}
    </div>
  );
}

interface FormProps {
  attributes: Attribute[];
  onAdd: (filter: Filter) => void;
  onCancel: () => void;
}

function FilterForm({ attributes, onAdd, onCancel }: FormProps) {
  const [at, setAt] = useState(0);
  const [chosen, setOperator] = useState("=");
  const [error, setError] = useState<string>();
  const attribute = attributes[at];
  if (!attribute) return null;
  const operator = operatorsOf(attribute).includes(chosen) ? chosen : "=";
  const submit = (text: string) => {
    const error = takesValue(operator) ? parseInput(attribute.type, text).error : undefined;
    if (error) setError(error);
    else onAdd({ attribute, operator, text });
  };
  return (
    <Form className="row" onSubmit={(field) => submit(field("value"))}>
      <select aria-label="Attribute" value={at} onChange={(event) => setAt(Number(event.target.value))} autoFocus>
        {attributes.map(({ name }, at) => (
          <option key={at} value={at}>
            {name}
          </option>
        ))}
      </select>
      <select aria-label="Operator" value={operator} onChange={(event) => setOperator(event.target.value)}>
        {operatorsOf(attribute).map((operator) => (
          <option key={operator} value={operator}>
            {OPERATOR_NAMES.get(operator)}
          </option>
        ))}
      </select>
      {takesValue(operator) && (
        <input name="value" aria-label="Value" placeholder={attribute.type} autoComplete="off" />
      )}
      <Button type="submit" kind="primary">
        Apply
      </Button>
      <Button kind="quiet" onClick={onCancel}>
        Cancel
      </Button>
      <span className="invalid" role="status">
        {error}
      </span>
    </Form>
  );
}
