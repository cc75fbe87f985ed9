// The field for a value of an attribute, in forms and filters.
import type { KeyboardEvent } from "react";
import type { Attribute } from "../model/schema.ts";
import type { Entry } from "../model/targets.ts";
import { ReferenceField } from "./ReferenceField.tsx";

export interface FieldProps {
  attribute: Attribute;
  label: string;
  entry: Entry;
  isInvalid: boolean;
  onChange: (entry: Entry) => void;
}

const PLACEHOLDERS = new Map(
  Object.entries({
    string: "text",
    long: "whole number",
    bigint: "whole number",
    bigdec: "number",
    double: "number",
    float: "number",
    boolean: "true or false",
    instant: "YYYY-MM-DD hh:mm",
  }),
);

/** Uses a `textarea`, because an `input` joins pasted lines. */
export function ValueField(props: FieldProps) {
  const { attribute, label, entry, isInvalid, onChange } = props;
  if (attribute.type === "ref") return <ReferenceField {...props} />;
  return (
    <textarea
      className="value"
      rows={1}
      aria-label={label}
      aria-invalid={isInvalid}
      placeholder={PLACEHOLDERS.get(attribute.type ?? "") ?? attribute.type}
      value={entry.text}
      onChange={(event) => onChange({ text: event.target.value })}
      onKeyDown={submitSingleLine}
    />
  );
}

function submitSingleLine(event: KeyboardEvent<HTMLTextAreaElement>) {
  const { key, shiftKey, nativeEvent, currentTarget } = event;
  if (key !== "Enter" || shiftKey || nativeEvent.isComposing || currentTarget.value.includes("\n")) return;
  event.preventDefault();
  currentTarget.form?.requestSubmit();
}
