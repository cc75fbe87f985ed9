// Signs in and out, opens the replica, and simulates a lost network.
import { AnnalsError, openReplica, type Replica } from "annalsdb-replica";
import { useSyncExternalStore } from "react";
import { ACCOUNTS } from "./model";

/** The account of this tab. It is in session storage, so that two windows can use different accounts. */
export const account = ACCOUNTS.find(({ user }) => user === sessionStorage.getItem("user"));

/** Shows the board of `user`, or the sign-in page if that is empty. The next user must not get the text of the previous. */
export function switchUser(user: string): void {
  sessionStorage.clear();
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

/** Warns before the page is left with an edit that is not stored yet, and leaves it after a sign-out in any tab. */
export function guard(replica: Replica): Replica {
  addEventListener("beforeunload", (event) => replica.status.unstored && event.preventDefault());
  replica.listen(() => {
    const { connection, error } = replica.status;
    if (connection === "closed" && error?.code === "UNAUTHENTICATED") switchUser("");
  });
  return replica;
}

/** Erases the account's data from this browser. The replica refuses while that would lose an edit of any tab. */
export async function signOut(replica: Replica): Promise<void> {
  try {
    await replica.signOut();
  } catch (error) {
    if (!(error instanceof AnnalsError && error.code === "NOT_READY")) throw error;
    if (confirm("Some of your edits are not on the server. Discard them and sign out?")) await replica.signOut({ discard: true });
  }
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
