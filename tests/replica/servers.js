// The servers of the tests. All of them listen on loopback.
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { after } from "node:test";
import { attribute, connect as connectClient } from "annalsdb";
import { startServer } from "annalsdb/testing";
import { preview } from "vite";
import { attach, start, startDev } from "./launcher.mjs";

const LABELS = "[:find ?label ?note :where [?note :note/label ?label]]";
// Nothing is unique, so a transaction that is applied twice leaves a duplicate.
const SCHEMA = [
  attribute("note/label", "string", { index: true }),
  attribute("note/text", "string"),
  attribute("note/parent", "ref"),
  attribute("edit/serial", "string"),
];

/** Starts Annals in memory, with the database of page/page.js. */
export async function startNotes() {
  const server = await startServer();
  after(() => server.close());
  const db = await server.client.createDatabase("notes");
  await db.transact(SCHEMA);
  return notesOf(db, server.profile);
}

/** The same with a data directory. `restart` calls its argument while the server is stopped. */
export async function startDurableNotes(data, ...flags) {
  const notes = {};
  let server, client;
  async function startAgain() {
    server = await startDev(data, ...flags);
    client = await connectClient({ profile: server.profile });
    Object.assign(notes, notesOf(await client.createDatabase("notes", { ifNotExists: true }), server.profile));
  }
  async function restart(meanwhile) {
    client.close();
    await server.terminate();
    await meanwhile();
    await startAgain();
  }
  await startAgain();
  after(() => (client.close(), server.stop()));
  await notes.db.transact(SCHEMA);
  return Object.assign(notes, { restart });
}

function notesOf(db, profile) {
  const { url, key, annals: run } = attach(profile);
  const labels = async () => (await db.query(LABELS).all()).map(([label]) => label).sort();
  return { db, key, run, labels, port: Number(new URL(url).port) };
}

/** Serves the page, whose connection to Annals can be cut. Playwright's offline mode leaves open WebSockets alone. */
export async function startSite(annals) {
  const links = new Set();
  const site = { online: true, muted: false };
  const proxy = createServer((client) => {
    if (!site.online) return client.destroy();
    const server = connect(annals.port, "127.0.0.1");
    const drop = () => void (links.delete(drop), client.destroy(), server.destroy());
    links.add(drop);
    for (const socket of [client, server]) socket.on("error", drop).on("close", drop);
    client.pipe(server);
    server.on("data", (data) => site.muted || client.write(data));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const target = `http://127.0.0.1:${proxy.address().port}`;
  const options = { host: "127.0.0.1", port: 0, proxy: { "/v1/live": { target, ws: true } } };
  const pages = await preview({ logLevel: "silent", preview: options });
  const setOnline = (online) => {
    Object.assign(site, { online, muted: false });
    if (!online) for (const drop of links) drop();
  };
  after(() => (setOnline(false), proxy.close(), pages.close()));
  const urlWith = (options) => `${pages.resolvedUrls.local[0]}?${new URLSearchParams({ url: "/", ...options })}`;
  return {
    url: urlWith({ token: annals.key }),
    urlWith,
    setOnline,
    /** Discards the server's responses, until `setOnline` is called. */
    mute: () => void (site.muted = true),
    connections: () => links.size,
  };
}

/** Starts a script in its own process group, until the tests end. */
export async function background(command, args, options, ready) {
  const started = await start(command, args, ready, { ...options, detached: true });
  after(started.stop);
  return started;
}
