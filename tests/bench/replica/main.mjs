// Measures one system, and prints its figures.
//
// usage: node main.mjs SYSTEM
//
// A module in systems/ exports:
// - downloads: by the name of a row, the `code` of a bundle or the `files` that a browser fetches
// - serve(), if it has a server: loads all tasks, and returns { address, write(task), close() }
// - open({ address, directory, isStored, projects, changed }): returns a client that holds the tasks of `projects`
//   projects. They come from `directory` if `isStored`, and otherwise from the server or from tasks.mjs. It calls
//   `changed` with the array of all rows, whenever the result changes.
// - titleAndNumber(row), unless a row has these as properties
//
// A client has:
// - rows(), count(): the result, and the number of tasks that it holds
// - edit(task): sets the number, and resolves when that is confirmed
// - editPending(task), if it has pending writes: sets the number, and is never confirmed
// - receive(task), if it has pending writes and no server: applies a remote change
// - close(): completes the files in `directory`
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { below } from "../opponents/zero/tasks.mjs";
import { temporaryDirectory } from "./directory.mjs";
import { compressedSize } from "./size.mjs";
import { network } from "./socket.mjs";
import { Model, PROJECTS, PROJECT_SIZE } from "./tasks.mjs";

const PARTS = ["load", "start", "edit", "rebase", "size"];
const PROCESSES = 5;
const EDITED_PROJECTS = 20;
const PENDING = 500;
/** A series ends at whichever limit it reaches first. */
const EDITS = { warmUp: { count: 500, ms: 3_000 }, measured: { count: 1_000, ms: 12_000 } };
const REBASES = { warmUp: { count: 10, ms: 2_000 }, measured: { count: 50, ms: 5_000 } };
const PAUSE_MS = 2;
const TIMEOUT_MS = 600_000;

const name = process.argv[2];
const parts = process.env.PARTS?.split(/[ ,]+/) ?? PARTS;
const system = await import(`./systems/${name}.mjs`);
const model = new Model();
/** Called with the next result. */
let waiting;

async function measure() {
  const server = await system.serve?.();
  const address = server?.address;
  try {
    if (parts.includes("load") || parts.includes("start")) await openings(address);
    if (!parts.includes("edit") && !parts.includes("rebase")) return;
    const changed = (rows) => waiting?.({ at: performance.now(), rows });
    const client = await system.open({ address, projects: EDITED_PROJECTS, changed });
    assert.equal(await client.count(), EDITED_PROJECTS * PROJECT_SIZE);
    if (parts.includes("edit")) await edits(client);
    if (parts.includes("rebase") && client.editPending) await rebases(client, server);
  } finally {
    await server?.close();
  }
}

/** The first client fills the directory, and warms up the server. */
async function openings(address) {
  const directory = temporaryDirectory();
  await openInNewProcess({ address, directory });
  const rows = { load: address && { address }, start: { directory, isStored: true } };
  for (const [row, options] of Object.entries(rows)) {
    if (!options || !parts.includes(row)) continue;
    const times = [];
    while (times.length < PROCESSES) times.push(await openInNewProcess(options));
    figure(row, quantile(times, 0.5), "ms", quantile(times, 0));
  }
}

async function openInNewProcess(options) {
  const script = fileURLToPath(new URL("open.mjs", import.meta.url));
  const args = [...process.execArgv, script, name, JSON.stringify({ ...options, projects: PROJECTS })];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: TIMEOUT_MS });
  return JSON.parse(stdout);
}

async function edits(client) {
  const times = await series("edit", EDITS, async () => {
    const [task, shown, started] = [model.edit(below(PROJECT_SIZE)), nextResult(), performance.now()];
    const [{ at, rows }] = await Promise.all([shown, client.edit(task)]);
    model.verify(rows, system.titleAndNumber);
    return at - started;
  });
  figure("edit-p50", quantile(times, 0.5), "ms");
  figure("edit-p99", quantile(times, 0.99), "ms");
}

/** The pending transactions edit one half of the result, and the remote ones the other half. */
async function rebases(client, server) {
  for (let index = 0; index < PENDING; index++) await client.editPending(model.edit(index));
  const times = await series("rebase", REBASES, async () => {
    const task = model.edit(PENDING + below(PROJECT_SIZE - PENDING));
    const [shown, started] = [nextResult(), performance.now()];
    const [{ at, rows, receivedAt }] = await Promise.all([shown, server ? server.write(task) : client.receive(task)]);
    model.verify(rows, system.titleAndNumber);
    return at - (server ? receivedAt : started);
  });
  figure("rebase", quantile(times, 0.5), "ms", quantile(times, 0));
}

function nextResult() {
  return new Promise((resolve) => (waiting = (result) => resolve({ ...result, receivedAt: network.receivedAt })));
}

/** Repeats `step` with pauses, and returns its results after the warm-up. */
async function series(row, { warmUp, measured }, step) {
  const repeat = async ({ count, ms }) => {
    const [end, results] = [performance.now() + ms, []];
    while (results.length < count && performance.now() < end) results.push(await sleep(PAUSE_MS).then(step));
    return results;
  };
  await repeat(warmUp);
  const results = await repeat(measured);
  console.log(`# ${name}, ${row}: ${results.length} samples`);
  return results;
}

function quantile(values, fraction) {
  return values.toSorted((x, y) => x - y)[Math.floor(values.length * fraction)];
}

function figure(row, median, unit, minimum = median) {
  console.log(["replica", row, name, median.toFixed(3), minimum.toFixed(3), unit].join("\t"));
}

for (const part of parts) assert(PARTS.includes(part), `no part ${part}; there are ${PARTS.join(", ")}`);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
setTimeout(() => assert.fail(`${name} does not finish`), TIMEOUT_MS);
if (parts.some((part) => part !== "size")) await measure();
for (const [row, download] of parts.includes("size") ? Object.entries(system.downloads) : []) {
  figure(`size-${row}`, (await compressedSize(download)) / 1000, "kB");
}
process.exit(0);
