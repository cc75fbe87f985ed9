// The runner for tests/clients/conformance.
import { AsyncResource } from "node:async_hooks";
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { AnnalsError, BigInteger, Decimal, Edn, Keyword, Sym, Tagged, Uri, Uuid, connect } from "../dist/index.js";

const TEXTS = { bigint: BigInteger, bigdec: Decimal, uuid: Uuid, uri: Uri, keyword: Keyword, symbol: Sym, edn: Edn };
const READERS = {
  long: BigInt,
  double: Number,
  float: Number,
  instant: (millis) => new Date(Number(millis)),
  bytes: (hex) => Buffer.from(hex, "hex"),
  map: Object.fromEntries,
};

function decoded(_, x) {
  if (x?.constructor !== Object || "op" in x) return x;
  const [[kind, body]] = Object.entries(x);
  return kind in TEXTS ? new TEXTS[kind](body) : READERS[kind](body);
}

function encoded(x) {
  if (typeof x === "number") return { number: `${x}` };
  if (typeof x === "bigint") return { long: `${x}` };
  if (typeof x !== "object" || x === null) return x;
  if (Array.isArray(x)) return x.map(encoded);
  if (x instanceof Date) return { instant: `${x.getTime()}` };
  if (x instanceof Uint8Array) return { bytes: Buffer.from(x).toString("hex") };
  if (x instanceof Tagged) return { tagged: [x.tag, encoded(x.value)] };
  const kind = Object.keys(TEXTS).find((name) => x instanceof TEXTS[name]);
  return kind ? { [kind]: x.text } : { map: encoded(x instanceof Map ? [...x] : Object.entries(x)) };
}

function summary({ t, tx, instant, tempids }) {
  const ids = Object.entries(tempids).map(([name, id]) => [name, `${id}`]);
  return { t, tx: `${tx}`, ...encoded(instant), tempids: Object.fromEntries(ids) };
}

async function lockstep(db, transactions) {
  const ts = [];
  let reported;
  async function* source() {
    for (const data of transactions) {
      const report = new Promise((resolve) => (reported = resolve));
      yield data;
      await report;
    }
  }
  await db.pipeline(source(), { onReport: ({ t }) => reported(ts.push(t)) });
  return ts;
}

/** Converts a snapshot or a followed transaction. `row` makes an array of a row. */
function step(value, row) {
  const { t, position, error, datoms, entities, entered, left } = value;
  if (error) return { t, error: error.code };
  if (datoms) return { t, position, datoms: encoded(datoms) };
  const rows = entities ? [...entities.values()].flat() : value.rows;
  const [all, added, removed] = [rows, value.added, value.removed].map((some) => encoded(some.map(row)));
  return { t, rows: all, added, removed, entered: encoded(entered), left: encoded(left) };
}

const SUBSCRIBERS = {
  query: (r) => session.subscribe(r.query, ...r.args),
  pull: (r) => session.subscribePull(r.pattern, r.entities),
  scope: (r) => session.subscribeScope(r.query, r.args, r.pattern ?? undefined),
};

/** Keeps new clients busy with reads. */
async function startLoad({ dbs, query, clients, tasks }) {
  const [all, counts] = [await connectAll(clients), {}];
  let isStopped = false;
  const loop = async (client) => {
    while (!isStopped) {
      const db = client.database(dbs[Math.floor(Math.random() * dbs.length)]);
      const outcome = await db.query(query).all().then(() => "ok", ({ code }) => code);
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    }
  };
  const loops = all.flatMap((client) => Array.from({ length: tasks }, () => loop(client)));
  const stop = async () => {
    isStopped = true;
    await Promise.all(loops);
    for (const client of all) client.close();
  };
  return { counts, stop };
}

/** Subscribes with new clients, and waits for their first snapshots. */
async function startWatch({ db, query, clients }) {
  const all = await connectAll(clients);
  const counts = all.map(() => ({ rows: 0, added: 0, removed: 0, error: null }));
  const consume = async (client, count, onSnapshot) => {
    try {
      for await (const { size, added, removed, error } of client.database(db).subscribe(query)) {
        [count.rows, count.added, count.removed] = [size, count.added + added.length, count.removed + removed.length];
        count.error ??= error?.code ?? null;
        onSnapshot();
      }
    } catch (error) {
      count.error ??= error.code;
    }
  };
  await Promise.all(all.map((client, at) => new Promise((resolve) => consume(client, counts[at], resolve).then(resolve))));
  return { counts, stop: () => all.forEach((client) => client.close()) };
}

const connectAll = (length) => Promise.all(Array.from({ length }, () => connect(options)));

async function disconnect() {
  await Promise.all([load?.stop(), watch?.stop()]);
  client?.close();
}

let client, cursor, load, options, session, started, watch;
const streams = new Map();

async function viewOf(request) {
  let view = client.database(request.db).withOptions({ timeoutMs: request.timeout_ms });
  for (const data of request.with ?? []) ({ view } = await view.speculate(data));
  if ("as_of" in request) view = view.asOf(request.as_of);
  if ("since" in request) view = view.since(request.since);
  return request.history ? view.history() : view;
}

const execute = async (request) => OPERATIONS[request.op](request, client && (await viewOf(request)));
const executeAsRival = AsyncResource.bind(execute);

async function runTransaction(r, db) {
  const abort = new Error("roll back");
  let runs = 0;
  const body = async (tx) => {
    runs++;
    for (const step of r.steps) {
      if (!step.via) await (step.query ? tx.query(step.query, ...step.args).all() : tx.transact(step.data));
      else if (step.via === "outer") await execute(step);
      else if (runs === 1) await executeAsRival(step);
    }
    if (r.abort) throw abort;
  };
  await db.runTransaction(body).catch((error) => error === abort || Promise.reject(error));
  return { runs };
}

const names = (users = []) => users.map((user) => user["user/name"]);
const ident = (value) => (value?.["db/ident"] ?? value)?.text ?? null;

/** The types of TypeScript describe a result as it is, so a model is the keys that an application reads. */
const MODELS = {
  user: (it) => [it["user/name"], names(it["user/follows"]), names(it["user/_follows"]), ident(it["user/plan"])],
  order: (it) => [it["order/id"] ?? null, ident(it["order/status"]), it["order/user"]?.["db/id"] ?? null],
  ids: (it) => [it["db/id"], it["order/id"] ?? null],
};

async function fill(r, db) {
  const row = await (r.query ? db.query(r.query).one() : db.pull(r.pattern, r.entity));
  const found = Array.isArray(row) ? row[0] : row;
  return found === null ? null : encoded(MODELS[r.model](found));
}

const OPERATIONS = {
  fill,
  run_transaction: runTransaction,
  read_token: (r, db) => (db.readToken ? Number(db.readToken.split(".")[1]) : null),
  async connect(r) {
    await disconnect();
    const accessKey = r.access_key_file ? () => readFile(r.access_key_file, "utf8") : r.access_key;
    options = { profile: r.profile, accessKey, timeoutMs: r.timeout_ms, routeByDatabase: r.route_by_database };
    options.readLevel = r.read_level;
    client = await connect(options);
  },
  async load(r) {
    await load?.stop();
    load = await startLoad(r);
  },
  async load_counts(r) {
    if (r.stop) await load.stop();
    return load.counts;
  },
  async watch(r) {
    watch?.stop();
    watch = await startWatch(r);
  },
  watch_counts: () => watch.counts,
  async whoami() {
    const { principal, expires, claims, grants } = await client.whoami();
    return {
      principal,
      expires: expires !== undefined,
      claims: Object.fromEntries(Object.entries(claims).map(([name, { text }]) => [name, text])),
      grants: grants.map(({ role, databases, hasPolicy }) => [role, databases, hasPolicy]),
    };
  },
  async create(r) {
    const options = { ifNotExists: r.if_not_exists, schemaOnRead: r.schema_on_read, keepHistory: r.keep_history };
    await client.createDatabase(r.db, options);
  },
  delete: (r) => client.deleteDatabase(r.db),
  list: () => client.listDatabases(),
  transact: (r, db) => db.transact(r.data).then(summary),
  pipeline: async (r, db) =>
    r.lockstep ? lockstep(db, r.transactions) : (await db.pipeline(r.transactions)).map(({ t }) => t),
  speculate: async (r, db) => summary((await db.speculate(r.data)).report),
  query: (r, db) => db.query(r.query, ...r.args).tuples().all().then(encoded),
  pull: (r, db) => db.pull(r.pattern, r.entity).then(encoded),
  entity: (r, db) => db.entity(r.entity).then(encoded),
  datoms: (r, db) => db.datoms(r.index, ...r.components).all().then(encoded),
  index_range: (r, db) => db.indexRange(r.attribute, r.start, r.end).all().then(encoded),
  log: (r, db) => db.log(r.start ?? undefined, r.end ?? undefined).all().then(encoded),
  explain: (r, db) => db.explain(r.query, ...r.args),
  start(r, db) {
    const call = () => OPERATIONS[r.query ? "query" : "transact"](r, db);
    started = Array.from({ length: r.count }, () => call().then(() => "ok", ({ code }) => code));
  },
  async finish() {
    const counts = {};
    for (const outcome of await Promise.all(started)) counts[outcome] = (counts[outcome] ?? 0) + 1;
    return counts;
  },
  open(r, db) {
    cursor = { rows: db.query(r.query, ...r.args)[Symbol.asyncIterator](), count: 0, sum: 0 };
  },
  async take(r) {
    for (let row, left = r.count; left-- && !(row = await cursor.rows.next()).done; cursor.count++) {
      cursor.sum += row.value[0];
    }
    return { count: cursor.count, sum: `${cursor.sum}` };
  },
  live(r, db) {
    session?.close();
    session = db.live({ minIntervalMs: r.min_interval_ms });
  },
  subscribe(r) {
    streams.set(r.name, { stream: SUBSCRIBERS[r.kind](r), row: r.kind === "pull" ? (x) => [x] : (x) => x });
  },
  unsubscribe: (r) => streams.get(r.name).stream.close(),
  submit: (r) => Promise.all(r.transactions.map((data) => session.transact(data).then(({ t }) => t, ({ code }) => code))),
  follow(r, db) {
    streams.set(r.name, { stream: db.follow(r.position ?? r.after_t) });
  },
  async next(r) {
    const { stream, row } = streams.get(r.name);
    return step((await stream.next()).value, row);
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line, decoded);
  try {
    const result = await execute(request);
    console.log(JSON.stringify({ ok: result ?? null }));
  } catch (error) {
    if (!(error instanceof AnnalsError)) throw error;
    const { kind, code, hint, message: text, requestId } = error;
    console.log(JSON.stringify({ error: { kind, code, hint, text, request_id: requestId, where: error.where() } }));
  }
}
await disconnect();
