// Measures the TypeScript client next to a bare gRPC call and node-postgres. Started by `run`, with ROWS and CALLS.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Client, credentials } from "@grpc/grpc-js";
import { connect } from "annalsdb";
import pg from "pg";
import * as pb from "./node_modules/annalsdb/dist/generated/annals/v1/query_pb.js";
import { readProfile } from "./node_modules/annalsdb/dist/profile.js";

const [ROWS, CALLS] = process.argv.slice(2).map(Number);
const [WARM_UPS, RUNS] = [2, 7];
const CONCURRENCY = 16;
const SCAN = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]";
const POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]";

/** Runs the works in turn, and prints the median of each. A work returns its number of results. */
async function compare(count, works) {
  const runs = Object.fromEntries(Object.keys(works).map((name) => [name, []]));
  for (let round = 0; round < WARM_UPS + RUNS; round++) {
    for (const [name, work] of Object.entries(works)) {
      const [started, cpu] = [performance.now(), process.cpuUsage()];
      assert.equal(await work(), count, name);
      runs[name].push({ ms: performance.now() - started, ...process.cpuUsage(cpu) });
    }
  }
  for (const [name, own] of Object.entries(runs)) {
    const { ms, user, system } = own.slice(WARM_UPS).sort((a, b) => a.ms - b.ms)[RUNS >> 1];
    const [rate, cpu] = [((count * 1000) / ms).toFixed(0), ((user + system) / count).toFixed(3)];
    console.log(`  ${name.padEnd(28)}${rate.padStart(10)} per second${cpu.padStart(10)} us CPU`);
  }
}

function points(query, concurrency = 1) {
  return async () => {
    let found = 0;
    const share = async (_, first) => {
      for (let n = first; n < CALLS; n += concurrency) if ((await query(n % ROWS)) === `row-${n % ROWS}`) found++;
    };
    await Promise.all(Array.from({ length: concurrency }, share));
    return found;
  };
}

/** Returns the point query on a plain channel. */
function bare() {
  const { endpoints, ca, key, cert } = readProfile(process.env.ANNALS_PROFILE);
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
const pool = new pg.Pool({ connectionString: process.env.POSTGRES_URL, max: CONCURRENCY });
const select = async (query, on = postgres) => (await on.query({ ...query, rowMode: "array" })).rows;

await compare(ROWS, {
  "scan, annals": async () => (await db.query(SCAN).all()).length,
  "scan, node-postgres": async () => (await select({ text: "table bench" })).length,
});
const text = "select s from bench where n = $1";
const annalsPoint = async (n) => (await db.query(POINT, n).one())[0];
const postgresPoint = (on) => async (n) => (await select({ name: "point", text, values: [n] }, on))[0][0];
await compare(CALLS, {
  "point query, annals": points(annalsPoint),
  "point query, bare gRPC": points(bare()),
  "point query, node-postgres": points(postgresPoint(postgres)),
});
await compare(CALLS, {
  [`${CONCURRENCY} at once, annals`]: points(annalsPoint, CONCURRENCY),
  [`${CONCURRENCY} at once, bare gRPC`]: points(bare(), CONCURRENCY),
  [`${CONCURRENCY} at once, node-postgres`]: points(postgresPoint(pool), CONCURRENCY),
});
client.close();
await Promise.all([postgres.end(), pool.end()]);
