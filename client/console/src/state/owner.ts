// What a tab keeps belongs to the principal who has entered it: drafts, and the addresses that contain them.
// Another principal can sign in to the same tab after a credential has expired.
//
// Clearing the tab at that point would lose the input of a user who only renews the credential.
import { useEffect } from "react";
import { reportStorage } from "../api/session.ts";
import { hasUnsaved, store, stored } from "../api/storage.ts";
import { useCaller } from "./database.ts";
import { link, replace, useRoute } from "./route.ts";

export interface OwnStore<T> {
  read: () => T | undefined;
  write: (value: T | undefined) => void;
}

/** The state of an entry in the browser's history. */
interface HistoryEntry {
  principal?: string;
  /** The names of the drafts that were edited at this entry. */
  edited?: string[];
}

/** A value that lasts as long as the tab, and that only the current principal can read. */
export function useOwnStore<T>(name: string): OwnStore<T> {
  const key = JSON.stringify([useCaller().principal, name]);
  return {
    read: () => (JSON.parse(stored("sessionStorage", key) ?? "null") as T | null) ?? undefined,
    write: (value) => {
      store("sessionStorage", key, JSON.stringify(value));
      reportStorage(hasUnsaved("sessionStorage"));
    },
  };
}

/** Whether the principal may see the address. One that another principal has visited leads to the start page. */
export function useOwnsAddress(): boolean {
  const [route, { principal }] = [useRoute(), useCaller()];
  const isOwner = route.screen === "" || (currentEntry().principal ?? principal) === principal;
  useEffect(() => {
    if (isOwner) updateEntry({ principal });
    else replace(link(""));
  }, [route, principal, isOwner]);
  return isOwner;
}

/** Records that a draft is edited at the current address, so that Back and a reload can resume it. */
export function useEditMark(name: string, isEdited: boolean): void {
  const route = useRoute();
  useEffect(() => {
    if (isEdited && !hasEditMark(name)) updateEntry({ edited: [...(currentEntry().edited ?? []), name] });
  }, [route, name, isEdited]);
}

export const hasEditMark = (name: string): boolean => currentEntry().edited?.includes(name) ?? false;

const currentEntry = (): HistoryEntry => (history.state as HistoryEntry | null) ?? {};

const updateEntry = (change: HistoryEntry): void => history.replaceState({ ...currentEntry(), ...change }, "");
