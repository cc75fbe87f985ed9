// The package annalsdb-replica, with a durable server.
import { add, attribute, lookup, memoryStore, openReplica } from "annalsdb-replica";
import { fileStore } from "annalsdb-replica/node";
import { startDev } from "../../../support/launcher.mjs";
import { temporaryDirectory } from "../directory.mjs";
import { ObservedSocket, network } from "../socket.mjs";
import { PROJECTS, SHOWN, tasks } from "../tasks.mjs";

const DATABASE = "bench";
const BATCH = 5_000;
const SCHEMA = [
  attribute("task/id", "long", { unique: "identity" }),
  attribute("task/project", "long", { index: true }),
  attribute("task/title", "string"),
  attribute("task/number", "long"),
];
const SCOPE = "[:find ?task :in $ ?count :where [?task :task/project ?project] [(< ?project ?count)]]";
const LIST = `[:find ?task ?title ?number :in $ ?project
  :where [?task :task/project ?project] [?task :task/title ?title] [?task :task/number ?number]]`;

export const downloads = {
  engine: { files: ["annalsdb-replica/dist/annals.wasm"] },
  script: { code: 'export { add, openReplica } from "annalsdb-replica"' },
  "thin-client": { code: 'export { add, connect } from "annalsdb/browser"' },
};

export const titleAndNumber = ([, title, number]) => [title, number];

export async function serve() {
  // These variables would override the profile, and could name another server.
  for (const name of Object.keys(process.env)) if (name.startsWith("ANNALS_")) delete process.env[name];
  const { profile, url, key, annals, stop } = await startDev(temporaryDirectory(), "--log-level", "error");
  const { connect } = await import("annalsdb");
  const db = await (await connect({ profile })).createDatabase(DATABASE);
  await db.transact(SCHEMA);
  const entityOf = (task) => Object.fromEntries(Object.entries(task).map(([key, value]) => [`task/${key}`, value]));
  for (const entities = tasks(PROJECTS).map(entityOf); entities.length; ) await db.transact(entities.splice(0, BATCH));
  // A backup waits for an index job.
  await annals("backup", DATABASE, temporaryDirectory());
  return {
    address: { url, token: key },
    write: ({ id, number }) => db.transact([add(lookup("task/id", id), "task/number", number)]),
    close: stop,
  };
}

/** Never connects. */
class OfflineSocket extends EventTarget {
  close() {}
}

export async function open({ address, directory, projects, changed }) {
  const replica = await openReplica({
    ...(address ?? { url: "http://127.0.0.1" }),
    database: DATABASE,
    user: "dev",
    store: directory ? fileStore(directory) : memoryStore(),
    WebSocket: address ? ObservedSocket : OfflineSocket,
  });
  await replica.scope(SCOPE, [projects]).loaded;
  const list = replica.subscribe(LIST, SHOWN);
  list.listen(() => changed(list.current.rows));
  let entities;
  const edit = ({ title, number }) => {
    entities ??= new Map(list.current.rows.map(([entity, title]) => [title, entity]));
    return replica.transact([add(entities.get(title), "task/number", number)]);
  };
  return {
    rows: () => list.current.rows,
    count: () => replica.query("[:find (count ?task) . :where [?task :task/id]]").rows[0],
    edit: (task) => edit(task).committed,
    editPending(task) {
      network.discards = () => true;
      return edit(task).stored;
    },
    close: () => replica.close(),
  };
}
