// Watched values under the stores of Svelte and the reactivity of Vue.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as vue from "@vue/reactivity";
import { derived, get } from "svelte/store";
import { DRAFT_SCHEMA, add, skip, watch } from "../dist/index.js";
import { TASKS, TITLES, database, loaded, open } from "./fixtures.js";

const PLAN = [{ "task/code": "a", "task/title": "plan" }];
const TASK = ["task/code", "a"];

/** Resolves with the first value that satisfies `condition`. */
function when(store, condition) {
  return new Promise((resolve) => {
    const stop = store.subscribe((value) => condition(value) && queueMicrotask(() => resolve(value, stop())));
  });
}

test("a store uses the replica only while it has subscribers", async (t) => {
  const replica = await open(t, await database(PLAN), { lingerMs: 0 });
  const [subscribe, scope] = [t.mock.method(replica, "subscribe"), t.mock.method(replica, "scope")];
  const [tasks, titles] = [watch(replica).scope(TASKS), watch(replica).query(TITLES)];
  const line = derived([tasks, titles], ([{ status }, { data }]) => `${status} ${data}`);
  assert.deepEqual([subscribe.mock.callCount(), scope.mock.callCount()], [0, 0]);

  const stops = [line.subscribe(() => {}), titles.subscribe(() => {})];
  assert.equal(get(line), "loading ");
  await when(line, (text) => text === "ready plan");
  for (const stop of [stops[1], stops[1]]) stop();
  assert.deepEqual(subscribe.mock.calls.map(({ result }) => result.closed), [false]);
  stops[0]();
  assert.deepEqual([subscribe.mock.calls[0].result.closed, scope.mock.calls[0].result.complete], [true, false]);
  await when(line, (text) => text === "ready plan");
});

test("subscribers get each change once, and none for other changes", async (t) => {
  const replica = await loaded(t, await database(PLAN));
  const [live, seen] = [watch(replica), []];
  t.after(live.pull("[:task/title]", TASK).subscribe(({ data, pending }) => seen.push([data["task/title"], pending])));
  await replica.transact([{ "task/code": "b" }]).committed;
  const { committed } = replica.transact([add(TASK, "task/title", "build")]);
  assert.deepEqual([get(live.status).unstored, get(live.pending).length], [1, 1]);
  await Promise.all([committed, when(live.pending, ({ length }) => !length)]);
  assert.deepEqual(seen, [["plan", false], ["build", true], ["build", false]]);
});

test("values wait for an input and for the replica", async (t) => {
  const live = watch(await loaded(t, await database(PLAN)));
  const rows = { status: "loading", data: [], pending: false };
  for (const store of [live.query(TITLES, skip), live.diff(skip), watch(undefined).query(TITLES)]) assert.deepEqual(get(store), rows);
  assert.deepEqual(get(live.pull("[*]", skip)), { ...rows, data: null });
  for (const store of [live.scope(TASKS, [skip]), watch(null).scope(TASKS)]) assert.deepEqual(get(store), { status: "loading" });
  assert.deepEqual([get(watch(null).status).connection, get(watch(null).pending)], ["connecting", []]);
});

test("errors are values, and a result shows the error of a scope that keeps it incomplete", async (t) => {
  const replica = await loaded(t, await database(PLAN));
  const live = watch(replica);
  assert.equal(get(live.query("[:find")).error.code, "EDN_UNEXPECTED_EOF");
  const titles = live.query(TITLES);
  t.after(titles.subscribe(() => {}));
  const release = live.scope("[:find ?e :where [?e :no/such]]").subscribe(() => {});
  const { error, data } = await when(titles, ({ status }) => status === "error");
  assert.deepEqual([error.code, data], ["NOT_AN_ENTITY", ["plan"]]);
  release();
  assert.equal(get(titles).status, "ready");
  await replica.close();
  for (const store of [live.scope(TASKS), live.query(TITLES)]) assert.equal(get(store).error.code, "CANCELLED");
});

test("reads can see a draft", async (t) => {
  const db = await database(PLAN);
  await db.transact(DRAFT_SCHEMA);
  const replica = await loaded(t, db);
  const draft = replica.draft("next");
  await draft.scope().loaded;
  draft.create();
  draft.transact([add(TASK, "task/title", "rest")]);
  const [main, next] = [watch(replica), watch(replica, { draft: "next" })];
  assert.deepEqual([get(main.query(TITLES)).data, get(next.query(TITLES)).data], [["plan"], ["rest"]]);
  assert.deepEqual(get(main.diff("next")).data.map(({ value }) => value), ["rest"]);
});

test("the guide's composable for Vue follows its inputs, and ends with its component", async (t) => {
  const guide = readFileSync(new URL("../../../docs/replica.md", import.meta.url), "utf8");
  const [source] = /^function useWatched.*?^}$/ms.exec(guide);
  // This is `watchEffect` without a component.
  const watchEffect = (effect) => vue.watch(effect);
  const useWatched = new Function("shallowRef", "watchEffect", `return ${source}`)(vue.shallowRef, watchEffect);
  const replica = vue.ref(await loaded(t, await database(PLAN)));
  const [component, code] = [vue.effectScope(), vue.ref()];
  const task = component.run(() => useWatched(() => watch(replica.value).pull("[:task/title]", code.value ? ["task/code", code.value] : skip)));
  const title = vue.computed(() => task.value.data?.["task/title"] ?? task.value.status);
  assert.equal(title.value, "loading");
  code.value = "a";
  assert.equal(title.value, "plan");
  replica.value.transact([add(TASK, "task/title", "build")]);
  assert.equal(title.value, "build");
  component.stop();
  replica.value.transact([add(TASK, "task/title", "ship")]);
  assert.equal(title.value, "build");
});
