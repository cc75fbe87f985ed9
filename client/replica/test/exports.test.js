// The helpers that this package takes from annalsdb.
import assert from "node:assert/strict";
import { test } from "node:test";
import { attribute, floats, vector } from "../dist/index.js";

test("vectors and full-text attributes need no other import", () => {
  assert.deepEqual(vector([1]), Uint8Array.of(0, 0, 0x80, 0x3f));
  assert.deepEqual(floats(vector([1, -2.5])), Float32Array.of(1, -2.5));
  assert.equal(attribute("p/text", "string", { fulltext: true })["db/fulltext"], true);
});
