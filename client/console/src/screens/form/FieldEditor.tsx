import { Button } from "../../components/Button.tsx";
import { ValueField } from "../../components/ValueField.tsx";
import { type Field, hasValue, withEntry, withoutSlot } from "./fields.ts";

interface Props {
  field: Field;
  label: string;
  isRequired: boolean;
  error?: string;
  /** The slot that has the focus when the dialog opens. */
  focused?: number;
  onChange: (field: Field) => void;
}

/** A longer value gets the whole width of the form. */
const MAX_NARROW_LENGTH = 80;

/** The inputs for the values of one attribute. */
export function FieldEditor({ field, label, isRequired, error, focused, onChange }: Props) {
  const { attribute, slots } = field;
  const traits = [isRequired && "required", attribute.isUnique && "unique", attribute.isMany && "many"];
  const isLong = slots.some(({ original }) => (original?.entry.text.length ?? 0) > MAX_NARROW_LENGTH);
  return (
    <div className={isLong ? "long" : undefined}>
      <span title={attribute.doc}>
        {label} <small>{traits.filter(Boolean).join(", ")}</small>
      </span>
      {slots.map((slot, at) => {
        const name = at === 0 ? label : `${label} ${at + 1}`;
        const isEmptyString = hasValue(slot) && slot.entry.text === "";
        return (
          <div key={at} className="slot" data-autofocus={at === focused || undefined}>
            <ValueField
              attribute={attribute}
              label={name}
              entry={slot.entry}
              placeholder={isEmptyString ? "an empty string" : undefined}
              isRequired={isRequired && at === 0}
              isInvalid={error !== undefined}
              onChange={(entry) => onChange(withEntry(field, at, entry))}
            />
            {(isEmptyString || (attribute.isMany && at < slots.length - 1)) && (
              <Button
                icon="close"
                kind="quiet"
                label={`Remove ${name}`}
                onClick={() => onChange(withoutSlot(field, at))}
              />
            )}
          </div>
        );
      })}
      <span className="invalid">{error}</span>
    </div>
  );
}
