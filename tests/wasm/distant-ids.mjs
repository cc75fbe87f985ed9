// Generates cases whose entity ids differ by multiples of 2^32. The engine addresses dense ids by their distance from
// the first one. If a 32-bit target truncates that distance, it finds the data of another entity.

/** Large enough for the engine to choose direct addressing and bitmaps. */
const GROUP_SIZE = 1500;
const FIRST_ID = 2000n;

/** The distance of the second group. Bitmaps divide a distance by 32 or 64 before they use it. */
const DISTANCES = {
  "2^32": 1n << 32n,
  "2^37": 1n << 37n,
  "2^38": 1n << 38n,
  "2^41": 1n << 41n,
  "user-partition": 3n << 42n,
  "implicit-partition": 1n << 61n,
};

const SCHEMA = `[
  {:db/ident :x/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/value}
  {:db/ident :x/near :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
  {:db/ident :x/far :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
  {:db/ident :x/to :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
  {:db/ident :x/edge :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
  {:db/ident :x/odd? :db/fn {:params [?e] :where [[?e :x/far 1]]}}]`;

// Entities are numbered from 0. The first GROUP_SIZE are near, and have :x/near; the others have :x/far.
const all = Array.from({ length: 2 * GROUP_SIZE }, (_, n) => n);
const isNear = (n) => n < GROUP_SIZE;
const [near, far] = [all.filter(isNear), all.filter((n) => !isNear(n))];
const to = (n) => (n * 7 + (n % 2) * GROUP_SIZE) % all.length;
/** An even entity has edges to near entities only. An odd one also has edges to their distant twins. */
function edges(n) {
  const step = (by) => (n + by) % GROUP_SIZE;
  const close = [1, 2, 3, 5, 8, 13].map(step);
  return !isNear(n) ? [] : n % 2 === 0 ? close : [...close, ...[4, 7, 10].map((by) => step(by) + GROUP_SIZE)];
}
const triangles = (a) => edges(a).flatMap((b) => edges(b).filter((c) => edges(a).includes(c))).length;
const sum = (numbers) => numbers.reduce((total, n) => total + n, 0);

/** Each query with its rows. */
const QUERIES = [
  ["[:find ?n :where [?e :x/to ?t] [?t :x/near _] [?e :x/n ?n]]", all.filter((n) => isNear(to(n)))],
  ["[:find ?n :where [?e :x/to ?t] [?t :x/far _] [?e :x/n ?n]]", all.filter((n) => !isNear(to(n)))],
  ["[:find ?n :where [?e :x/n ?n] (not [?e :x/near _])]", far],
  ["[:find ?n :where [?e :x/n ?n] [(missing? $ ?e :x/far)]]", near],
  ["[:find ?n :where [?e :x/n ?n] [(get-else $ ?e :x/near -1) ?v] [(< ?v 0)]]", far],
  ["[:find (count ?e) :where [?e :x/n _] (not [?e :x/near _] [?e :x/far _])]", [all.length]],
  ["[:find (count-distinct ?e) :where (or [?e :x/near _] [?e :x/far _])]", [all.length]],
  ["[:find (count ?t) :where [_ :x/edge ?t]]", [new Set(all.flatMap(edges)).size]],
  [
    "[:find (count ?a) :with ?b ?c :where [?a :x/edge ?b] [?b :x/edge ?c] [?a :x/edge ?c]]",
    [sum(all.map(triangles))],
  ],
  ["[:find ?s :where [(take 4294967297 [1 2 3]) ?t] [(count ?t) ?s]]", [3]],
];
const FILTERED = ["[:find ?n :where [_ :x/n ?n]]", far.filter((n) => n % 2 === 1)];

function oneCase([name, distance]) {
  const id = (n) => FIRST_ID + BigInt(n % GROUP_SIZE) + (isNear(n) ? 0n : distance);
  const entity = (n) => `{:db/id ${id(n)} :x/n ${n} :x/${isNear(n) ? "near" : "far"} ${n % 2}}`;
  const refs = (n) => `{:db/id ${id(n)} :x/to ${id(to(n))} :x/edge #{${edges(n).map(id).join(" ")}}}`;
  // An explicit id raises the entity counter, which makes the ids below it valid in every partition.
  const counter = `[{:db/id ${(1n << 41n) + (1n << 40n)} :db/doc "counter"}]`;
  const writes = [SCHEMA, counter, `[${all.map(entity).join(" ")}]`, `[${all.map(refs).join(" ")}]`];
  const steps = [
    ...writes.map((data) => `{:tx ${data}}`),
    ...QUERIES.map(([query]) => `{:q ${query}}`),
    `{:q ${FILTERED[0]} :view {:filter x/odd?}}`,
  ];
  const result = ([, rows]) => `{:result #{${rows.map((n) => `[${n}]`).join(" ")}}}`;
  const expected = [...writes.map(() => ":any"), ...[...QUERIES, FILTERED].map(result)];
  return `{:id "distant-ids/${name}" :options {:schema-flexibility :read}
           :steps [${steps.join("\n")}] :expect [${expected.join("\n")}]}`;
}

/** The text of a case file. */
export function distantIds() {
  return `[${Object.entries(DISTANCES).map(oneCase).join("\n")}]`;
}
