import { useEffect, useState } from "react";
import { store, stored } from "../api/storage.ts";
import { useRoute } from "./route.ts";

interface Draft {
  /** The text in the address, of which this is an edit. */
  linked?: string;
  text: string;
}

type Change = (text: string) => void;

/** The state of an entry in the browser's history whose text has been edited. */
const EDITED = "edited";

/**
 * The text of an editor. It starts as that of the address, or else as it was last typed in this tab. An edit survives
 * a reload and the Back button, but following the same link again shows the link's own text. `discard` clears the draft
 * if it still equals its argument.
 */
export function useDraft(key: string, linked: string | undefined): [text: string, change: Change, discard: Change] {
  const [draft, setDraft] = useState<Draft>(() => {
    const saved = read(key);
    const isResumed = linked === undefined || (linked === saved.linked && history.state === EDITED);
    return { linked, text: isResumed ? saved.text : linked };
  });
  if (draft.linked !== linked) setDraft({ linked, text: linked ?? read(key).text });
  const [route, isEdited] = [useRoute(), linked !== undefined && draft.text !== linked];
  useEffect(() => {
    if (isEdited) history.replaceState(EDITED, "");
  }, [route, isEdited]);
  const change = (text: string) => {
    write(key, { linked, text });
    setDraft({ linked, text });
  };
  const discard = (text: string) => {
    if (read(key).text === text) write(key, { text: "" });
    if (draft.text === text) setDraft({ linked, text: "" });
  };
  return [draft.text, change, discard];
}

const read = (key: string) => JSON.parse(stored("sessionStorage", key) ?? '{"text":""}') as Draft;

const write = (key: string, draft: Draft) => store("sessionStorage", key, JSON.stringify(draft));
