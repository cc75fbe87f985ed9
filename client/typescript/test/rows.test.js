// A read runs when it is called, every iteration has the same rows, and rows that are never used cost nothing.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { attribute } from "../dist/index.js";
import { Pool } from "../dist/pool.js";
import { startServer } from "../dist/testing.js";

const NUMBERS = "[:find [?n ...] :where [_ :p/n ?n]]";
const TEXTS = "[:find ?n ?text :where [?e :p/n ?n] [?e :p/text ?text]]";
const COUNT = 500;

const server = await startServer();
after(() => server.close());

/** Its texts take several chunks. */
async function database() {
  const db = await server.client.createDatabase(`test-${randomUUID()}`);
  await db.declare([attribute("p/n", "long", { unique: "identity" }), attribute("p/text", "string")]);
  await db.transact(Array.from({ length: COUNT }, (_, n) => ({ "p/n": n, "p/text": `${n}`.padEnd(2000, "x") })));
  return db;
}

/** Sends each read once the promise that `delay` returns has resolved. */
function delayReads(context, delay) {
  const { drive } = Pool.prototype;
  context.mock.method(Pool.prototype, "drive", async function* (call, options) {
    if (call.method.name === "ReadChunk") await delay();
    yield* drive.call(this, call, options);
  });
}

const reads = (db) => [db.query(NUMBERS), db.datoms("aevt", "p/n"), db.indexRange("p/n"), db.log()];
const all = (results) => Promise.all(results.map((rows) => rows.all()));

const commits = {
  transact: (db, data) => db.transact(data),
  pipeline: (db, data) => db.pipeline([data]),
  runTransaction: (db, data) => db.runTransaction((tx) => tx.transact(data)),
  async live(db, data) {
    using session = db.live();
    await session.transact(data);
  },
};

for (const [name, commit] of Object.entries(commits)) {
  test(`${name} does not overtake a slow read`, async (t) => {
    const db = await database();
    const expected = await all(reads(db));
    delayReads(t, () => setTimeout(200));
    const early = reads(db);
    await commit(db, [{ "p/n": COUNT }]);
    assert.deepEqual(await all(early), expected);
  });
}

test("every iteration of a large result reads the same basis, into values of its own", async () => {
  const db = await database();
  const rows = db.query(TEXTS);
  const ofView = db.query("[:find ?n ?text :in $v :where [$v ?e :p/n ?n] [$v ?e :p/text ?text]]", db.since(0));
  for (const n of [COUNT, COUNT + 1]) {
    await db.transact([{ "p/n": n, "p/text": "later" }]);
    assert.deepEqual((await all([rows, rows.objects(), ofView])).map(({ length }) => length), [COUNT, COUNT, COUNT]);
  }
  assert.ok((await Array.fromAsync(rows.batches())).length > 1);
  (await rows.first()).length = 0;
  assert.equal((await rows.first()).length, 2);
});

test("a commit waits only for unused rows, until its timeout or its signal", async (t) => {
  const [db, { promise, resolve }] = [await database(), Promise.withResolvers()];
  delayReads(t, () => promise);
  const rows = db.query(NUMBERS);
  await assert.rejects(db.withOptions({ timeoutMs: 20 }).transact([{ "p/n": -1 }]), { code: "DEADLINE_EXCEEDED", message: /not sent/ });
  const aborted = new AbortController();
  const waiting = db.withOptions({ signal: aborted.signal }).transact([{ "p/n": -2 }]);
  aborted.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  const awaited = rows.all();
  await db.transact([{ "p/n": -3 }]);
  resolve();
  await awaited;
  assert.deepEqual((await db.query(NUMBERS).all()).filter((n) => n < 0), [-3]);
});

test("the transactions of a live session stay in order while the first waits for a read", async (t) => {
  const db = await database();
  using session = db.live();
  await session.transact([]);
  delayReads(t, () => setTimeout(100));
  const rows = db.query(NUMBERS);
  const [first, numbers, second] = await Promise.all([session.transact([{ "p/n": -1 }]), rows.all(), session.transact([{ "p/n": -2 }])]);
  assert.deepEqual([second.t - first.t, numbers.length], [1, COUNT]);
});

test("unused rows hold no call, and their error is thrown only where they are used", async () => {
  const db = await database();
  const [misspelt] = [db.query("[:find ?e :where [?e :p/nmae]]"), db.query(TEXTS)];
  await db.transact([]);
  await setImmediate(); // The test runner fails on an unhandled rejection.
  assert.ok(db.pool.routes.all.every(({ calls }) => calls === 0));
  await assert.rejects(misspelt.all(), { code: "NOT_AN_ENTITY" });
});
