// Packing vectors, and what a search needs from the client.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { attribute, floats, kw, vector } from "../dist/index.js";
import { startServer } from "../dist/testing.js";

const bytes = (hex) => Uint8Array.from(Buffer.from(hex, "hex"));
const VALUES = [1, -2.5, 0.1];
const PACKED = bytes("0000803f000020c0cdcccc3d");

test("a vector is little-endian float32", () => {
  const [part, foreign] = [Float32Array.of(9, ...VALUES).subarray(1), runInNewContext(`Float32Array.of(${VALUES})`)];
  for (const values of [VALUES, Float64Array.from(VALUES), part, foreign]) assert.deepEqual(vector(values), PACKED);
  assert.deepEqual(vector([3.4028235e38, -0, 1e-45, 1e-60]), bytes("ffff7f7f000000800100000000000000"));
  assert.deepEqual(floats(Buffer.from([9, ...PACKED]).subarray(1)), Float32Array.from(VALUES));
});

test("invalid vectors are rejected", () => {
  for (const x of [NaN, -Infinity, 3.4028236e38]) assert.throws(() => vector([1, x]), /element 1 .* not a finite float32/);
  for (const values of [[[1]], ["1"], [null], new Array(1)]) assert.throws(() => vector(values), /one dimension of numbers/);
  assert.throws(() => vector([]), /empty/);
  assert.throws(() => vector(PACKED), /not Uint8Array/);
  assert.throws(() => floats(bytes("")), /empty/);
  assert.throws(() => floats(bytes("0000803f00")), /multiple of 4/);
  assert.throws(() => floats(bytes("0000c07f")), /NaN/);
  assert.throws(() => floats(new Float32Array(4)), /not Float32Array/);
});

test("vectors, fulltext and search options reach the server", async (t) => {
  const server = await startServer();
  t.after(() => server.close());
  const db = await server.client.createDatabase("search");
  await db.declare([attribute("p/text", "string", { fulltext: true }), attribute("p/vector", "bytes")]);
  assert.deepEqual(await db.pull("[:db/fulltext]", kw("p/text")), { "db/fulltext": true });
  await assert.rejects(async () => db.transact([{ "p/vector": Float32Array.from(VALUES) }]), /Float32Array; use vector/);
  await db.transact([{ "p/vector": vector(VALUES) }]);
  assert.deepEqual(floats(await db.query("[:find ?v . :where [_ :p/vector ?v]]").one()), Float32Array.from(VALUES));
  const options = { search: "red fo", limit: 10, syntax: kw("plain") };
  const printed = await db.query("[:find ?s . :in $ ?m :where [(str ?m) ?s]]", options).one();
  assert.equal(printed, '{:limit 10 :search "red fo" :syntax :plain}');
});
