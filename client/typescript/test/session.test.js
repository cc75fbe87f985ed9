// The live session against a scripted server.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { SessionBases } from "../dist/freshness.js";
import { uuid } from "../dist/decode.js";
import { ResultShape } from "../dist/generated/annals/v1/common_pb.js";
import { AnnalsError, Uuid } from "../dist/index.js";
import { newTxId } from "../dist/transactions.js";
import { INCARNATION, committed, reset, scripted, settled, splice, status } from "./scripted.js";

beforeEach((t) => t.mock.timers.enable({ apis: ["setTimeout", "Date"] }));

const plain = ({ t, rows, added, removed }) => ({ t, rows, added, removed });
const next = async (subscription) => (await subscription.next()).value;
const ids = ({ subscribe }) => subscribe.map(({ id }) => Number(id));

test("a session connects on first use, with the commands of that tick in one request", async (t) => {
  const { session, server } = scripted(t, { minIntervalMs: 25 });
  await settled();
  assert.deepEqual([session.state, server.connections], ["idle", 0]);
  session.subscribe("q", 1);
  session.subscribe("closed at once").close();
  session.subscribePull("[*]", [5]);
  await settled();
  const [request] = server.requests;
  assert.deepEqual([request.open.database.name, request.open.minIntervalMs, ids(request)], ["db", 25, [1, 3]]);
  assert.deepEqual([session.state, server.requests.length, request.unsubscribe], ["connecting", 1, []]);
  server.update(4);
  assert.deepEqual([session.state, session.t], ["connected", 4]);
});

test("an update is applied as a whole before any listener runs", async (t) => {
  const { session, server } = scripted(t);
  const [a, b, seen] = [session.subscribe("a"), session.subscribe("b"), []];
  a.listen(() => seen.push([session.t, a.current.rows, b.current.rows]));
  await settled();
  server.part({ changes: [reset(1, [[1]])] });
  assert.equal(a.current, undefined);
  server.update(3, [reset(2, [[2]]), splice(1, 1, 0, [[3]])]);
  assert.deepEqual(seen, [[3, [[1], [3]], [[2]]]]);
});

test("rows have the shape of the query", async (t) => {
  const { session, server } = scripted(t);
  const [keyed, scalar] = [session.subscribe("a"), session.subscribe("b")];
  await settled();
  const header = { shape: ResultShape.SET, columns: [{ name: "?n" }], returnKeys: { names: ["count"] } };
  server.update(1, [reset(1, [[1]], { header }), reset(2, [["x"]], { header: { shape: ResultShape.SCALAR } })]);
  server.update(2, [splice(1, 1, 0, [[2]])]);
  assert.deepEqual([keyed.current.rows, scalar.current.rows], [[{ count: 1 }, { count: 2 }], ["x"]]);
});

test("a reconnection resumes from the last complete update", async (t) => {
  const { session, server } = scripted(t);
  const [kept, dropped] = [session.subscribe("a"), session.subscribe("b")];
  await settled();
  server.update(3, [reset(1, [[1]], { resumeToken: Uint8Array.of(3) }), reset(2, [])]);
  const before = await next(kept);
  server.part({ changes: [splice(1, 0, 1, [], { resumeToken: Uint8Array.of(4) })] });
  dropped.close();
  const { open, subscribe, unsubscribe } = await server.reconnect();
  assert.deepEqual([open.database.seenIncarnation, open.database.readLevel.level.value], [INCARNATION, 3n]);
  assert.deepEqual([subscribe.map(({ resumeToken }) => [...resumeToken]), unsubscribe], [[[3]], []]);
  assert.deepEqual([session.state, session.error.code], ["reconnecting", "DRAINING"]);
  server.update(5, [reset(1, [[1]])]);
  const waiting = next(kept);
  server.update(6, [splice(1, 1, 0, [[2]])]);
  const after = await waiting;
  assert.deepEqual(plain(after), { t: 6, rows: [[1], [2]], added: [[2]], removed: [] });
  assert.equal(after.rows[0], before.rows[0]);
});

test("a failing query recovers, and an ended subscription throws", async (t) => {
  const { session, server } = scripted(t);
  const subscription = session.subscribe("q");
  const failure = (request_id) => ({ id: 1n, error: status("incorrect", "DIVISION_BY_ZERO", { request_id }) });
  await settled();
  server.update(1, [reset(1, [[1]], { resumeToken: Uint8Array.of(1) })]);
  await next(subscription);
  server.update(2, [failure("first")]);
  const failed = await next(subscription);
  assert.deepEqual([failed.error.code, failed.rows, failed.removed], ["DIVISION_BY_ZERO", [], [[1]]]);
  assert.equal((await server.reconnect()).subscribe[0].resumeToken.length, 0);
  server.update(3, [failure("second")]);
  assert.equal(subscription.current.t, 2);
  server.update(4, [reset(1, [[1]])]);
  assert.deepEqual(plain(await next(subscription)), { t: 4, rows: [[1]], added: [[1]], removed: [] });
  server.update(5, [{ id: 1n, ended: true, error: status("busy", "ROWS_BUDGET_EXCEEDED") }]);
  await assert.rejects(subscription.next(), { code: "ROWS_BUDGET_EXCEEDED" });
  assert.deepEqual(ids(await server.reconnect()), []);
});

test("a change that cannot be decoded ends only its subscription", async (t) => {
  const { session, server } = scripted(t);
  const [bad, good] = [session.subscribe("a"), session.subscribe("b")];
  await settled();
  server.update(1, [reset(1, [[1]], { rows: { rowCount: 1, columns: [{}] } }), reset(2, [[2]])]);
  await assert.rejects(bad.next(), { code: "FORMAT_UNSUPPORTED" });
  assert.deepEqual([good.current.rows, server.requests[1].unsubscribe], [[[2]], [1n]]);
});

test("invalid arguments fail the call and not the session", async (t) => {
  const { session } = scripted(t);
  assert.throws(() => session.subscribe("q", undefined), TypeError);
  assert.throws(() => session.subscribePull("[*]", [-1]), { code: "INVALID_ENTITY_ID" });
  await assert.rejects(session.transact({}), TypeError);
  await assert.rejects(session.transact([{ bytes: new Uint8Array(16 << 20) }]), { code: "MESSAGE_TOO_LARGE" });
  assert.throws(() => scripted(t, { minIntervalMs: -1 }), RangeError);
  assert.equal(session.state, "idle");
});

test("leaving a loop unsubscribes, and closing the session ends the others", async (t) => {
  const { session, server } = scripted(t);
  const [first, second] = [session.subscribe("a"), session.subscribe("b")];
  await settled();
  server.update(1, [reset(1, [])]);
  for await (const { size } of first) if (size === 0) break;
  await settled();
  assert.deepEqual(server.requests[1].unsubscribe, [1n]);
  const waiting = second.next();
  session.close();
  assert.deepEqual([(await waiting).done, server.connection.signal.aborted], [true, true]);
  await assert.rejects(session.subscribe("c").next(), { code: "CANCELLED" });
});

test("at most 256 transactions are in flight, and those are resent in order", async (t) => {
  const { session, server } = scripted(t);
  const subscription = session.subscribe("q");
  const results = Array.from({ length: 300 }, (_, n) => session.transact([{ n }]));
  const seenByFirst = results[0].then(() => subscription.current.rows);
  await settled();
  const sent = server.requests[0].transactions;
  assert.deepEqual([sent.length, sent.some(({ resent }) => resent)], [256, false]);
  const rejected = { txId: sent[1].txId, outcome: { case: "rejected", value: status("conflict", "CAS_FAILED") } };
  server.update(1, [reset(1, [[0]])], [committed(sent[0], 1), rejected]);
  await assert.rejects(results[1], { code: "CAS_FAILED" });
  assert.deepEqual(await seenByFirst, [[0]]);
  const unanswered = [...sent.slice(2), ...server.requests[1].transactions];
  const { transactions } = await server.reconnect();
  assert.deepEqual(transactions, unanswered.map((transaction) => ({ ...transaction, resent: true })));
  server.update(257, [], transactions.map((transaction, at) => committed(transaction, at + 2)));
  server.update(299, [], server.requests[1].transactions.map((transaction, at) => committed(transaction, at + 258)));
  const reports = await Promise.all(results.slice(2));
  assert.deepEqual(reports.map(({ t }) => t), Array.from({ length: 298 }, (_, at) => at + 2));
});

test("large transactions wait, so that all in flight fit into one request", async (t) => {
  const { session, server } = scripted(t);
  const results = Promise.allSettled([1, 2, 3].map(() => session.transact([{ bytes: new Uint8Array(3 << 20) }])));
  await settled();
  assert.equal(server.requests[0].transactions.length, 2);
  session.close();
  assert.deepEqual((await results).map(({ reason }) => reason.code), ["UNKNOWN_OUTCOME", "UNKNOWN_OUTCOME", "CANCELLED"]);
});

test("a transaction that times out is in doubt only if it was sent, and is not sent again", async (t) => {
  const { session, server } = scripted(t, { timeoutMs: 10 });
  const sent = session.transact([]);
  await settled();
  server.fail("unavailable", "DRAINING");
  const unsent = session.transact([]);
  t.mock.timers.tick(10);
  await assert.rejects(sent, { code: "UNKNOWN_OUTCOME" });
  await assert.rejects(unsent, { code: "DRAINING" });
  t.mock.timers.tick(1000);
  assert.deepEqual([server.connections, server.requests[0].transactions], [2, []]);
});

test("a transaction is not marked as resent after a connection that reached no server", async (t) => {
  const { session, server } = scripted(t);
  const sent = session.transact([]);
  await settled();
  server.connection.failed(new AnnalsError("unavailable", "UNREACHABLE", "refused"), true);
  t.mock.timers.tick(1000);
  await settled();
  assert.deepEqual([server.connections, server.requests[0].transactions.map(({ resent }) => resent)], [2, [false]]);
  server.connection.failed(new AnnalsError("forbidden", "UNAUTHENTICATED", "handshake"), true);
  await assert.rejects(sent, { code: "UNAUTHENTICATED" });
});

test("a transaction with an id whose outcome is unknown is resent", async (t) => {
  const { session, server } = scripted(t, { timeoutMs: 10 });
  const failed = session.transact([]).catch(({ details }) => new Uuid(details["tx-id"]));
  await settled();
  t.mock.timers.tick(10);
  const txId = await failed;
  const again = session.transact([], { txId });
  await settled();
  assert.equal(server.requests[1].transactions[0].resent, true);
  session.close();
  for (const promise of [again, session.transact([], { txId })]) await assert.rejects(promise, { code: "UNKNOWN_OUTCOME" });
});

test("a rejected connection fails everything with its error", async (t) => {
  const { session, server } = scripted(t);
  const pending = [session.subscribe("q").next(), session.transact([])];
  await settled();
  server.fail("not-found", "DB_NOT_FOUND");
  for (const promise of [...pending, session.transact([])]) await assert.rejects(promise, { code: "DB_NOT_FOUND" });
  assert.deepEqual([session.state, session.error.code], ["closed", "DB_NOT_FOUND"]);
});

test("any other end of a connection leaves its transactions in doubt", async (t) => {
  const reject = (server) => server.fail("not-found", "DB_NOT_FOUND");
  const ends = {
    "another kind": (server) => server.fail("fault", "INTERNAL"),
    "a proxy": (server) => server.connection.failed(new AnnalsError("forbidden", "ROLE_MISSING", "403")),
    "after a part of an update": (server) => (server.part({}), reject(server)),
    "after an earlier connection": (server) => server.reconnect().then(() => reject(server)),
  };
  for (const [name, end] of Object.entries(ends)) {
    const { session, server } = scripted(t);
    const code = session.transact([]).catch((error) => error.code);
    await settled();
    await end(server);
    assert.equal(await code, "UNKNOWN_OUTCOME", name);
  }
});

test("UNAUTHENTICATED is retried once after a connection has worked", async (t) => {
  const { session, server } = scripted(t);
  session.subscribe("q");
  await settled();
  server.update(1);
  await server.reconnect("forbidden", "UNAUTHENTICATED");
  assert.deepEqual([session.state, server.connections], ["reconnecting", 2]);
  await server.reconnect("forbidden", "UNAUTHENTICATED");
  assert.deepEqual([session.state, server.connections], ["closed", 2]);
});

test("30 seconds of silence cause a reconnection, and an overloaded server gets its delay", async (t) => {
  const { session, server } = scripted(t);
  session.subscribe("q");
  await settled();
  t.mock.timers.tick(29_000);
  server.update(1);
  t.mock.timers.tick(29_999);
  assert.equal(session.state, "connected");
  t.mock.timers.tick(1);
  assert.equal(session.state, "reconnecting");
  t.mock.timers.tick(50);
  server.fail("busy", "OVERLOADED", { retry_after_ms: "4000" });
  t.mock.timers.tick(3999);
  assert.equal(server.connections, 2);
  t.mock.timers.tick(2001);
  assert.equal(server.connections, 3);
});

test("subscriptions see the client's writes, and updates advance its basis", async (t) => {
  const clientBasis = new SessionBases().of("db", "session");
  clientBasis.advance({ incarnation: INCARNATION, t: 5n });
  const { session, server } = scripted(t, { clientBasis });
  session.subscribe("a");
  await settled();
  const { seenIncarnation, readLevel } = server.requests[0].open.database;
  assert.deepEqual([seenIncarnation, readLevel.level.value], [INCARNATION, 5n]);
  server.update(6);
  assert.equal(clientBasis.get().t, 6n);
  for (const [incarnation, expected] of [[INCARNATION, 9n], [new Uint8Array(16), 6n]]) {
    clientBasis.advance({ incarnation, t: 9n });
    session.subscribe("b");
    await settled();
    assert.equal(server.requests.at(-1).atLeastT, expected);
  }
});

test("a session is linearizable by default, and its subscriptions do not wait for a lost basis", async (t) => {
  const { session, server } = scripted(t, { clientBasis: new SessionBases().of("db") });
  session.subscribe("a");
  await settled();
  server.update(30);
  const { open: { database }, atLeastT } = await server.reconnect();
  assert.deepEqual([database.readLevel.level.case, database.incarnation.length, atLeastT], ["linearizable", 0, 0n]);
  server.update(2);
  session.subscribe("b");
  session.transact([]).catch(() => {});
  await settled();
  assert.deepEqual([session.t, server.requests.at(-1).atLeastT], [2, 2n]);
  assert.deepEqual((await server.reconnect()).open.database.incarnation, INCARNATION);
});

test("transaction ids are distinct version 7 UUIDs with the current time", (t) => {
  t.mock.timers.setTime(0x0123_4567_89ab);
  const texts = Array.from({ length: 1000 }, newTxId).map((id) => uuid(id).text);
  assert.equal(new Set(texts).size, 1000);
  for (const text of texts) assert.match(text, /^01234567-89ab-7...-[89ab]/);
});

test("a session that a server moves resumes without an error", async (t) => {
  const { session, server } = scripted(t);
  const subscription = session.subscribe("q");
  await settled();
  server.update(3, [reset(1, [[1]], { resumeToken: Uint8Array.of(3) })]);
  const { subscribe } = await server.reconnect("unavailable", "DRAINING", { reconnect: "true" });
  assert.deepEqual([[...subscribe[0].resumeToken], session.error, subscription.error], [[3], undefined, undefined]);
});
