// A server, a network that can fail, and databases of tasks.
import { randomUUID } from "node:crypto";
import { readFile, readdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { after } from "node:test";
import { startServer } from "annalsdb/testing";
import { WebSocket } from "ws";
import { attach } from "../../../tests/support/launcher.mjs";
import { attribute, memoryStore, openReplica } from "../dist/index.js";

export const server = await startServer();
after(() => server.close());
export const { url, key, annals } = attach(server.profile);

export const TASKS = "[:find ?e :where [?e :task/title]]";
export const TITLES = "[:find [?title ...] :where [_ :task/title ?title]]";
export const SCHEMA = [
  attribute("task/code", "string", { unique: "identity" }),
  attribute("task/title", "string"),
  attribute("task/team", "string", { index: true }),
  attribute("task/points", "long"),
  attribute("task/parent", "ref"),
];

export async function database(data = [], name = `test-${randomUUID()}`) {
  const db = await server.client.createDatabase(name);
  await db.transact(SCHEMA);
  if (data.length) await db.transact(data);
  return db;
}

/** Returns a path that is deleted with the server's files. */
export const directory = () => join(dirname(server.profile), randomUUID());

/** Opens a replica that is closed after the test. */
export async function open(t, db, options = {}) {
  const replica = await openReplica({ url, database: db.name, token: key, store: memoryStore(), ...options });
  t.after(() => replica.close());
  return replica;
}

/** Opens a replica, and loads all tasks. */
export async function loaded(t, db, options) {
  const replica = await open(t, db, options);
  replica.scope(TASKS);
  await until(replica, () => replica.status.complete && replica.status.connection === "connected");
  return replica;
}

/** Resolves when `condition` is true, after a notification by a replica or a subscription. */
export function until(source, condition) {
  const timeout = new Error(`still false: ${condition}`);
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(Object.assign(timeout, { status: source.status })), 20_000);
    const check = () => condition() && resolve(void [stop(), clearTimeout(timer)]);
    const stop = source.listen(check);
    check();
  });
}

/** Resolves when a replica has sent its queue, and has everything that the server has. */
export async function caughtUp(replica, db) {
  await until(replica, () => !replica.status.pending && replica.status.connection === "connected");
  const { t } = await db.transact([{ "task/code": "marker", "task/points": Math.floor(Math.random() * 2 ** 40) }]);
  const marker = replica.scope('[:find ?e :where [?e :task/code "marker"]]');
  await until(replica, () => replica.status.t >= t && marker.complete);
}

export const titles = (reader) => reader.query(TITLES).rows.toSorted();
export const titlesOn = async (db) => (await db.query(TITLES).all()).toSorted();

/** Provides the option `WebSocket`, with connections that a test can break. */
export class Network {
  online = true;
  /** If true, requests arrive, and responses are lost. */
  deaf = false;
  sockets = new Set();

  constructor() {
    const { sockets } = this;
    const drops = (event) => event === "message" && this.deaf;
    const isOnline = () => this.online;
    this.WebSocket = class extends WebSocket {
      constructor(address) {
        super(address);
        sockets.add(this);
        this.on("close", () => sockets.delete(this));
        if (!isOnline()) queueMicrotask(() => this.terminate());
      }

      emit(event, ...values) {
        return drops(event) || super.emit(event, ...values);
      }
    };
  }

  disconnect() {
    this.online = false;
    for (const socket of this.sockets) socket.terminate();
  }

  connect() {
    [this.online, this.deaf] = [true, false];
  }
}

/**
 * Wraps a store. `before(method, argument)` runs before each operation, and can throw or delay it. Of the optional methods,
 * it has only those in `optional`.
 */
export function intercepted(store, before, optional = []) {
  return {
    async open(name) {
      const inner = await store.open(name);
      const method = (name) => [name, async (argument) => (await before(name, argument), inner[name](argument))];
      const methods = ["read", "append", "acquire", "write", "close", ...optional].map(method);
      return { sharedAs: inner.sharedAs, ...Object.fromEntries(methods) };
    },
  };
}

export const task = (title, team = "red") => ({ "task/code": title, "task/title": title, "task/team": team });
export const quota = () => new DOMException("full", "QuotaExceededError");
/** Returns a JWT that no server accepts. */
export const jwt = (claims) => `e30.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.c2ln`;

/** Returns a loaded replica that has lost its connection. */
export async function offline(t, db, options) {
  const network = new Network();
  const replica = await loaded(t, db, { WebSocket: network.WebSocket, ...options });
  network.disconnect();
  await until(replica, () => replica.status.connection === "offline");
  return [replica, network];
}

/** Returns the journal of the only replica in a file store. */
export async function journal(path) {
  const [name] = await readdir(path);
  return readFile(join(path, name, "journal"), "latin1");
}

/** Returns a promise and the function that resolves it. */
export function gate() {
  let release;
  return [new Promise((resolve) => (release = resolve)), release];
}
