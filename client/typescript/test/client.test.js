// What the shared conformance suite cannot express: the parts that are specific to JavaScript.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { status } from "@grpc/grpc-js";
import { connect as connectBrowser } from "../dist/browser.js";
import { Uuid, add, attribute, connect, lookup } from "../dist/index.js";
import { readProfile } from "../dist/profile.js";
import { startServer } from "../dist/testing.js";

const server = await startServer();
after(() => server.close());
const NUMBERS = "[:find [?n ...] :where [_ :p/n ?n]]";

async function database() {
  const db = await server.client.createDatabase(`test-${randomUUID()}`);
  await db.transact([attribute("p/n", "long", { unique: "identity" }), attribute("p/next", "ref")]);
  return db;
}

test("a transaction id commits once", async () => {
  const [db, options] = [await database(), { txId: new Uuid(randomUUID()) }];
  assert.deepEqual(await db.transact([{ "p/n": 1 }], options), await db.transact([{ "p/n": 1 }], options));
});

test("pairs are lookup refs, views are arguments, and longs are not rounded", async () => {
  const db = await database();
  const { t } = await db.transact([{ "p/n": 1 }, { "p/n": 2 }]);
  await db.transact([{ "db/id": ["p/n", 1], "p/next": lookup("p/n", 2) }, add("new", "p/n", 2n ** 60n + 1n)]);
  assert.deepEqual(await db.pull("[{:p/next [:p/n]}]", ["p/n", 1]), { "p/next": { "p/n": 2 } });
  const added = "[:find ?n . :in $ $old :where [?e :p/n ?n] ($old not [?e :p/n])]";
  assert.equal(await db.query(added, db.asOf(t)).one(), 2n ** 60n + 1n);
});

test("a failed pipeline reports what was committed", async () => {
  const db = await database();
  const transactions = Array.from({ length: 1040 }, (_, n) => [{ "p/n": n === 1030 ? "text" : n }]);
  await assert.rejects(db.pipeline(transactions), { kind: "incorrect", committed: 1030 });
  assert.equal((await db.query(NUMBERS).all()).length, 1030);
});

test("ambiguous values are rejected", async () => {
  const db = await database();
  for (const value of [new URL("a:b"), "\ud800", [undefined]]) {
    await assert.rejects(db.transact([{ "p/n": value }]), TypeError);
  }
});

test("a signal cancels a call and leaves the client usable", async () => {
  const db = await database();
  const slow = "[:find (count ?c) :where [(range 30000) [?a ...]] [(range 30000) [?b ...]] [(* ?a ?b) ?c]]";
  await assert.rejects(db.withOptions({ signal: AbortSignal.timeout(100) }).query(slow).all(), { name: "TimeoutError" });
  assert.deepEqual(await db.query(NUMBERS).all(), []);
});

test("calls carry the trace context", async (t) => {
  const { propagation } = await import("@opentelemetry/api");
  const traceparent = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`;
  propagation.setGlobalPropagator({ inject: (_, carrier) => Object.assign(carrier, { traceparent }) });
  t.after(() => propagation.disable());
  const read = (suffix) => readFileSync(join(dirname(server.profile), `pki/peer-1.${suffix}`));
  let received;
  const recorder = createSecureServer({ key: read("key"), cert: read("pem") }).on("stream", (stream, headers) => {
    received = headers;
    stream.respond({ "content-type": "application/grpc", "grpc-status": status.UNIMPLEMENTED }, { endStream: true });
  });
  await once(recorder.listen(0, "127.0.0.1"), "listening");
  t.after(() => recorder.close());
  const client = await connect({ profile: server.profile, endpoints: [`127.0.0.1:${recorder.address().port}`] });
  t.after(() => client.close());
  await assert.rejects(client.listDatabases(), { kind: "unsupported" });
  assert.equal(received.traceparent, traceparent);
});

test("an untrusted server is reported as such", async (t) => {
  const other = await startServer();
  t.after(() => other.close());
  const client = await connect({ profile: server.profile, ca: join(dirname(other.profile), "pki/ca.pem") });
  t.after(() => client.close());
  await assert.rejects(client.listDatabases(), { kind: "forbidden" });
});

test("only a certificate option overrides the access key variable", async (t) => {
  process.env.ANNALS_ACCESS_KEY = "key:hidden";
  t.after(() => delete process.env.ANNALS_ACCESS_KEY);
  const [keyed, certified] = [await connect({ profile: server.profile }), await connect(readProfile(server.profile))];
  t.after(() => [keyed, certified].forEach((client) => client.close()));
  assert.doesNotMatch(inspect([keyed, keyed.database("a")], { depth: null, showHidden: true }), /hidden/);
  await assert.rejects(keyed.whoami(), { code: "UNAUTHENTICATED" });
  assert.match((await certified.whoami()).principal, /^cert:/);
});

test("options can be PEM text, and neither a client nor an error shows a key", async (t) => {
  const saved = readProfile(server.profile);
  const [ca, cert, key] = [saved.ca, saved.cert, saved.key].map((path) => readFileSync(path, "utf8"));
  const lines = key.trim().split("\n");
  const hides = (value) => !inspect(value, { depth: null, showHidden: true }).includes(lines[2].slice(0, 16));
  const client = await connect({ ...saved, ca, cert, key });
  t.after(() => client.close());
  assert.match((await client.whoami()).principal, /^cert:/);
  const db = client.database("a");
  assert.ok(hides([client, db, db.query(NUMBERS), db.live()]));
  for (const value of [lines.slice(0, 3).join("\n"), lines.slice(1, -1).join(""), `${lines[2]}\0`]) {
    for (const name of ["endpoints", "ca", "cert", "key"]) await assert.rejects(connect({ ...saved, [name]: value }), hides);
    await assert.rejects(connect({ profile: value }), hides);
    assert.throws(() => connectBrowser({ url: value, database: "a" }), hides);
  }
  await assert.rejects(connect({ ...saved, accessKey: key }), hides);
});

test("a key callback that hangs is limited by the timeout and the signal", async (t) => {
  const client = await connect({ profile: server.profile, accessKey: () => new Promise(() => {}) });
  t.after(() => client.close());
  await assert.rejects(client.whoami({ timeoutMs: 20 }), { code: "UNAUTHENTICATED", message: /timeout/ });
  await assert.rejects(client.whoami({ signal: AbortSignal.timeout(20) }), { name: "TimeoutError" });
});
