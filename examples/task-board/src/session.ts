// Signs in, opens the replica, and simulates a lost network.
import { openReplica, type Replica } from "annalsdb-replica";
import { useSyncExternalStore } from "react";
import { ACCOUNTS } from "./model";

/** The account of this tab. It is in session storage, so that two windows can use different accounts. */
export const account = ACCOUNTS.find(({ user }) => user === sessionStorage.getItem("user"));

/** Signs in, or signs out if `user` is empty. */
export function switchUser(user: string): void {
  sessionStorage.setItem("user", user);
  location.reload();
}

/** Opens the replica from IndexedDB. This does not wait for the network. */
export function open(user: string): Promise<Replica> {
  async function token(): Promise<string> {
    if (isOffline()) throw new Error("the network is switched off");
    const response = await fetch(`/token?user=${user}`, { method: "POST" });
    if (!response.ok) throw new Error(await response.text());
    return response.text();
  }
  return openReplica({ url: "/", database: "board", user, token, WebSocket: SwitchedSocket });
}

// The rest is only for the demo. The switch is in local storage, because the tabs of an account share a connection.
const OFFLINE = `offline:${account?.user}`;
const isOffline = () => localStorage.getItem(OFFLINE) === "true";

export function useOffline(): boolean {
  return useSyncExternalStore(onStorage, isOffline);
}

export function setOffline(offline: boolean): void {
  localStorage.setItem(OFFLINE, `${offline}`);
  // The browser sends this event only to the other tabs.
  dispatchEvent(new StorageEvent("storage", { key: OFFLINE }));
}

function onStorage(listener: () => void): () => void {
  const handle = ({ key }: StorageEvent) => key === OFFLINE && listener();
  addEventListener("storage", handle);
  return () => removeEventListener("storage", handle);
}

class SwitchedSocket extends WebSocket {
  constructor(url: string) {
    super(url);
    const closeIfOffline = () => isOffline() && this.close();
    this.addEventListener("open", closeIfOffline);
    this.addEventListener("close", onStorage(closeIfOffline));
  }
}

// The replica reconnects at once when the browser reports that it is online.
onStorage(() => isOffline() || dispatchEvent(new Event("online")));
