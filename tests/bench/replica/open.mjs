// Opens one client in a new process, and prints the milliseconds until it has its data and the result.
//
// usage: node open.mjs SYSTEM OPTIONS_AS_JSON
import assert from "node:assert/strict";
import { Model, PROJECT_SIZE } from "./tasks.mjs";

const system = await import(`./systems/${process.argv[2]}.mjs`);
const options = JSON.parse(process.argv[3]);

const started = performance.now();
const client = await system.open({ ...options, changed() {} });
const rows = client.rows();
console.log(`${performance.now() - started}`);

new Model().verify(rows, system.titleAndNumber);
assert.equal(await client.count(), options.projects * PROJECT_SIZE);
await client.close();
process.exit(0);
