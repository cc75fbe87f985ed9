// Changes to data: through forms, and with other writers at work.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  addFilter,
  assertAccessible,
  attribute,
  button,
  cells,
  column,
  commit,
  commitAfter,
  downloadCsv,
  eventually,
  input,
  link,
  open,
  startServer,
  visit,
} from "./browser.js";

const server = await startServer("--memory", "--sample");
const UNIQUE = ":db/unique :db.unique/identity";
const SCHEMA = [
  attribute("team/name", "string"),
  attribute("team/city", "string"),
  attribute("member/id", "long", UNIQUE),
  attribute("member/first-name", "string"),
  attribute("member/last-name", "string"),
  attribute("member/team", "ref"),
  attribute("member/tags", "keyword", "many"),
  attribute("member/badge", "ref", ":db/isComponent true"),
  attribute("badge/code", "string"),
  attribute("task/owner", "ref", ":db.ref/target :member/id :db.ref/onDelete :cascade"),
  attribute("task/reviewer", "ref"),
];
const ROWS = `[{:db/id "red" :team/name "Red" :team/city "Graz"} {:team/name "Redwood" :team/city "Lyon"}
  {:team/name "Blue" :team/city "Leeds"} {:team/name "Blue" :team/city "Porto"}
  {:db/id "ann" :member/id 1 :member/first-name "Ann" :member/last-name "Berg" :member/team "red"
   :member/badge {:badge/code "A1"}}
  {:db/id "bob" :member/id 2 :member/first-name "Bob" :member/last-name "Novak"}
  {:task/owner "ann"} {:task/owner "ann"} {:task/owner "bob" :task/reviewer "ann"}]`;

/** Creates a database at t 2, and opens the entity of Ann. */
async function openAnn(db) {
  await server.create(db, `[${SCHEMA.join(" ")}]`, ROWS);
  const find = (clause) => server.query(db, `[:find ?e . :where [?e ${clause}]]`);
  const [page, e] = [await open(server), await find(":member/id 1")];
  await visit(page, "entity", { db, e });
  return { page, e, find, latest: async () => (await server.api(`databases/${db}`)).t };
}

test("a commit fails if its preview is out of date, but not after an unrelated change", async () => {
  const { page, e, latest } = await openAnn("stale");
  await visit(page, "transact", { db: "stale", data: `[[:db/retractEntity ${e}]]` });
  await page.getByText("2 rows of task").waitFor();
  await commitAfter(page, () => server.transact("stale", `[{:task/owner ${e}}]`));
  await page.getByText("Nothing was committed").waitFor();
  await page.getByText("3 rows of task").waitFor();
  assert.equal(await latest(), 3);
  await commitAfter(page, () => server.transact("stale", '[{:team/name "Green"}]'));
  await page.getByText("Committed as transaction 5.").waitFor();
});

test("a commit succeeds after a change to what it has read, if its effect is the same", async () => {
  const { page, e } = await openAnn("busy");
  const added = `[{:db/id "t" :task/owner ${e}} {:task/reviewer "t"} [:db/add "annals.tx" :db/doc "why"]]`;
  for (const [data, t] of [
    [added, 4],
    ["[[:db/revert 4]]", 6],
  ]) {
    await visit(page, "transact", { db: "busy", data });
    await commitAfter(page, () =>
      server.transact("busy", `[{:db/id ${e} :member/first-name "Ann ${t}"} {:team/name "Team ${t}"}]`),
    );
    await page.getByText(`Committed as transaction ${t}.`).waitFor();
  }
});

test("removing a value that someone else has replaced commits nothing", async () => {
  const { page, e, latest } = await openAnn("removal");
  await button(page, "Edit :member/last-name").click();
  await input(page, "last-name").clear();
  await button(page, "Preview").click();
  await commitAfter(page, () => server.transact("removal", `[[:db/add ${e} :member/last-name "Silva"]]`));
  await page.getByText("Nothing was committed").waitFor();
  await page.getByText("This changes nothing").waitFor();
  assert.deepEqual([await button(page, "Commit").isDisabled(), await latest()], [true, 3]);
});

test("a reference to nothing is not committed, whether it is restored, typed or loses its target", async () => {
  const db = "dangling";
  const { page, e, find, latest } = await openAnn(db);
  const [red, redwood] = [await find(':team/name "Red"'), await find(':team/name "Redwood"')];
  const assertBlocked = async (id) => {
    await page.getByText(`:member/team would refer to entity ${id}, which does not exist`).waitFor();
    assert.ok(await button(page, "Commit").isDisabled());
  };
  await server.transact(db, `[[:db/retractEntity ${red}]]`);
  await page.getByRole("button", { name: "Restore :member/team" }).click();
  await assertBlocked(red);
  await visit(page, "transact", { db, data: `[[:db/add ${e} :member/team 9534319]]` });
  await assertBlocked(9534319);
  await visit(page, "transact", { db, data: `[[:db/add ${e} :member/team ${redwood}]]` });
  await eventually(() => cells(page, "Changes"), [["Ann Berg", ":member/team", "added Redwood"]]);
  await commitAfter(page, () => server.transact(db, `[[:db/retractEntity ${redwood}]]`));
  await assertBlocked(redwood);
  assert.equal(await latest(), 4);
});

test("a reference is chosen by its name, and never by digits that identify nothing", async () => {
  const db = "choice";
  const { page, e, find } = await openAnn(db);
  const [field, options] = [input(page, "team"), page.getByRole("option")];
  const submit = async (text) => {
    await field.fill(text);
    await field.press("Enter");
  };
  const redwood = await find(':team/name "Redwood"');
  await button(page, "Edit :member/team").click();
  assert.equal(await field.inputValue(), "Red");
  for (const [text, error] of [
    [String(redwood).slice(-7), "Choose an entity from the list."],
    ["10", "No entity with this name or id was found."],
    ["blue", "Several entities have this name."],
    ['"] [?x', "No entity with this name or id was found."],
  ]) {
    await submit(text);
    await page.getByText(error).waitFor();
  }
  await field.fill(String(redwood).slice(-7));
  await eventually(() => options.allTextContents(), ["Redwood Lyon"]);
  await field.fill("blu");
  await eventually(() => options.allTextContents(), ["Blue Leeds", "Blue Porto"]);
  await assertAccessible(page);
  for (const key of ["ArrowDown", "ArrowDown", "Enter", "Enter"]) await field.press(key);
  await commit(page);
  assert.equal(await find(`:team/city "Porto"] [${e} :member/team ?e`), await find(':team/city "Porto"'));

  for (const text of ["redwood", String(redwood), "[:member/id 2]"]) {
    await visit(page, "entity", { db, e });
    await button(page, "Edit :member/team").click();
    await submit(text);
    const name = text.startsWith("[") ? "Bob Novak" : "Redwood";
    await eventually(() => column(page, "Changes", 2), [`removed Blueadded ${name}`]);
  }
});

test("the list of references shows no password hash or token", async () => {
  const strings = ["name", "password", "auth", "city"].map((name) => attribute(`user/${name}`, "string"));
  const schema = [
    attribute("post/by", "ref"),
    attribute("user/api-token", "string", UNIQUE),
    attribute("user/id", "long", UNIQUE),
  ];
  const users = `[{:db/id "ann" :user/name "Ann" :user/password "hunter2" :user/auth "$2b$12$R9h/cIPz0gi.URNNX3kh2O" :user/city "Graz"}
    {:user/name "Bob" :user/api-token "t1"} {:db/id "new" :user/id 7 :user/api-token "t2"} {:post/by "ann"}]`;
  await server.create("secrets", `[${schema} ${strings}]`, users);
  const page = await open(server);
  await visit(page, "data", { db: "secrets", table: "post" });
  await button(page, "Add row").click();
  for (const [text, shown] of [
    ["ann", "Ann Graz"],
    ["bob", "Bob "],
    ["7", "user 7 "],
    ["ann hunter2", "No entity matches."],
  ]) {
    await page.getByRole("combobox").fill(text);
    await eventually(() => page.locator(".options").textContent(), shown);
  }
});

test("a reference is filtered by its name, its key or the name of an ident", async () => {
  const { page } = await openAnn("filtered");
  for (const [db, table, name, text, shown, count] of [
    ["filtered", "task", "owner", "ann berg", "Ann Berg", 2],
    ["filtered", "task", "owner", "2", "Bob Novak", 1],
    ["sample-shop", "product", "supplier", "Two Rivers Estate", "Two Rivers Estate", 1],
    ["sample-shop", "order", "status", "cancelled", ":status/cancelled", 1],
  ]) {
    await visit(page, "data", { db, table });
    await addFilter(page, name, text);
    await link(page, `Remove the filter ${name} is ${shown}`).waitFor();
    await eventually(
      async () => (await cells(page, "Rows")).map((row) => row.includes(shown)),
      Array(count).fill(true),
    );
  }
});

test("a search finds the names that a table shows for its references", async () => {
  const { page, e } = await openAnn("search");
  await server.transact("search", `[{:db/id "nameless" :member/id 31} {:task/owner "nameless" :task/reviewer ${e}}]`);
  await page.reload();
  for (const [db, table, search, count] of [
    ["search", "task", "ann be", 4],
    ["search", "task", "ann be ", 0],
    ["search", "task", "Novak & berg", 1],
    ["search", "task", "member 31", 1],
    // The key of Bob is not shown.
    ["search", "task", "2", 0],
    ["search", "task", '"( +', 0],
    ["search", "member", "ann red", 1],
    ["search", "member", "bob red", 0],
    ["sample-shop", "order", ":status/cancel", 1],
  ]) {
    await visit(page, "data", { db, table, search });
    assert.deepEqual([await page.getByRole("alert").count(), (await cells(page, "Rows")).length], [0, count], search);
  }
  assert.equal((await downloadCsv(page)).length, 2);
  await link(page, "Open as query").click();
  await eventually(async () => (await cells(page, "Results")).length, 1);
});

test("pasted lines and spaces are committed and shown as they are", async () => {
  const { page, e } = await openAnn("lines");
  const text = "van  der\nBerg";
  await button(page, "Edit :member/last-name").click();
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.evaluate((text) => navigator.clipboard.writeText(text), text);
  await page.keyboard.press("ControlOrMeta+A");
  await page.keyboard.press("ControlOrMeta+V");
  await button(page, "Preview").click();
  await commit(page);
  assert.equal(await server.query("lines", `[:find ?v . :where [${e} :member/last-name ?v]]`), text);
  for (const [screen, view] of [
    ["data", { table: "member" }],
    ["query", { q: "[:find ?v :where [_ :member/last-name ?v]]" }],
  ]) {
    await visit(page, screen, { db: "lines", ...view });
    assert.equal(await page.getByRole("cell").getByText("van der").innerText(), text);
  }
});

test("closing an edit asks before it discards a change", async () => {
  const { page } = await openAnn("escape");
  const field = input(page, "last-name");
  await button(page, "Edit :member/last-name").click();
  await field.fill("Silva");
  for (let presses = 0; presses < 3; presses++) await page.keyboard.press("Escape");
  await page.getByText("Discard your changes?").waitFor();
  await assertAccessible(page);
  await button(page, "Keep editing").click();
  assert.equal(await field.inputValue(), "Silva");
  await button(page, "Close").click();
  await button(page, "Discard").click();
  await field.waitFor({ state: "detached" });
});

test("an empty field is filled, unless someone else has filled it", async () => {
  const db = "empty";
  const { page, find } = await openAnn(db);
  const e = await find(":member/id 2");
  const add = async (ident, text) => {
    await visit(page, "entity", { db, e });
    await button(page, `Add ${ident}`).click();
    await page.keyboard.type(text);
    await page.keyboard.press("Enter");
  };
  for (const tag of [":new", ":vip"]) {
    await add(":member/tags", tag);
    await commit(page);
    await visit(page, "entity", { db, e });
    await page.getByRole("table", { name: "Facts" }).getByText(tag).waitFor();
  }
  assert.equal(await find(":member/tags :new] [?e :member/tags :vip"), e);
  await add(":member/team", "Redwood");
  await eventually(() => cells(page, "Changes"), [["Bob Novak", ":member/team", "added Redwood"]]);
  await server.transact(db, `[[:db/add ${e} :member/team ${await find(':team/name "Red"')}]]`);
  await page.getByText("CAS_FAILED").waitFor();
});

test("a new row keeps its form until it is valid, and does not overwrite another", async () => {
  const { page } = await openAnn("rows");
  const name = '"] [:db/retractEntity 1] ["';
  await visit(page, "data", { db: "rows", table: "member" });
  await button(page, "Add row").click();
  await page.getByLabel("last-name").fill(name);
  for (const [id, error] of [
    ["", "Enter a value."],
    ["three", "Enter a whole number"],
    ["2", "Another row already has this id"],
  ]) {
    await page.getByLabel("id", { exact: true }).fill(id);
    await button(page, "Preview").click();
    await page.getByText(error).waitFor();
  }
  await assertAccessible(page);
  await page.getByLabel("id", { exact: true }).fill("3");
  await button(page, "Preview").click();
  await eventually(() => column(page, "Changes", 2), ["added 3", `added ${name}`]);
  await commit(page);
  assert.equal(await server.query("rows", "[:find ?v . :where [[:member/id 3] :member/last-name ?v]]"), name);
});

test("fields that a spec ties together are edited in one transaction, and a rejection keeps the form", async () => {
  const db = "tied";
  const schema = [
    attribute("stay/from", "long"),
    attribute("stay/to", "long"),
    attribute("stay/guests", "string", "many"),
    attribute("stay/note", "string"),
    attribute("stay/paid", "boolean"),
    attribute("payment/receipt", "string"),
  ];
  const specs = `[{:db/ident :stay/ordered? :db/fn {:params [?e] :where [[?e :stay/from ?x] [?e :stay/to ?y] [(< ?x ?y)]]}}
    {:db/ident :stay/ordered :db.entity/preds [stay/ordered?] :db.entity/always [:stay/from]}
    {:db/ident :stay/settled :db.entity/attrs [:payment/receipt] :db.entity/always [:stay/paid]}]`;
  await server.create(db, `[${schema}]`, specs, '[{:stay/from 1 :stay/to 2 :stay/guests ["Ann" "Bob"] :stay/note ""}]');
  const [page, e] = [await open(server), await server.query(db, "[:find ?e . :where [?e :stay/from]]")];
  await visit(page, "entity", { db, e });
  await button(page, "Edit :stay/from").click();
  await input(page, "from").fill("5");
  await button(page, "Preview").click();
  await page.getByRole("dialog").getByText("ENTITY_PRED").waitFor();
  await input(page, "to").fill("7");
  await input(page, "guests 3").fill("Cy");
  await button(page, "Remove guests").click();
  const isRequired = () => input(page, "payment/receipt").getAttribute("aria-required");
  assert.equal(await isRequired(), "false");
  await input(page, "paid").fill("true");
  assert.equal(await isRequired(), "true");
  await input(page, "payment/receipt").fill("R1");
  await assertAccessible(page);
  await button(page, "Preview").click();
  await commit(page);
  assert.deepEqual(await server.query(db, `[:find (pull ?e [*]) . :where [?e :stay/from]]`), {
    "db/id": e,
    "stay/from": 5,
    "stay/to": 7,
    "stay/guests": ["Bob", "Cy"],
    "stay/note": "",
    "stay/paid": true,
    "payment/receipt": "R1",
  });
  assert.equal((await server.api(`databases/${db}`)).t, 4);
});

test("a new row takes several values of an attribute", async () => {
  const { page, find } = await openAnn("several");
  await visit(page, "data", { db: "several", table: "member" });
  await button(page, "Add row").click();
  for (const [name, text] of Object.entries({ id: "3", tags: "new", "tags 2": "vip" }))
    await input(page, name).fill(text);
  await button(page, "Preview").click();
  await commit(page);
  assert.ok(await find(":member/id 3] [?e :member/tags :new] [?e :member/tags :vip"));
});

test("a deletion previews the components, cascades and references that go with it", async () => {
  const { page, find } = await openAnn("deletion");
  await link(page, "Delete").click();
  const summary = await page.getByText("This deletes").textContent();
  for (const part of ["1 row of member", "1 row of badge", "2 rows of task", "It also changes 1 other row."])
    assert.ok(summary.includes(part), summary);
  await commit(page);
  assert.deepEqual([await find(":member/id 1"), await find(":badge/code")], [null, null]);
});

test("a writer under a policy commits an edit", async () => {
  const { e } = await openAnn("policy");
  await server.transact("policy", "[{:db/ident :is/readable? :db/fn {:params [?e] :where [(not [?e :badge/code])]}}]");
  const flags = ["--role", "writer", "--database", "policy", "--read-policy", "(is/readable? ?e)"];
  const page = await open({ url: server.url, key: await server.annals("access", "key", "create", "own", ...flags) });
  await visit(page, "entity", { db: "policy", e });
  await button(page, "Edit :member/team").click();
  await input(page, "team").fill("Redwood");
  await page.keyboard.press("Enter");
  await commit(page);
});

test("a deleted entity can be excised", async () => {
  const db = "erased";
  const { page, e } = await openAnn(db);
  await server.transact(db, `[[:db/retractEntity ${e}]]`);
  await visit(page, "transact", { db, data: `[{:db/excise ${e}}]` });
  await page.getByText("This transaction erases data permanently").waitFor();
  assert.ok(await button(page, "Commit").isEnabled());
  await button(page, "Commit").click();
  await page.getByLabel(`Type ${db}`).fill(db);
  await button(page, "Commit the excision").click();
  await page.getByText("Committed as transaction 4.").waitFor();
});

test("a reference is found by a key of 19 digits", async () => {
  const db = "keys";
  const { page, find } = await openAnn(db);
  await server.transact(db, '[{:member/id 9223372036854775807 :member/last-name "Silva"}]');
  await visit(page, "entity", { db, e: await find(":task/reviewer") });
  await page.reload();
  await button(page, "Edit :task/reviewer").click();
  for (const [key, expected] of [
    ["9223372036854775807", /^Silva/],
    ["9223372036854775808", /^No entity matches/],
  ]) {
    await input(page, "reviewer").fill(key);
    const list = page.locator(".options:visible").filter({ hasNotText: "Searching" });
    assert.match(await list.textContent(), expected);
  }
});
