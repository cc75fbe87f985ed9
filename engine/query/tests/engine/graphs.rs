//! Cyclic patterns, edge tests and range joins.

use std::collections::{BTreeSet, HashSet};

use annals_db::{Db, Incarnation, Options};
use annals_edn::Code;
use annals_query::{Datum, QueryCtx};

use crate::random::Random;
use crate::support::{all, answer, apply, arguments, counted, index, memory_budget, prepared};

const SCHEMA: &str = "[
 {:db/ident :n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :to :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :at :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :label :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :from :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

const TRIANGLES: &str = "[?a :to ?b] [?b :to ?c] [?c :to ?a]";

type Edges = BTreeSet<(usize, usize)>;

/// A database with the nodes `0..count`, each of which has the facts that `facts` returns.
fn nodes(count: usize, facts: impl Fn(usize) -> String) -> Db {
    let maps: Vec<String> = (0..count).map(|n| format!("{{:n {n} {}}}", facts(n))).collect();
    apply(&apply(&Db::empty(Incarnation(7), Options::default()), SCHEMA), &format!("[{}]", maps.join(" ")))
}

fn change(db: &Db, op: &str, edges: &Edges) -> Db {
    let forms: Vec<String> = edges.iter().map(|(x, y)| format!("[:db/{op} [:n {x}] :to [:n {y}]]")).collect();
    apply(db, &format!("[{}]", forms.join(" ")))
}

/// Node 0 has edges to and from all others. The other edges are random, and favor low numbers.
fn skewed(count: usize, random: &mut Random) -> Edges {
    let mut edges: Edges = (1..count).flat_map(|n| [(0, n), (n, 0)]).collect();
    for _ in 0..count * 3 {
        let (any, bound) = (random.below(count), 1 + random.below(count));
        let low = random.below(1 + bound / 8);
        edges.insert(if random.chance(50) { (any, low) } else { (low, any) });
    }
    edges
}

fn triangles(edges: &Edges) -> Vec<[usize; 3]> {
    let from = |x: usize| edges.range((x, 0)..(x + 1, 0)).map(|(_, y)| *y);
    let paths = edges.iter().flat_map(|&(a, b)| from(b).map(move |c| [a, b, c]));
    let closing: HashSet<&(usize, usize)> = edges.iter().collect();
    paths.filter(|[a, _, c]| closing.contains(&(*c, *a))).collect()
}

fn count(rows: usize) -> Vec<Vec<Datum>> {
    vec![vec![Datum::long(rows as i64)]]
}

#[test]
fn cycles_are_counted_in_every_view_without_enumerating_paths() {
    let mut random = Random(annals_seeds::first_seed(1));
    let before = skewed(600, &mut random);
    let removed: Edges = before.iter().copied().filter(|_| random.chance(10)).collect();
    let first = change(&nodes(600, |_| String::new()), "add", &before);
    let (db, after) = (change(&index(&first), "retract", &removed), &before - &removed);
    for (db, edges) in
        [(db.as_of(first.basis()), &before), (index(&db), &after), (db, &after), (first, &before)]
    {
        let all = triangles(edges);
        let mutual = edges.iter().filter(|(x, y)| edges.contains(&(*y, *x))).count();
        let ascending = all.iter().filter(|[a, b, c]| a < b && b <= c).count();
        let sides = all.iter().map(|[a, b, _]| (a, b)).collect::<BTreeSet<_>>().len();
        for (query, expected) in [
            (format!("[:find (count ?c) :with ?a ?b :where {TRIANGLES}]"), all.len()),
            (
                format!("[:find (count ?c) :with ?a ?b :where {TRIANGLES} [(< ?a ?b)] [(<= ?b ?c)]]"),
                ascending,
            ),
            (format!("[:find (count ?a) :with ?b :where {TRIANGLES}]"), sides),
            ("[:find (count ?a) :with ?b :where [?a :to ?b] [?b :to ?a]]".to_owned(), mutual),
        ] {
            let args = arguments(&db, "");
            assert_eq!(answer(&db, &query, "").expect("it runs"), count(expected), "{query}");
            let work = counted(&prepared(&query, &args), &args);
            // Node 0 alone is in the middle of 360,000 paths.
            assert!(work.datoms + work.produced < 100_000, "{query}: {work:?}");
        }
    }
}

#[test]
fn the_list_of_a_hub_is_not_read_for_a_few_rows() {
    let mut edges: Edges = (1..5000).flat_map(|n| [(0, n), (n, 0)]).collect();
    edges.extend([(1, 2), (1, 3), (2, 1), (3, 4)]);
    let db = change(&nodes(5000, |_| String::new()), "add", &edges);
    let args = arguments(&db, "1 0");
    for (clauses, expected) in [("[?a :to ?c] [?b :to ?c]", 2), ("[?a :to ?c] [?c :to ?a] [?b :n]", 2)] {
        let query = format!("[:find (count ?c) :in $ ?x ?y :where [?a :n ?x] [?b :n ?y] {clauses}]");
        assert_eq!(answer(&db, &query, "1 0").expect("it runs"), count(expected), "{query}");
        let read = counted(&prepared(&query, &args), &args).datoms;
        assert!(read < 50, "{query} read {read} rows");
    }
}

#[test]
fn cycles_are_found_if_the_edges_do_not_fit_in_memory() {
    let edges: Edges =
        (0..6000).flat_map(|n| [1, 2, 7, 50, 5997].map(|step| (n, (n + step) % 6000))).collect();
    let args = arguments(&change(&nodes(6000, |_| String::new()), "add", &edges), "");
    let query = format!("[:find ?a ?b ?c :where {TRIANGLES}]");
    let rows = prepared(&query, &args).run(&args, memory_budget(1 << 20));
    assert_eq!(all(rows.expect("it starts")).expect("it runs").len(), triangles(&edges).len());
}

#[test]
fn ranges_from_rows_read_little_more_than_they_match() {
    let (at, from) = (|n: usize| n * 7919 % 5000, |n: usize| n * 104_729 % 5100);
    let facts = |n| format!(":at {} :label \"{:04}\" :from {}", at(n), at(n), from(n));
    let db = nodes(5000, facts);
    let ranges = [
        "[(+ ?x 3) ?y] [?p :at ?v] [(>= ?v ?x)] [(< ?v ?y)]",
        "[(- ?x 0.5) ?w] [(+ ?x 2.5) ?y] [?p :at ?v] [(> ?v ?w)] [(<= ?v ?y)]",
        "[(+ ?x 3) ?z] [(format \"%04d\" ?x) ?w] [(format \"%04d\" ?z) ?y] [?p :label ?v] [(<= ?w ?v)] [(> ?y ?v)]",
    ];
    for (db, range) in [index(&db), db].iter().flat_map(|db| ranges.map(|range| (db, range))) {
        for rows in [3, 5000] {
            let query = format!(
                "[:find (count ?p) :with ?s :where [?s :n ?n] [(< ?n {rows})] [?s :from ?x] {range}]"
            );
            let expected = (0..rows).map(|n| (from(n)..from(n) + 3).filter(|at| *at < 5000).count()).sum();
            assert_eq!(answer(db, &query, "").expect("it runs"), count(expected), "{query}");
            let args = arguments(db, "");
            let work = counted(&prepared(&query, &args), &args);
            assert!(work.datoms + work.produced < 40 * rows as u64, "{query}: {work:?}");
        }
    }
}

#[test]
fn a_failed_key_or_bound_fails_the_query_by_every_plan() {
    let db = nodes(30, |n| format!(":at {n} :from {}", n % 5));
    let db = change(&db, "add", &skewed(30, &mut Random(2)));
    let args = arguments(&db, "");
    for (clauses, fails) in [
        ("[?p :at ?v] [(< ?v ?x)]", true),
        ("[?p :at ?v] [(< ?v ?x)] [(> ?v 100)]", false),
        ("[?a :to ?p] [?x :to ?p]", true),
        ("[?a :to ?p] [?p :to ?x]", true),
    ] {
        let query = format!("[:find ?a ?p :where [?a :from ?s] [(quot ?a ?s) ?x] {clauses}]");
        let prepared = prepared(&query, &args);
        for seed in 0..25 {
            let rows = all(prepared.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts"));
            let code = rows.err().map(|error| error.code());
            assert_eq!(code, fails.then_some(Code::DivisionByZero), "seed {seed} of {query}");
        }
    }
}

#[test]
fn a_range_join_stays_within_the_memory_limit_when_its_fan_out_jumps() {
    let db = nodes(4096, |n| format!(":at {n} :from {}", if n < 2048 { 5000 } else { -1 }));
    let args = arguments(&db, "");
    let query = "[:find (count ?b) . :with ?a :where [?a :from ?low] [?b :at ?v] [(>= ?v ?low)]]";
    let ctx = memory_budget(1 << 26);
    let found = all(prepared(query, &args).run(&args, ctx).expect("it starts")).expect("it runs");
    assert_eq!(found, [[Datum::Value(annals_db::Value::Long(2048 * 4096))]]);
}
