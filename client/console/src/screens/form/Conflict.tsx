import { Button } from "../../components/Button.tsx";
import { Notice } from "../../components/States.tsx";
import { ValueView } from "../../components/Value.tsx";
import { type Field, rebased } from "./fields.ts";

interface Props {
  field: Field;
  /** It has the value that another transaction has stored. */
  current: Field;
  onChange: (field: Field) => void;
}

/** Until one of the values is chosen, the transaction expects the earlier one, and fails. */
export function Conflict({ field, current, onChange }: Props) {
  const [value] = current.stored;
  const { type } = current.attribute;
  return (
    <Notice kind="warning">
      <div className="row">
        <span className="grow">
          Meanwhile, this value has been {value === undefined ? "removed" : "changed to "}
          {type === "ref" && current.slots[0]?.entry.text}
          {type !== "ref" && value !== undefined && <ValueView value={value} type={type} others={field.stored} />}
        </span>
        <Button onClick={() => onChange(rebased(field, current))}>Keep mine</Button>
        <Button onClick={() => onChange(current)}>Keep theirs</Button>
      </div>
    </Notice>
  );
}
