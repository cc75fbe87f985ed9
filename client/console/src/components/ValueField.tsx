// The field for a value of an attribute, in forms and filters.
import { type KeyboardEvent, useId } from "react";
import { impliesUtc } from "../model/input.ts";
import type { Attribute } from "../model/schema.ts";
import type { Entry } from "../model/targets.ts";
import { ReferenceField } from "./ReferenceField.tsx";

export interface FieldProps {
  attribute: Attribute;
  label: string;
  entry: Entry;
  /** Shown instead of the type. */
  placeholder?: string;
  isRequired?: boolean;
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

export function ValueField(props: FieldProps) {
  return props.attribute.type === "ref" ? <ReferenceField {...props} /> : <TextField {...props} />;
}

/** Uses a `textarea`, because an `input` joins pasted lines. */
function TextField({ attribute: { type }, label, entry, placeholder, isRequired, isInvalid, onChange }: FieldProps) {
  const zone = useId();
  const isUtc = impliesUtc(type, entry.text);
  return (
    <div className="text-field">
      <textarea
        rows={1}
        aria-label={label}
        aria-required={isRequired}
        aria-invalid={isInvalid}
        aria-describedby={isUtc ? zone : undefined}
        placeholder={placeholder ?? PLACEHOLDERS.get(type ?? "") ?? type}
        value={entry.text}
        onChange={(event) => onChange({ text: event.target.value })}
        onKeyDown={submitSingleLine}
      />
      {isUtc && <small id={zone}>UTC</small>}
    </div>
  );
}

function submitSingleLine(event: KeyboardEvent<HTMLTextAreaElement>) {
  const { key, shiftKey, nativeEvent, currentTarget } = event;
  if (key !== "Enter" || shiftKey || nativeEvent.isComposing || currentTarget.value.includes("\n")) return;
  event.preventDefault();
  currentTarget.form?.requestSubmit();
}
