/** A store in files, for Node.js. Each replica has a directory with a journal and a lock. */
import { mkdir, open, readFile, rename, rm, rmdir, truncate } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { MAGIC, decodeJournal, encodeFrame, type Journal } from "./journal.js";
import { lock } from "./lock.js";
import { Queue } from "./memory.js";
import type { Change, Contents, Entry, OpenStore, Store } from "./store.js";

/** Returns a store that keeps each replica in a subdirectory `DATABASE@USER`, which one replica can use at a time. */
export function fileStore(directory: string): Store {
  const root = resolve(directory);
  return {
    async open(name) {
      const path = join(root, name);
      const created = await mkdir(path, { recursive: true, mode: 0o700 });
      for (let at = path; created && at.length >= created.length; at = dirname(at)) await syncDirectory(dirname(at));
      return new FilePart(join(path, "journal"), await lock(path));
    },
  };
}

class FilePart implements OpenStore {
  #queue = new Queue();
  /** The end of the last complete frame. */
  #length = 0;
  /** Whether the file may be longer than `#length`, or its name may not be durable. */
  #needsRepair = true;
  #isErased = false;

  constructor(
    private readonly path: string,
    private readonly unlock: () => Promise<void>,
  ) {}

  async read(whole: boolean): Promise<Contents> {
    if (!whole) return { whole, records: [], entries: this.#queue.read(false) };
    if (this.#length) await this.#repair();
    const { records, entries, length } = await this.#load();
    [this.#queue, this.#length] = [new Queue(), length];
    this.#queue.append(entries);
    return { whole, records, entries: this.#queue.read(true) };
  }

  async append(entries: readonly Entry[]): Promise<void> {
    await this.#extend(encodeFrame([], entries, []));
    this.#queue.append(entries);
  }

  /** What a crashed process has written may not be durable yet, and must be before the replica acts on it. */
  async acquire(): Promise<void> {
    await this.#repair();
  }

  async write({ replace, records, dequeue }: Change): Promise<boolean> {
    if (replace) await this.#replace(encodeFrame(records, this.#queue.without(dequeue), []));
    else await this.#extend(encodeFrame(records, [], dequeue));
    this.#queue.remove(dequeue);
    return true;
  }

  async erase(): Promise<boolean> {
    for (const path of [`${this.path}.new`, this.path]) await rm(path, { force: true });
    await syncDirectory(dirname(this.path));
    return (this.#isErased = true);
  }

  async close(): Promise<void> {
    await this.unlock();
    // This fails if another replica has opened it meanwhile.
    if (this.#isErased) await rmdir(dirname(this.path)).catch(() => {});
  }

  async #load(): Promise<Journal> {
    try {
      return decodeJournal(await readFile(this.path), this.path);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      await this.#replace(encodeFrame([], [], []));
      return { records: [], entries: [], length: this.#length };
    }
  }

  async #extend(frame: Uint8Array): Promise<void> {
    await this.#repair();
    try {
      await writeDurably(this.path, "a", frame);
    } catch (error) {
      // The error means that nothing was stored, so the frame must not be found later.
      this.#needsRepair = true;
      await this.#repair().catch(() => {});
      throw error;
    }
    this.#length += frame.length;
  }

  async #replace(frame: Uint8Array): Promise<void> {
    const temporary = `${this.path}.new`;
    try {
      await writeDurably(temporary, "w", Buffer.concat([MAGIC, frame]));
      await rename(temporary, this.path);
    } catch (error) {
      await rm(temporary, { force: true }).catch(() => {});
      throw error;
    }
    [this.#length, this.#needsRepair] = [MAGIC.length + frame.length, true];
    await syncDirectory(dirname(this.path));
    this.#needsRepair = false;
  }

  async #repair(): Promise<void> {
    if (!this.#needsRepair) return;
    await truncate(this.path, this.#length);
    await writeDurably(this.path, "a", new Uint8Array());
    await rm(`${this.path}.new`, { force: true });
    await syncDirectory(dirname(this.path));
    this.#needsRepair = false;
  }
}

async function writeDurably(path: string, flags: "a" | "w", bytes: Uint8Array): Promise<void> {
  const file = await open(path, flags, 0o600);
  try {
    await file.writeFile(bytes);
    await file.datasync();
  } finally {
    await file.close();
  }
}

async function syncDirectory(path: string): Promise<void> {
  if (process.platform === "win32") return; // Windows cannot open a directory.
  const directory = await open(path, "r");
  await directory.sync().finally(() => directory.close());
}
