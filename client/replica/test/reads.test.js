// Scopes, local reads and history, against a real server.
import assert from "node:assert/strict";
import { test } from "node:test";
import { WebSocket } from "ws";
import { add, attribute, kw, memoryStore, openReplica, retractEntity } from "../dist/index.js";
import { Network, TASKS, TITLES, caughtUp, database, loaded, open, titles, titlesOn, until, url } from "./fixtures.js";

const OF_TEAM = "[:find ?e :in $ ?team :where [?e :task/team ?team]]";
const task = (title, team = "red") => ({ "task/code": title, "task/title": title, "task/team": team });

test("local results have the values and shapes of the server's", async (t) => {
  const db = await database([{ ...task("\ufeffé😀"), "task/points": 2n ** 60n + 1n }, task("b")]);
  const replica = await loaded(t, db);
  const queries = [TITLES, "[:find (count ?e) . :where [?e :task/title]]", "[:find ?n :keys n :where [_ :task/points ?n]]"];
  for (const query of [...queries, "[:find (pull ?e [*]) :where [?e :task/title]]"]) {
    const rows = await db.query(query).all();
    assert.deepEqual(replica.query(query), { rows, t: 2, complete: true, pending: false });
    assert.deepEqual(replica.subscribe(query).current.rows, rows);
  }
  assert.deepEqual(replica.pull("[*]", ["task/code", "b"]).value, await db.pull("[*]", ["task/code", "b"]));
  assert.equal(replica.pull("[:task/title]", ["task/code", "none"]).value, null);
});

test("reports have the server's results, but a named time zone is rejected", async (t) => {
  const db = await database([{ ...task("É"), "task/points": 3 }, task("b"), { ...task("a"), "task/points": 4 }]);
  const replica = await loaded(t, db);
  const report = (clauses) => `[:find ?title ?x :where [?e :task/title ?title] ${clauses}]`;
  const day = (zone) => report(`[(date-trunc :day #inst "2026-03-28T23:30Z" "${zone}") ?x]`);
  const optional = "(optional [?e :task/points ?n])";
  const windowed = report(`${optional} [(sort-key ?title) ?key] [(over (sum ?n) :order-by ?key) ?x]`);
  assert.deepEqual(replica.query(windowed).rows, [["a", 4], ["b", 4], ["É", 7]]);
  for (const query of [windowed, report(`${optional} [(inc ?n) ?x]`), day("UTC")]) {
    assert.deepEqual(replica.query(query).rows, await db.query(query).all());
  }
  assert.throws(() => replica.query(day("Europe/Berlin")), { code: "UNSUPPORTED", message: /time zone/ });
});

test("results are empty and incomplete until the data arrives", async (t) => {
  const replica = await open(t, await database([task("a")]));
  const scope = replica.scope(TASKS);
  const [rows, pulled] = [replica.subscribe(TITLES), replica.subscribePull("[:task/title]", [["task/code", "a"]])];
  const nothing = { t: 0, complete: false, pending: false };
  assert.deepEqual(replica.query(TITLES), { rows: [], ...nothing });
  assert.deepEqual(replica.pull("[:task/title]", ["task/code", "a"]), { value: null, ...nothing });
  assert.deepEqual([rows.current.rows, rows.current.complete, rows.current.error], [[], false, undefined]);
  assert.equal(pulled.current.error, undefined);
  await scope.loaded;
  assert.deepEqual([rows.current.rows, rows.current.complete], [["a"], true]);
  assert.deepEqual(pulled.current.rows, [{ "task/title": "a" }]);
  replica.scope(OF_TEAM, ["blue"]);
  assert.deepEqual([rows.current.rows, rows.current.complete], [["a"], false]);
});

test("errors have a position, and a failing scope does not affect the others", async (t) => {
  const replica = await loaded(t, await database([task("a")]));
  const unknown = "[:find ?n :where [_ :p/m ?n]]";
  assert.throws(() => replica.query(unknown), (error) => error.where() === `${unknown}\n                    ^^^^`);
  assert.throws(() => replica.subscribe("[:find ?n"), { code: "EDN_UNEXPECTED_EOF" });
  assert.throws(() => replica.query(OF_TEAM, () => {}), TypeError);
  const scope = replica.scope("[:find ?e");
  await assert.rejects(scope.loaded, { code: "EDN_UNEXPECTED_EOF" });
  assert.deepEqual([scope.error.code, replica.status.complete, titles(replica)], ["EDN_UNEXPECTED_EOF", false, ["a"]]);
  scope.release();
  assert.equal(replica.status.complete, true);
});

test("a change keeps the other rows, and only results that depend on it are pending", async (t) => {
  const replica = await loaded(t, await database(Array.from({ length: 600 }, (_, n) => task(`t${n}`))));
  const rows = replica.subscribe("[:find ?e ?title :where [?e :task/title ?title]]");
  const teams = replica.subscribe("[:find [?team ...] :where [_ :task/team ?team]]");
  const [before, teamsBefore, seen] = [rows.current, teams.current, []];
  rows.listen(() => seen.push(rows.current.pending));
  const { committed } = replica.transact([add(before.rows[300][0], "task/title", "changed")]);
  assert.deepEqual([seen, rows.current.removed], [[true], [before.rows[300]]]);
  assert.deepEqual(rows.current.added, [[before.rows[300][0], "changed"]]);
  assert.equal(rows.current.rows.filter((row, at) => row === before.rows[at]).length, 599);
  await committed;
  assert.deepEqual([seen, rows.current.added], [[true, false], []]);
  assert.equal(teams.current, teamsBefore);
});

test("a scope stays until its last handle is released", async (t) => {
  const db = await database([task("a"), task("b", "blue")]);
  const replica = await open(t, db, { lingerMs: 0 });
  const [first, second, blue] = ["red", "red", "blue"].map((team) => replica.scope(OF_TEAM, [team]));
  await Promise.all([first.loaded, blue.loaded]);
  const { entities } = replica.inspect();
  first.release();
  first.release();
  assert.deepEqual([titles(replica), first.complete, second.complete], [["a", "b"], false, true]);
  second.release();
  assert.deepEqual(titles(replica), ["b"]);
  assert.deepEqual(replica.inspect().scopes, [{ query: OF_TEAM, inputs: ["blue"], pattern: "" }]);
  assert.equal(replica.inspect().entities, entities - 1);
});

test("a stored scope lingers only while there is a connection", async (t) => {
  const [db, store, network] = [await database([task("a")]), memoryStore(), new Network()];
  await (await loaded(t, db, { store })).close();
  network.disconnect();
  const replica = await open(t, db, { store, lingerMs: 1, WebSocket: network.WebSocket });
  await until(replica, () => replica.status.connection === "offline");
  const rows = replica.subscribe(TITLES);
  assert.deepEqual(rows.current.rows, ["a"]);
  network.connect();
  await until(rows, () => !rows.current.size);
});

test("a scope follows a provisional input to its real id", async (t) => {
  const db = await database();
  const replica = await open(t, db);
  await until(replica, () => replica.status.complete);
  const { parent } = replica.transact([{ "db/id": "parent", ...task("parent") }]).tempids;
  replica.scope("[:find ?e :in $ ?parent :where [?e :task/parent ?parent]]", [parent]);
  await replica.transact([{ ...task("child"), "task/parent": parent }]).committed;
  await until(replica, () => replica.status.complete);
  assert.deepEqual(titles(replica), ["child"]);
});

test("a new attribute and a renamed one reach subscriptions", async (t) => {
  const db = await database([task("a")]);
  const replica = await loaded(t, db);
  const done = replica.subscribe("[:find [?done ...] :where [_ :task/done ?done]]");
  assert.equal(done.current.error.code, "NOT_AN_ENTITY");
  await db.transact([attribute("task/done", "boolean")]);
  await db.transact([add(["task/code", "a"], "task/done", true), add(kw("task/team"), "db/ident", kw("task/group"))]);
  await until(done, () => done.current.size);
  assert.deepEqual([done.current.rows, done.current.error], [[true], undefined]);
  assert.deepEqual(replica.pull("[:task/group]", ["task/code", "a"]).value, { "task/group": "red" });
});

test("history has the bases in its window, and no others", async (t) => {
  const db = await database([task("a")]);
  const replica = await loaded(t, db, { history: { count: 2 } });
  for (const data of [task("b"), task("c"), retractEntity(["task/code", "a"])]) await replica.transact([data]).committed;
  replica.transact([task("pending")]);
  assert.deepEqual(replica.bases(), [3, 4, 5]);
  assert.deepEqual([3, 4, 5].map((basis) => titles(replica.asOf(basis)).join("")), ["ab", "abc", "bc"]);
  for (const basis of [2, 6]) assert.throws(() => replica.asOf(basis).query(TITLES), { code: "BASIS_COLLECTED" });
  assert.throws(() => replica.asOf(1.5), { code: "INVALID_ARGUMENT" });
});

test("replicas with the same data have the same digest", async (t) => {
  const db = await database([task("a")]);
  const [first, second] = [await loaded(t, db), await loaded(t, db)];
  const before = first.inspect().digest;
  await first.transact([task("b")]).committed;
  await caughtUp(first, db);
  await caughtUp(second, db);
  await until(first, () => first.status.t === second.status.t);
  assert.match(before, /^[\da-f]{32}$/);
  assert.notEqual(first.inspect().digest, before);
  assert.equal(first.inspect().digest, second.inspect().digest);
});

test("invalid options are reported with a hint", async () => {
  const valid = { url, database: "any", WebSocket: new Network().WebSocket };
  const cases = [{ database: "" }, { url: "nowhere" }, { token: () => "key" }, { lingerMs: -1 }];
  for (const invalid of [...cases, { history: { count: 0.5 } }, { wasm: new Uint8Array(8) }]) {
    await assert.rejects(openReplica({ ...valid, ...invalid }), (error) => error.code === "CONFIG" && Boolean(error.hint));
  }
});

test("a closed replica ends its subscriptions and refuses calls", async (t) => {
  const replica = await loaded(t, await database());
  const [rows, scope] = [replica.subscribe(TITLES), replica.scope(OF_TEAM, ["blue"])];
  await replica.close();
  assert.deepEqual([rows.closed, rows.error, replica.status.connection], [true, undefined, "closed"]);
  await assert.rejects(scope.loaded, { code: "CANCELLED" });
  for (const call of [() => replica.query(TITLES), () => replica.transact([]), () => replica.scope(TASKS)]) {
    assert.throws(call, { code: "CANCELLED" });
  }
});

test("the first part of a large update has no effect if its connection breaks or its scope is released", async (t) => {
  const db = await database(Array.from({ length: 3000 }, (_, n) => ({ "task/title": `${n}`.padEnd(100) })));
  let afterPart;
  class Observed extends WebSocket {
    emit(event, data, ...rest) {
      if (event === "message" && this.readyState !== WebSocket.OPEN) return false;
      const result = super.emit(event, data, ...rest);
      if (event === "message" && data.byteLength > 16_000) afterPart(this);
      return result;
    }
  }
  const replica = await open(t, db, { WebSocket: Observed, lingerMs: 0 });
  await caughtUp(replica, db);
  const released = replica.scope(TASKS);
  await new Promise((resolve) => (afterPart = () => resolve(released.release())));
  await caughtUp(replica, db);
  assert.deepEqual(titles(replica), []);

  const { loaded } = replica.scope(TASKS);
  await new Promise((resolve) => (afterPart = (socket) => resolve(socket.terminate())));
  afterPart = () => {};
  assert.deepEqual(titles(replica), []);
  await loaded;
  assert.deepEqual([titles(replica), replica.status.error], [await titlesOn(db), undefined]);
});

test("handles work in a framework that wraps state in proxies", async (t) => {
  // Vue's rule, in `reactive` and `ref`.
  const reactive = (x) => {
    const isWrapped = Object.prototype.toString.call(x) === "[object Object]" && !x.__v_skip && Object.isExtensible(x);
    return isWrapped ? new Proxy(x, { get: (...access) => reactive(Reflect.get(...access)) }) : x;
  };
  const plain = await loaded(t, await database());
  const replica = reactive(plain);
  const [rows, transaction] = [reactive(replica.subscribe(TITLES)), replica.transact([{ "task/title": "a" }])];
  const { t: basis } = await transaction.committed;
  assert.deepEqual([titles(replica), rows.current.rows, titles(reactive(replica.asOf(basis)))], [["a"], ["a"], ["a"]]);
  for (const handle of [plain.draft("plan"), plain.scope(TASKS), transaction]) assert.equal(reactive(handle), handle);
});

test("each run has other provisional ids", async (t) => {
  const [db, ids] = [await database(), new Set()];
  const data = [{ "db/id": "new", "task/title": "a" }];
  for (let run = 0; run < 4; run++) ids.add((await loaded(t, db)).transact(data).tempids.new);
  assert.ok(ids.size >= 3); // Two may be equal by chance.
});
