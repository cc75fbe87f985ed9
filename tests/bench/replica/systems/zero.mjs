// Zero, with the application and the servers of the live suite.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Zero } from "@rocicorp/zero";
import { SQLiteStore } from "@rocicorp/zero/sqlite";
import Database from "@rocicorp/zero-sqlite3";
import postgres from "postgres";
import { mutators, queries, schema } from "../../opponents/zero/application.mjs";
import { startServers } from "../../opponents/zero/servers.mjs";
import { Tasks, member } from "../../opponents/zero/tasks.mjs";
import { ObservedSocket, network } from "../socket.mjs";
import { PROJECTS, PROJECT_SIZE, SHOWN } from "../tasks.mjs";

/** Zero writes to its store in the background, and does not report when it has. */
const PERSIST_MS = 4_000;
const USER = member(0, 0);

globalThis.WebSocket = ObservedSocket;

export const downloads = {
  script: {
    code: `export { Zero, createBuilder, createSchema, defineMutator, defineMutators, defineQueries, defineQuery,
      number, string, table } from "@rocicorp/zero"`,
  },
};

export async function serve() {
  const sql = postgres(process.env.POSTGRES_URL);
  await new Tasks(Array(PROJECTS).fill(PROJECT_SIZE)).load(sql);
  const servers = await startServers(process.env.POSTGRES_URL, process.env.SCRATCH);
  return {
    address: { cacheURL: servers.url, auth: await servers.token(USER) },
    write: ({ id, number }) => sql`update task set number = ${number} where id = ${id}`,
    close: () => sql.end(),
  };
}

export async function open({ address, directory, isStored, projects, changed }) {
  const zero = new Zero({
    ...address,
    userID: USER,
    context: { user: USER },
    kvStore: directory ? { create: (name) => new SQLiteStore(name, openSqlite, { directory }), drop() {} } : "mem",
    schema,
    mutators,
    queryChangeThrottleMs: 0,
    logLevel: "error",
  });
  const all = zero.preload(queries.firstProjects(projects));
  await (isStored ? all.cached : all.complete);
  const list = zero.materialize(queries.tasks(SHOWN));
  list.addListener(changed);
  const edit = ({ id, number }) => zero.mutate(mutators.edit({ id, number }));
  const succeeded = ({ type, error }) => assert.equal(type, "success", error?.message);
  return {
    rows: () => list.data,
    count: async () => (await zero.run(queries.firstProjects(projects))).length,
    edit: (task) => edit(task).server.then(succeeded),
    editPending(task) {
      network.discards = (message) => message.startsWith('["push"');
      return edit(task).client.then(succeeded);
    },
    async close() {
      if (directory && !isStored) await sleep(PERSIST_MS);
      await zero.close();
    },
  };
}

/** The driver of Zero's SQLite store, on the SQLite module that Zero's server uses. */
function openSqlite(path) {
  const db = new Database(path);
  const prepare = (sql) => {
    const statement = db.prepare(sql);
    return { exec: async (values) => void statement.run(values), all: async (values) => statement.raw().all(values) };
  };
  return { prepare, execSync: (sql) => db.exec(sql), close: () => db.close() };
}
