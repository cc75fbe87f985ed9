//! Rewrites of the logical form: derived bounds, folded constants and factored disjunctions.
//!
//! The expected results come from runs in which those rewrites do not apply: the attributes have no index, the view is
//! the history of a database without retractions, and the inputs are collections of one element.

use annals_db::{Db, Incarnation, Options};
use annals_query::{Datum, QueryCtx};

use crate::compatible::{answer, prepared};
use crate::random::Random;
use crate::support::{all, apply, arguments, counted, index};

const ITEMS: usize = 2000;
const GROUPS: usize = 40;

/// Binds the sort keys of an item.
const KEYS: &str = "[?i :i/at ?t] [?i :i/no ?n]";

/// Spellings of "before the cursor `[?a ?b]`", given `KEYS`.
const KEYSETS: &[&str] = &[
    "(or-join [?t ?n ?a ?b] [(< ?t ?a)] (and [(= ?t ?a)] [(< ?n ?b)]))",
    "(or-join [?t ?n ?a ?b] (and [(> ?b ?n)] [(= ?a ?t)]) [(> ?a ?t)])",
    "(or-join [?i ?a ?b] (and [?i :i/at ?u] [(< ?u ?a)]) (and [?i :i/at ?a] [?i :i/no ?m] [(< ?m ?b)]))",
    "[(<= ?t ?a)] (not [(= ?t ?a)] [(>= ?n ?b)])",
    "(not (or-join [?t ?n ?a ?b] [(> ?t ?a)] (and [(= ?t ?a)] [(>= ?n ?b)])))",
    "[(< ?t ?a) ?x] [(= ?t ?a) ?y] [(< ?n ?b) ?z] [(and ?y ?z) ?w] [(or ?x ?w)]",
    "[(tuple ?t ?n) ?k] [(tuple ?a ?b) ?c] [(< ?k ?c)]",
    "[(vector ?t ?n) ?k] [(vector ?a ?b) ?c] [(compare ?c ?k) ?s] [(pos? ?s)]",
    "[(vector ?t ?n) ?k] [(vector ?a ?b) ?c] [(compare ?k ?c) ?s] [(< ?s 0)]",
    "[(tuple ?a ?b) ?c] [(untuple ?c) [?x ?y]] (or-join [?t ?n ?x ?y] [(< ?t ?x)] (and [(= ?t ?x)] [(< ?n ?y)]))",
    "(or-join [?t ?n ?a ?b] [(< ?t ?a)] (and [(= ?t ?a)] [(< ?n ?b)])) [(< ?t 100000)]",
];

/// Clauses that bind `?i`, the inputs `?a` and `?b`, and the number of items that they select through an index.
const SELECTIVE: &[(&str, &str, usize)] = &[
    ("[?i :i/at ?t] [(- ?a ?b) ?from] [(>= ?t ?from)]", "500 2", 8),
    ("[?i :i/at ?t] [(< ?t ?a)] [(< ?t ?b)]", "2 400", 8),
    ("[?i :i/at ?t] [(< ?t ?a)] [(< ?t ?b)]", "400 2", 8),
    ("[?i :i/at ?t] (or-join [?t ?a ?b] [(< ?t ?a)] [(<= ?t ?b)])", "1 2", 12),
    (
        "[?c :i/no ?a] [?c :i/at ?from] [?i :i/at ?t] [(>= ?t ?from)] [(+ ?from ?b) ?to] [(< ?t ?to)]",
        "40 2",
        8,
    ),
    ("[?i :i/when ?t] [(java.util.Date. ?a) ?from] [(.after ?t ?from)]", "1994 0", 5),
    ("[?i :i/when ?t] [(inst-ms ?t) ?ms] [(>= ?ms ?a)] [(> ?b ?ms)]", "70 77", 7),
    ("[?i :i/place ?p] [(tuple ?a ?b) ?c] [(>= ?p ?c)] [(< ?p [78])]", "77 0", 4),
    ("[?i :i/place ?p] [(tuple ?a ?b) ?p]", "77 309", 1),
    ("[?i :i/score ?s] [(= ?s ?a)]", "7.5 0", 1),
    ("[?i :i/ratio ?s] [(> ?s ?a)] [(<= ?s ?b)]", "7 9.0", 4),
    ("[?i :i/big ?s] [(> ?s ?a)] [(<= ?s ?b)]", "7 9N", 2),
    ("[?c :g/no ?a] [?i :i/group ?g] [(> ?g ?c)]", "37 0", 100),
    ("[?c :i/no ?a] [?c :i/id ?x] [?i :i/id ?s] [(< ?s ?x)]", "6 0", 6),
    ("[?i :i/code ?s] [(>= ?s ?a)] [(< ?s ?b)]", ":c0007 :c0010", 3),
    ("[?i :i/name ?s] [(str \"n\" ?a) ?p] [(clojure.string/starts-with? ?s ?p)]", "123 0", 10),
    (
        "(or-join [?i ?a ?b] (and [?i :i/group ?g] [?g :g/no ?a] [?i :i/kind :k0] [?g :g/zone 1])
                             (and [?i :i/group ?h] [?h :g/no ?b] [?i :i/kind :k1] [?h :g/zone 2]))",
        "1 2",
        32,
    ),
];

/// Further clauses, whose rewrites depend on the types of `?a` and `?b`.
const OTHERS: &[&str] = &[
    "[?g :g/no ?a] [?i :i/group ?g] [?g :g/zone ?b]",
    "[?g :g/no ?x] [(= ?x ?a)] [?i :i/group ?g] (not [?i :i/at ?b])",
    "[?c :i/no ?a] [?c :i/name ?x] [?i :i/kind ?x]",
    "[?c :i/no ?a] [?c :i/big ?x] [?i :i/at ?x]",
    "[(identity ?a) ?x] [?i :i/kind ?x]",
    "[(identity ?a) ?x] [?i :i/group ?x]",
    "[(quot ?a ?b) ?x] [?i :i/at ?t] [(< ?t ?x)]",
    "[(quot ?a ?b) ?x] [?i :i/name \"none\"] [?i :i/at ?t] [(< ?t ?x)]",
    "[(untuple ?a) [?x ?y]] [?i :i/at ?x] [?i :i/no ?n] [(< ?y ?n)]",
    "[?i :i/when ?t] [(.before ?t ?a)]",
    "[?i :i/place ?p] [(> ?p ?a)] [(<= ?p ?b)]",
    "[?i :i/priced ?p] [(>= ?p ?a)] [(<= ?p ?b)]",
    "[?i :i/score ?s] (not [(> ?s ?a)])",
    "[?i :i/score ?s] [?i :i/no ?n] [(tuple ?s ?n) ?k] [(> ?k ?a)]",
    "[?i :i/score ?s] [?i :i/no ?n] [(tuple ?s ?n) ?k] [(<= ?k ?a)]",
    "[?i :i/at ?t] [(quot 1 ?t) ?q] [(tuple ?t ?q) ?k] [(> ?k ?a)]",
    "[?i :i/at ?t] [(quot 1 ?t) ?q] [(> ?t ?a) ?x] [(and ?x ?q)]",
    "(or-join [?i ?a ?b] (and [?i :i/size ?a] [?i :i/kind :k0]) (and [?i :i/size ?s] [(< ?s ?b)] [?i :i/kind]))",
    "[?i :i/group ?g] (or-join [?i ?g ?a ?b] (and [?g :g/zone 1] [?i :i/rank ?r] [(>= ?r ?a)])
                                             (and [?g :g/zone 2] [?i :i/size ?b]) [?i :i/rank 2])",
    "[?i :i/group ?g] (or-join [?i ?g ?a] (and [?g :g/zone 1] [?i :i/rank ?r] [(!= ?r ?a)]) [?g :g/zone 2])",
    "[?i :i/group ?g] (or-join [?i ?g ?a ?b]
        (and (or-join [?g ?a] [?g :g/zone 0] [?g :g/zone ?a]) [?i :i/size ?s] [(<= ?s ?b)])
        (and [?g :g/zone ?z] [(> ?z ?a)] [?i :i/size 3]))",
    "[?i :i/group ?g] (or-join [?i ?g ?a] (and [?g :g/zone ?z] [(odd? ?z)] [?i :i/size ?s] [(.before ?s ?a)] [(> ?z 9)])
                                          (and [?g :g/zone 1] [?i :i/size 3]))",
];

#[rustfmt::skip]
const INPUTS: &[&str] = &[
    "0", "1", "2", "3", "77", "309", "-1", "2N", "2.0", "7.5", "2.5M", "##NaN", "\"n0002\"", "\":k1\"", ":k1", ":c0100",
    "#inst \"1970-01-01T00:00:00.100Z\"", "[77 309]", "[77]", "[3 2.5]", "[3.5 1]", "[3 6.50M]", "[20 nil]", "[nil 1]",
    "[##NaN 1]", "[\"x\" 1]", "#{1}",
];

/// Items in groups. If `indexed`, most attributes are in AVET and the numbers are unique.
fn items(count: usize, indexed: bool) -> Db {
    let (by_value, unique) =
        if indexed { (":db/index true", ":db/unique :db.unique/identity") } else { ("", "") };
    let one = |name: &str, ty: &str, more: &str| {
        format!(
            "{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one {more}}}"
        )
    };
    let mut schema =
        vec![one("g/no", "long", unique), one("g/zone", "long", ""), one("i/no", "long", unique)];
    schema.push(one("i/rank", "long", ""));
    schema.extend([one("i/group", "ref", ""), one("i/size", "long", ""), one("i/kind", "keyword", "")]);
    let types =
        [("at", "long"), ("when", "instant"), ("score", "double"), ("ratio", "float"), ("big", "bigint")];
    for (name, ty) in types.into_iter().chain([("code", "keyword"), ("name", "string"), ("id", "uuid")]) {
        schema.push(one(&format!("i/{name}"), ty, by_value));
    }
    schema.push(one(
        "i/priced",
        "tuple",
        &format!(":db/tupleTypes [:db.type/long :db.type/bigdec] {by_value}"),
    ));
    let db = apply(&Db::empty(Incarnation(7), Options::default()), &format!("[{}]", schema.join(" ")));
    let db = apply(
        &db,
        &format!("[{}]", one("i/place", "tuple", &format!(":db/tupleAttrs [:i/at :i/no] {by_value}"))),
    );
    let group = |g: usize| format!("{{:db/id \"g{g}\" :g/no {g} :g/zone {}}}", g % 4);
    let item = |i: usize| {
        let (at, half) = (i / 4, i as f64 / 2.0);
        let rank = if i.is_multiple_of(5) { String::new() } else { format!(":i/rank {}", i % 11) };
        let score = if i == 5 { "##NaN".to_owned() } else { format!("{half:?}") };
        format!(
            "{{:i/no {i} :i/at {at} :i/group \"g{}\" :i/size {} :i/kind :k{} :i/score {score} :i/ratio {half:?}
              :i/when #inst \"1970-01-01T00:00:{:02}.{:03}Z\" :i/big {i}N :i/code :c{i:04} :i/name \"n{i:04}\"
              :i/id #uuid \"00000000-0000-0000-0000-{i:012}\" :i/priced [{at} {half:?}M] {rank}}}",
            i % GROUPS,
            i % 7,
            i % 3,
            i / 1000,
            i % 1000
        )
    };
    let entities: Vec<String> = (0..GROUPS).map(group).chain((0..count).map(item)).collect();
    apply(&db, &format!("[{}]", entities.join(" ")))
}

fn query(clauses: &str) -> String {
    format!("[:find ?i :in $ ?a ?b :where {clauses}]")
}

/// The number of rows in the result, and the number of datoms that were read for it.
fn rows_and_reads(db: &Db, clauses: &str, inputs: &str) -> (usize, u64) {
    let (query, args) = (query(clauses), arguments(db, inputs));
    let rows = answer(db, &query, inputs).expect("the query runs").len();
    (rows, counted(&prepared(&query, &args), &args).datoms)
}

#[test]
fn rewrites_preserve_results_and_errors() {
    let (unindexed, in_novelty) = (items(320, false).history(), items(320, true));
    let databases = [index(&in_novelty), in_novelty];
    let keysets = KEYSETS.iter().map(|keyset| format!("{KEYS} {keyset}"));
    let others =
        SELECTIVE.iter().map(|(clauses, ..)| clauses).chain(OTHERS).map(|clauses| (*clauses).to_owned());
    let (mut random, mut with_rows, mut failed) = (Random(annals_seeds::first_seed(38)), 0, 0);
    for clauses in keysets.chain(others) {
        let rewritten = prepared(&query(&clauses), &arguments(&databases[0], "0 0"));
        for round in 0..2 * INPUTS.len() {
            // The first rounds try every input as `?a`. The others use only longs, as the rewrites assume.
            let mut pick = |choices: usize| INPUTS[random.below(choices)];
            let (a, b) = match INPUTS.get(round) {
                Some(a) => (*a, pick(INPUTS.len())),
                None => (pick(6), pick(6)),
            };
            let plain = format!("[:find ?i :in $ [?a ...] [?b ...] :where {clauses}]");
            let outcome =
                |rows: Result<Vec<Vec<Datum>>, annals_edn::Error>| rows.map_err(|error| error.code());
            let expected = outcome(answer(&unindexed, &plain, &format!("[{a}] [{b}]")));
            let args = arguments(&databases[round % 2], &format!("{a} {b}"));
            let chosen = rewritten.run(&args, QueryCtx::default());
            assert_eq!(outcome(chosen.and_then(all)), expected, "{clauses} with {a} {b}");
            let random = rewritten.run_any_plan(&args, QueryCtx::default(), round as u64);
            assert_eq!(outcome(random.and_then(all)), expected, "plan {round} of {clauses} with {a} {b}");
            with_rows += usize::from(expected.as_ref().is_ok_and(|rows| !rows.is_empty()));
            failed += usize::from(expected.is_err());
        }
    }
    assert!(with_rows > 600 && failed > 60, "{with_rows} results with rows and {failed} errors");
}

#[test]
fn implied_and_computed_bounds_limit_the_scan() {
    let in_novelty = items(ITEMS, true);
    let keysets = KEYSETS.iter().map(|keyset| (format!("{KEYS} {keyset}"), "3 14", 14));
    let others = SELECTIVE.iter().map(|(clauses, inputs, rows)| ((*clauses).to_owned(), *inputs, *rows));
    let databases = [index(&in_novelty), in_novelty];
    for (clauses, inputs, expected) in keysets.chain(others) {
        for db in &databases {
            let (rows, reads) = rows_and_reads(db, &clauses, inputs);
            assert_eq!(rows, expected, "{clauses}");
            assert!(reads <= ITEMS as u64 / 4, "{reads} datoms read for {clauses}");
        }
    }
}

#[test]
fn the_entity_of_a_unique_value_is_a_constant_of_the_first_scan() {
    let (db, query) = (items(200, true), query("[?g :g/no ?a] [?g :g/zone ?b] [?i :i/group ?g]"));
    let mut args = arguments(&db, "5 1");
    assert_eq!(rows_and_reads(&db, "[?g :g/no ?a] [?g :g/zone ?b] [?i :i/group ?g]", "5 1"), (5, 5));
    let prepared = prepared(&query, &args);
    for _ in 0..2 {
        let explanation = prepared.explain(&args, None).expect("it is explained");
        assert_eq!(explanation.operators[0].text, "scan avet [?i :i/group ?g]");
        assert_eq!(explanation.streams.as_deref(), Some("?i"));
        args[1] = annals_query::Argument::Data(Datum::Nil);
    }
}

#[test]
fn values_from_before_a_constraint_are_not_folded() {
    let schema =
        "[{:db/ident :t/k :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
                   {:db/ident :t/of :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";
    let db = apply(&Db::empty(Incarnation(7), Options::default()), schema);
    let db = apply(&db, "[{:db/id \"x\" :t/k 1} {:db/id \"y\" :t/k 1} {:t/of \"x\"} {:t/of \"y\"}]");
    let (then, found) =
        (db.basis(), answer(&db, "[:find (max ?e) . :where [?e :t/k]]", "").expect("it runs"));
    let second = found[0][0].value().and_then(|value| value.as_ref().as_integer()).expect("an entity");
    let db = apply(&db, &format!("[[:db/add {second} :t/k 2]]"));
    let db = apply(&db, "[[:db/add :t/k :db/unique :db.unique/value]]");
    let referrers = |db: &Db| rows_and_reads(db, "[?e :t/k ?a] [?i :t/of ?e]", "1 0").0;
    assert_eq!([&db, &db.as_of(then), &db.history()].map(referrers), [1, 2, 2]);
}

#[test]
fn the_latest_of_a_group_takes_linear_work_in_every_spelling() {
    let db = items(ITEMS, true);
    let latest = |attribute: &str, shared: &str, test: &str| {
        format!(
            "[?i :i/kind ?k] [?i :i/{attribute} ?t] [?i :i/no ?n]
             (not-join [?k ?t {shared}] [?o :i/kind ?k] [?o :i/{attribute} ?u] {test})"
        )
    };
    let expected = answer(&db, "[:find ?i :where [?i :i/no ?n] [(>= ?n 1997)]]", "").expect("it runs");
    for clauses in [
        latest("when", "", "[(.after ?u ?t)]"),
        latest("when", "", "[(inst-ms ?u) ?x] [(.getTime ?t) ?y] [(> ?x ?y)]"),
        latest("at", "?i", "[(tuple ?u ?o) ?x] [(tuple ?t ?i) ?y] [(> ?x ?y)]"),
        latest("when", "?i", "[(!= ?o ?i)] [(.before ?t ?u)]"),
        latest("when", "?i", "(not [(= ?i ?o)]) [(> ?u ?t)]"),
        latest("at", "?i", "(or-join [?u ?t ?o ?i] [(> ?u ?t)] (and [(= ?u ?t)] [(> ?o ?i)]))"),
        latest(
            "at",
            "?i ?n",
            "[(!= ?o ?i)] [?o :i/no ?m] (or-join [?u ?t ?m ?n] (and [(= ?u ?t)] [(> ?m ?n)]) [(> ?u ?t)])",
        ),
    ] {
        let (query, args) = (query(&clauses), arguments(&db, "0 0"));
        assert_eq!(answer(&db, &query, "0 0").expect("it runs"), expected, "{clauses}");
        let counters = counted(&prepared(&query, &args), &args);
        let work = counters.datoms + counters.produced;
        assert!(work <= 30 * ITEMS as u64, "{work} rows of work for {clauses}");
    }
}

#[test]
fn repeated_patterns_in_a_branch_imply_a_bounded_number_of_comparisons() {
    let pair = "[?e :p/size ?x] [?e :p/size ?y] ";
    let query = format!(
        "[:find ?x . :where {pair} (or (and {}) (and {pair})) :order-by ?x :desc :limit 1]",
        pair.repeat(40)
    );
    let found = crate::support::answer(&crate::support::people(50), &query, "").expect("it runs");
    assert_eq!(found, [[annals_query::Datum::Value(annals_db::Value::Long(39))]]);
}
