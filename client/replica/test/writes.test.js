// Transactions, conflicts and drafts, against a real server.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { DRAFT_SCHEMA, Edn, add, cas, memoryStore } from "../dist/index.js";
import { fileStore } from "../dist/node.js";
import { Network, TASKS, TITLES, caughtUp, database, directory, loaded, offline, open } from "./fixtures.js";
import { titles, titlesOn, until } from "./fixtures.js";

const A = ["task/code", "a"];
const withTask = () => database([{ "task/code": "a", "task/title": "a", "task/points": 1 }]);

test("an optimistic transaction shows at once, and a strong one when it is committed", async (t) => {
  const replica = await loaded(t, await database());
  const sent = ["weak", "strong"].map((title) => replica.transact([{ "task/title": title }], { strong: title === "strong" }));
  assert.deepEqual([replica.query(TITLES).rows, replica.query(TITLES).pending, replica.status.pending], [["weak"], true, 2]);
  assert.deepEqual((await Promise.all(sent.map(({ committed }) => committed))).map((report) => report.t), [2, 3]);
  assert.deepEqual([titles(replica), replica.query(TITLES).pending, replica.status.pending], [["strong", "weak"], false, 0]);
});

test("an entity that is created offline can be referenced, and keeps its key", async (t) => {
  const db = await database();
  const [replica, network] = await offline(t, db);
  const first = replica.transact([{ "db/id": "new", "task/title": "parent" }]);
  const [provisional, key] = [first.tempids.new, replica.key(first.tempids.new)];
  const pulled = replica.subscribePull("[:db/id {:task/_parent [:task/title]}]", [provisional]);
  const second = replica.transact([{ "task/title": "child", "task/parent": provisional }]);
  network.connect();
  const [{ tempids }] = await Promise.all([first.committed, second.committed]);
  assert.notEqual(tempids.new, provisional);
  assert.deepEqual([replica.key(tempids.new), replica.key(provisional)], [key, key]);
  assert.deepEqual(pulled.current.rows, [{ "db/id": tempids.new, "task/_parent": [{ "task/title": "child" }] }]);
  await replica.transact([add(provisional, "task/points", 3)]).committed;
  assert.deepEqual(await db.pull("[:task/points]", tempids.new), { "task/points": 3 });
});

test("600 offline edits survive a restart, and converge with another replica's", async (t) => {
  const [db, store] = [await withTask(), fileStore(directory())];
  const [[away, network], online] = [await offline(t, db, { store }), await loaded(t, db)];
  const sent = [away.transact([{ "db/id": "new", "task/title": "parent" }])];
  for (let n = 1; n < 600; n++) sent.push(away.transact([{ "task/title": `t${n}`, "task/parent": sent[0].tempids.new }]));
  await online.transact([add(A, "task/title", "online")]).committed;
  await away.close();
  await sent[599].stored;
  await assert.rejects(sent[0].committed, { code: "UNKNOWN_OUTCOME" });

  const back = await open(t, db, { store, WebSocket: network.WebSocket });
  await back.scope(TASKS).loaded;
  assert.deepEqual([back.status.pending, back.query(TASKS).rows.length, back.status.complete], [600, 601, true]);
  network.connect();
  await until(back, () => !back.status.pending);
  await until(online, () => online.status.t === back.status.t);
  const order = await db.query("[:find ?tx ?title :where [?e :task/parent] [?e :task/title ?title ?tx]]").all();
  assert.deepEqual(order.map(([, title]) => title), Array.from({ length: 599 }, (_, n) => `t${n + 1}`));
  assert.deepEqual(titles(back), await titlesOn(db));
  assert.equal(back.inspect().digest, online.inspect().digest);
});

test("a transaction whose outcome is lost is committed once, and never shown twice", async (t) => {
  const [db, network] = [await database(), new Network()];
  const [replica, witness] = [await loaded(t, db, { WebSocket: network.WebSocket }), await loaded(t, db)];
  const [rows, sizes] = [replica.subscribe(TASKS), new Set()];
  rows.listen(() => sizes.add(rows.current.size));
  network.deaf = true;
  const { committed } = replica.transact([{ "task/title": "once" }]);
  await until(witness, () => witness.query(TASKS).rows.length);
  network.disconnect();
  await until(replica, () => replica.status.connection === "offline");
  network.connect();
  assert.equal((await committed).t, 2);
  assert.deepEqual([[...sizes], (await db.query(TASKS).all()).length], [[1], 1]);
});

test("a rejection undoes the prediction, and fails only the transactions that depend on it", async (t) => {
  const [db, heard] = [await withTask(), []];
  const [replica, network] = await offline(t, db, { onRejected: (rejection) => heard.push(rejection) });
  const data = [cas(A, "task/points", 1, 2), { "db/id": "new", "task/title": "lost" }];
  const failing = replica.transact(data);
  const dependent = replica.transact([add(failing.tempids.new, "task/points", 1)]);
  const independent = replica.transact([{ "task/title": "kept" }]);
  await db.transact([add(A, "task/points", 5)]);
  network.connect();
  await assert.rejects(failing.committed, { code: "CAS_FAILED" });
  await assert.rejects(dependent.committed, { code: "NOT_AN_ENTITY" });
  await independent.committed;
  assert.deepEqual([titles(replica), heard.length, heard[0].data], [["a", "kept"], 2, data]);
  assert.deepEqual(replica.status.rejections, heard);
  replica.dismiss(heard[0]);
  assert.deepEqual(replica.status.rejections, [heard[1]]);
});

test("a rejection after a restart has its data, its reason and its conflicts", async (t) => {
  const [db, store, heard] = [await withTask(), memoryStore(), []];
  const [before] = await offline(t, db, { store });
  const { id } = before.transact([{ "db/id": A, "task/title": "mine" }], { checked: true });
  await before.close();
  await db.transact([add(A, "task/title", "theirs")]);
  const replica = await loaded(t, db, { store, onRejected: (rejection) => heard.push(rejection) });
  await until(replica, () => heard.length);
  const [{ error, conflicts, data }] = heard;
  const entity = replica.pull("[:db/id]", A).value["db/id"];
  assert.deepEqual([heard[0].id, error.code], [id, "CAS_FAILED"]);
  assert.deepEqual(conflicts, [{ entity, attribute: "task/title", base: "a", mine: "mine", theirs: "theirs" }]);
  await replica.transact(data).committed;
  assert.deepEqual(await titlesOn(db), ["mine"]);
});

test("a conflict handler replaces the transaction", async (t) => {
  const db = await withTask();
  const [replica, network] = await offline(t, db);
  const onConflict = (all) => all.map((it) => add(it.entity, it.attribute, it.theirs + it.mine - it.base));
  const { committed } = replica.transact([add(A, "task/points", 3)], { onConflict });
  await db.transact([add(A, "task/points", 10)]);
  network.connect();
  await committed;
  assert.deepEqual([await db.pull("[:task/points]", A), replica.status.rejections], [{ "task/points": 12 }, []]);
});

test("a transaction about data that the replica lacks is sent without a prediction", async (t) => {
  const db = await withTask();
  const replica = await open(t, db);
  await until(replica, () => replica.status.complete);
  const { unpredicted, committed } = replica.transact([add(A, "task/title", "blind")]);
  assert.equal(unpredicted.code, "NOT_AN_ENTITY");
  await committed;
  assert.deepEqual(await titlesOn(db), ["blind"]);
});

test("malformed data throws, and queues nothing", async (t) => {
  const [replica] = await offline(t, await database());
  const malformed = "[{:task/title 1]";
  assert.throws(() => replica.transact(new Edn(malformed)), (error) => error.where().startsWith(`${malformed}\n`));
  assert.throws(() => replica.transact({}), TypeError);
  assert.throws(() => replica.transact([], { draft: "plan", checked: true }), { code: "INVALID_ARGUMENT" });
  assert.equal(replica.status.pending, 0);
});

test("a listener can transact, and the transactions keep their order", async (t) => {
  const db = await withTask();
  const replica = await loaded(t, db);
  const points = replica.subscribe("[:find ?n . :where [?e :task/title] [?e :task/points ?n]]");
  const increment = ([n]) => n < 5 && replica.transact([cas(A, "task/points", n, n + 1)]);
  points.listen(() => increment(points.current.rows));
  increment([1]);
  assert.deepEqual(points.current.rows, [5]);
  await caughtUp(replica, db);
  assert.deepEqual([await db.pull("[:task/points]", A), replica.status.rejections], [{ "task/points": 5 }, []]);
});

test("collaborators see a draft, and the database does when it is committed", async (t) => {
  const db = await withTask();
  await db.transact(DRAFT_SCHEMA);
  const replicas = [await loaded(t, db), await loaded(t, db)];
  const [mine, theirs] = replicas.map((replica) => replica.draft("plan"));
  await Promise.all([mine.scope().loaded, theirs.scope().loaded]);
  mine.create({ "task/team": "red" });
  mine.transact([add(A, "task/title", "edited")]);
  const watched = theirs.subscribe(TITLES);
  await replicas[0].transact([{ "task/title": "new" }], { draft: "plan" }).committed;
  await until(watched, () => watched.current.size === 2);
  assert.deepEqual([titles(theirs), titles(replicas[1]), await titlesOn(db)], [["edited", "new"], ["a"], ["a"]]);
  const diff = theirs.diff().map(({ attribute, base, value }) => [value, base, attribute]).sort();
  assert.deepEqual(diff, [["edited", "a", "task/title"], ["new", null, "task/title"]]);
  await theirs.commit().committed;
  assert.deepEqual([titles(replicas[1]), await titlesOn(db)], [["edited", "new"], ["edited", "new"]]);
  assert.throws(() => theirs.diff(), { code: "NOT_AN_ENTITY" });
});

test("a draft whose base has changed is not committed, and can be discarded", async (t) => {
  const db = await withTask();
  await db.transact(DRAFT_SCHEMA);
  const draft = (await loaded(t, db)).draft("plan");
  await draft.scope().loaded;
  draft.create();
  await draft.transact([add(A, "task/title", "edited")]).committed;
  await db.transact([add(A, "task/title", "theirs")]);
  await assert.rejects(draft.commit().committed, { code: "CAS_FAILED" });
  assert.equal(draft.diff().length, 1);
  await draft.discard().committed;
  assert.deepEqual([await titlesOn(db), await db.query("[:find ?e :where [?e :draft.edit/key]]").all()], [["theirs"], []]);
});

test("a single edit can be removed from a draft", async (t) => {
  const db = await withTask();
  await db.transact(DRAFT_SCHEMA);
  const draft = (await loaded(t, db)).draft("plan");
  await draft.scope().loaded;
  draft.create();
  draft.transact([add(A, "task/title", "edited"), add(A, "task/points", 2)]);
  const [points, title] = draft.diff();
  draft.remove([points]);
  assert.deepEqual(draft.diff(), [title]);
  assert.throws(() => draft.remove([points]), { code: "CAS_FAILED" });
  await draft.commit().committed;
  assert.deepEqual(await db.pull("[:task/title :task/points]", A), { "task/title": "edited", "task/points": 1 });
});

test("the draft schema is that of the engine", () => {
  const file = readFileSync(new URL("../../annals-replica/drafts.edn", import.meta.url), "utf8");
  assert.equal(DRAFT_SCHEMA.text.trim(), file.replace(/^;.*/gm, "").trim());
});
