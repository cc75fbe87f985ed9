import { useState } from "react";
import { store, stored } from "../api/storage.ts";

/** The text of an editor. It starts as that of the address, or else as it was left in this tab. */
export function useDraft(key: string, linked: string | undefined): [string, (text: string) => void] {
  const initial = () => linked ?? stored("sessionStorage", key) ?? "";
  const [draft, setDraft] = useState(() => ({ linked, text: initial() }));
  if (draft.linked !== linked) setDraft({ linked, text: initial() });
  const change = (text: string) => {
    store("sessionStorage", key, text);
    setDraft({ linked, text });
  };
  return [draft.text, change];
}
