// Text that is typed but not saved yet. It is kept outside the components and in session storage, because a card is
// mounted again when someone moves it, and its draft or the page can go away.
import type { EntityId, Replica } from "annalsdb-replica";
import { useReplica, useStatus } from "annalsdb-replica/react";
import { useSyncExternalStore } from "react";

/** A text field on the main board or in a draft: the title of a task, or the new task of a column. */
export type Field = { draft?: string } & ({ task: EntityId; column?: undefined } | { column: string; task?: undefined });

export interface Input {
  text: string;
  /** The title when typing began. */
  base: string;
  /** Whether the user wanted to save it, and has yet to choose between it and a newer title. */
  isSubmitted?: boolean;
}

/** After a restore of the database, an id may name another task, so the text belongs to one era. */
export type Typed = Field & Input & { era: number };

const KEY = "typed";
const listeners = new Set<() => void>();
let all: readonly Typed[] = JSON.parse(sessionStorage.getItem(KEY) ?? "[]");

export function useAllTyped(): readonly Typed[] {
  return useSyncExternalStore(listen, () => all);
}

/** Returns what is typed in `field`, and a function that replaces it. */
export function useTyped(field: Field): [Typed | undefined, (input?: Input) => void] {
  const [replica, { era }] = [useReplica(), useStatus()];
  const find = () => all.find((typed) => typed.era === era && keyOf(replica, typed) === keyOf(replica, field));
  return [useSyncExternalStore(listen, find), (input) => replace(find(), input && { ...input, ...field, era })];
}

export function discardTyped(typed: Typed): void {
  replace(typed, undefined);
}

/** The id of a new task changes when it is committed, but its key does not. */
export function keyOf(replica: Replica, { draft = "", task, column }: Field): string {
  return `${draft}/${task === undefined ? column : replica.key(task)}`;
}

function replace(old: Typed | undefined, typed: Typed | undefined): void {
  all = [...all.filter((other) => other !== old), ...(typed ? [typed] : [])];
  for (const listener of listeners) listener();
  sessionStorage.setItem(KEY, JSON.stringify(all));
}

function listen(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}
