// Commits a transaction at most once, also across lost responses and reloads.
import { useEffect, useRef, useState } from "react";
import { Problem, request } from "../../api/http.ts";
import { store, stored } from "../../api/storage.ts";
import type { Report } from "../../api/types.ts";
import { useDatabase } from "../../state/database.ts";
import { pathOf } from "./preview.ts";

interface Commit {
  send: () => void;
  isBusy: boolean;
  /** Whether this text was sent, and no definite outcome has been shown. Sending it again uses the same id. */
  isUncertain: boolean;
  error?: Error;
  report?: Report;
}

/** `onCommitted` is called if the editor still has the text that was committed. */
export function useCommit(text: string, onCommitted: () => void): Commit {
  const { latest, refresh } = useDatabase();
  const key = `unconfirmed.${latest.incarnation}`;
  const [ids, setIds] = useState(
    () => new Map(JSON.parse(stored("sessionStorage", key) ?? "[]") as [string, string][]),
  );
  const [attempt, setAttempt] = useState<{ text?: string; isBusy?: boolean; error?: Error; report?: Report }>({});
  const editor = useRef<{ text: string; onCommitted: () => void }>(undefined);
  useEffect(() => {
    editor.current = { text, onCommitted };
    return () => (editor.current = undefined);
  });

  const remember = (id: string | undefined) => {
    const others = [...ids].filter(([other]) => other !== text);
    const next = new Map(id ? [...others, [text, id] as const] : others);
    store("sessionStorage", key, JSON.stringify([...next]));
    setIds(next);
  };
  const send = async () => {
    const id = ids.get(text) ?? randomUuid();
    remember(id);
    setAttempt({ text, isBusy: true });
    try {
      const options = { body: { data: text }, headers: { "Idempotency-Key": id } };
      setAttempt({ text, report: await request<Report>(`${pathOf(latest, "transact")}&omit_datoms`, options) });
      refresh();
      // A user who has left the screen has not seen the outcome, and finds the same text there later.
      if (editor.current) remember(undefined);
      if (editor.current?.text === text) editor.current.onCommitted();
    } catch (error) {
      // Any other error can follow an attempt that was committed.
      if (error instanceof Problem && [400, 409].includes(error.status)) remember(undefined);
      setAttempt({ text, error: error as Error });
    }
  };
  const { isBusy = false, error, report } = attempt;
  return {
    send,
    isBusy,
    isUncertain: !isBusy && ids.has(text),
    error: attempt.text === text ? error : undefined,
    report,
  };
}

/** `crypto.randomUUID` does not exist on a page that is served over plain HTTP. */
function randomUuid(): string {
  const digits = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0"));
  return digits.join("").replace(/^(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-");
}
