// One user works for two organizations in one browser, and signs out.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { after, test } from "node:test";
import { Edn, retractEntity } from "annalsdb";
import { launch, until } from "./browser.js";
import { startDurableNotes, startSite } from "./servers.js";

const HEADER = { alg: "ES256", kid: "test" };
const CLAIMS = { iss: "https://issuer.invalid", aud: "annals", sub: "tester", exp: Math.floor(Date.now() / 1000) + 3600 };
const POLICY = "[{:db/ident :note/of? :db/fn {:params [?e ?org] :where [[?e :note/text ?org]]}}]";

const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
await writeFile("jwks.json", JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), ...HEADER }] }));
const settings = [`jwt.issuer=${CLAIMS.iss}`, `jwt.audience=${CLAIMS.aud}`, `jwt.jwks_file=${resolve("jwks.json")}`];
const annals = await startDurableNotes("accounts-data", ...settings.flatMap((setting) => ["--set", setting]));
await annals.db.transact(new Edn(POLICY));
await annals.db.transact(["acme", "zenith"].map((org) => ({ "note/label": `${org} plan`, "note/text": org })));
await annals.run(
  "access", "grant", "create", "users", "--principal", "jwt:*", "--role", "writer", "--database", "notes",
  "--read-policy", "(note/of? ?e ?claim/org)",
);
const site = await startSite(annals);
const browser = await launch("accounts");
after(() => browser.close());

function jwt(org) {
  const body = [HEADER, { ...CLAIMS, org }].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${body}.${sign("sha256", Buffer.from(body), { key: privateKey, dsaEncoding: "ieee-p1363" }).toString("base64url")}`;
}

async function open(organization, condition = "status.complete") {
  const page = await browser.open(site.urlWith({ token: jwt(organization), organization, organizationClaim: "org" }));
  await until(page, condition);
  return page;
}

const create = (page, label, org) =>
  page.evaluate((note) => window.replica.transact([note]).stored, { "note/label": label, "note/text": org });
const [acme, zenith] = [await open("acme"), await open("zenith")];

test("each organization has its own rows, queue and connection", async () => {
  assert.deepEqual([await acme.evaluate("labels()"), await zenith.evaluate("labels()")], [["acme plan"], ["zenith plan"]]);
  assert.equal(site.connections(), 2);
  site.setOnline(false);
  await create(zenith, "zenith offer", "zenith");
  await acme.reload();
  await until(acme, "status.complete");
  assert.deepEqual(await acme.evaluate("[labels(), replica.status.pending]"), [["acme plan"], 0]);
  site.setOnline(true);
  await until(zenith, "status.pending === 0");
  assert.deepEqual(await annals.labels(), ["acme plan", "zenith offer", "zenith plan"]);
});

test("a user can edit an entity whose creation is still pending", async () => {
  await zenith.evaluate(() => {
    const { tempids } = window.replica.transact([{ "db/id": "new", "note/label": "zenith sketch", "note/text": "zenith" }]);
    return window.replica.transact([{ "db/id": tempids.new, "note/label": "zenith design" }]).committed;
  });
  assert.ok((await annals.labels()).includes("zenith design"));
});

test("without the option organization, a switch passes neither rows nor edits to the next organization", async () => {
  const page = await browser.open(site.urlWith({ token: jwt("acme") }));
  await until(page, "status.complete");
  site.setOnline(false);
  await create(page, "acme offer", "acme");
  await page.goto(site.urlWith({ token: jwt("zenith") }));
  await until(page, "status.pending === 1");
  assert.deepEqual(await page.evaluate("labels()"), []);
  site.setOnline(true);
  await until(page, "status.complete && status.rejections.length === 1");
  assert.deepEqual(await page.evaluate("labels()"), ["zenith design", "zenith offer", "zenith plan"]);
  const rejection = await page.evaluate("replica.status.rejections.map(({ error, edits }) => [error.code, edits[0].value])");
  assert.deepEqual(rejection, [["CONFIG", "acme offer"]]);

  await page.goto(site.urlWith({ token: jwt("acme") }));
  await until(page, "status.complete");
  const { tempids } = await page.evaluate(() => {
    const [kept] = window.replica.status.rejections;
    return window.replica.resolve(kept, kept.data).committed;
  });
  assert.deepEqual(await page.evaluate("labels()"), ["acme offer", "acme plan"]);
  await annals.db.transact(Object.values(tempids).map((id) => retractEntity(id)));
  await page.evaluate("replica.signOut()");
  await page.close();
});

test("sign-out refuses to lose an edit of another tab, and with discard erases one store in all tabs", async () => {
  const other = await open("acme");
  site.setOnline(false);
  await create(other, "acme secret", "acme");
  assert.equal(await acme.evaluate("replica.signOut().then(() => 'signed out', ({ code }) => code)"), "NOT_READY");
  for (const tab of [acme, other]) await until(tab, "status.pending === 1 && status.connection === 'offline'");

  await acme.evaluate("replica.signOut({ discard: true })");
  for (const tab of [acme, other]) await until(tab, "status.connection === 'closed'");
  const stored = await acme.evaluate("storedText()");
  assert.deepEqual(["acme plan", "acme secret", "zenith plan"].filter((label) => stored.includes(label)), ["zenith plan"]);

  const again = await open("acme", "status.connection === 'offline'");
  assert.deepEqual(await again.evaluate("[labels(), replica.status.pending]"), [[], 0]);
  site.setOnline(true);
  await until(again, "status.complete");
  assert.deepEqual(await again.evaluate("labels()"), ["acme plan"]);
  await until(zenith, "status.connection === 'connected'");
  assert.deepEqual(browser.errors, []);
});
