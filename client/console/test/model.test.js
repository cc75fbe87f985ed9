// The functions that need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runnerImport } from "vite";

const load = async (path) => (await runnerImport(new URL(`../src/${path}.ts`, import.meta.url).pathname)).module;
const { netChanges } = await load("model/changes");
const { isSingleForm, offsetOfByte, outline } = await load("model/edn");
const { excerpt } = await load("model/excerpt");
const { containsFolded, formatInstant } = await load("model/format");
const { impliesUtc, inputText, parseInput } = await load("model/input");
const { mentionedIds, withNames } = await load("model/mentions");
const { requiredOf } = await load("model/required");
const { isSecret } = await load("model/secrets");
const { parsePeriod } = await load("model/time");
const { pageQuery, viewOf } = await load("screens/data/tableQuery");
const { storedField, withEntry, withoutSlot } = await load("screens/form/fields");
const { transactionOf, transactionText } = await load("screens/form/transaction");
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

test("a time is shown with its zone, and a field reads it back", () => {
  for (const instant of ["2025-01-31T12:00:00Z", "1969-12-31T23:59:59.999Z"]) {
    const [shown, edited] = [formatInstant(instant), inputText("instant", { "#inst": instant })];
    for (const text of [shown, edited]) assert.equal(parseInput("instant", text).edn, `#inst "${instant}"`);
    assert.deepEqual(
      [shown, impliesUtc("instant", shown), impliesUtc("instant", edited)],
      [`${edited} UTC`, false, true],
    );
  }
  assert.equal(parseInput("instant", "2025-01-31 12:00+02:00").edn, '#inst "2025-01-31T12:00:00+02:00"');
  assert.ok(!impliesUtc("instant", "2025-01-31 12:00+02:00") && !impliesUtc("string", "2025-01-31"));
});

test("a typed time stands for its whole day, minute or second, and must exist", () => {
  for (const [typed, first, last] of [
    ["2024-02-29", "2024-02-29T00:00:00Z", "2024-02-29T23:59:59.999Z"],
    ["2024-02-29 12:30+02:00", "2024-02-29T12:30:00+02:00", "2024-02-29T12:30:59.999+02:00"],
    ["9999-12-31 23:59:59 UTC", "9999-12-31T23:59:59Z", "9999-12-31T23:59:59.999Z"],
    ["2024-02-29T12:30:01.25Z", "2024-02-29T12:30:01.25Z", "2024-02-29T12:30:01.25Z"],
  ])
    assert.deepEqual(parsePeriod(typed), { first, last, isDay: typed.length === 10 });
  for (const typed of [
    "",
    "2025-02-29",
    "2025-04-31",
    "2025-13-01",
    "2025-01-01 24:00",
    "2025-01-01 12:60",
    "2025-01-01+25:00",
  ])
    assert.equal(parsePeriod(typed), undefined, typed);
});

test("a list is searched without regard to case and accents", () => {
  assert.ok(
    containsFolded("καφεστιατόριο", "ΚΑΦΕΣ") && containsFolded("ΚΑΦΕΣ", "καφές") && containsFolded("Straße", "SS"),
  );
  assert.ok(!containsFolded("καφές", "τσάι"));
});

test("a message gets the names of its entities, except within strings", () => {
  const message = 'entity 7 has "entity 7" and 13194139534312, not [8 :a 7] or [7 7]; entity 17588270451976';
  assert.deepEqual(mentionedIds(message), ["7", "13194139534312", "8"]);
  assert.equal(
    withNames(message, new Map(Object.entries({ 7: "Ann", 13194139534312: "Bob" }))),
    'entity “Ann” has "entity 7" and “Bob”, not [8 :a 7] or [7 7]; entity (new)',
  );
});

test("the excerpts of two long strings differ, wherever the strings do", () => {
  for (const letter of ["a", "😀"]) {
    const before = letter.repeat(300);
    for (let at = 0; at <= 300; at++) {
      const [head, tail] = [letter.repeat(at), letter.repeat(300 - at)];
      for (const after of [`${head}b${tail}`, `${head}😁${tail}`, head].filter((after) => after !== before)) {
        const shown = [excerpt(before, [after]), excerpt(after, ["unrelated", before])];
        assert.notEqual(shown[0], shown[1], after);
        assert.ok(
          shown.every((text) => text.length <= 160 && text.isWellFormed()),
          after,
        );
      }
    }
  }
});

test("a credential is recognized by the words of its name", () => {
  const secret =
    "password password-hash encrypted_password passwordDigest pwd pw_hash salt apiKey api_key reset-token pin";
  const other = "name email city passport passenger pin-color secretary key hash saltiness";
  assert.deepEqual(
    `${secret} ${other}`.split(" ").filter((name) => isSecret({ name })),
    secret.split(" "),
  );
});

test("a row requires one key of its table, and what the specs that apply to it list", () => {
  const tables = {
    user: [
      { ident: "user/id", isIdentity: true },
      { ident: "user/email", isIdentity: true },
    ],
    seat: [{ ident: "seat/key", isIdentity: true, members: ["seat/row", "seat/number"] }],
  };
  const schema = {
    namespaces: new Map(Object.entries(tables)),
    byIdent: new Map(
      Object.values(tables)
        .flat()
        .map((attribute) => [attribute.ident, attribute]),
    ),
    specs: [
      { ident: "user/taxed", required: ["user/country"], always: ["user/iban"] },
      { ident: "user/paying", required: ["user/iban"], always: ["user/plan"] },
      { ident: "user/spec", required: ["user/name"], always: [] },
      { ident: "user/on-request", required: ["user/phone"], always: [] },
    ],
  };
  const required = (table, ...present) => [...requiredOf(schema, [table], present)].join(" ");
  assert.equal(required("user"), "user/id user/name");
  assert.equal(required("user", "user/email"), "user/email user/name");
  assert.equal(required("user", "user/plan"), "user/id user/iban user/name user/country");
  assert.equal(required("seat"), "seat/row seat/number");
});

test("an edit writes only the values that differ, and keeps a required one", async () => {
  const field = (ident, ...values) =>
    storedField({ ident, type: "string", isMany: ident === "many" }, values, new Map());
  const typed = (field, ...texts) => texts.reduce((field, text, at) => withEntry(field, at, { text }), field);
  const resolve = async ({ type }, { text }) => parseInput(type, text).edn;
  const edit = (...fields) => transactionOf("1", { fields }, { resolve, required: () => new Set(["key"]) });
  for (const [fields, data] of [
    [[field("a", ""), field("key"), typed(field("b", "x\r\ny"), "x\ny")], "[]"],
    [[typed(field("a", "x"), "y"), typed(field("b"), "z")], '[[:db/cas 1 :a "x" "y"]\n [:db/cas 1 :b nil "z"]]'],
    [[typed(field("a", "x"), ""), withoutSlot(field("b", ""), 0)], '[[:db/retract 1 :a "x"]\n [:db/retract 1 :b ""]]'],
    [[typed(field("many", "x", "y"), "y", "z", "z")], '[[:db/retract 1 :many "x"]\n [:db/add 1 :many "z"]]'],
  ]) {
    const { forms, errors } = await edit(...fields);
    assert.deepEqual([transactionText(forms), errors], [data, new Map()]);
  }
  assert.deepEqual([...(await edit(typed(field("key", "x"), ""))).errors.keys()], ["key"]);
});
