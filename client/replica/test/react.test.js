// The hooks under StrictMode, with the real engine and a real server.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Window } from "happy-dom";
import { StrictMode, Suspense, createElement as h, memo, startTransition, useLayoutEffect } from "react";
import { createRoot, hydrateRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";
import { DRAFT_SCHEMA, add, attribute } from "../dist/index.js";
import {
  DraftProvider, ReplicaProvider, skip, useDiff, useOptionalReplica, usePending, usePull, useQuery, useReplica, useScope,
  useStatus, useTransact,
} from "../dist/react.js";
import { database, open } from "./fixtures.js";

const LIST = "[:find ?todo :in $ ?list :where [?todo :todo/list ?list]]";
const TITLES = "[:find [?title ...] :where [_ :todo/title ?title]]";
const ROWS = "[:find ?id ?title :keys id title :where [?id :todo/title ?title]]";

const window = (globalThis.window = new Window());
after(() => window.happyDOM.close());

/** A new database and a replica of it. The test fails if React logs an error. */
async function setUp(t) {
  const db = await database();
  await db.transact([attribute("todo/title", "string", { unique: "value" }), attribute("todo/list", "string")]);
  await db.transact(DRAFT_SCHEMA);
  const { tempids } = await db.transact([
    { "db/id": "milk", "todo/title": "milk", "todo/list": "home" },
    { "todo/title": "report", "todo/list": "work" },
  ]);
  const [element, errors] = [window.document.createElement("div"), t.mock.method(console, "error")];
  const root = createRoot(element);
  t.after(() => root.unmount());
  const replica = await open(t, db, { lingerMs: 0 });
  t.after(() => assert.deepEqual(errors.mock.calls.map((call) => call.arguments), []));
  const render = (...children) => root.render(h(StrictMode, null, h(ReplicaProvider, { replica }, ...children)));
  const shows = (text) => eventually(() => assert.equal(element.textContent, text));
  return { db, replica, render, shows, element, milk: tempids.milk };
}

/** React has no event for the end of its work. */
async function eventually(check, deadline = Date.now() + 10_000) {
  for (;;) {
    try {
      return check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
  }
}

function Scope({ list = "home" }) {
  return `${useScope(LIST, [list]).status};`;
}

function Titles() {
  const { data, pending } = useQuery(TITLES);
  return `${data}${pending ? " pending" : ""};`;
}

test("a scope follows its inputs, and is released with its component", async (t) => {
  const { replica, render, shows } = await setUp(t);
  render(h(Scope), h(Titles));
  await shows("ready;milk;");
  render(h(Scope, { list: "work" }), h(Titles));
  await shows("ready;report;");
  render(null, h(Titles));
  await shows(";");
  assert.deepEqual(replica.inspect().scopes, []);
});

test("a query is loading, and not failing, until the schema and the scopes have arrived", async (t) => {
  const { render, shows } = await setUp(t);
  const states = new Set();
  function Probe() {
    const [query, pull] = [useQuery(TITLES), usePull("[:todo/list]", ["todo/title", "milk"])];
    states.add(`${query.status} ${query.data} ${pull.status} ${pull.data?.["todo/list"]}`);
    return `${query.data}`;
  }
  render(h(Scope), h(Probe));
  await shows("ready;milk");
  assert.deepEqual([...states], ["loading  loading undefined", "ready milk ready home"]);
});

test("an edit is pending until it is committed, and a rejected one is undone and reported", async (t) => {
  const { render, shows, element } = await setUp(t);
  let transact;
  function Writer() {
    transact = useTransact();
    const { pending, rejections } = useStatus();
    return `${pending} ${rejections.map(({ error }) => error.code)}`;
  }
  render(h(Scope), h(Titles), h(Writer));
  await shows("ready;milk;0 ");
  for (const [title, outcome] of [["tea", "ready;milk,tea;0 "], ["report", "ready;milk,tea;0 UNIQUE_CONFLICT"]]) {
    transact([{ "todo/title": title, "todo/list": "home" }]);
    await null;
    assert.match(element.textContent, new RegExp(`${title}.* pending;1 $`));
    await shows(outcome);
  }
});

test("hooks share a subscription, have data in their first render, and keep unchanged rows", async (t) => {
  const { db, replica, render, shows } = await setUp(t);
  await replica.scope(LIST, ["home"]).loaded;
  const [subscribe, rendered] = [t.mock.method(replica, "subscribe"), []];
  const Row = memo(function Row({ row }) {
    rendered.push(row.title);
    return `${row.title};`;
  });
  function Rows() {
    const { data } = useQuery(ROWS);
    assert.notEqual(data.length, 0);
    return data.map((row) => h(Row, { key: row.id, row }));
  }
  render(h(Rows), h(Rows));
  await shows("milk;milk;");
  rendered.length = 0;
  await db.transact([{ "todo/title": "tea", "todo/list": "home" }]);
  await shows("milk;tea;milk;tea;");
  assert.deepEqual([new Set(rendered), subscribe.mock.callCount()], [new Set(["tea"]), 1]);
  render();
  await eventually(() => assert.ok(subscribe.mock.calls[0].result.closed));
});

test("a change in the middle of a concurrent render does not tear it", async (t) => {
  const { replica, render, shows, element, milk } = await setUp(t);
  await replica.scope(LIST, ["home"]).loaded;
  const committed = new Set();
  let interrupted;
  function Slow() {
    interrupted ??= Promise.resolve().then(() => replica.transact([add(milk, "todo/title", "oats")]));
    // React yields after 5 ms.
    for (const end = performance.now() + 10; performance.now() < end; );
  }
  const Before = () => `${useQuery(TITLES).data};`;
  function After() {
    useLayoutEffect(() => void committed.add(element.textContent));
    return usePull("[:todo/title]", milk).data["todo/title"];
  }
  startTransition(() => render(h(Before), h(Slow), h(After)));
  await shows("oats;oats");
  assert.deepEqual([...committed], ["oats;oats"]);
});

test("the subscription of a render that is never committed is closed", async (t) => {
  const { replica, render, shows } = await setUp(t);
  const [subscribe, never] = [t.mock.method(replica, "subscribe"), new Promise(() => {})];
  function Suspended() {
    useQuery(TITLES);
    throw never;
  }
  render(h(Suspense, { fallback: "waiting" }, h(Suspended)));
  await shows("waiting");
  await eventually(() => assert.deepEqual(subscribe.mock.calls.map(({ result }) => result.closed), [true]));
});

test("errors of queries and scopes are returned, and a query recovers", async (t) => {
  const { replica, render, shows, milk } = await setUp(t);
  const code = ({ error, status }) => `${error?.code ?? status};`;
  const Query = ({ text }) => code(useQuery(text));
  const division = "[:find ?n :where [_ :todo/title ?title] [(count ?title) ?length] [(- ?length 4) ?d] [(quot 8 ?d) ?n]]";
  render(h(Scope), h(Query, { text: "[:find" }), h(Query, { text: division }));
  await shows("ready;EDN_UNEXPECTED_EOF;DIVISION_BY_ZERO;");
  replica.transact([add(milk, "todo/title", "butter")]);
  await shows("ready;EDN_UNEXPECTED_EOF;ready;");
  render(h(() => code(useScope("[:find ?e :where [?e :no/such]]"))));
  await shows("NOT_AN_ENTITY;");
  assert.throws(() => renderToString(h(Titles)), /inside a <ReplicaProvider/);
});

test("hooks below a DraftProvider read and write the draft", async (t) => {
  const { replica, render, shows, milk } = await setUp(t);
  const draft = replica.draft("plan");
  await Promise.all([draft.scope().loaded, replica.scope(LIST, ["home"]).loaded]);
  await draft.create().committed;
  let transact;
  function Editor() {
    transact = useTransact();
    return `${useQuery(TITLES).data};${useDiff("plan").data.map(({ base, value }) => `${base} to ${value}`)}`;
  }
  render(h(Titles), h(DraftProvider, { name: "plan" }, h(Editor)));
  await shows("milk;milk;");
  const { committed } = transact([add(milk, "todo/title", "oats")], { checked: true });
  await shows("milk;oats;milk to oats");
  await committed;
  draft.commit();
  await shows("oats;;");
});

test("hooks wait for an input, and read nothing meanwhile", async (t) => {
  const { replica, render, shows, milk } = await setUp(t);
  const calls = ["scope", "subscribe", "subscribePull"].map((name) => t.mock.method(replica, name).mock);
  function Waiting({ list = skip, id = skip, draft = skip }) {
    const results = [useScope(LIST, [list]), useQuery(LIST, list), usePull("[:todo/title]", id), useDiff(draft)];
    return results.map(({ status, data }) => `${status} ${JSON.stringify(data)};`);
  }
  const waiting = "loading undefined;loading [];loading null;loading [];";
  render(h(Waiting));
  await shows(waiting);
  assert.deepEqual(calls.map((mock) => mock.callCount()), [0, 0, 0]);
  render(h(Waiting, { list: "home", id: milk, draft: "none" }));
  await shows(`ready undefined;ready [[${milk}]];ready {"todo/title":"milk"};ready [];`);
  render(h(Waiting));
  await shows(waiting);
  await eventually(() => assert.deepEqual(replica.inspect().scopes, []));
});

test("a failing scope is the error of incomplete results, which keep their data", async (t) => {
  const { render, shows } = await setUp(t);
  const Broken = () => void useScope("[:find ?e :where [?e :no/such]]");
  function Query() {
    const { status, error, data } = useQuery(TITLES);
    return `${error?.code ?? status} ${data}`;
  }
  render(h(Scope), h(Query), h(Broken));
  await shows("ready;NOT_AN_ENTITY milk");
  render(h(Scope), h(Query));
  await shows("ready;ready milk");
});

test("usePending lists the queue", async (t) => {
  const { replica, render, shows, element, milk } = await setUp(t);
  const Queue = () => usePending().map(({ data, stored }) => `${data[0].at(-1)} ${stored}`);
  render(h(Scope), h(Queue));
  await shows("ready;");
  replica.transact([add(milk, "todo/title", "oats")]);
  await null;
  assert.equal(element.textContent, "ready;oats false");
  await shows("ready;");
});

test("a page renders on a server, and hydrates with or without a replica", async (t) => {
  const { replica, milk } = await setUp(t);
  await replica.scope(LIST, ["home"]).loaded;
  let transact;
  function Page() {
    transact = useTransact();
    const results = [useScope(LIST, ["home"]), useQuery(TITLES), usePull("[:todo/title]", milk), useDiff("none")];
    return h("p", null, `${results.map(({ status }) => status)} ${results[1].data} ${useStatus().connection} ${usePending().length}`);
  }
  const page = (replica) => h(StrictMode, null, h(ReplicaProvider, { replica }, h(Page)));
  const html = renderToString(page(undefined));
  assert.equal(html, "<p>loading,loading,loading,loading  connecting 0</p>");
  assert.throws(() => transact([]), { code: "NOT_READY" });
  assert.equal(renderToString(page(replica)), html);
  for (const first of [replica, null]) {
    const [element, mismatches] = [Object.assign(window.document.createElement("div"), { innerHTML: html }), []];
    transact = undefined;
    const root = hydrateRoot(element, page(first), { onRecoverableError: (error) => mismatches.push(error) });
    await eventually(() => assert.ok(transact));
    root.render(page(replica));
    await eventually(() => assert.equal(element.textContent, "ready,ready,ready,ready milk connected 0"));
    root.unmount();
    assert.deepEqual(mismatches, []);
  }
  const without = (hook) => renderToString(h(ReplicaProvider, null, h(() => `${hook()}`)));
  assert.equal(without(useOptionalReplica), "undefined");
  assert.throws(() => without(useReplica), { code: "NOT_READY" });
});
