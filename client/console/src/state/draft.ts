import { useEffect, useState } from "react";
import { store, stored } from "../api/storage.ts";
import { currentRoute } from "./route.ts";

interface Draft {
  /** The text in the address, of which this is an edit. */
  linked?: string;
  text: string;
}

/** The text of an editor. It starts as that of the address, or else as it was left in this tab. It survives a reload. */
export function useDraft(key: string, linked: string | undefined): [string, (text: string) => void] {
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
  return [draft.text, change];
}

const read = (key: string) => JSON.parse(stored("sessionStorage", key) ?? '{"text":""}') as Draft;

const write = (key: string, draft: Draft) => store("sessionStorage", key, JSON.stringify(draft));
