import { type ReactNode, use, useState } from "react";
import { Reader } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Form } from "../../components/Form.tsx";
import { Icon } from "../../components/Icon.tsx";
import { LabelsContext } from "../../components/Value.tsx";
import { ValueField } from "../../components/ValueField.tsx";
import { sentence } from "../../model/format.ts";
import { impliesUtc } from "../../model/input.ts";
import { loadLabels } from "../../model/labels.ts";
import type { Attribute } from "../../model/schema.ts";
import { type Entry, resolveEntry } from "../../model/targets.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { type Filter, filterParameter, OPERATOR_NAMES, operatorsOf, takesValue } from "./filter.ts";
import type { TableView } from "./tableQuery.ts";

/** Provides the names of the entities in filters. The address has their ids. */
export function FilterLabels({ view: { filters }, children }: { view: TableView; children: ReactNode }) {
  const ids = filters.filter(({ attribute }) => attribute.type === "ref").map(({ text }) => text);
  const { data } = useRead(JSON.stringify(ids), (reader, schema) => loadLabels(reader, schema, ids));
  return <LabelsContext value={data ?? new Map()}>{children}</LabelsContext>;
}

export function Filters({ view: { filters, attributes } }: { view: TableView }) {
  const [route, labels] = [useRoute(), use(LabelsContext)];
  const [isAdding, setAdding] = useState(false);
  const linkWith = (filters: Filter[]) => route.with({ filter: filters.map(filterParameter), offset: undefined });
  const add = (filter: Filter) => {
    navigate(linkWith([...filters, filter]));
    setAdding(false);
  };
  return (
    <>
      {filters.map((filter, at) => {
        const value = (filter.attribute.type === "ref" && labels.get(filter.text)) || filter.text;
        const zone = value && impliesUtc(filter.attribute.type, value) ? " UTC" : "";
        const text = `${filter.attribute.name} ${OPERATOR_NAMES.get(filter.operator)} ${value}${zone}`;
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
    </>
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
  const [entry, setEntry] = useState<Entry>({ text: "" });
  const [{ snapshot, schema }, action] = [useDatabase(), useAction()];
  const attribute = attributes[at];
  if (!attribute) return null;
  const operator = operatorsOf(attribute).includes(chosen) ? chosen : "=";
  const submit = async (signal: AbortSignal) => {
    if (!takesValue(operator)) return onAdd({ attribute, operator, text: "" });
    const edn = await resolveEntry(new Reader(snapshot, signal), schema, attribute, entry);
    onAdd({ attribute, operator, text: attribute.type === "ref" ? edn : entry.text });
  };
  return (
    <Form className="row" onSubmit={() => action.run(submit)}>
      <select
        aria-label="Attribute"
        value={at}
        onChange={(event) => (setAt(Number(event.target.value)), setEntry({ text: entry.text }))}
        autoFocus
      >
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
        <ValueField attribute={attribute} label="Value" entry={entry} isInvalid={!!action.error} onChange={setEntry} />
      )}
      <Button type="submit" kind="primary">
        Apply
      </Button>
      <Button kind="quiet" onClick={onCancel}>
        Cancel
      </Button>
      <span className="invalid" role="status">
        {action.error && sentence(action.error.message)}
      </span>
    </Form>
  );
}
