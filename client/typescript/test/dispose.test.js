// `using` in an engine that has no Symbol.dispose, such as Safari's.
import assert from "node:assert/strict";
import { test } from "node:test";

/** Imports a module while the engine's own symbols are hidden. */
async function importWithoutDispose(path) {
  const Native = Symbol;
  const others = Object.getOwnPropertyNames(Native).filter((name) => !/dispose|^name$|^length$/i.test(name));
  globalThis.Symbol = Object.assign((name) => Native(name), Object.fromEntries(others.map((name) => [name, Native[name]])));
  return import(path).finally(() => (globalThis.Symbol = Native));
}

test("sessions and subscriptions have the method that bundlers fall back to", async () => {
  const { connect } = await importWithoutDispose("../dist/browser.js");
  const session = connect({ url: "https://db.test", database: "db", WebSocket: class extends EventTarget { close() {} } });
  const subscription = session.subscribe("q");
  subscription[Symbol.for("Symbol.dispose")]();
  assert.equal((await subscription.next()).done, true);
  session[Symbol.for("Symbol.dispose")]();
  await assert.rejects(async () => session.transact([]), /closed/);
});
