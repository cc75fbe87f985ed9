// Zero's side of the live suite, with the same method and rows as src/live.rs. Prints lines of figures.
//
// usage: node live.mjs policy|many|sizes OPTIONS_AS_JSON, with PostgreSQL's URL in $POSTGRES_URL and its data
// directory in $SCRATCH/data
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Zero } from "@rocicorp/zero";
import postgres from "postgres";
import { mutators, queries, schema } from "./application.mjs";
import { startServers } from "./servers.mjs";
import { Tasks, below, member } from "./tasks.mjs";

const TASKS = 100;
const PROJECTS = 100;
const SETTLE_MS = 5_000;
const PAUSE_MS = 5;
const TIMEOUT_MS = 300_000;
const WRITER_CONNECTIONS = 16;

const [part, options] = [process.argv[2], JSON.parse(process.argv[3])];
const sql = postgres(process.env.POSTGRES_URL, { max: WRITER_CONNECTIONS });
/** By project: the function to call when its view next changes. */
const waiting = new Map();
let tasks;
let servers;

/** One member of a team writes and another one subscribes, with the membership in the query and the mutators. */
async function policy() {
  await prepare(Array(PROJECTS).fill(TASKS));
  const [reader, writer] = [await client(member(0, 0)), await client(member(0, 1))];
  const views = await subscribe(reader, queries.memberTasks, [0]);
  const outsider = await client(member(0, 0));
  const [hidden] = await subscribe(outsider, queries.memberTasks, [1]);
  assert.equal(hidden.view.data.length, 0, "the query does not hide the project of another team");
  await outsider.close();
  const mutate = async (name, row) => {
    const result = await writer.mutate(mutators[name](row)).server;
    assert.equal(result.type, "success", result.error?.message);
  };
  await measure("policy-client", views, mutate, 1);
  await measure("policy-backend", views, execute, 1);
  await verify(views);
}

/** Every subscription has its own project. Clients are added until all are loaded or the time is up. */
async function many() {
  await prepare(Array(options.subscriptions).fill(TASKS));
  await sleep(SETTLE_MS);
  const [before, each] = [servers.residentBytes(), Math.ceil(options.subscriptions / options.streams)];
  const views = [];
  let loadingMs = 0;
  while (views.length < options.subscriptions && loadingMs < options.loadSeconds * 1000) {
    const length = Math.min(each, options.subscriptions - views.length);
    const projects = Array.from({ length }, (_, n) => views.length + n);
    const [zero, started] = [await client(member(0, 0)), performance.now()];
    views.push(...(await subscribe(zero, queries.tasks, projects)));
    loadingMs += performance.now() - started;
  }
  if (views.length < options.subscriptions) {
    console.log(`# only ${views.length} of ${options.subscriptions} subscriptions were loaded in time`);
  }
  const row = `many-${views.length}`;
  figure(`${row}-load`, loadingMs / 1000, "s");
  await sleep(SETTLE_MS);
  figure(`${row}-resident-each`, (servers.residentBytes() - before) / 1024 / views.length, "KiB");
  for (const inFlight of options.inFlight.map((count) => Math.min(count, views.length))) {
    await measure(`${row}-x${inFlight}`, views, execute, inFlight);
  }
  await verify(views);
}

/** A small and a large project of the same database. */
async function sizes() {
  const counts = [TASKS, options.entities];
  await prepare(counts);
  // A client sends its first query to a process that has run none, which would count towards the load time.
  const first = await client(member(0, 0));
  await subscribe(first, queries.tasks, [0]);
  await first.close();
  for (const [project, count] of counts.entries()) {
    const [zero, started] = [await client(member(0, 0)), performance.now()];
    const views = await subscribe(zero, queries.tasks, [project]);
    figure(`list-${count}-load`, performance.now() - started, "ms");
    await measure(`list-${count}`, views, execute, 1);
    await verify(views);
    await zero.close();
  }
}

async function prepare(counts) {
  tasks = new Tasks(counts);
  await tasks.load(sql);
  servers = await startServers(process.env.POSTGRES_URL, process.env.SCRATCH);
}

/** A connected client with a store of its own. */
async function client(user) {
  const zero = new Zero({
    cacheURL: servers.url,
    auth: await servers.token(user),
    userID: user,
    context: { user },
    storageKey: crypto.randomUUID(),
    kvStore: "mem",
    schema,
    mutators,
    queryChangeThrottleMs: 0,
    // All clients share one thread, so under load they answer late.
    pingTimeoutMs: TIMEOUT_MS,
    logSink: { log: (...entry) => console.error(...entry) },
  });
  const connected = (resolve) => zero.connection.state.subscribe(({ name }) => name === "connected" && resolve());
  await inTime(new Promise(connected), "a client does not connect");
  return zero;
}

/** Materializes `query` for each project, and waits until the server has sent all results. */
function subscribe(zero, query, projects) {
  const one = (project) =>
    new Promise((resolve, reject) => {
      const view = zero.materialize(query(project));
      view.addListener((_, type, error) => {
        if (type === "error") reject(new Error(JSON.stringify(error)));
        if (type === "complete") resolve({ project, view });
        waiting.get(project)?.(performance.now());
      });
    });
  return inTime(Promise.all(projects.map(one)), "a subscription does not load");
}

/** Commits a change directly in PostgreSQL. */
function execute(name, { id, project, title, number }) {
  if (name === "edit") return sql`update task set number = ${number} where id = ${id}`;
  if (name === "insert") return sql`insert into task values (${id}, ${project}, ${title}, ${number})`;
  return sql`delete from task where id = ${id}`;
}

async function measure(row, views, write, inFlight) {
  await run(views, write, inFlight, options.seconds / 5);
  const [serverCpu, clientCpu, started] = [servers.cpuSeconds(), process.cpuUsage(), performance.now()];
  const latencies = await run(views, write, inFlight, options.seconds);
  const [seconds, writes] = [(performance.now() - started) / 1000, latencies.length];
  const { user, system } = process.cpuUsage(clientCpu);
  latencies.sort((x, y) => x - y);
  console.log(`# ${row}: ${writes} writes`);
  if (inFlight > 1) figure(`${row}-rate`, writes / seconds, "tx/s");
  figure(`${row}-p50`, latencies[Math.floor(writes * 0.5)], "ms");
  figure(`${row}-p99`, latencies[Math.floor(writes * 0.99)], "ms");
  figure(`${row}-server-cpu`, ((servers.cpuSeconds() - serverCpu) * 1e6) / writes, "us");
  figure(`${row}-client-cpu`, (user + system) / writes, "us");
}

/** Keeps `inFlight` writes on their way to the views, at most one per project, and returns their latencies. */
async function run(views, write, inFlight, seconds) {
  const [end, latencies] = [performance.now() + seconds * 1000, []];
  const lane = async () => {
    while (performance.now() < end) {
      if (inFlight === 1) await sleep(PAUSE_MS);
      const { project } = views[below(views.length)];
      if (waiting.has(project)) continue;
      const applied = new Promise((resolve) => waiting.set(project, resolve));
      const [change, sent] = [tasks.change(project), performance.now()];
      const [at] = await inTime(Promise.all([applied, write(...change)]), "no update arrives");
      latencies.push(at - sent);
      waiting.delete(project);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, lane));
  return latencies;
}

/** Fails unless every view equals a fresh query of PostgreSQL. */
async function verify(views) {
  const cells = ({ id, title, number }) => [id, title, number];
  for (const { project, view } of views) {
    const fresh = await sql`select id, title, number from task where project = ${project} order by id`;
    assert.deepEqual(Array.from(view.data, cells), Array.from(fresh, cells));
    assert.equal(fresh.length, tasks.count(project));
  }
}

function inTime(promise, message) {
  let timer;
  const timeout = new Promise((_, reject) => (timer = setTimeout(() => reject(new Error(message)), TIMEOUT_MS)));
  return Promise.race([promise, timeout]).finally(() => clearTimeout(timer));
}

function figure(row, value, unit) {
  console.log(["live", row, "zero", value, value, unit].join("\t"));
}

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
await { policy, many, sizes }[part]();
process.exit(0);
