import { useEffect, useState } from "react";
import { store, stored } from "../api/storage.ts";
import { currentRoute } from "./route.ts";

interface Draft {
  /** The text in the address, of which this is an edit. */
  linked?: string;
  text: string;
}

type Change = (text: string) => void;

/**
 * The text of an editor. It starts as that of the address, or else as it was last typed in this tab, and survives a
 * reload. `discard` clears the draft if it still equals its argument.
 */
export function useDraft(key: string, linked: string | undefined): [text: string, change: Change, discard: Change] {
  const [draft, setDraft] = useState<Draft>(() => {
    const saved = read(key);
    return { linked, text: linked === undefined || linked === saved.linked ? saved.text : linked };
  });
  if (draft.linked !== linked) setDraft({ linked, text: linked ?? read(key).text });
  useEffect(() => {
    const { screen } = currentRoute();
    // Once the user has left, following the same link again shows its own text.
    return () => void (currentRoute().screen === screen || write(key, { text: read(key).text }));
  }, [key]);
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
