// Forms while another user is at work: what they commit, and the input that they keep.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  assertAccessible,
  attribute,
  button,
  cells,
  column,
  commit,
  commitAfter,
  eventually,
  input,
  link,
  open,
  settled,
  startServer,
  visit,
} from "./browser.js";

const server = await startServer("--memory");
const colleague = { url: server.url, key: await server.createKey("colleague", "--role", "writer", "--database", "*") };
const SCHEMA = [
  attribute("member/id", "long", ":db/unique :db.unique/identity"),
  attribute("member/name", "string"),
  attribute("member/city", "string"),
  attribute("member/tags", "keyword", "many"),
  attribute("member/badge", "ref", ":db/isComponent true"),
  attribute("member/phones", "ref", "many :db/isComponent true"),
  attribute("badge/code", "string", ":db/unique :db.unique/identity"),
  attribute("phone/number", "string"),
];
const ROWS = `[{:member/id 1 :member/name "Ann" :member/city "Graz" :member/tags [:new :vip] :member/badge {:badge/code "A1"}}
  {:member/id 2 :member/name "Bob" :member/badge {:badge/code "B1"}}]`;

/** Creates a database at t 2, and opens the entity of Ann. */
async function openAnn(db) {
  await server.create(db, `[${SCHEMA.join(" ")}]`, ROWS);
  const find = (clause) => server.query(db, `[:find ?e . :where [?e ${clause}]]`);
  const pull = (id, pattern) => server.query(db, `[:find (pull ?e [${pattern}]) . :where [?e :member/id ${id}]]`);
  const [page, e] = [await open(server), await find(":member/id 1")];
  await visit(page, "entity", { db, e });
  return { page, e, find, pull };
}

async function fill(page, values) {
  for (const [name, text] of Object.entries(values)) await input(page, name).fill(text);
}

async function preview(page) {
  await button(page, "Preview").click();
  await page.getByRole("table", { name: "Changes" }).waitFor();
}

async function previewNewMember(page, db, values) {
  await visit(page, "data", { db, table: "member" });
  await button(page, "Add row").click();
  await fill(page, values);
  await preview(page);
}

test("a new row does not overwrite one that another user creates during its preview", async () => {
  const db = "race";
  const [{ page, pull }, other] = [await openAnn(db), await open(colleague)];
  await previewNewMember(page, db, { id: "3", name: "Mine" });
  await previewNewMember(other, db, { id: "3", name: "Theirs" });
  await commitAfter(page, () => commit(other));
  await page.getByText("Nothing was committed").waitFor();
  for (const show of [() => {}, () => page.reload()]) {
    await show();
    await page.getByText("This cannot be committed: another row already has this id.").waitFor();
    assert.ok(await button(page, "Commit").isDisabled());
  }

  await page.goBack();
  assert.equal(await input(page, "name").inputValue(), "Mine");
  await fill(page, { id: "4" });
  await preview(page);
  await commit(page);
  assert.deepEqual(
    [await pull(3, ":member/name"), await pull(4, ":member/name")],
    [{ "member/name": "Theirs" }, { "member/name": "Mine" }],
  );
});

test("Back and a reload return to a form, until it is committed or discarded", async () => {
  const { page, e } = await openAnn("back");
  await button(page, "Edit :member/name").click();
  await fill(page, { name: "Anna", "tags 3": "gold" });
  await page.reload();
  await preview(page);
  await page.goBack();
  assert.deepEqual(
    [await input(page, "name").inputValue(), await input(page, "tags 3").inputValue()],
    ["Anna", "gold"],
  );
  await preview(page);
  await commit(page);
  await page.goBack();
  await page.getByRole("heading", { name: "Anna" }).waitFor();
  await button(page, "Edit :member/name").click();
  assert.equal(await input(page, "tags 4").inputValue(), "");

  await fill(page, { name: "Discarded" });
  await button(page, "Close").click();
  await button(page, "Discard").click();
  await page.reload();
  await page.getByText(`Entity ${e}`).waitFor();
  assert.equal(await page.getByRole("dialog").count(), 0);
});

test("clearing a value that another user has changed blocks the whole edit, until one is chosen", async () => {
  const db = "cleared";
  const [{ page, e, pull }, other] = [await openAnn(db), await open(colleague)];
  await button(page, "Edit :member/city").click();
  await fill(page, { city: "", name: "Anna" });
  await preview(page);
  await visit(other, "entity", { db, e });
  await button(other, "Edit :member/city").click();
  await fill(other, { city: "Linz" });
  await preview(other);
  await commit(other);
  await page.getByText("entity “Ann” no longer has the value of :member/city that this removes").waitFor();
  assert.ok(await button(page, "Commit").isDisabled());

  await page.goBack();
  await page.getByText("Meanwhile, this value has been changed to Linz").waitFor();
  await assertAccessible(page);
  await button(page, "Preview").click();
  await page.getByRole("dialog").getByText("no longer has the value").waitFor();
  await button(page, "Keep mine").click();
  await preview(page);
  assert.deepEqual((await column(page, "Changes", 2)).sort(), ["removed Annadded Anna", "removed Linz"]);
  await commit(page);
  assert.deepEqual(await pull(1, ":member/name :member/city"), { "member/name": "Anna" });
});

test("a preview reports the removal of one of many values that is already gone", async () => {
  const { page, e } = await openAnn("many");
  await button(page, "Edit :member/name").click();
  await fill(page, { name: "Anna" });
  await button(page, "Remove tags").click();
  await preview(page);
  await server.transact("many", `[[:db/retract ${e} :member/tags :new]]`);
  await page.getByText("no longer has the value of :member/tags").waitFor();
  await commit(page);
});

test("an open form keeps its input through a change and a deletion, and a choice covers only the value shown", async () => {
  const db = "meanwhile";
  const { page, e } = await openAnn(db);
  const rename = async (name) => {
    await server.transact(db, `[[:db/add ${e} :member/name "${name}"]]`);
    await page.getByText(`changed to ${name}`).waitFor();
  };
  await button(page, "Edit :member/name").click();
  await fill(page, { name: "Anna", city: "Wels" });
  await rename("Annie");
  await button(page, "Keep mine").click();
  await rename("Anne");
  await button(page, "Preview").click();
  await page.getByText('Compare-and-swap failed: entity “Anne” has "Anne" for :member/name').waitFor();
  await button(page, "Keep theirs").click();
  assert.equal(await input(page, "name").inputValue(), "Anne");
  await server.transact(db, `[[:db/retractEntity ${e}]]`);
  await page.getByText("No facts at this time").waitFor();
  assert.equal(await input(page, "city").inputValue(), "Wels");
});

test("a form creates, replaces and deletes components, and offers none of another owner", async () => {
  const db = "components";
  const { page, e, find, pull } = await openAnn(db);
  const edit = async (badge) => {
    await visit(page, "entity", { db, e });
    await page.getByRole("table", { name: "Facts" }).getByText(badge).waitFor();
    await button(page, "Edit :member/name").click();
  };
  await edit("A1");
  assert.ok(!(await input(page, "badge").isEditable()));
  await button(page, "Remove badge").click();
  await button(page, "New badge in badge").click();
  for (const [code, error] of [
    ["", "Enter a value in the new row, or remove it."],
    ["B1", "Another row already has this code"],
  ]) {
    await fill(page, { code });
    await button(page, "Preview").click();
    await page.getByText(error).waitFor();
  }
  await fill(page, { code: "A2" });
  for (const [at, number] of ["1", "2"].entries()) {
    await page.getByLabel("New row in phones").selectOption("phone");
    await input(page, "number").nth(at).fill(number);
  }
  await assertAccessible(page);
  await preview(page);
  await commit(page);
  assert.deepEqual(await pull(1, "{:member/badge [:badge/code] :member/phones [:phone/number]}"), {
    "member/badge": { "badge/code": "A2" },
    "member/phones": [{ "phone/number": "1" }, { "phone/number": "2" }],
  });

  await edit("A2");
  await button(page, "Remove badge").click();
  await button(page, "Remove phones").click();
  await preview(page);
  await commit(page);
  const gone = [':badge/code "A1"', ':badge/code "A2"', ':phone/number "1"'];
  assert.deepEqual(await Promise.all(gone.map(find)), [null, null, null]);
  assert.ok((await find(':phone/number "2"')) && (await find(':badge/code "B1"')));
});

test("a new row takes a new component, and not the one that its table is filtered by", async () => {
  const db = "owned";
  const { page, find, pull } = await openAnn(db);
  await visit(page, "data", { db, table: "member", filter: `member/badge = ${await find(':badge/code "B1"')}` });
  await button(page, "Add row").click();
  await button(page, "New badge in badge").click();
  await fill(page, { id: "3", code: "C1" });
  await preview(page);
  await commit(page);
  assert.deepEqual(await pull(3, "{:member/badge [:badge/code]}"), { "member/badge": { "badge/code": "C1" } });
});

test("clearing the last value of a component leaves no reference to it", async () => {
  const db = "emptied";
  const { page, e, find, pull } = await openAnn(db);
  const { tempids } = await server.transact(db, `[{:db/id ${e} :member/phones {:db/id "p" :phone/number "1"}}]`);
  await visit(page, "transact", { db, data: `[[:db/retract ${tempids.p} :phone/number]]` });
  await page.getByText("This cannot be committed: :member/phones would refer to entity").waitFor();
  assert.ok(await button(page, "Commit").isDisabled());

  await visit(page, "entity", { db, e: tempids.p });
  await button(page, "Edit :phone/number").click();
  await fill(page, { number: "" });
  await preview(page);
  await page.getByText("This deletes 1 row of phone. It also changes 1 other row.").waitFor();
  await commit(page);
  assert.deepEqual(
    [await pull(1, ":member/id :member/phones"), await find(":phone/number")],
    [{ "member/id": 1 }, null],
  );
});

test("a deleted entity offers Revert and no Restore, also in the past", async () => {
  const db = "deleted";
  const { page, e, pull } = await openAnn(db);
  const before = await pull(1, "*");
  await server.transact(db, `[[:db/retractEntity ${e}]]`);
  for (const time of [{}, { t: 2 }]) {
    await visit(page, "entity", { db, e, ...time });
    await page.getByText("This entity was deleted at t 3").waitFor();
    await settled(page);
    assert.equal(await page.getByRole("button", { name: "Restore" }).count(), 0);
  }
  await assertAccessible(page);
  await link(page, "Revert").click();
  await commit(page);
  assert.deepEqual(await pull(1, "*"), before);
  await visit(page, "entity", { db, e });
  await button(page, "Restore :member/city to Graz").waitFor();
  assert.equal(await page.getByText("was deleted").count(), 0);
});

test("under a policy, a new row does not overwrite a visible one, and a value can be cleared", async () => {
  const db = "tenant";
  const { find, pull } = await openAnn(db);
  await server.transact(db, '[{:db/ident :in/graz? :db/fn {:params [?e] :where [[?e :member/city "Graz"]]}}]');
  const key = await server.createKey("graz", "--role", "writer", "--database", db, "--read-policy", "(in/graz? ?e)");
  const page = await open({ url: server.url, key });
  await visit(page, "data", { db, table: "member" });
  await button(page, "Add row").click();
  await fill(page, { id: "1", name: "Cy", city: "Graz" });
  await button(page, "Preview").click();
  await page.getByText("Another row already has this id").waitFor();
  await fill(page, { id: "3" });
  await preview(page);
  await eventually(async () => (await cells(page, "Changes")).length, 3);
  await commit(page);
  assert.deepEqual(await pull(3, ":member/name"), { "member/name": "Cy" });

  await visit(page, "entity", { db, e: await find(":member/id 3") });
  await button(page, "Edit :member/name").click();
  await fill(page, { name: "" });
  await preview(page);
  await commit(page);
  assert.deepEqual(await pull(3, ":member/id :member/name"), { "member/id": 3 });
});
