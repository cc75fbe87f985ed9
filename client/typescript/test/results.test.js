// Seeded properties of snapshots: random changes, reconnections and slow consumers against a plain model.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { BigInteger, Decimal, Edn, Tagged, Uri, kw } from "../dist/browser.js";
import { equal, keyOf } from "../dist/live/results/equality.js";
import { chunk, random, reset, scripted, settled, splice } from "./scripted.js";

beforeEach((t) => t.mock.timers.enable({ apis: ["setTimeout", "Date"] }));

const SEEDS = 3;
const STEPS = 60;
const text = (row) => row.join(" ");
const sorted = (rows) => rows.map(text).sort();

/** Returns the multiset difference, as sorted text. */
function minus(rows, others) {
  const counts = new Map();
  for (const row of others.map(text)) counts.set(row, (counts.get(row) ?? 0) + 1);
  return sorted(rows).filter((row) => counts.set(row, (counts.get(row) ?? 0) - 1).get(row) < 0);
}

function assertDifference({ added, removed }, before, after) {
  assert.deepEqual([sorted(added), sorted(removed)], [minus(after, before), minus(before, after)]);
}

function editRows(rows, below) {
  const at = below(rows.length + 1);
  const removed = Math.min(below([2, 2, 4, 400][below(4)]), rows.length - at);
  const inserted = Array.from({ length: below([2, 2, 4, 500][below(4)]) }, () => [below(900), `${below(2)}`]);
  const moved = below(4) ? inserted : rows.slice(at, at + removed).reverse();
  rows.splice(at, removed, ...moved);
  return splice(1, at, removed, moved);
}

function editScope(entities, below) {
  const [left, retracted, asserted] = [[], [], []];
  for (const id of new Set(Array.from({ length: below(below(8) ? 4 : 600) }, () => below(900)))) {
    const facts = entities.get(id) ?? [];
    if (facts.length && !below(3)) {
      left.push(BigInt(id));
      entities.delete(id);
      continue;
    }
    const fact = [id, kw(`a/${below(2)}`), Uint8Array.of(below(2))];
    const others = facts.filter((old) => text(old) !== text(fact));
    if (others.length === facts.length) asserted.push(fact);
    else if (others.length) retracted.push(fact);
    else continue;
    entities.set(id, others.length === facts.length ? [...facts, fact] : others);
  }
  return { id: 1n, left, retracted: chunk(retracted), asserted: chunk(asserted) };
}

for (let seed = 0; seed < SEEDS; seed++) {
  test(`snapshots of rows equal the model (seed ${seed})`, async (t) => {
    const [{ session, server }, below, rows] = [scripted(t), random(seed), []];
    const subscription = session.subscribe("q");
    await settled();
    server.update(0, [reset(1, [])]);
    let seen = (await subscription.next()).value;
    for (let step = 1; step <= STEPS; step++) {
      const [before, old] = [subscription.current, [...rows]];
      const changes = Array.from({ length: below(4) }, () => editRows(rows, below));
      if (below(8)) server.update(step, changes);
      else await server.reconnect().then(() => server.update(step, [reset(1, rows)]));
      const { current } = subscription;
      assert.deepEqual([current.rows.map(text), before.rows.map(text)], [rows.map(text), old.map(text)]);
      assert.equal(current === before, `${rows.map(text)}` === `${old.map(text)}`);
      if (current !== before) assertDifference(current, old, rows);
      const kept = new Set(before.rows);
      assert.deepEqual(sorted(current.rows.filter((row) => !kept.has(row))), minus(rows, old));
      if (below(3) || `${seen.rows.map(text)}` === `${rows.map(text)}`) continue;
      const snapshot = (await subscription.next()).value;
      assert.deepEqual(snapshot.rows, current.rows);
      assertDifference(snapshot, seen.rows, rows);
      seen = snapshot;
    }
  });

  test(`snapshots of a scope equal the model (seed ${seed})`, async (t) => {
    const [{ session, server }, below, entities] = [scripted(t), random(seed), new Map()];
    const subscription = session.subscribeScope("q");
    const facts = (map) => [...map.values()].flat();
    await settled();
    server.update(0, [{ id: 1n, reset: true }]);
    let seen = (await subscription.next()).value;
    for (let step = 1; step <= STEPS; step++) {
      const before = subscription.current;
      const changes = Array.from({ length: below(3) }, () => editScope(entities, below));
      const whole = () => ({ id: 1n, reset: true, asserted: chunk(facts(entities).reverse()) });
      if (below(8)) server.update(step, changes);
      else await server.reconnect().then(() => server.update(step, [whole()]));
      const { current } = subscription;
      assert.deepEqual(sorted(facts(current.entities)), sorted(facts(entities)));
      assert.deepEqual([...current.entities.keys()], [...entities.keys()].sort((a, b) => a - b));
      for (const [id, old] of before.entities) {
        assert.equal(current.entity(id) === old, `${sorted(old)}` === `${sorted(entities.get(id) ?? [])}`);
      }
      if (below(3) || `${sorted(facts(seen.entities))}` === `${sorted(facts(entities))}`) continue;
      const snapshot = (await subscription.next()).value;
      assertDifference(snapshot, facts(seen.entities), facts(entities));
      assert.deepEqual(snapshot.entered, [...current.entities.keys()].filter((id) => !seen.entities.has(id)));
      assert.deepEqual(snapshot.left, [...seen.entities.keys()].filter((id) => !entities.has(id)));
      seen = snapshot;
    }
  });
}

test("changes that cancel out yield no snapshot to a slow consumer", async (t) => {
  const { session, server } = scripted(t);
  const subscription = session.subscribe("q");
  await settled();
  server.update(1, [reset(1, [[1]])]);
  await subscription.next();
  server.update(2, [splice(1, 0, 1, [[2]])]);
  server.update(3, [splice(1, 0, 1, [[1]])]);
  assert.equal(await Promise.race([subscription.next(), settled("waiting")]), "waiting");
});

test("only equal values have the same key", () => {
  const values = () => [
    ...[null, "null", true, 0, -0, NaN, 1, "1", 2n ** 60n + 1n, new Date(1), Uint8Array.of(1), new Tagged("a", 1)],
    ...[kw("1"), new Decimal("1"), new Decimal("1.0"), new Uri("1"), new Edn("1"), new BigInteger("1")],
    ...[[], [1], [[1]], [1, 1], ["a,b"], ["a", "b"], {}, { a: 1 }, [["a", 1]], new Map([["a", 1]]), new Set([1])],
  ];
  assert.deepEqual(values().map(keyOf), values().map(keyOf));
  assert.equal(new Set(values().map(keyOf)).size, values().length);
  assert.equal(keyOf({ a: 1, b: 2 }), keyOf({ b: 2, a: 1 }));
  const nested = () => [...values(), 1n, { a: 1, b: 2 }, { b: 2, a: 1 }].flatMap((x) => [x, [0, x], { a: x }, { b: x }]);
  for (const a of nested()) for (const b of nested()) assert.equal(equal(a, b), keyOf(a) === keyOf(b), keyOf([a, b]));
});
