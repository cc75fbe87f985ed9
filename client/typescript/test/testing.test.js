// A test server takes a schema file, settings and a key with a policy.
import assert from "node:assert/strict";
import { test } from "node:test";
import { call } from "../dist/index.js";
import { startServer } from "../dist/testing.js";

const SCHEMA = new URL("../../../tests/clients/testing/schema.edn", import.meta.url);

test("a server has its schema, settings and keys", async () => {
  await using server = await startServer({ settings: { "limits.string_bytes": 1000 } });
  await server.applySchema("docs", SCHEMA);
  await server.applySchema("docs", SCHEMA);
  const admin = server.client.database("docs");
  await admin.transact([call("doc/add", 1, "Ours"), call("doc/add", 2, "Theirs")]);
  await assert.rejects(admin.transact([call("doc/add", 1, "x".repeat(1001))]), { code: "VALUE_OUT_OF_RANGE" });

  const accessKey = await server.createKey({
    name: "acme", database: "docs", claims: { tenant: 1, title: "New" }, functions: ["doc/add"],
    readPolicy: "(doc/of-tenant? ?e ?claim/tenant)", writePolicy: "(doc/titled? ?e ?claim/title)",
  });
  const docs = (await server.connect({ accessKey })).database("docs");
  await docs.transact([call("doc/add", 1, "New")]);
  await assert.rejects(docs.transact([call("doc/add", 1, "Other")]), { code: "POLICY_DENIED" });
  assert.deepEqual(await docs.query("[:find [?t ...] :where [_ :doc/title ?t]]").all(), ["New", "Ours"]);

  await assert.rejects(server.applySchema("docs", "absent.edn"), /absent\.edn/);
  await assert.rejects(startServer({ settings: { "no.such": 1 } }), /no\.such/);
});
