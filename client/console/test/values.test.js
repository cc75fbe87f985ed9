// Values of every type, hostile text, and databases that are not like the samples.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  attribute,
  button,
  cells,
  column,
  eventually,
  input,
  link,
  open,
  settled,
  startServer,
  views,
  visit,
} from "./browser.js";

const server = await startServer("--memory");

/** For each type, an earlier and a later value. */
const VALUES = {
  string: ['"a \\"b\\" \\\\ \\r\\n\\t\\u0000\\b\\f é😀 ; ]"', '""'],
  keyword: [":a.b/c-d?", ":e"],
  symbol: ["a/b", "c"],
  boolean: ["false", "true"],
  long: ["-9223372036854775808", "9007199254740993"],
  bigint: ["123456789012345678901234567890N", "1N"],
  bigdec: ["0.100000000000000000000000010M", "1E+3M"],
  double: ["1.0E300", "##-Inf"],
  float: ["0.1", "2.0"],
  instant: ['#inst "1969-12-31T23:59:59.999Z"', '#inst "9999-01-01"'],
  uuid: ['#uuid "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"', '#uuid "00000000-0000-0000-0000-000000000000"'],
  uri: ['#uri "https://example.com/?a=b"', '#uri "javascript:alert(1)"'],
  bytes: ['#bytes "AAEC"', '#bytes "/w=="'],
  ref: [":db.type/long", ":db.type/uri"],
  tuple: ['[1.0 "a"]', "[2.5 nil]"],
};

test("a value of every type is restored exactly, and a filter finds it", async () => {
  const types = Object.keys(VALUES);
  const schema = types.map((type) =>
    attribute(`v/${type}`, type, type === "tuple" ? ":db/tupleTypes [:db.type/double :db.type/string]" : ""),
  );
  const entity = (at) => `[{:db/ident :the/entity ${types.map((type) => `:v/${type} ${VALUES[type][at]}`).join(" ")}}]`;
  await server.create("types", `[${schema.join(" ")}]`, entity(0));
  const pull = () => server.query("types", "[:find (pull ?e [*]) . :where [?e :db/ident :the/entity]]");
  const original = await pull();
  await server.transact("types", entity(1));
  const page = await open(server);
  for (const type of types) {
    await visit(page, "entity", { db: "types", e: original["db/id"], until: 3 });
    assert.equal(await page.locator('a[href^="javascript"]').count(), 0);
    await page.getByRole("button", { name: `Restore :v/${type} ` }).click();
    await button(page, "Commit").click();
    await page.getByText("Committed as transaction").waitFor();
  }
  assert.deepEqual(await pull(), original);

  for (const type of types.filter((type) => type !== "string")) {
    await visit(page, "entity", { db: "types", e: original["db/id"] });
    await button(page, `Edit :v/${type}`).click();
    const text = await input(page, type).inputValue();
    await visit(page, "data", { db: "types", filter: `v/${type} = ${text}` });
    assert.equal((await cells(page, "Rows")).length, 1, `${type}: ${text}`);
  }
});

test("times name UTC in fields, filters and tables, whatever the zone of the browser", async () => {
  await server.create("times", `[${attribute("event/at", "instant")}]`, '[{:event/at #inst "2025-01-31T12:00:00Z"}]');
  const page = await open(server, { timezoneId: "Asia/Tokyo" });
  await visit(page, "data", { db: "times" });
  await button(page, "Add filter").click();
  await page.getByLabel("Value").fill("2025-01-31 12:00");
  await page.locator("form").getByText("UTC").waitFor();
  await button(page, "Apply").click();
  await link(page, "Remove the filter at is 2025-01-31 12:00 UTC").waitFor();
  await settled(page);
  assert.deepEqual(await column(page, "Rows", 1), ["2025-01-31 12:00:00 UTC"]);
});

test("a change shows where long values differ, and which of two namesakes is meant", async () => {
  const schema = [
    attribute("doc/text", "string"),
    attribute("doc/notes", "string", "many"),
    attribute("doc/by", "ref"),
    attribute("user/name", "string"),
  ];
  const text = (day) => `"${"Lorem ipsum. ".repeat(40)}Due on ${day}. ${"Dolor sit. ".repeat(40)}"`;
  const row = (day) => `{:doc/text ${text(day)} :doc/notes [${text(day)}] :doc/by "ann"}`;
  const ann = '{:db/id "ann" :user/name "Ann"}';
  await server.create("late", `[${schema}]`, "[{:db/ident :it}]", `[${ann} [:db/patch :it ${row("Monday")}]]`);
  const page = await open(server);
  await visit(page, "transact", { db: "late", data: `[${ann} [:db/patch :it ${row("Friday")}]]` });
  const count = (tag, hasText) => page.locator(tag).filter({ hasText }).count();
  await eventually(() => Promise.all([count("del", "Due on Monday"), count("ins", "Due on Friday")]), [2, 2]);
  const [before, after] = await page.locator(".change .chip").allTextContents();
  assert.ok(before.endsWith(" Ann") && after.endsWith(" Ann") && before !== after, `${before}, ${after}`);
});

test("markup and special names stay text on every screen", async () => {
  const text = "<img src=//other.example onerror=alert(1)><script>alert(2)</script>";
  const idents = ["constructor", "constructor/name", "<b>/x&y=z#"];
  const schema = idents.map((ident) => attribute(ident, "string", `:db/doc "${text}"`));
  const entity = `{:constructor/name "${text}" :<b>/x&y=z# "${text}"}`;
  await server.create("markup", `[${schema.join(" ")}]`, `[${entity} [:db/add "annals.tx" :db/doc "${text}"]]`);
  const e = await server.query("markup", "[:find ?e . :where [?e :constructor/name]]");
  const q = "[:find ?name (count ?e) :where [?e :constructor/name ?name]]";
  const page = await open(server);
  let shown = 0;
  for (const [screen, parameters] of views({ db: "markup", e, table: "<b>", q, data: `[${entity}]` })) {
    await visit(page, screen, parameters);
    assert.equal(await page.locator("main :is(img, script, b), [role=alert]").count(), 0, page.url());
    shown += Number((await page.locator("main").textContent()).includes(text));
  }
  assert.ok(shown >= 8, `${shown} screens showed the text`);
});

test("a renamed attribute keeps its history", async () => {
  await server.create(
    "renamed",
    `[${attribute("old/count", "long")}]`,
    "[{:db/ident :it :old/count 1}]",
    "[{:db/ident :it :old/count 2}]",
  );
  await server.transact("renamed", "[{:db/id :old/count :db/ident :new/total}]");
  const page = await open(server);
  await visit(page, "data", { db: "renamed", t: 2 });
  assert.deepEqual(await column(page, "Rows", 1), ["1"]);
  await page.getByRole("cell").getByRole("link").click();
  await button(page, "Restore :new/total to 1").click();
  await eventually(() => cells(page, "Changes"), [[":it", ":new/total", "removed 2added 1"]]);
  await visit(page, "transactions", { db: "renamed", tx: 3 });
  assert.deepEqual(await cells(page, "Changes"), [[":it", ":new/total", "removed 1added 2"]]);
  await page.getByRole("cell").getByRole("link").click();
  await server.transact("renamed", "[{:db/id :new/total :db/ident :new/sum}]");
  await eventually(() => column(page, "Facts", 0), [":db/ident", ":new/sum"]);
});

test("a database without declared attributes or history works", async () => {
  await server.api("databases/loose", { schema_flexibility: "read", keep_history: false }, "PUT");
  await server.transact("loose", '[{:db/id 1 :name "Ann" :age 30} {:db/id 2 :name "Bo" :age "unknown"}]');
  await server.transact("loose", "[{:db/id 1 :age 31}]");
  const page = await open(server);
  const q = "[:find ?name ?e :where [?e :name ?name]]";
  for (const [screen, parameters] of views({ db: "loose", e: 1, table: "(no namespace)", q, data: "[{:x 1}]" })) {
    await visit(page, screen, parameters);
    assert.deepEqual(await page.getByRole("alert").allTextContents(), [], page.url());
  }
  for (const parameters of [{ filter: "age = 31" }, { filter: "name = Ann" }, { search: "ann" }]) {
    await visit(page, "data", { db: "loose", ...parameters });
    assert.deepEqual(await cells(page, "Rows"), [["1", "Ann", "31"]], page.url());
  }
  await page.getByText("This database keeps no history").waitFor();
});

test("the past marks what it does not keep, and loses what is excised", async () => {
  const schema = `[${attribute("item/name", "string")} ${attribute("item/stock", "long", ":db/noHistory true")}]`;
  await server.create("gaps", schema, '[{:item/name "secret" :item/stock 5}]');
  const e = await server.query("gaps", "[:find ?e . :where [?e :item/name]]");
  await server.transact("gaps", `[[:db/add ${e} :item/stock 6]]`);
  const page = await open(server);
  for (const [screen, view] of [
    ["data"],
    ["query", { q: "[:find (pull ?e [*]) :where [?e :item/name]]" }],
    ["entity", { e }],
  ]) {
    await visit(page, screen, { db: "gaps", t: 2, ...view });
    await page.getByText("without history: :item/stock").waitFor();
  }
  assert.deepEqual(await column(page, "Facts", 1), ["secret"]);
  await server.transact("gaps", `[{:db/excise ${e}}]`);
  await eventually(() => page.getByText("secret").count(), 0);
});

test("a recreated database replaces the old one on the screen", async () => {
  await server.create("again", `[${attribute("a/x", "long")}]`, "[{:a/x 1}]");
  const page = await open(server);
  await visit(page, "data", { db: "again" });
  await server.api("databases/again", undefined, "DELETE");
  await page.getByText("DB_NOT_FOUND").waitFor();
  assert.deepEqual(await cells(page, "Rows"), []);
  await server.create("again", `[${attribute("b/y", "long")}]`, "[{:b/y 2}]");
  await eventually(() => column(page, "Rows", 1), ["2"]);
});
