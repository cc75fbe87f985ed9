import type { ReactNode } from "react";
import { Button } from "../../components/Button.tsx";
import { ValueField } from "../../components/ValueField.tsx";
import { type Field, hasValue, type Row, type Slot, withEntry, withoutSlot, withRow } from "./fields.ts";
import { NewComponent } from "./NewComponent.tsx";

interface Props {
  field: Field;
  label: string;
  isRequired: boolean;
  error?: string;
  /** The slot that has the focus when the dialog opens. */
  focused?: number;
  /** Renders the fields of a new component. */
  renderComponent: (row: Row, slot: number) => ReactNode;
  onChange: (field: Field) => void;
  /** A notice below the inputs. */
  children: ReactNode;
}

/** A longer value gets the whole width of the form. */
const MAX_NARROW_LENGTH = 80;

/** The inputs for the values of one attribute. */
export function FieldEditor(props: Props) {
  const { field, label, isRequired, error, focused, onChange, children } = props;
  const { attribute, slots } = field;
  const { isUnique, isMany, isComponent } = attribute;
  const traits = [isRequired && "required", isUnique && "unique", isMany && "many", isComponent && "component"];
  const isLong = slots.some(({ original, row }) => row || (original?.entry.text.length ?? 0) > MAX_NARROW_LENGTH);
  const isRemovable = (slot: Slot, at: number) =>
    (hasValue(slot) && (isComponent || slot.entry.text === "")) || (isMany && at < slots.length - 1);
  return (
    <div className={isLong || children ? "long" : undefined}>
      <span title={attribute.doc}>
        {label} <small>{traits.filter(Boolean).join(", ")}</small>
      </span>
      {slots.map((slot, at) => {
        const name = at === 0 ? label : `${label} ${at + 1}`;
        return (
          <div key={at} className="slot" data-autofocus={at === focused || undefined}>
            <SlotInput {...props} slot={slot} at={at} name={name} />
            {isRemovable(slot, at) && (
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
      {children}
    </div>
  );
}

function SlotInput({ slot, at, name, ...editor }: Props & { slot: Slot; at: number; name: string }) {
  const { field, label, isRequired, error, renderComponent, onChange } = editor;
  const { attribute } = field;
  if (slot.row) return <fieldset aria-label={name}>{renderComponent(slot.row, at)}</fieldset>;
  if (attribute.isComponent && hasValue(slot)) return <input aria-label={name} value={slot.entry.text} readOnly />;
  if (attribute.isComponent) {
    return <NewComponent attribute={attribute} label={label} onCreate={(row) => onChange(withRow(field, at, row))} />;
  }
  return (
    <ValueField
      attribute={attribute}
      label={name}
      entry={slot.entry}
      placeholder={hasValue(slot) && slot.entry.text === "" ? "an empty string" : undefined}
      isRequired={isRequired && at === 0}
      isInvalid={error !== undefined}
      onChange={(entry) => onChange(withEntry(field, at, entry))}
    />
  );
}
