// Makes this process a browser, whose replicas are its tabs. IndexedDB and Web Locks are simulated, unlike in
// tests/replica.
import "fake-indexeddb/auto";
import { indexedDbStore } from "../dist/index.js";
import { Network } from "./fixtures.js";
import { Locks } from "./locks.js";

export const navigator = { locks: new Locks() };
Object.defineProperty(globalThis, "navigator", { value: navigator });

/** Returns the options of a tab, and the network of all of them. */
export function browser() {
  const network = new Network();
  return [{ store: indexedDbStore(), WebSocket: network.WebSocket }, network];
}
