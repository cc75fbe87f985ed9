// The credential of this tab, and whether the server accepts it and can be reached.
//
// Tabs pass the credential to each other, and each keeps it in its session storage. Local storage would keep it after
// the last tab has closed. The cost is that any page of the origin can request it.
import { useSyncExternalStore } from "react";
import { clearSession, store, stored } from "./storage.ts";

export interface Session {
  credential: string;
  /** Why the server asks for a credential. */
  rejection?: string;
  isDisconnected: boolean;
  /** Whether a draft is only in memory, because the browser has not stored it. */
  hasUnsavedInput: boolean;
  signIns: number;
  /** Grows with each reconnection, after which failed reads are worth repeating. */
  epoch: number;
}

/** Sent to the other tabs of this console. */
type Message = { kind: "request" | "signOut" } | { kind: "credential"; credential: string };

const tabs = new BroadcastChannel(`annals ${location.pathname}`);
/**
 * Names a random value that local storage has from a sign-in until the next sign-out. Each tab keeps a copy, by which
 * it detects a sign-out that it has missed while it was closed, unloaded or on another page.
 */
const PERIOD = `period ${location.pathname}`;
if (hasMissedSignOut()) clearSession();
const listeners = new Set<() => void>();
let current: Session = {
  credential: stored("sessionStorage", "credential") ?? "",
  isDisconnected: false,
  hasUnsavedInput: false,
  signIns: 0,
  epoch: 0,
};

export const session = (): Session => current;

export const useSession = (): Session => useSyncExternalStore(subscribe, session);

export function signIn(credential: string): void {
  const period = stored("localStorage", PERIOD) ?? String(Math.random());
  // Without local storage, the tab could not tell a reload from a sign-out.
  if (store("localStorage", PERIOD, period)) store("sessionStorage", `own ${PERIOD}`, period);
  store("sessionStorage", "credential", credential);
  update({ credential, rejection: undefined, signIns: current.signIns + 1 });
}

/** Signs out of all tabs, because any of them would sign this one in again. */
export function signOut(): void {
  store("localStorage", PERIOD, undefined);
  post({ kind: "signOut" });
  endSession();
}

/** A new tab has its own session storage, so it gets the credential from a tab that is signed in. */
export function shareCredentialWithTabs(): void {
  tabs.onmessage = ({ data }: MessageEvent<Message>) => {
    const { credential, rejection } = current;
    if (data.kind === "signOut") endSession();
    if (data.kind === "request" && credential && rejection === undefined) post({ kind: "credential", credential });
    if (data.kind === "credential" && !credential) signIn(data.credential);
  };
  addEventListener("pageshow", ({ persisted }) => persisted && hasMissedSignOut() && endSession());
  if (!current.credential) post({ kind: "request" });
}

function hasMissedSignOut(): boolean {
  const own = stored("sessionStorage", `own ${PERIOD}`);
  return own !== undefined && own !== stored("localStorage", PERIOD);
}

const post = (message: Message) => tabs.postMessage(message);

/** Reloads the page, so that no result stays in memory. */
function endSession(): void {
  tabs.onmessage = null;
  clearSession();
  history.replaceState(null, "", "#/");
  location.reload();
}

export function reportRejection(rejection: string): void {
  if (current.rejection === undefined) update({ rejection });
}

export function reportConnection(isConnected: boolean): void {
  if (current.isDisconnected !== isConnected) return;
  update({ isDisconnected: !isConnected, epoch: current.epoch + Number(isConnected) });
}

export function reportStorage(hasUnsavedInput: boolean): void {
  if (current.hasUnsavedInput !== hasUnsavedInput) update({ hasUnsavedInput });
}

/** Signs in with the link that `annals dev` prints, and removes the key from the address. */
export function takeCredentialFromAddress(): void {
  if (!location.hash.startsWith("#key=")) return;
  const key = new URLSearchParams(location.hash.slice(1)).get("key") ?? "";
  history.replaceState(null, "", "#/");
  if (key) signIn(key);
}

function update(change: Partial<Session>): void {
  current = { ...current, ...change };
  for (const listener of listeners) listener();
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}
