// The title of a task.
import { Choice } from "./parts";
import { useTyped, type Field } from "./typing";

/** A title that is edited in place. Enter or leaving the field saves it, and Escape restores it. */
export function Title({ field, value, onSave }: { field: Field; value: string; onSave: (text: string) => void }) {
  const [typed, setTyped] = useTyped(field);
  function save(text: string) {
    if (text && text !== value) onSave(text);
    setTyped(undefined);
  }
  function submit(base: string, text: string) {
    if (text === base) setTyped(undefined);
    // A checked transaction compares with the replica's value, so it would overwrite a title that arrived during typing.
    else if (text && base !== value && text !== value) setTyped({ base, text, isSubmitted: true });
    else save(text);
  }
  if (typed?.isSubmitted) {
    return (
      <Choice mine={typed.text} theirs={value} onMine={() => save(typed.text)} onTheirs={() => setTyped(undefined)}>
        The title was “{typed.base}”.
      </Choice>
    );
  }
  return (
    <textarea
      aria-label="Title"
      rows={1}
      value={typed?.text ?? value}
      ref={(element) => void (typed && element && resume(element))}
      onChange={({ target }) => setTyped({ base: typed?.base ?? value, text: target.value })}
      onKeyDown={(event) => {
        if (event.key === "Escape") setTyped(undefined);
        if (event.key !== "Enter" || event.nativeEvent.isComposing) return;
        event.preventDefault();
        event.currentTarget.blur();
      }}
      onBlur={() => typed && submit(typed.base, typed.text.trim())}
    />
  );
}

/** Lets the user continue typing in a card that has moved. */
function resume(element: HTMLTextAreaElement): void {
  if (document.activeElement !== document.body) return;
  element.focus();
  element.setSelectionRange(element.value.length, element.value.length);
}
