/**
 * The format of a file store's journal. Integers have 4 bytes and are little-endian.
 *
 *     file      "annals replica 1\n", frame...
 *     frame     length of the items, the same with all bits inverted, the first 8 bytes of the items' SHA-256, item...
 *     item      kind (1 byte), length of the content, content
 *     content   kind 1: a record; 2: a transaction id (36 characters) and its entry; 3: the id of an entry to remove
 *
 * A frame is one atomic change. A crash can tear only the last one, which has not been acknowledged and is ignored.
 */
import { createHash } from "node:crypto";
import { AnnalsError } from "annalsdb/browser";
import type { Entry } from "./store.js";

export const MAGIC: Uint8Array = Buffer.from("annals replica 1\n");
const [FRAME_HEADER, ITEM_HEADER, ID_LENGTH] = [16, 5, 36];
const [RECORD, ENTRY, DEQUEUE] = [1, 2, 3];

/** The state that a journal describes. */
export interface Journal {
  records: Uint8Array[];
  entries: Entry[];
  /** The number of bytes before the torn frame, or of the file if there is none. */
  length: number;
}

export function encodeFrame(records: Uint8Array[], entries: readonly Entry[], dequeue: string[]): Uint8Array {
  const items = Buffer.concat([
    ...records.flatMap((record) => item(RECORD, record)),
    ...entries.flatMap(({ id, bytes }) => item(ENTRY, Buffer.concat([Buffer.from(id), bytes]))),
    ...dequeue.flatMap((id) => item(DEQUEUE, Buffer.from(id))),
  ]);
  const header = Buffer.alloc(FRAME_HEADER);
  header.writeUInt32LE(items.length, 0);
  header.writeInt32LE(~items.length, 4);
  header.set(checksum(items), 8);
  return Buffer.concat([header, items]);
}

/** Throws if the file has another format, or is corrupt in a way that a crash cannot explain. */
export function decodeJournal(bytes: Uint8Array, path: string): Journal {
  const file = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (!file.subarray(0, MAGIC.length).equals(MAGIC)) {
    const hint = "open it with the release that wrote it, or use another directory";
    throw new AnnalsError("incorrect", "FORMAT_UNSUPPORTED", `${path} has a format that this release cannot read`, { hint });
  }
  const [records, entries] = [[] as Uint8Array[], new Map<string, Entry>()];
  let length = MAGIC.length;
  for (let items; (items = frameAt(file, length, path)); length += FRAME_HEADER + items.length) {
    for (let at = 0; at < items.length; ) {
      const kind = items[at];
      const content = items.subarray(at + ITEM_HEADER, (at += ITEM_HEADER + items.readUInt32LE(at + 1)));
      const id = content.toString("latin1", 0, ID_LENGTH);
      if (kind === RECORD) records.push(content);
      else if (kind === ENTRY) entries.set(id, { id, bytes: Uint8Array.from(content.subarray(ID_LENGTH)) });
      else entries.delete(id);
    }
  }
  return { records, entries: [...entries.values()], length };
}

/** Returns the items of a frame, or `undefined` at the end of the journal. */
function frameAt(file: Buffer, at: number, path: string): Buffer | undefined {
  const items = intactFrameAt(file, at);
  if (items) return items;
  // The first frame is written before the file gets its name, so it is never torn.
  let isTorn = at > MAGIC.length;
  for (let later = at + 1; isTorn && later < file.length; later++) isTorn = !intactFrameAt(file, later);
  if (isTorn) return undefined;
  const hint = "it may have pending transactions; to start without them, move its directory away";
  throw new AnnalsError("fault", "DATA_LOSS", `${path} is corrupt at byte ${at}`, { hint });
}

function intactFrameAt(file: Buffer, at: number): Buffer | undefined {
  if (at + FRAME_HEADER > file.length || file.readInt32LE(at) !== ~file.readInt32LE(at + 4)) return undefined;
  const items = file.subarray(at + FRAME_HEADER, at + FRAME_HEADER + file.readUInt32LE(at));
  return checksum(items).equals(file.subarray(at + 8, at + FRAME_HEADER)) ? items : undefined;
}

function item(kind: number, content: Uint8Array): Uint8Array[] {
  const header = Buffer.alloc(ITEM_HEADER, kind);
  header.writeUInt32LE(content.length, 1);
  return [header, content];
}

function checksum(bytes: Uint8Array): Buffer {
  return createHash("sha256").update(bytes).digest().subarray(0, 8);
}
