// The TypeScript client next to node-postgres, both over TLS. Run it with python-typescript.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Client, credentials } from "@grpc/grpc-js";
import { attribute, connect } from "annalsdb";
import pg from "pg";
import * as pb from "./node_modules/annalsdb/dist/generated/annals/v1/query_pb.js";
import { findProfile } from "./node_modules/annalsdb/dist/profile.js";

const [ROWS, CALLS] = process.argv.slice(2).map(Number);
const ALL = "[:find ?n ?s ?i :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/i ?i]]";
const POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]";

/** Prints the rate of the fastest of four runs. `work` returns how many rows it received. */
async function measure(name, unit, count, work) {
  let fastest = Infinity;
  for (let run = 0; run < 4; run++) {
    const started = performance.now();
    assert.equal(await work(), count);
    fastest = Math.min(fastest, performance.now() - started);
  }
  console.log(`node    ${name.padEnd(32)}${Math.round((count * 1000) / fastest).toLocaleString("en").padStart(12)} ${unit}/s`);
}

/** Returns the point query on a plain channel, with its request already built. */
function bareCall() {
  const { endpoints, ca, key, cert } = findProfile({});
  const channel = new Client(endpoints[0], credentials.createSsl(...[ca, key, cert].map((path) => readFileSync(path))));
  const inputs = [{ input: { case: "value", value: { kind: { case: "longValue", value: 7n } } } }];
  const value = { database: { name: "node" }, query: POINT, inputs };
  const request = create(pb.ReadChunkRequestSchema, { request: { case: "query", value } });
  const encode = (message) => Buffer.from(toBinary(pb.ReadChunkRequestSchema, message));
  const decode = (bytes) => fromBinary(pb.ReadChunkResponseSchema, bytes);
  return () =>
    new Promise((resolve, reject) =>
      channel.makeUnaryRequest("/annals.v1.QueryService/ReadChunk", encode, decode, request, (error, response) =>
        error ? reject(error) : resolve(response.chunk.rowCount),
      ),
    );
}

const client = await connect();
const db = await client.createDatabase("node");
await db.transact([
  attribute("row/n", "long", { unique: "identity" }),
  attribute("row/s", "string"),
  attribute("row/i", "instant"),
]);
const row = (n) => ({ "row/n": n, "row/s": `name-${n}`, "row/i": new Date(Date.UTC(2026, 0) + n * 1000) });
for (let start = 0; start < ROWS; start += 5000) {
  await db.transact(Array.from({ length: Math.min(5000, ROWS - start) }, (_, n) => row(start + n)));
}
pg.types.setTypeParser(pg.types.builtins.INT8, Number);
const postgres = new pg.Client(process.env.POSTGRES_URL);
await postgres.connect();
await postgres.query(`create table node (n bigint primary key, s text, i timestamptz); insert into node
  select n, 'name-' || n, timestamptz '2026-01-01Z' + n * interval '1 s' from generate_series(0, ${ROWS - 1}) n`);

const select = async (query) => (await postgres.query({ ...query, rowMode: "array" })).rows.length;
await measure("rows, annalsdb", "rows", ROWS, async () => (await db.query(ALL).all()).length);
await measure("rows, node-postgres", "rows", ROWS, () => select({ text: "table node" }));
for (const [name, call] of Object.entries({
  annalsdb: async () => (await db.query(POINT, 7).all()).length,
  "bare gRPC": bareCall(),
  "node-postgres": () => select({ name: "point", text: "select s from node where n = $1", values: [7] }),
})) {
  await measure(`point query, ${name}`, "calls", CALLS, async () => {
    let rows = 0;
    for (let n = 0; n < CALLS; n++) rows += await call();
    return rows;
  });
}
client.close();
await postgres.end();
