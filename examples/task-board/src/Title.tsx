// The title of a task, and the choice between two titles.
import { useState } from "react";

/** What the user has typed, and the title that they started from. */
interface Typed {
  base: string;
  text: string;
}

/** A title that is edited in place. Enter or leaving the field saves it, and Escape restores it. */
export function Title({ value, onSave }: { value: string; onSave: (text: string) => void }) {
  const [typed, setTyped] = useState<Typed>();
  const [conflict, setConflict] = useState<Typed>();
  function save({ base, text }: Typed) {
    if (!text || text === base || text === value) return;
    // A checked transaction compares with the replica's value, so it would overwrite a title that arrived during typing.
    if (base === value) onSave(text);
    else setConflict({ base, text });
  }
  if (conflict) {
    const keepMine = () => {
      if (conflict.text !== value) onSave(conflict.text);
      setConflict(undefined);
    };
    const { base, text } = conflict;
    return <TitleChoice base={base} mine={text} theirs={value} onMine={keepMine} onTheirs={() => setConflict(undefined)} />;
  }
  return (
    <textarea
      aria-label="Title"
      rows={1}
      value={typed?.text ?? value}
      onChange={({ target }) => setTyped({ base: typed?.base ?? value, text: target.value })}
      onKeyDown={(event) => {
        if (event.key === "Escape") setTyped(undefined);
        if (event.key !== "Enter" || event.nativeEvent.isComposing) return;
        event.preventDefault();
        event.currentTarget.blur();
      }}
      onBlur={() => {
        if (typed) save({ ...typed, text: typed.text.trim() });
        setTyped(undefined);
      }}
    />
  );
}

interface ChoiceProps {
  base: string;
  mine: string;
  theirs: string;
  onMine: () => void;
  onTheirs: () => void;
}

export function TitleChoice({ base, mine, theirs, onMine, onTheirs }: ChoiceProps) {
  return (
    <div className="notice conflict" role="alert">
      <h2>Someone else also renamed this task</h2>
      <p>It was “{base}”. Which title should it have?</p>
      <button onClick={onMine}><small>Keep mine</small> {mine}</button>
      <button onClick={onTheirs}><small>Keep theirs</small> {theirs}</button>
    </div>
  );
}
