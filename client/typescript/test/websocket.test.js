// The WebSocket carrier against a fake socket.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { connect } from "../dist/browser.js";
import { advance, parseRequest, response, settled, status } from "./scripted.js";

beforeEach((t) => t.mock.timers.enable({ apis: ["setTimeout", "Date"] }));

const jwt = (exp) => `e30.${Buffer.from(JSON.stringify({ exp, name: "Zoë???" })).toString("base64url")}.x`;

/** Returns a session with one subscription, and the sockets that it has opened. */
async function start(t, options) {
  const sockets = [];
  class WebSocket extends EventTarget {
    requests = [];
    constructor(url) {
      super();
      sockets.push(Object.assign(this, { url }));
      queueMicrotask(() => this.emit("open"));
    }
    emit = (type, fields) => this.dispatchEvent(Object.assign(new Event(type), fields));
    update = () => this.emit("message", { data: Uint8Array.from(response({ advance: advance(1) })).buffer });
    send = (bytes) => this.requests.push(parseRequest(bytes));
    close = () => (this.closed = true);
  }
  const session = connect({ url: "https://db.test", database: "db", WebSocket, ...options });
  t.after(() => session.close());
  session.subscribe("q");
  await settled();
  return { session, sockets };
}

async function pass(t, ms) {
  t.mock.timers.tick(ms);
  await settled();
}

test("the token is sent first, and never in the URL", async (t) => {
  const { sockets: [{ url, requests }] } = await start(t, { url: "https://db.test/annals/", token: "secret" });
  assert.equal(url, "wss://db.test/annals/v1/live");
  assert.deepEqual(requests.map(({ token, open }) => [token, open?.database.name]), [["secret", undefined], ["", "db"]]);
});

test("invalid settings are reported", () => {
  for (const options of [{ url: "localhost:7090" }, { url: undefined }, { database: "" }, { token: "Bearer x" }]) {
    assert.throws(() => connect({ url: "http://db.test", database: "db", ...options }), { code: "CONFIG" });
  }
});

test("a JWT is renewed on the open socket, also after a cached token and a failure", async (t) => {
  const tokens = [jwt(40), jwt(40), undefined, jwt(3600)];
  const { sockets } = await start(t, { token: async () => tokens.shift() ?? Promise.reject(new Error("offline")) });
  for (const [ms, left] of [[19_999, 3], [1, 2], [10_000, 1], [5000, 0]]) {
    sockets[0].update();
    await pass(t, ms);
    assert.equal(tokens.length, left);
  }
  assert.deepEqual([sockets.length, sockets[0].requests.map(({ token }) => token)], [1, [jwt(40), "", jwt(3600)]]);
});

test("a failing token callback is retried", async (t) => {
  const tokens = [undefined, "key"];
  const { session, sockets } = await start(t, { token: () => tokens.shift() ?? Promise.reject(new Error("offline")) });
  assert.deepEqual([session.state, session.error.cause.message], ["reconnecting", "offline"]);
  await pass(t, 50);
  assert.equal(sockets[0].requests[0].token, "key");
});

test("it reconnects at once when the browser is online or the tab is visible", async (t) => {
  const [window, document] = [new EventTarget(), new EventTarget()];
  Object.assign(globalThis, { document, addEventListener: window.addEventListener.bind(window) });
  t.after(() => delete globalThis.document && delete globalThis.addEventListener);
  const { session, sockets } = await start(t);
  const socketsAfter = async (target, type) => {
    target.dispatchEvent(new Event(type));
    await settled();
    return sockets.length;
  };
  sockets[0].update();
  assert.equal(await socketsAfter(document, "visibilitychange"), 1);
  sockets[0].emit("close", { code: 1006 });
  assert.equal(await socketsAfter(document, "visibilitychange"), 2);
  await pass(t, 16_000);
  assert.equal(await socketsAfter(document, "visibilitychange"), 3);
  assert.equal(await socketsAfter(window, "online"), 4);
  session.close();
  assert.equal(await socketsAfter(window, "online"), 4);
  await pass(t, 60_000);
  assert.deepEqual(sockets.map(({ closed }) => closed), [true, true, true, true]);
});

test("a new subscription includes the state that a rejection has shown", async (t) => {
  const { session, sockets: [socket] } = await start(t, {});
  const failure = session.transact([]).catch(({ code }) => code);
  await settled();
  const value = status("conflict", "UNIQUE_CONFLICT", { read_token: `${"07".repeat(16)}.9` });
  const outcomes = [{ txId: socket.requests.at(-1).transactions[0].txId, outcome: { case: "rejected", value } }];
  socket.emit("message", { data: Uint8Array.from(response({ outcomes, advance: advance(1) })).buffer });
  assert.equal(await failure, "UNIQUE_CONFLICT");
  session.subscribe("q");
  await settled();
  assert.equal(socket.requests.at(-1).atLeastT, 9n);
});
