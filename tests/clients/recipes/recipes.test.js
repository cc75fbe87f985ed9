// The TypeScript examples of docs/recipes.md, which `prepare` extracts.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { after, test } from "node:test";
import { connect, patch, retractEntity } from "annalsdb";
import * as recipes from "./recipes.js";

const WORKERS = 8;
const clients = await Promise.all(Array.from({ length: WORKERS }, () => connect()));
after(() => clients.forEach((client) => client.close()));
const db = clients[0].database("app");
const newUser = () => recipes.getOrCreateUser(db, `${randomUUID()}@example.org`);

/** Runs `work` on several clients at once. */
async function race(work) {
  const handles = clients.map((client) => client.database("app"));
  await Promise.all(handles.map((each) => each.sync()));
  return Promise.all(handles.map((each) => work(each)));
}

test("get or create returns one user and keeps its plan", async () => {
  const users = await race((db) => recipes.getOrCreateUser(db, "ann"));
  assert.equal(new Set(users.map((user) => user["db/id"])).size, 1);
  await db.transact([patch(users[0], { "user/plan": "paid" })]);
  assert.equal((await recipes.getOrCreateUser(db, "ann"))["user/plan"], "paid");
});

test("a note has defaults and is deleted with its author", async () => {
  const user = await newUser();
  const id = await recipes.createNote(db, user["user/email"]);
  const { status, note } = await recipes.getNote(db, id);
  assert.deepEqual([status, note["note/text"], note["note/pinned"]], [200, "", false]);
  await db.transact([retractEntity(user)]);
  assert.deepEqual(await recipes.getNote(db, id), { status: 404 });
});

test("only the id of a note is found or deleted", async () => {
  const user = await newUser();
  const id = await recipes.createNote(db, user["user/email"]);
  for (const wrong of [`${user["db/id"]}`, "-1", "9".repeat(30), "", "x y", randomUUID()]) {
    assert.deepEqual([await recipes.getNote(db, wrong), await recipes.deleteNote(db, wrong)], [{ status: 404 }, 404]);
  }
  assert.deepEqual([await recipes.deleteNote(db, id), await recipes.deleteNote(db, id)], [204, 404]);
  assert.deepEqual(await db.entity(user), user);
});

test("one form of a version is saved", async () => {
  const id = await recipes.createNote(db, (await newUser())["user/email"]);
  assert.deepEqual((await race((db) => recipes.saveNote(db, id, 1, "new"))).sort(), [204, ...Array(WORKERS - 1).fill(409)]);
  await recipes.deleteNote(db, id);
  assert.equal(await recipes.saveNote(db, id, 2, "late"), 409);
});

test("a sequence has no gap or duplicate", async () => {
  assert.deepEqual((await race(recipes.createInvoice)).sort(), Array.from({ length: WORKERS }, (_, n) => n + 1));
});

test("many notes are updated in one commit", async () => {
  const email = (await newUser())["user/email"];
  const ids = [await recipes.createNote(db, email, "a"), await recipes.createNote(db, email, "b")];
  const before = await db.sync();
  await recipes.appendToNotes(db, [...ids, randomUUID()], "!");
  const texts = await Promise.all(ids.map(async (id) => (await recipes.getNote(db, id)).note["note/text"]));
  assert.deepEqual([texts, await db.sync()], [["a!", "b!"], before + 1]);
});

test("workers handle each job once", async () => {
  const [payloads, handled] = [Array.from({ length: 100 }, (_, n) => `${n}`), []];
  await db.transact(payloads.map(recipes.job));
  await race(async (db) => {
    while (await recipes.workOnce(db, (_, payload) => handled.push(payload)));
  });
  assert.deepEqual(handled.sort(), payloads.sort());
});

test("only the latest claim finishes a job", async () => {
  const slow = async (id) => assert.ok(await recipes.workOnce(db, (again) => assert.equal(again, id)));
  await db.transact([recipes.job("slow")]);
  assert.deepEqual([await recipes.workOnce(db, slow, 0), await recipes.workOnce(db, assert.fail)], [false, false]);
});

test("an outbox has a message for each commit", async () => {
  const sent = [];
  await recipes.signUp(db, "bob");
  await assert.rejects(recipes.signUp(db, "bob"), { code: "UNIQUE_CONFLICT" });
  while (await recipes.workOnce(db, (_, payload) => sent.push(payload)));
  assert.deepEqual(sent, ["welcome bob"]);
});

test("each worker of a cluster connects", async () => {
  writeFileSync("server.js", `import { createInvoice, startWorkers } from "./recipes.js";
    await startWorkers(2, (db) => createInvoice(db).then(() => process.exit()));`);
  const before = await db.sync();
  execFileSync(process.execPath, ["server.js"], { timeout: 60_000 });
  assert.equal(await db.sync(), before + 2);
});
