// Declaring attributes at startup, over gRPC and over a WebSocket.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { connect } from "../dist/browser.js";
import { add, attribute, kw } from "../dist/index.js";
import { startServer } from "../dist/testing.js";

const server = await startServer();
after(() => server.close());
const { urls, key } = JSON.parse(readFileSync(join(dirname(server.profile), "web.json"), "utf8"));
const SCHEMA = [
  { ...attribute("p/key", "tuple", { unique: "identity" }), "db/tupleAttrs": ["p/name", "p/n"] },
  attribute("p/name", "string"),
  attribute("p/n", "long"),
  attribute("p/parts", "ref", { component: true }),
  { "db/ident": "color/red" },
];

for (const name of ["database", "browser"]) {
  test(`declare keeps a rename and rejects a mismatch: ${name}`, async (t) => {
    const db = await server.client.createDatabase(name);
    const session = connect({ url: urls[0], database: name, token: key });
    t.after(() => session.close());
    const target = name === "browser" ? session : db;
    await target.declare(SCHEMA);
    await db.transact([{ "p/name": "Ann", "p/n": 1 }]);
    await db.transact([add(kw("p/name"), "db/ident", kw("p/full-name"))]);

    await target.declare(SCHEMA);
    await db.sync();
    assert.deepEqual(await db.query("[:find [?name ...] :where [?p :p/name ?name] [?p :p/key]]").all(), ["Ann"]);
    for (const other of [attribute("p/name", "long"), attribute("p/parts", "ref", { component: false })]) {
      await assert.rejects(target.declare([other]), { code: "INVALID_ALTER_ATTRIBUTE" });
    }
  });
}
