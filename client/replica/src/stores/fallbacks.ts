/** The optional operations of a store, also for one that lacks them. */
import { AnnalsError } from "annalsdb/browser";
import type { OpenStore } from "./store.js";

/** See `OpenStore.remove`. */
export async function remove(store: OpenStore, ids: string[]): Promise<void> {
  await (store.remove?.(ids) ?? store.write({ replace: false, records: [], dequeue: ids }));
}

/** See `OpenStore.erase`. */
export async function erase(store: OpenStore, ifUnchanged: boolean): Promise<boolean> {
  if (store.erase) return store.erase(ifUnchanged);
  if (store.sharedAs !== undefined) {
    const hint = "implement OpenStore.erase, which a store that tabs share needs for a sign-out";
    throw new AnnalsError("unsupported", "UNSUPPORTED", "the store cannot be erased", { hint });
  }
  await store.acquire();
  const { entries } = await store.read(true);
  if (await store.write({ replace: true, records: [], dequeue: entries.map(({ id }) => id) })) return true;
  throw new AnnalsError("conflict", "DATA_DIR_LOCKED", "another replica has taken the store");
}
