// DataScript, which runs the query again after every transaction.
import { readFileSync, writeFileSync } from "node:fs";
import d from "datascript";
import { SHOWN, tasks } from "../tasks.mjs";

const SCHEMA = { id: { ":db/unique": ":db.unique/identity" }, project: { ":db/index": true } };
const LIST = `[:find [(pull ?task [":db/id" "title" "number"]) ...] :where [?task "project" ${SHOWN}]]`;

export const downloads = { script: { code: 'export { default } from "datascript"' } };

export async function open({ directory, isStored, projects, changed }) {
  const file = `${directory}/db.json`;
  const entities = () => tasks(projects).map((task) => ({ ":db/id": task.id, ...task }));
  const stored = () => d.from_serializable(JSON.parse(readFileSync(file, "utf8")));
  const connection = d.conn_from_db(isStored ? stored() : d.db_with(d.empty_db(SCHEMA), entities()));
  const rows = () => d.q(LIST, d.db(connection));
  d.listen(connection, () => changed(rows()));
  return {
    rows,
    count: () => d.datoms(d.db(connection), ":aevt", "id").length,
    edit: ({ id, number }) => d.transact(connection, [[":db/add", id, "number", number]]),
    close: () => directory && writeFileSync(file, JSON.stringify(d.serializable(d.db(connection)))),
  };
}
