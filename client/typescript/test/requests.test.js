// The requests of transactions and read levels, against a scripted pool.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { AnnalsError, Client, Uuid, patch } from "../dist/index.js";

const incarnation = new Uint8Array(16).fill(0xab);
const token = (t) => `${"ab".repeat(16)}.${t}`;
const conflict = () => new AnnalsError("conflict", "TX_CONFLICT", "changed");
const pulled = (...bytes) => [{ incarnation, basisT: 9n, values: [], transactionToken: Uint8Array.from(bytes) }];
const COMMITTED = [{ report: { incarnation, t: 5n, tx: 5n, instantMs: 0n, tempids: [] }, replayed: true }];
const part = (kind, value) => ({ message: { case: kind, value } });
const ROW = [
  part("header", { incarnation, basisT: 9n }),
  part("chunk", { rowCount: 1, columns: [{ kind: { case: "longs", value: { values: [1n] } } }] }),
];
const trailer = (...bytes) => part("trailer", { transactionToken: Uint8Array.from(bytes) });
const write = (tx) => tx.transact([]);

/** Each step is the responses to one call, its error, or a function of the call that returns either. */
function scripted(steps, readLevel) {
  const sent = [];
  async function* drive(call) {
    const [[request], step] = [call.requests(), steps[sent.length]];
    sent.push(request.request?.value ?? request);
    const outcome = typeof step === "function" ? step(call) : step;
    if (outcome instanceof Error) throw outcome;
    yield* outcome;
  }
  return { db: new Client({ drive, timeoutMs: 60_000 }, readLevel).database("a"), sent };
}

test("reads chain their tokens, see the writes before their call, and precede the commit", async () => {
  const { db, sent } = scripted([[...ROW, trailer(1)], pulled(2), pulled(3), COMMITTED]);
  const { report } = await db.runTransaction((tx) => {
    const early = tx.query("q", tx.history());
    write(tx);
    void Promise.all([tx.entity(1), early.first(), tx.withOptions({}).asOf(1).entity(1)]);
    write(tx);
    return tx;
  });
  const states = sent.map(({ database, data }) => database.transaction ?? data.data.value);
  assert.deepEqual(states.map(({ token, writes }) => [token[0], writes.length]), [[undefined, 0], [1, 1], [2, 1], [3, 2]]);
  assert.deepEqual(sent[0].inputs[0].input.value.transaction, states[0]);
  assert.deepEqual([report.readToken, db.readToken], [token(5), token(9)]);
});

test("a restarted result repeats no row, and a transaction without writes has no commit", async () => {
  const { db, sent } = scripted([[...ROW, ...ROW, trailer(1)]]);
  assert.deepEqual(await db.runTransaction((tx) => tx.query("q").all()), [[1]]);
  assert.equal(sent.length, 1);
});

test("a write is encoded at once, with its nulls", async () => {
  const [{ db, sent }, bytes] = [scripted([COMMITTED]), Buffer.of(1)];
  await db.runTransaction((tx) => {
    tx.transact([patch(1, { a: null, b: undefined, c: bytes })]);
    bytes[0] = 2;
  });
  const [, , attributes] = sent[0].data.data.value.writes[0].data.value.values[0].kind.value.values;
  const expected = [{ case: "nilValue", value: true }, { case: "bytesValue", value: Uint8Array.of(1) }];
  assert.deepEqual(attributes.kind.value.values.map(({ kind }) => kind), expected);
});

test("a conflict is retried with a new state and id, even if it is caught or wrapped", async () => {
  for (const handler of [() => {}, (cause) => Promise.reject(new Error("wrapped", { cause }))]) {
    const { db, sent } = scripted([conflict(), pulled(1), conflict(), pulled(2), COMMITTED]);
    await db.runTransaction((tx) => tx.entity(1).then(() => write(tx), handler));
    assert.deepEqual(sent[3].database.transaction, { token: new Uint8Array(), writes: [] });
    assert.notDeepEqual(sent[2].txId, sent[4].txId);
  }
});

test("the timeout ends retries, and the conflict of a nested transaction is not retried", async () => {
  const { db, sent } = scripted([conflict()]);
  await assert.rejects(db.runTransaction(() => db.runTransaction(write, { timeoutMs: 0 })), { code: "TX_CONFLICT" });
  assert.equal(sent.length, 1);
});

test("a response without a token gives out no row, and aborts the transaction", async () => {
  const { db, sent } = scripted([[...ROW, trailer()]]);
  let results;
  const body = async (tx) => {
    write(tx);
    results = await Promise.allSettled([tx.query("q").first(), tx.entity(1)]);
  };
  await assert.rejects(db.runTransaction(body), { code: "UNSUPPORTED", hint: "upgrade the servers" });
  assert.deepEqual([sent.length, ...results.map(({ status }) => status)], [1, "rejected", "rejected"]);
});

test("a retry that is not evaluated does not decide the outcome of a commit whose response was lost", async () => {
  for (const [code, kind] of Object.entries({ STORAGE: "fault", DISK_FULL: "busy", ROLE_MISSING: "forbidden" })) {
    const error = new AnnalsError(kind, code, "not evaluated");
    const { db } = scripted([error, (call) => (call.inDoubt = true) && error]);
    await assert.rejects(db.transact([]), { code });
    await assert.rejects(db.transact([]), { code: "UNKNOWN_OUTCOME" });
  }
});

test("after a lost response, only a final conflict runs the function again", async () => {
  const lostThen = (details) => (call) => (call.inDoubt = true) && new AnnalsError("conflict", "TX_CONFLICT", "changed", { details });
  const { db, sent } = scripted([lostThen({ final: "true" }), lostThen({})]);
  await assert.rejects(db.runTransaction(write), { code: "UNKNOWN_OUTCOME", message: /TX_CONFLICT/ });
  assert.equal(sent.length, 2);
});

test("a call with one of the latest 1,024 ids whose outcome is unknown is resent", async () => {
  const missing = new AnnalsError("not-found", "DB_NOT_FOUND", "no such database");
  const { db, sent } = scripted([...Array(1025).fill((call) => (call.inDoubt = true) && missing), missing, missing]);
  const ids = [];
  while (ids.length < 1025) ids.push(await db.transact([]).catch(({ details }) => new Uuid(details["tx-id"])));
  await assert.rejects(db.transact([], { txId: ids[1] }), { code: "UNKNOWN_OUTCOME" });
  await assert.rejects(db.transact([], { txId: ids[0] }), { code: "DB_NOT_FOUND" });
  assert.deepEqual(sent.slice(-3).map(({ resent }) => resent), [false, true, false]);
});

test("no read escapes its transaction", async () => {
  const { db, sent } = scripted([[...ROW, trailer(1)]]);
  const [tx, rows] = await db.runTransaction(async (tx) => {
    assert.throws(() => tx.query("q", db), /cannot combine/);
    assert.throws(() => db.query("q", tx), /cannot combine/);
    await assert.rejects(tx.speculate([]), { code: "UNSUPPORTED" });
    await assert.rejects(tx.explain("q"), { code: "UNSUPPORTED" });
    return [tx, tx.query("q")];
  });
  assert.throws(() => write(tx), /has ended/);
  assert.deepEqual([await rows.all(), sent.length], [[[1]], 1]);
  await assert.rejects(tx.query("q").all(), /has ended/);
  await assert.rejects(tx.history().entity(1), /has ended/);
});

const levels = (sent) => sent.map(({ database: { readLevel: { level } } }) => (level.case === "atLeastT" ? level.value : level.case));

test("reads are linearizable by default, also with a read token, and always have a level", async () => {
  const { db, sent } = scripted(Array(4).fill(pulled()));
  for (const handle of [db.withOptions({ readLevel: "session" }), db, db.history(), db.atLeast(token(99))]) await handle.entity(1);
  assert.deepEqual(levels(sent), [0n, "linearizable", "linearizable", "linearizable"]);
});

test("a rollback lowers the session to what was seen during the call", async () => {
  const note = (t, mark) => db.note({ incarnation, t, mark });
  const { db, sent } = scripted([() => note(12n, 3n) ?? pulled(), pulled()]);
  note(30n, 1n);
  note(29n, 2n);
  await db.entity(1);
  assert.equal(db.readToken, token("12.0000000000000003"));
  await db.withOptions({ readLevel: "session" }).entity(1);
  assert.deepEqual([levels(sent)[1], sent[1].database.seenMark], [12n, 3n]);
});

test("a maximum staleness is linearizable once per interval, and otherwise reads the session basis", async (t) => {
  const { db, sent } = scripted(Array(5).fill(pulled()), { maxStalenessMs: 100 });
  let now;
  t.mock.method(performance, "now", () => now);
  for (now of [0, 99, 100, 101]) await db.entity(1);
  await db.withOptions({ readLevel: "linearizable" }).entity(1);
  assert.deepEqual(levels(sent), ["linearizable", 9n, "linearizable", 9n, "linearizable"]);
  assert.throws(() => db.withOptions({ readLevel: "strong" }), { code: "INVALID_ARGUMENT" });
});

test("a read token constrains only its handle, and never weakens the session", async () => {
  const { db, sent } = scripted(Array(5).fill(pulled()), "session");
  for (const cookie of [token(99), undefined, "", token(1), `${"1".repeat(32)}.1`]) await db.atLeast(cookie).asOf(1).entity(1);
  assert.deepEqual(levels(sent), [99n, 9n, 9n, 9n, "linearizable"]);
  assert.deepEqual(sent[0].database.seenIncarnation, incarnation);
  assert.deepEqual([db.atLeast(token(99)).readToken, db.readToken], [token(99), token(9)]);
  for (const cookie of ["x", token(-1), token("1\n"), token("1.f"), token(2n ** 64n), token(1).toUpperCase(), [token(1)]]) {
    assert.throws(() => db.atLeast(cookie), { code: "INVALID_ARGUMENT" });
  }
});

test("a conflict waits for the outcome of an own commit that is in flight", async () => {
  const late = { async *[Symbol.asyncIterator]() { yield* await setImmediate(COMMITTED); } };
  const { db } = scripted([late, new AnnalsError("conflict", "TX_CONFLICT", "changed", { details: { conflicts: "4 5" } })]);
  const body = (tx) => {
    void db.transact([]);
    write(tx);
  };
  await assert.rejects(db.runTransaction(body), { code: "NESTED_COMMIT", details: { t: "5" } });
});
