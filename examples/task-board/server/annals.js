// Runs `annals dev`, and sets up the database and its policy.
import { execFileSync, spawn } from "node:child_process";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { connect } from "annalsdb";
import { DRAFT_SCHEMA } from "annalsdb-replica";
import { AUDIENCE, ISSUER, keySet } from "./issuer.js";

const SCHEMA = join(import.meta.dirname, "schema.edn");
const ANNALS = process.env.ANNALS ?? "annals";
// Variables such as ANNALS_ENDPOINTS must not redirect the demo to another cluster.
for (const name of Object.keys(process.env)) if (name.startsWith("ANNALS_")) delete process.env[name];

const TASKS = [
  ["design", "todo", "Sketch the onboarding flow", "design-2"],
  ["design", "todo", "Check the contrast of the charts"],
  ["design", "todo", "Draw the empty states", "design-1"],
  ["design", "doing", "Redesign the settings page", "design-1"],
  ["design", "doing", "Pick an icon set", "design-2"],
  ["design", "done", "Publish the color palette", "design-2"],
  ["support", "todo", "Update the refund article", "support-1"],
  ["support", "doing", "Triage the weekend's tickets", "support-2"],
];

/**
 * Starts a server that ends with this process, and returns the URL of its web listener.
 * @param {string} data The data directory.
 */
export async function startAnnals(data) {
  const keys = join(data, "jwks.json");
  await mkdir(data, { recursive: true });
  await writeFile(keys, JSON.stringify(keySet));
  const settings = [`jwt.issuer=${ISSUER}`, `jwt.audience=${AUDIENCE}`, `jwt.jwks_file=${keys}`];
  const args = ["dev", "--data", data, "--listen", "127.0.0.1:0", ...settings.flatMap((setting) => ["--set", setting])];
  const server = spawn(ANNALS, args);
  process.on("exit", () => server.kill());
  let output = "";
  server.stderr.on("data", (text) => (output = (output + text).slice(-10_000)));
  server.on("error", (error) => (output = error.message));
  server.on("close", () => {
    console.error(`annals has stopped:\n${output}`);
    process.exit(1);
  });
  await new Promise((ready) => server.stdout.on("data", (text) => (output += text).includes("annals is ready") && ready(0)));
  await setUp(join(data, "profile.toml"));
  return JSON.parse(await readFile(join(data, "web.json"), "utf8")).urls[0];
}

/** @param {string} profile */
async function setUp(profile) {
  const client = await connect({ profile });
  const isNew = !(await client.listDatabases()).includes("board");
  /** @type {import("annalsdb").Database<import("../src/schema").Schema>} */
  const db = await client.createDatabase("board", { ifNotExists: true });
  await db.transact(DRAFT_SCHEMA);
  execFileSync(ANNALS, ["schema", "apply", "board", SCHEMA, "--yes", "--profile", profile], { stdio: "pipe" });
  if (isNew) {
    await db.transact(TASKS.map(([team, column, title, owner], at) => ({
      "item/team": team, "item/title": title, "task/column": column, "task/owner": owner, "task/created": new Date(at),
    })));
  }
  client.close();
  // Every signed-in user can read and write the entities of the team in their token, and nothing else.
  execFileSync(ANNALS, [
    "access", "grant", "create", "teams", "--replace", "--profile", profile, "--principal", "jwt:*",
    "--role", "writer", "--database", "board", "--read-policy", "(item/of-team? ?e ?claim/team)",
  ], { stdio: "pipe" });
}
