// Measures the TypeScript client next to a bare gRPC call and node-postgres. Started by `run`, with ROWS and CALLS.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Client, credentials } from "@grpc/grpc-js";
import { connect } from "annalsdb";
import pg from "pg";
import * as pb from "./node_modules/annalsdb/dist/generated/annals/v1/query_pb.js";
import { findProfile } from "./node_modules/annalsdb/dist/profile.js";

const [ROWS, CALLS] = process.argv.slice(2).map(Number);
const SCAN = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]";
const POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]";

/** Prints the median of five runs after a warm-up run. `work` returns its number of results. */
async function measure(name, count, work) {
  const runs = [];
  while (runs.length < 6) {
    const [started, cpu] = [performance.now(), process.cpuUsage()];
    assert.equal(await work(), count, name);
    runs.push({ ms: performance.now() - started, ...process.cpuUsage(cpu) });
  }
  const { ms, user, system } = runs.slice(1).sort((a, b) => a.ms - b.ms)[2];
  const [rate, cpu] = [((count * 1000) / ms).toFixed(0), ((user + system) / count).toFixed(3)];
  console.log(`  ${name.padEnd(28)}${rate.padStart(10)} per second${cpu.padStart(10)} us CPU`);
}

function points(name, query) {
  return measure(`point query, ${name}`, CALLS, async () => {
    let found = 0;
    for (let n = 0; n < CALLS; n++) found += (await query(n % ROWS)) === `row-${n % ROWS}`;
    return found;
  });
}

/** Returns the point query on a plain channel. */
function bare() {
  const { endpoints, ca, key, cert } = findProfile({});
  const channel = new Client(endpoints[0], credentials.createSsl(...[ca, key, cert].map((path) => readFileSync(path))));
  const encode = (request) => Buffer.from(toBinary(pb.ReadChunkRequestSchema, create(pb.ReadChunkRequestSchema, request)));
  const decode = (bytes) => fromBinary(pb.ReadChunkResponseSchema, bytes);
  return (n) => {
    const inputs = [{ input: { case: "value", value: { kind: { case: "longValue", value: BigInt(n) } } } }];
    const request = { request: { case: "query", value: { database: { name: "bench" }, query: POINT, inputs } } };
    return new Promise((resolve, reject) =>
      channel.makeUnaryRequest("/annals.v1.QueryService/ReadChunk", encode, decode, request, (error, response) =>
        error ? reject(error) : resolve(Buffer.from(response.chunk.columns[0].kind.value.data).toString()),
      ),
    );
  };
}

const client = await connect();
const db = client.database("bench");
pg.types.setTypeParser(pg.types.builtins.INT8, Number);
const postgres = new pg.Client(process.env.POSTGRES_URL);
await postgres.connect();
const select = async (query) => (await postgres.query({ ...query, rowMode: "array" })).rows;

await measure("scan, annals", ROWS, async () => (await db.query(SCAN).all()).length);
await measure("scan, node-postgres", ROWS, async () => (await select({ text: "table bench" })).length);
await points("annals", async (n) => (await db.query(POINT, n).one())[0]);
await points("bare gRPC", bare());
const text = "select s from bench where n = $1";
await points("node-postgres", async (n) => (await select({ name: "point", text, values: [n] }))[0][0]);
client.close();
await postgres.end();
