// The credential of this tab, and whether the server accepts it and can be reached.
import { useSyncExternalStore } from "react";
import { clearSession, store, stored } from "./storage.ts";

export interface Session {
  credential: string;
  /** Why the server asks for a credential. */
  rejection?: string;
  isDisconnected: boolean;
  signIns: number;
  /** Grows with each reconnection, after which failed reads are worth repeating. */
  epoch: number;
}

/** Sent to the other tabs of this console. */
type Message = { kind: "request" | "signOut" } | { kind: "credential"; credential: string };

const tabs = new BroadcastChannel(`annals ${location.pathname}`);
const listeners = new Set<() => void>();
let current: Session = {
  credential: stored("sessionStorage", "credential") ?? "",
  isDisconnected: false,
  signIns: 0,
  epoch: 0,
};

export const session = (): Session => current;

export const useSession = (): Session => useSyncExternalStore(subscribe, session);

export function signIn(credential: string): void {
  store("sessionStorage", "credential", credential);
  update({ credential, rejection: undefined, signIns: current.signIns + 1 });
}

/** Signs out of all tabs, because any of them would sign this one in again. */
export function signOut(): void {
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
  if (!current.credential) post({ kind: "request" });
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
