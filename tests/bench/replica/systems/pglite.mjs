// PGlite with its extension for live queries.
import { PGlite } from "@electric-sql/pglite";
import { live } from "@electric-sql/pglite/live";
import { SHOWN, tasks } from "../tasks.mjs";

const LIST = "select id, title, number from task where project = $1";

export const downloads = {
  engine: { files: ["pglite.wasm", "pglite.data", "initdb.wasm"].map((file) => `@electric-sql/pglite/dist/${file}`) },
  script: { code: 'export { PGlite } from "@electric-sql/pglite"; export { live } from "@electric-sql/pglite/live"' },
};

export async function open({ directory, isStored, projects, changed }) {
  const db = await PGlite.create({ dataDir: directory, extensions: { live } });
  if (!isStored) {
    await db.exec("create table task (id int primary key, project int not null, title text not null, number int not null)");
    await db.query("insert into task select * from json_populate_recordset(null::task, $1)", [tasks(projects)]);
    await db.exec("create index on task (project, id)");
    await db.exec("vacuum analyze");
  }
  const list = await db.live.incrementalQuery(LIST, [SHOWN], "id", ({ rows }) => changed(rows));
  return {
    rows: () => list.initialResults.rows,
    count: async () => (await db.query("select count(*) from task")).rows[0].count,
    edit: ({ id, number }) => db.query("update task set number = $1 where id = $2", [number, id]),
    close: () => list.unsubscribe().then(() => db.close()),
  };
}
