// The page that the tests drive. Its URL has options of the replica as parameters.
import { add, openReplica, retractEntity } from "annalsdb-replica";

const options = Object.fromEntries(new URLSearchParams(location.search));
const replica = await openReplica({ ...options, database: "notes", user: "tester" });
replica.scope("[:find ?note :where [?note :note/label]]");
const notes = replica.subscribe("[:find (pull ?note [:note/label :note/text {:note/parent [:note/label]}]) :where [?note :note/label]]");

const idOf = (label) => replica.query("[:find ?note . :in $ ?label :where [?note :note/label ?label]]", label).rows[0];

/** The transaction of an edit. It has a serial number, so that the log shows how often and when it was committed. */
function transaction({ serial, action, label, text, parent }) {
  const change = {
    create: () => ({ "note/label": label, "note/text": text, "note/parent": parent && idOf(parent) }),
    write: () => add(idOf(label), "note/text", text),
    delete: () => retractEntity(idOf(label)),
  }[action]();
  return [change, { "db/id": "annals.tx", "edit/serial": serial }];
}

/** Everything that the origin has in IndexedDB, with bytes as text. */
async function storedText() {
  const result = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
  const values = [];
  for (const { name } of await indexedDB.databases()) {
    const database = await result(indexedDB.open(name));
    for (const table of database.objectStoreNames) values.push(await result(database.transaction(table).objectStore(table).getAll()));
    database.close();
  }
  return JSON.stringify(values, (_, value) => (value instanceof Uint8Array ? new TextDecoder().decode(value) : value));
}

Object.assign(window, {
  storedText,
  replica,
  /** Resolves when the edits are stored, with the error of each that is not. */
  async edit(edits) {
    const results = await Promise.allSettled(edits.map((edit) => replica.transact(transaction(edit)).stored));
    return results.flatMap(({ reason }) => (reason ? [{ code: reason.code, message: reason.message }] : []));
  },
  notes: () => notes.current.rows.map(([note]) => note),
  labels: () => notes.current.rows.map(([note]) => note["note/label"]).sort(),
});
