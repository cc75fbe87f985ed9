// The contract of a store, and the format of a journal. These tests need neither the engine nor a server.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdir, mkdtemp, open, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { indexedDbStore, memoryStore } from "../dist/index.js";
import { fileStore } from "../dist/node.js";

const root = await mkdtemp(join(tmpdir(), "annals-replica-"));
after(() => rm(root, { recursive: true }));
const id = (n) => `00000000-0000-7000-8000-${`${n}`.padStart(12, "0")}`;
const entry = (n) => ({ id: id(n), bytes: Uint8Array.of(n) });
const change = (replace, records, dequeue = []) => {
  return { replace, records: records.map((n) => Uint8Array.of(n)), dequeue: dequeue.map(id) };
};
const numbers = ({ records, entries }) => [records.map(([n]) => n), entries.map(({ bytes: [n] }) => n)];

/** Version 1 of a journal with the record 1, the entries 2 and 3, and then the record 4 that removes entry 2. */
const FROZEN = Buffer.from([
  "616e6e616c73207265706c69636120310a06000000f9ffffff582a4261fe36a5d101010000000154000000abffffff2528fd854cd58042",
  "022500000030303030303030302d303030302d373030302d383030302d3030303030303030303030320202250000003030303030303030",
  "2d303030302d373030302d383030302d303030303030303030303033032f000000d0ffffff1379734a21653eb301010000000403240000",
  "0030303030303030302d303030302d373030302d383030302d303030303030303030303032",
].join(""), "hex");

async function owner(store, name = "db@user") {
  const part = await store.open(name);
  await part.read(true);
  await part.acquire();
  return part;
}

/** Returns a file store whose part `db@user` has this journal, and the path of that. */
async function withJournal(bytes) {
  const directory = join(root, randomUUID());
  await mkdir(join(directory, "db@user"), { recursive: true });
  if (bytes) await writeFile(join(directory, "db@user/journal"), bytes);
  return [fileStore(directory), join(directory, "db@user/journal")];
}

for (const [kind, create] of Object.entries({ memoryStore, indexedDbStore, fileStore })) {
  test(`${kind} equals a model under random operations`, async () => {
    let state = 7;
    const random = (bound) => (state = (state * 48_271) % 2_147_483_647) % bound;
    const store = create(join(root, kind));
    let [part, records, queue] = [await owner(store), [], []];
    for (let n = 0; n < 120; n++) {
      const [operation, removed] = [random(6), queue.filter(() => !random(3))];
      if (operation < 3) {
        await part.append([entry(n)]);
        queue.push(n);
        assert.deepEqual(numbers(await part.read(false)), [[], [n]]);
      } else {
        assert.equal(await part.write(change(operation === 3, [n, n + 1], [...removed, 255])), true);
        [records, queue] = [[...(operation === 3 ? [] : records), n, n + 1], queue.filter((x) => !removed.includes(x))];
      }
      if (!random(8)) part = await part.close().then(() => owner(store));
      if (!random(3)) assert.deepEqual(numbers(await part.read(true)), [records, queue]);
    }
    const other = await store.open("db@other");
    assert.deepEqual(numbers(await other.read(true)), [[], []]);
    await Promise.all([part.close(), other.close()]);
  });
}

test("IndexedDB: a tab reads what is new, everything after a snapshot, and is fenced by a later owner", async () => {
  const store = indexedDbStore("shared");
  const [first, second] = [await owner(store), await store.open("db@user")];
  const read = async (part) => part.read(false).then((contents) => [contents.whole, contents.fenced, ...numbers(contents)]);
  await first.write(change(false, [1]));
  assert.deepEqual(await read(second), [true, false, [1], []]);
  await Promise.all([first.write(change(false, [2])), second.append([entry(3)])]);
  assert.deepEqual([await read(first), await read(second)], [[false, false, [], [3]], [false, false, [2], [3]]]);
  await first.write(change(true, [4]));
  assert.deepEqual(await read(second), [true, false, [4], [3]]);
  await second.acquire();
  assert.deepEqual(await read(first), [true, true, [4], [3]]);
  assert.equal(await first.write(change(true, [5], [3])), false);
  await assert.rejects(second.append([entry(6), entry(3)]), { name: "ConstraintError" });
  assert.deepEqual(numbers(await second.read(true)), [[4], [3]]);
});

test("IndexedDB: a write is refused if another tab starts an epoch after its check", async (t) => {
  const store = indexedDbStore("race");
  const [first, second] = [await owner(store), await store.open("db@user")];
  await Promise.all([first.append([entry(1)]), second.read(true)]);
  // Both check at once, so that the epoch ends between the check and the write.
  await second.acquire().then(() => first.acquire());
  const put = t.mock.method(globalThis.IDBObjectStore.prototype, "put");
  const [, isWritten] = await Promise.all([second.acquire(), first.write(change(true, [2], [1]))]);
  assert.ok(put.mock.calls.some(({ arguments: [, key] }) => key === "snapshot"), "the write has passed its check");
  assert.deepEqual([isWritten, numbers(await second.read(true))], [false, [[], [1]]]);
});

test("IndexedDB: an epoch that an earlier release starts fences the owner", async () => {
  const part = await owner(indexedDbStore("earlier"));
  const request = globalThis.indexedDB.open("earlier/db@user");
  await new Promise((resolve) => (request.onsuccess = resolve));
  request.result.transaction("meta", "readwrite").objectStore("meta").put("theirs", "epoch");
  assert.deepEqual([await part.write(change(false, [1])), numbers(await part.read(true))], [false, [[], []]]);
});

test("IndexedDB: after an erasure, no object that was open can write", async () => {
  const store = indexedDbStore("erased");
  const [first, second] = [await owner(store), await store.open("db@user")];
  await second.read(true);
  await first.append([entry(1)]);
  assert.equal(await second.erase(true), false);
  await first.write(change(false, [2], [1]));
  assert.equal(await second.erase(true), false);
  assert.deepEqual([numbers(await second.read(false)), await second.erase(true)], [[[2], []], true]);
  await assert.rejects(first.append([entry(3)]));
  assert.equal(await first.write(change(false, [4])), false);
  await first.acquire();
  assert.deepEqual([await first.write(change(false, [5])), (await first.read(false)).signedOut], [false, true]);
  const next = await owner(store);
  await next.append([entry(6)]);
  assert.deepEqual([await first.erase(false), numbers(await next.read(true))], [true, [[], [6]]]);
});

test("IndexedDB: an erasure needs no room", async (t) => {
  const store = indexedDbStore("full");
  const [first, second] = [await owner(store), await store.open("db@user")];
  await Promise.all([first.append([entry(1)]), first.write(change(false, [2]))]);
  await second.read(true);
  const put = t.mock.method(globalThis.IDBObjectStore.prototype, "put", () => {
    throw new DOMException("full", "QuotaExceededError");
  });
  assert.equal(await second.erase(true), true);
  put.mock.restore();
  assert.deepEqual([await first.write(change(false, [3])), (await first.read(false)).signedOut], [false, true]);
  for (const start = Date.now(); Date.now() === start; ); // The next sign-in is later than the first.
  const frozen = await store.open("db@user");
  await frozen.read(true);
  const [next, other] = [await owner(store), await store.open("db@user")];
  assert.equal((await first.read(false)).signedOut, true);
  const contents = await next.read(false);
  assert.deepEqual([contents.erased, contents.signedOut, numbers(await other.read(true))], [false, undefined, [[], []]]);
  for (const start = Date.now(); Date.now() === start; );
  await other.erase(false);
  assert.deepEqual([(await next.read(false)).signedOut, (await frozen.read(false)).signedOut], [true, true]);
});

test("a journal is written in its frozen format", async () => {
  const [store, path] = await withJournal();
  const part = await owner(store);
  await part.write(change(true, [1]));
  await part.append([entry(2), entry(3)]);
  await part.write(change(false, [4], [2]));
  assert.equal((await readFile(path)).toString("hex"), FROZEN.toString("hex"));
});

test("a torn frame is ignored and overwritten", async () => {
  const last = FROZEN.length - 63;
  const torn = [1, 15, 16, 62].map((kept) => FROZEN.subarray(0, last + kept));
  for (const bytes of [...torn, Buffer.from(FROZEN).fill(0, last), Buffer.from(FROZEN).fill(0, last + 20)]) {
    const part = await owner((await withJournal(bytes))[0]);
    await part.append([entry(5)]);
    assert.deepEqual(numbers(await part.read(true)), [[1], [2, 3, 5]]);
  }
});

test("corruption before the last frame is an error, and changes nothing", async () => {
  for (const [at, code] of [[15, "FORMAT_UNSUPPORTED"], ...[18, 38, 40, 70].map((at) => [at, "DATA_LOSS"])]) {
    const bytes = Buffer.from(FROZEN).fill(FROZEN[at] ^ 1, at, at + 1);
    const [store, path] = await withJournal(bytes);
    await assert.rejects(owner(store), { code });
    assert.deepEqual(await readFile(path), bytes);
  }
});

test("an entry whose write has failed is not in the journal", async (t) => {
  const [store, path] = await withJournal(FROZEN);
  const [part, file] = [await owner(store), await open(path)];
  await file.close();
  t.mock.method(Object.getPrototypeOf(file), "datasync", () => Promise.reject(new Error("no space")), { times: 1 });
  await assert.rejects(part.append([entry(5)]), /no space/);
  assert.deepEqual(await readFile(path), FROZEN);
  assert.deepEqual(numbers(await part.read(true)), [[1, 4], [3]]);
});

test("a file store and a memory store have one user at a time", async () => {
  const [files, path] = await withJournal();
  for (const store of [files, memoryStore()]) {
    const part = await owner(store);
    await assert.rejects(store.open("db@user"), { code: "DATA_DIR_LOCKED" });
    await part.close();
    await (await owner(store)).close();
  }
  assert.deepEqual(await readdir(join(path, "..")), ["journal"]);
});
