//! Recursive rules with counters: their results against a breadth-first search, and their work.

use std::collections::BTreeSet;

use annals_db::{Db, split_mix};
use annals_edn::Code;
use annals_query::Datum;

use crate::support::{all, answer, apply, arguments, by_every_plan, counted, people, prepared, row_budget};

/// Calls and definitions of "?b is ?d steps from ?a, and ?d is at most 4". `EDGE` is the base case.
const FORMS: [(&str, &str); 11] = [
    ("(r ?a ?b ?d)", "[(r ?x ?y ?d) EDGE] [(r ?x ?y ?d) (r ?x ?z ?c) [(< ?c 4)] [?z :p/friend ?y] [(inc ?c) ?d]]"),
    ("(r ?a ?b ?d)", "[(r ?x ?y ?d) EDGE] [(r ?x ?y ?d) [?x :p/friend ?z] (r ?z ?y ?c) [(+ 1 ?c) ?d] [(>= 4 ?d)]]"),
    (
        "(r ?a ?b ?d 4)",
        "[(r ?x ?y ?d ?max) EDGE [(<= ?d ?max)]]
         [(r ?x ?y ?d ?max) (r ?x ?z ?c ?max) [(< ?c ?max)] [?z :p/friend ?y] [?y :p/nick :a] [(inc ?c) ?d]]",
    ),
    (
        "(r ?a ?b ?d)",
        "[(r ?x ?y ?d) EDGE]
         [(r ?x ?y ?d) [?x :p/friend ?z] [(< ?x ?z)] (r ?z ?y ?c) [(< ?c 4)] [(inc ?c) ?d]]
         [(r ?x ?y ?d) [?x :p/friend ?z] [(>= ?x ?z)] (r ?z ?y ?c) [(< ?c 4)] [(inc ?c) ?d]]",
    ),
    (
        "(r ?a ?b ?d _)",
        "[(r ?x ?y ?d ?sum) EDGE [?x :p/size ?sum]]
         [(r ?x ?y ?d ?sum) [?x :p/friend ?z] [?x :p/size ?n] (r ?z ?y ?c ?rest) [(+ ?n ?rest) ?sum]
          [(< ?c 4)] [(inc ?c) ?d]]",
    ),
    (
        "(r ?a ?b ?d 4)",
        "[(r ?x ?y ?d ?n) EDGE [(> ?n 0)]]
         [(r ?x ?y ?d ?n) [(> ?n 1)] [(dec ?n) ?m] [?x :p/friend ?z] (r ?z ?y ?c ?m) [(inc ?c) ?d]]",
    ),
    (
        "(r ?a ?b ?d 4)",
        "[(r ?x ?y ?d ?n) EDGE [(> ?n 0)]]
         [(r ?x ?y ?d ?n) [(> ?n 1)] [(- ?n 1) ?m] (r ?x ?z ?c ?m) [?z :p/friend ?y] [?y :p/nick :a] [(inc ?c) ?d]]",
    ),
    (
        "(r ?a ?b 1 ?d)",
        "[(r ?x ?y ?n ?d) [?x :p/friend ?y] [(identity ?n) ?d]]
         [(r ?x ?y ?n ?d) [(< ?n 4)] [(inc ?n) ?m] [?x :p/friend ?z] (r ?z ?y ?m ?d)]",
    ),
    (
        "(r ?a ?b ?d) [(> ?d 0)]",
        "[(r ?x ?y ?d) [?x :p/size] [(identity ?x) ?y] [(ground 0) ?d]]
         [(r ?x ?y ?d) [?x :p/friend ?z] (r ?z ?y ?c) [(< ?c 4)] [(inc ?c) ?d]]",
    ),
    (
        "(r ?a ?b ?d)",
        "[(r ?x ?y ?d) (or-join [?x ?y ?d] (and EDGE) (and (e ?x ?z) (r ?z ?y ?c) [(< ?c 4)] [(inc ?c) ?d]))]
         [(e ?x ?y) [?x :p/friend ?y]] [(e ?x ?y) [?x :p/boss ?y]]",
    ),
    (
        "(r ?a ?b ?left) [(- 4 ?left) ?d]",
        "[(r ?x ?y ?d) [?x :p/friend ?y] [(ground 3) ?d]]
         [(r ?x ?y ?d) (r ?x ?z ?c) [(> ?c 0)] [?z :p/friend ?y] [(dec ?c) ?d]]",
    ),
];

/// A random graph whose nodes are numbered by `:p/size`, and its adjacency lists.
fn graph(nodes: usize, mut seed: u64) -> (Db, Vec<[usize; 3]>) {
    let lists: Vec<_> =
        (0..nodes).map(|_| [(); 3].map(|()| split_mix::next(&mut seed) as usize % nodes)).collect();
    let node = |(i, [x, y, z]): (usize, &[usize; 3])| {
        format!(r#"{{:db/id "{i}" :p/email "{i}" :p/size {i} :p/nick :a :p/friend ["{x}" "{y}" "{z}"]}}"#)
    };
    (apply(&people(0), &format!("[{}]", String::from_iter(lists.iter().enumerate().map(node)))), lists)
}

/// The start, end and length of each walk of up to four steps.
fn walks(lists: &[[usize; 3]]) -> BTreeSet<[usize; 3]> {
    let mut level: BTreeSet<_> = (0..lists.len()).map(|i| [i, i, 0]).collect();
    let longer = |_| {
        level = level.iter().flat_map(|[x, z, d]| lists[*z].map(|y| [*x, y, d + 1])).collect();
        level.clone()
    };
    (0..4).flat_map(longer).collect()
}

fn rule_set(rules: &str) -> String {
    format!("[{}]", rules.replace("EDGE", "[?x :p/friend ?y] [(ground 1) ?d]"))
}

fn query(call: &str, ends: &str) -> String {
    format!(
        "[:find ?i ?j ?d :in $ % :where {call} {ends} [?a :p/size ?i] [?b :p/size ?j] :order-by ?i ?j ?d]"
    )
}

/// Clauses that bind arguments, and the walks that they select.
type Ends = (&'static str, fn(&[usize; 3]) -> bool);
const ENDS: [Ends; 6] = [
    (r#"[?a :p/email "1"]"#, |walk| walk[0] == 1),
    (r#"[?b :p/email "2"]"#, |walk| walk[1] == 2),
    (r#"[?a :p/email "1"] [?b :p/email "2"]"#, |walk| walk[..2] == [1, 2]),
    ("[(< ?i 3)]", |walk| walk[0] < 3),
    ("[?a :p/size 1] [?b :p/size 2]", |walk| walk[..2] == [1, 2]),
    ("[?a :p/size 1] [(ground 3) ?d]", |walk| walk[0] == 1 && walk[2] == 3),
];

#[test]
fn every_way_of_counting_steps_finds_the_same_walks() {
    for (seed, (call, rules)) in (0..).zip(FORMS) {
        let (db, lists) = graph(7, seed);
        let args = arguments(&db, &rule_set(rules));
        for (ends, is_selected) in ENDS {
            let query = query(call, ends);
            let walks = walks(&lists).into_iter().filter(is_selected);
            let expected: Vec<_> = walks.map(|walk| walk.map(|n| Datum::long(n as i64))).collect();
            assert_eq!(by_every_plan(&query, &prepared(&query, &args), &args), expected, "{query} {rules}");
        }
    }
}

#[test]
fn a_depth_limit_bounds_the_work_from_either_end() {
    let (db, _) = graph(5_000, 1);
    for (call, rules) in FORMS {
        let args = arguments(&db, &rule_set(rules));
        for (ends, _) in ENDS {
            // The result of a function may be an identifier, so it is resolved after the call and cannot be bound.
            if rules.contains("(identity ?x)") && ends == ENDS[1].0 {
                continue;
            }
            let query = query(call, ends);
            let work = counted(&prepared(&query, &args), &args).produced;
            let most = if rules.contains("?sum") || rules.contains("(- ?n 1)") { 30_000 } else { 5_000 };
            assert!(work < most, "{work} rows: {query} {rules}");
        }
    }
}

#[test]
fn tables_are_not_joined_before_the_edge_between_them() {
    let (db, _) = graph(2_000, 1);
    let rules = "[(r ?x ?y ?d) EDGE] [(r ?x ?y ?d) (r ?x ?z ?c) [(< ?c 64)] [?z :p/friend ?y] [(* ?c 2) ?d]]";
    let (args, query) = (arguments(&db, &rule_set(rules)), query("(r ?a ?b ?d)", ENDS[2].0));
    let work = counted(&prepared(&query, &args), &args).produced;
    assert!(work < 60_000, "{work} rows");
}

#[test]
fn counters_that_depend_on_more_than_the_depth_keep_their_meaning() {
    let (db, _) = graph(12, 3);
    let step = "(r ?x ?y ?d) [?x :p/friend ?z] (r ?z ?y ?c) [(inc ?c) ?d] [(< ?c 3)]";
    for more in [
        "[?z :p/size ?n] [(< ?c ?n)]",
        "(not [?z :p/size ?d])",
        "] [(r ?x ?y ?d) [?y :p/friend ?x] [(ground 2) ?d]",
        "] [(r ?x ?y ?d) [?z :p/friend ?x] (r ?z ?y ?c) [(inc ?c) ?d] [(< ?c 2)]",
        "] [(r ?x ?y ?d) [?z :p/friend ?x] (r ?z ?y ?c) [(+ ?c 2) ?d] [(< ?c 3)]",
    ] {
        let rules = rule_set(&format!("[(r ?x ?y ?d) EDGE] [{step} {more}]"));
        let (args, query) = (arguments(&db, &rules), query("(r ?a ?b ?d)", ENDS[0].0));
        assert!(!by_every_plan(&query, &prepared(&query, &args), &args).is_empty());
    }
}

#[test]
fn a_rule_generates_a_series_until_its_condition_or_a_limit_ends_it() {
    let (db, _) = graph(6, 0);
    let rules = "[[(up ?n) [(ground 0) ?n]] [(up ?n) (up ?m) [(< ?m 6)] [(+ ?m 2) ?n]]]";
    let (series, joined) =
        ("[:find ?n :in $ % :where (up ?n)]", "[:find ?n :in $ % :where [_ :p/size ?n] (up ?n)]");
    let expected = [0, 2, 4, 6].map(|n| [Datum::long(n)]);
    assert_eq!(answer(&db, series, rules).unwrap(), expected);
    let args = arguments(&db, rules);
    assert_eq!(by_every_plan(joined, &prepared(joined, &args), &args), expected[..3]);
    let args = arguments(&db, &rules.replace("[(< ?m 6)]", ""));
    let endless = prepared(series, &args).run(&args, row_budget(1_000)).and_then(all);
    assert_eq!(endless.unwrap_err().code(), Code::RowsBudgetExceeded);
}

#[test]
fn a_countdown_ends_at_its_guard() {
    let (db, _) = graph(6, 0);
    let query = r#"[:find ?s :in $ % ?n :where [?u :p/email "5"] (r ?u ?n ?s)]"#;
    for guard in
        ["[?u :p/size ?n]", "[?u :p/size ?k] [(= ?n ?k)]", "[?u :p/nick :b]", "[?u :p/boss ?b] [?b :p/size]"]
    {
        // The base case fails at zero.
        let rules = format!(
            "[[(r ?u ?n ?s) [?u :p/nick :a] [(quot 60 ?n) ?s]]
              [(r ?u ?n ?s) {guard} [(> ?n 0)] [(dec ?n) ?m] (r ?u ?m ?r) [(* ?r 2) ?s]]]"
        );
        for start in [4, 20_260_105] {
            let args = arguments(&db, &format!("{rules} {start}"));
            let rows = prepared(query, &args).run(&args, row_budget(1_000)).and_then(all);
            assert_eq!(rows.unwrap(), [[Datum::long(60 / start)]], "{guard}");
        }
    }
}

#[test]
fn a_large_limit_is_not_counted_to_even_after_a_small_one() {
    let facts = r#"[{:db/id "a" :p/email "1" :p/nick :a :p/boss "a"} {:p/email "2" :p/friend "a"}]"#;
    let db = apply(&people(0), facts);
    let up = "[(r ?x ?y ?d ?max) EDGE [(<= ?d ?max)]]
              [(r ?x ?y ?d ?max) [?x :p/boss ?z] (r ?z ?y ?c ?max) [(< ?c ?max)] [(inc ?c) ?d]]";
    let literal = up.replace("(< ?c ?max)", "(< ?c 1000000000)");
    let both = r#"[?a :p/email "2"] [?b :p/email "1"]"#;
    for (rules, ends, found) in [(up, ENDS[0].0, 0), (&literal, ENDS[0].0, 0), (FORMS[6].1, both, 1)] {
        let query = format!("[:find ?a ?b ?d :in $ % ?max :where {ends} (r ?a ?b ?d ?max)]");
        let runs = [4, i64::MAX].map(|max| arguments(&db, &format!("{} {max}", rule_set(rules))));
        let query = prepared(&query, &runs[0]);
        for args in &runs {
            assert_eq!(query.run(args, row_budget(1_000)).and_then(all).expect(rules).len(), found);
        }
    }
}

#[test]
fn a_small_limit_bounds_the_work_as_an_input() {
    let args = arguments(&graph(2_000, 1).0, &format!("{} 3", rule_set(FORMS[2].1)));
    let query = query("(r ?a ?b ?d ?max)", ENDS[1].0).replace('%', "% ?max");
    assert!(counted(&prepared(&query, &args), &args).produced < 2_000);
}
