// TanStack DB, with a collection whose backend is simulated in the same process.
import { readFileSync, writeFileSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { BasicIndex, createCollection, createLiveQueryCollection, createTransaction, eq } from "@tanstack/db";
import { SHOWN, tasks } from "../tasks.mjs";

export const downloads = {
  script: { code: 'export { BasicIndex, createCollection, createLiveQueryCollection, eq } from "@tanstack/db"' },
};

export async function open({ directory, isStored, projects, changed }) {
  const file = `${directory}/tasks.json`;
  const initial = isStored ? JSON.parse(readFileSync(file, "utf8")) : tasks(projects);
  let backend;
  const sync = (type, values) => {
    backend.begin();
    for (const value of values) backend.write({ type, value });
    backend.commit();
  };
  const collection = createCollection({
    getKey: ({ id }) => id,
    startSync: true,
    sync: {
      sync(parameters) {
        backend = parameters;
        sync("insert", initial);
        backend.markReady();
      },
    },
    onUpdate: ({ transaction }) => nextTurn().then(() => sync("update", [transaction.mutations[0].modified])),
  });
  collection.createIndex((task) => task.project, { indexType: BasicIndex });
  const list = createLiveQueryCollection((query) =>
    query
      .from({ task: collection })
      .where(({ task }) => eq(task.project, SHOWN))
      .select(({ task }) => ({ id: task.id, title: task.title, number: task.number })),
  );
  await list.preload();
  list.subscribeChanges(() => changed(list.toArray), { includeInitialState: false });
  const edit = ({ id, number }) => collection.update(id, (draft) => void (draft.number = number));
  return {
    rows: () => list.toArray,
    count: () => collection.size,
    edit: (task) => edit(task).when("settled"),
    // Remote changes would wait for a transaction that is being persisted.
    editPending: (task) => void createTransaction({ autoCommit: false, mutationFn() {} }).mutate(() => edit(task)),
    receive: (task) => sync("update", [{ ...task }]),
    close: () => directory && writeFileSync(file, JSON.stringify(initial)),
  };
}
