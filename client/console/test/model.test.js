// The functions that need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runnerImport } from "vite";

// Node.js 20 lacks this.
Map.groupBy ??= (items, keyOf) =>
  items.reduce((groups, item) => groups.set(keyOf(item), [...(groups.get(keyOf(item)) ?? []), item]), new Map());

const load = async (path) => (await runnerImport(new URL(`../src/${path}.ts`, import.meta.url).pathname)).module;
const { netChanges } = await load("model/changes");
const { isSingleForm, offsetOfByte, outline } = await load("model/edn");
const { parseInput } = await load("model/input");
const { pageQuery, viewOf } = await load("screens/data/tableQuery");
const { link, Route } = await load("state/route");
const { ticksOf } = await load("screens/query/series");

function generator(seed) {
  return (bound) => (seed = (seed * 48271) % 2147483647) % bound;
}

test("net changes are the difference between the first and the last state", () => {
  const schema = { byIdent: new Map([["many", { isMany: true }]]) };
  for (let seed = 1; seed <= 300; seed++) {
    const [random, state, datoms] = [generator(seed), new Set(), []];
    let first;
    for (let step = 0; step < 40; step++) {
      if (step === 15) [first, datoms.length] = [new Set(state), 0];
      const datom = { e: String(random(2)), a: ["one", "many"][random(2)], v: random(3) };
      const fact = `${datom.e} ${datom.a} ${datom.v}`;
      datoms.push({ ...datom, added: !state.delete(fact) && !!state.add(fact) });
    }
    for (const { e, a, before, after } of netChanges(datoms, schema)) {
      assert.ok(a === "one" || before === undefined || after === undefined, `seed ${seed}`);
      assert.ok(before === undefined || first.delete(`${e} ${a} ${before}`), `seed ${seed}`);
      assert.ok(
        after === undefined || (!first.has(`${e} ${a} ${after}`) && first.add(`${e} ${a} ${after}`)),
        `seed ${seed}`,
      );
    }
    assert.deepEqual(first, state, `seed ${seed}`);
  }
});

test("typed text becomes one EDN value or an error, whatever it contains", () => {
  const pieces = ['"', "\\", "[", "]", "{", "}", ";", " ", "\n", ":a", "1", "#", "#_", "-", "e", "."];
  const types = ["string", "long", "bigdec", "double", "keyword", "ref", "instant", "uri", "tuple", undefined];
  const random = generator(7);
  for (let round = 0; round < 20_000; round++) {
    const text = Array.from({ length: random(6) }, () => pieces[random(pieces.length)]).join("");
    const { edn } = parseInput(types[random(types.length)], text);
    if (edn !== undefined) assert.equal(outline(`[:in [${edn}] ?next]`).inputs[1], "?next", JSON.stringify(text));
  }
  assert.deepEqual(
    ["007", "1,5", " -2.50 "].map((text) => parseInput("bigdec", text).edn),
    ["7M", undefined, "-2.50M"],
  );
  assert.deepEqual(["1 2", '"a', "[1", "1]", "", '#inst "2020"', '"\\""'].map(isSingleForm), [
    false,
    false,
    false,
    false,
    false,
    true,
    true,
  ]);
  assert.ok(!isSingleForm("[1 ;\u2028[[\n]] :as-of 2 [ ;\u2028]\n]") && !isSingleForm("[1 ;\r]]\n]"));
});

test("an outline has the shape and the inputs of a query", () => {
  assert.deepEqual(outline('[:find [?e ...] :in $ % [?a ?b] $other :where [?e :a ":in ]"]]'), {
    shape: "collection",
    inputs: ["%", "[?a ?b]", "$other"],
  });
  assert.deepEqual(outline("{:find [(count ?e) .] :in [$ ?x]}"), { shape: "scalar", inputs: ["?x"] });
  assert.deepEqual(outline("[:find #_[?a ?b] ?e :in $ #_ ?old ?new]"), { shape: "relation", inputs: ["?new"] });
  assert.deepEqual(outline("[:find ?e :in $ ?unfinished"), { shape: "relation", inputs: [] });
  assert.equal(offsetOfByte("é😀x", 6), 3);
});

test("a table searches its strings together, keeps a final space, and ignores blank text", () => {
  const types = Object.entries({ name: "string", age: "long", city: "string" });
  const attributes = types.map(([name, type]) => ({ ident: `c/${name}`, name, type }));
  const schema = { namespaces: new Map([["c", attributes]]), byIdent: new Map() };
  const query = (search) => pageQuery(viewOf(new Route(link("data", { search })), "c", [], schema));
  for (const typed of ["ann gr", "ann graz "]) {
    const clause = `[(fulltext $ [:c/name :c/city] {:search "${typed}" :syntax :plain}) [[?e]]]`;
    assert.ok(query(typed).includes(clause), query(typed));
  }
  assert.equal(query(" \t "), query(undefined));
});

test("the marks of an axis span the values and zero", () => {
  for (const values of [[], [0], [5], [-3, 1e-9], [1e300, -1e300], [0.1, 0.25], [-7, -2]]) {
    const ticks = ticksOf(values);
    assert.ok(ticks.length >= 2 && ticks.length <= 8, String(ticks));
    assert.ok(
      [0, ...values].every((value) => ticks[0] <= value && value <= ticks.at(-1)),
      String(ticks),
    );
  }
});
