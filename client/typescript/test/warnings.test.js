// Warnings reach the log, the handler and the results, and strict mode turns them into errors.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import * as browser from "../dist/browser.js";
import { Client, Edn, attribute, connect, lookup } from "../dist/index.js";
import { startServer } from "../dist/testing.js";
import { WarningPolicy } from "../dist/warnings.js";
import { HEADER, reset, scripted, settled } from "./scripted.js";

const MISTYPED = '[:find ?n\n :where [?e :p/name ?n] [?e :p/born ?b] [(< ?b "2020-01-01")]]';
const TRUNCATED = "[:find (pull ?e [:p/tags]) :where [?e :p/name]]";
const NAMES = "[:find [?n ...] :where [_ :p/name ?n]]";
const ANN = lookup("p/name", "Ann");

const server = await startServer({ strictWarnings: true });
after(() => server.close());
const strict = await server.client.createDatabase("test");
await strict.declare([attribute("p/name", "string", { unique: "identity" }), attribute("p/born", "instant"), attribute("p/tags", "long", { many: true })]);
await strict.transact([{ "p/name": "Ann", "p/born": new Date("2024-01-01"), "p/tags": [...Array(1001).keys()] }]);

const codes = (warnings) => warnings.map(({ code }) => code);
const rejects = (promise, warning) => assert.rejects(promise, { code: "STRICT_WARNING", kind: "incorrect", details: { warning } });

async function open(context, options) {
  const client = await connect({ profile: server.profile, readLevel: "linearizable", ...options });
  context.after(() => client.close());
  return client.database("test");
}

function captureLog(context) {
  const lines = [];
  context.mock.method(process, "emitWarning", (line, { type } = {}) => type === "AnnalsWarning" && lines.push(line));
  return lines;
}

async function truncatingCall(db) {
  const body = '{:params [?e] :where [[(pull $ [:p/tags] ?e) ?p]] :tx [[:db/add ?e :db/doc "counted"]]}';
  await db.transact(new Edn(`[{:db/ident :p/count-tags :db/fn ${body}}]`));
  return new Edn('[[:p/count-tags [:p/name "Ann"]]]');
}

test("a loop logs once, and each result has its warnings", async (t) => {
  const [db, logged] = [await open(t), captureLog(t)];
  for (let run = 0; run < 3; run++) {
    const rows = db.query(MISTYPED);
    assert.deepEqual(await rows.objects().all(), [{ n: "Ann" }]);
    const [{ code, message, hint, position }] = rows.warnings;
    assert.deepEqual([codes(rows.warnings), position.line, logged.length], [["INCOMPARABLE_TYPES"], 2, 1]);
    assert.match(rows.warnings[0].where(), /\^/);
    for (const part of [code, "line 2", message, hint, MISTYPED.replace("\n", ""), "docs/pitfalls.md"]) assert.ok(logged[0].includes(part), part);
  }
});

test("a handler gets every occurrence, except ignored codes", async (t) => {
  const [seen, logged] = [[], captureLog(t)];
  const db = await open(t, { onWarning: (warning) => seen.push(warning), ignoreWarnings: ["INCOMPARABLE_TYPES"] });
  for (let run = 0; run < 2; run++) await db.pull("[:p/tags]", ANN);
  await db.runTransaction((tx) => tx.query(TRUNCATED).all());
  const rows = db.query(MISTYPED);
  assert.deepEqual([await rows.all(), rows.warnings], [[["Ann"]], []]);
  assert.deepEqual([codes(seen), logged], [Array(3).fill("PULL_TRUNCATED"), []]);
});

test("strict mode fails reads, and aborts their transaction", async () => {
  await rejects(strict.query(MISTYPED).first(), "INCOMPARABLE_TYPES");
  await rejects(strict.query(TRUNCATED).first(), "PULL_TRUNCATED");
  await rejects(strict.pull("[:p/nmae]", ANN), "UNKNOWN_ATTRIBUTE");
  for (const read of [(tx) => tx.query(TRUNCATED).all(), (tx) => tx.pull("[:p/tags]", ANN)]) {
    const body = (tx) => (tx.transact([{ "p/name": "Aborted" }]), read(tx).catch(() => {}));
    await rejects(strict.runTransaction(body), "PULL_TRUNCATED");
  }
  assert.deepEqual(await strict.query(NAMES).all(), ["Ann"]);
});

test("strict mode ends only the subscription with the warning, also over a WebSocket", async (t) => {
  const { urls, key } = JSON.parse(readFileSync(join(dirname(server.profile), "web.json"), "utf8"));
  const overSocket = browser.connect({ url: urls[0], database: "test", token: key, strictWarnings: true });
  for (const [name, session] of Object.entries({ grpc: strict.live(), socket: overSocket })) {
    t.after(() => session.close());
    const [wrong, right] = [session.subscribe(TRUNCATED), session.subscribe(NAMES)];
    await rejects(wrong.next(), "PULL_TRUNCATED");
    await session.transact([{ "p/name": name }]);
    assert.deepEqual([wrong.current, codes(wrong.warnings), right.current.rows.includes(name)], [undefined, ["PULL_TRUNCATED"], true]);
  }
});

test("a commit reports its warnings, and never throws", async (t) => {
  const [logged, data, session] = [captureLog(t), await truncatingCall(strict), strict.live()];
  t.after(() => session.close());
  await rejects(strict.speculate(data), "PULL_TRUNCATED");
  const failing = await open(t, { onWarning: () => assert.fail("handler") });
  const reports = [await strict.transact(data), ...(await strict.pipeline([data]))];
  reports.push(await session.transact(data), await failing.transact(data));
  assert.deepEqual(reports.map(({ warnings }) => codes(warnings)), Array(4).fill(["PULL_TRUNCATED"]));
  assert.match(logged[0], /^PULL_TRUNCATED/);
  assert.match(logged.at(-1), /^onWarning failed/);
});

test("strict mode fails a preview, and aborts its transaction", async () => {
  async function* drive() {
    yield { incarnation: new Uint8Array(), reports: [{ warnings: [{ code: "PULL_TRUNCATED" }] }], transactionToken: Uint8Array.of(1) };
  }
  const db = new Client({ drive, timeoutMs: 60_000 }, undefined, new WarningPolicy({ strictWarnings: true })).database("a");
  await rejects(db.runTransaction((tx) => (tx.transact([]), tx.preview().catch(() => {}))), "PULL_TRUNCATED");
});

test("rows that are first read after a commit get a warning, which strict mode only logs", async (t) => {
  const logged = captureLog(t);
  const [late, reused, past] = [strict.query(NAMES), strict.query(NAMES), strict.asOf(await strict.sync()).query(NAMES)];
  await reused.all();
  const commit = strict.transact([{ "p/name": "Late" }]);
  const concurrent = strict.query(NAMES);
  await commit;
  for (const rows of [reused, past, concurrent]) assert.equal((await rows.all()).includes("Late"), rows !== past);
  assert.deepEqual(logged, []);
  assert.ok((await late.all()).includes("Late"));
  assert.deepEqual([codes(late.warnings), logged.length], [["LATE_READ"], 1]);
});

test("a late read is identified by its kind, and needs a source that has changed and no comment", async (t) => {
  const [db, logged] = [await open(t), captureLog(t)];
  const past = db.asOf(await db.sync());
  const silent = [db.query('[:find ?n :in $a :where [$a _ :p/name ?n] [(!= ?n " $ ")]] ; $', past), db.query(`${NAMES} ;; ignore-warning A, LATE_READ`)];
  const both = db.query('[:find ?n :in $ $a :where [_ :p/name ?n] [$a _ :p/name ?n] [(!= ?n "; ignore-warning LATE_READ")]]', past);
  const late = [db.datoms("aevt", "p/name"), db.log(), both];
  await db.transact([]);
  for (const rows of [...silent, ...late]) await rows.all();
  assert.deepEqual(logged.map((line) => /^LATE_READ.*; in \W*(\w+)/.exec(line)?.[1]), ["datoms", "log", "find"]);
});

test("warnings that differ only in digits are logged once, and others separately", async (t) => {
  const [policy, logged] = [new WarningPolicy(), captureLog(t)];
  for (const name of ["n/subs", "n/tags", "n/subs"]) policy.collect([], [{ code: "PULL_TRUNCATED", message: name }], { pattern: "[*]" });
  for (const id of [7, 42]) policy.committed([{ code: "PULL_TRUNCATED", message: `entity ${id}` }]);
  await settled();
  assert.deepEqual(logged, ["PULL_TRUNCATED: n/subs; in [*]", "PULL_TRUNCATED: n/tags; in [*]", "PULL_TRUNCATED: entity 7"]);
});

test("warnings go to the console without Node.js", async (t) => {
  const { session, server } = scripted(t);
  const subscription = session.subscribe(NAMES);
  await settled();
  const [warn, { emitWarning }] = [t.mock.method(console, "warn", () => {}), process];
  const warningDetails = ["first", "second", "first"].map((message) => ({ code: "INCOMPARABLE_TYPES", message }));
  process.emitWarning = undefined;
  server.update(1, [reset(1, [], { header: { ...HEADER, warningDetails } })]);
  process.emitWarning = emitWarning;
  assert.deepEqual(subscription.warnings.map(String), ["INCOMPARABLE_TYPES: first", "INCOMPARABLE_TYPES: second"]);
  assert.equal(warn.mock.callCount(), 2);
});
