import { useEffect, useEffectEvent, useState } from "react";
import { hasEditMark, useEditMark, useOwnStore } from "./owner.ts";

interface Draft {
  /** The text in the address, of which this is an edit. */
  linked?: string;
  text: string;
}

type Change = (text: string) => void;

/**
 * The text of an editor. It starts as that of the address, or else as it was last typed in this tab. An edit survives
 * a reload and the Back button, but following the same link again shows the link's own text. `discard` clears the draft
 * if it still equals its argument.
 */
export function useDraft(name: string, linked: string | undefined): [text: string, change: Change, discard: Change] {
  const store = useOwnStore<Draft>(name);
  const resume = (): Draft => {
    const saved = store.read() ?? { text: "" };
    const isResumed = linked === undefined || (linked === saved.linked && hasEditMark(name));
    return { linked, text: isResumed ? saved.text : linked };
  };
  const [draft, setDraft] = useState(resume);
  if (draft.linked !== linked) setDraft(resume());
  useEditMark(name, linked !== undefined && draft.text !== linked);
  // Once the address has the edited text, Back leads to the text before that edit.
  const adopt = useEffectEvent((text: string) => store.read()?.text === text && store.write({ linked: text, text }));
  useEffect(() => void (linked !== undefined && adopt(linked)), [linked]);
  const change = (text: string) => {
    store.write({ linked, text });
    setDraft({ linked, text });
  };
  const discard = (text: string) => {
    if (store.read()?.text === text) store.write(undefined);
    if (draft.text === text) setDraft({ linked, text: "" });
  };
  return [draft.text, change, discard];
}
