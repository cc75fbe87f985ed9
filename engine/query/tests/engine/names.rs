//! Entities, attributes and numbers that a query finds or computes in a different representation than the pattern
//! position requires.

use annals_db::{Db, Incarnation, Options};

use crate::support::{apply, arguments, by_every_plan, prepared};

const SCHEMA: &str = "[
 {:db/ident :plant/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :plant/soil :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :plant/shows :db/valueType :db.type/keyword :db/cardinality :db.cardinality/many}
 {:db/ident :plant/near :db/valueType :db.type/tuple :db/tupleTypes [:db.type/keyword :db.type/string]
  :db/cardinality :db.cardinality/one}
 {:db/ident :bed/soil :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :soil/ph :db/valueType :db.type/double :db/cardinality :db.cardinality/one}
 {:db/ident :soil/under :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :seed/count :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :seed/stock :db/valueType :db.type/bigint :db/cardinality :db.cardinality/one}]";

const SOILS: &str = "[{:db/ident :soil/peat :soil/ph 4.5 :soil/under :soil/chalk}
                      {:db/ident :soil/chalk :soil/ph 8.0 :soil/under :soil/clay} {:db/ident :soil/clay}]";

const PLANTS: &str = "[
 {:plant/name \"heather\" :plant/soil :soil/peat :plant/shows [:plant/soil :plant/name]}
 {:plant/name \"thyme\" :plant/soil :soil/chalk :plant/near [:plant/name \"heather\"] :seed/count 5}
 {:plant/name \"odd\" :plant/soil :soil/none :plant/near [:plant/name \"nobody\"] :seed/stock 5N}
 {:bed/soil :soil/chalk}]";

/// `:find`, the clauses in an order, `:in` with its arguments, and the rows.
type Asked = (&'static str, &'static [&'static str], (&'static str, &'static str), &'static str);

const QUERIES: &[Asked] = &[
    (
        "?s ?ph",
        &["[?p :plant/soil ?s]", "[?s :soil/ph ?ph]"],
        ("$", ""),
        "[:soil/chalk 8.0] [:soil/peat 4.5]",
    ),
    ("?n", &["[?p :plant/soil ?s]", "[?p :plant/name ?n]", "[_ :bed/soil ?s]"], ("$", ""), "[\"thyme\"]"),
    (
        "?n ?ph",
        &["[?p :plant/near ?n]", "[?n :plant/soil ?s]", "[?s :soil/ph ?ph]"],
        ("$", ""),
        "[[:plant/name \"heather\"] 4.5]",
    ),
    (
        "?a ?v",
        &["[?p :plant/shows ?a]", "[?p ?a ?v]"],
        ("$", ""),
        "[:plant/name \"heather\"] [:plant/soil :soil/peat]",
    ),
    (
        "?n ?s",
        &["[(vector :plant/name ?n) ?p]", "[?p :plant/soil ?s]"],
        ("$ [?n ...]", "[\"thyme\" \"nobody\"]"),
        "[\"thyme\" :soil/chalk]",
    ),
    (
        "?given",
        &["[(identity ?given) ?p]", "(or [?p :seed/count] [?p :plant/soil :soil/peat])"],
        ("$ [?given ...]", "[[:plant/name \"thyme\"] [:plant/name \"odd\"] [:plant/name \"nobody\"]]"),
        "[[:plant/name \"thyme\"]]",
    ),
    (
        "?v",
        &["[(keyword \"soil\" ?n) ?a]", "[?a ?b ?v]", "[?b :db/ident :soil/ph]"],
        ("$ ?n", "\"peat\""),
        "[4.5]",
    ),
    (
        "?n",
        &["[?p :plant/name ?n]", "[?p :plant/soil ?s]", "(not [?s :soil/ph 4.5])"],
        ("$", ""),
        "[\"odd\"] [\"thyme\"]",
    ),
    (
        "?n ?x",
        &["[?p :plant/name ?n]", "[?p :plant/soil ?s]", "(or [?s :soil/ph ?x] [?s :soil/under ?x])"],
        ("$", ""),
        "[\"heather\" 4.5] [\"heather\" :soil/chalk] [\"thyme\" 8.0] [\"thyme\" :soil/clay]",
    ),
    (
        "?n ?x",
        &["[?p :plant/soil ?s]", "[?p :plant/name ?n]", "(below ?s ?x)"],
        ("$ %", "[[(below ?a ?b) [?a :soil/under ?b]] [(below ?a ?b) [?a :soil/under ?c] (below ?c ?b)]]"),
        "[\"heather\" :soil/chalk] [\"heather\" :soil/clay] [\"thyme\" :soil/clay]",
    ),
    (
        "?ph",
        &["(below :soil/peat ?x)", "[?x :soil/ph ?ph]"],
        ("$ %", "[[(below ?a ?b) [?a :soil/under ?b]] [(below ?a ?b) [?a :soil/under ?c] (below ?c ?b)]]"),
        "[8.0]",
    ),
    (
        "?e ?x",
        &["(same ?e ?x)", "[?e :plant/soil]"],
        ("$ % ?e", "[[(same ?a ?b) [?a :plant/name] [(identity ?a) ?b]]] [:plant/name \"odd\"]"),
        "[[:plant/name \"odd\"] [:plant/name \"odd\"]]",
    ),
    (
        "?n",
        &["(grows ?n ?s)", "[?s :soil/ph]"],
        ("$ % [?s ...]", "[[(grows ?n ?s) [?p :plant/soil ?s] [?p :plant/name ?n]]] [:soil/peat]"),
        "[\"heather\"]",
    ),
    (
        "?n ?m",
        &["[?a :plant/name ?n]", "[?a :seed/count ?c]", "[?b :seed/stock ?c]", "[?b :plant/name ?m]"],
        ("$", ""),
        "[\"thyme\" \"odd\"]",
    ),
    (
        "?m",
        &["[?b :seed/stock ?c]", "[(+ ?c 0) ?d]", "[?a :seed/count ?d]", "[?a :plant/name ?m]"],
        ("$", ""),
        "[\"thyme\"]",
    ),
    // Names that are computed in a not, an or and a rule from what is around them.
    (
        "?n",
        &["[_ :plant/name ?n]", "(not-join [?n] [(vector :plant/name ?n) ?q] [?q :plant/soil :soil/peat])"],
        ("$", ""),
        "[\"odd\"] [\"thyme\"]",
    ),
    (
        "?n",
        &[
            "[_ :plant/name ?n]",
            "(or-join [?n] (and [(vector :plant/name ?n) ?q] [?q :plant/soil :soil/peat]) [?n :seed/count])",
        ],
        ("$", ""),
        "[\"heather\"]",
    ),
    (
        "?n",
        &["[_ :plant/name ?n]", "(peaty ?n)"],
        (
            "$ %",
            "[[(peaty ?n) [(vector :plant/name ?n) ?q] [?q :plant/soil :soil/peat]]
              [(peaty ?n) [(vector :plant/name ?n) ?q] [?q :plant/near ?m] [?m :plant/name ?o] (peaty ?o)]]",
        ),
        "[\"heather\"] [\"thyme\"]",
    ),
    // Ids around a not that finds names for them.
    ("?ph", &["[?s :soil/ph ?ph]", "(not [_ :plant/soil ?s])"], ("$", ""), ""),
    (
        "?ph",
        &["[?s :soil/ph ?ph]", "(not-join [?s] [?p :plant/soil ?s] [?p :seed/count])"],
        ("$", ""),
        "[4.5]",
    ),
    (
        "?ph",
        &["[?s :soil/ph ?ph]", "(not [_ :plant/soil ?s] [?s :soil/under :soil/chalk])"],
        ("$", ""),
        "[8.0]",
    ),
    ("?ph", &["[?s :soil/ph ?ph]", "(not (not [_ :plant/soil ?s]))"], ("$", ""), "[4.5] [8.0]"),
    (
        "?n ?ph",
        &["[?p :plant/name ?n]", "[?s :soil/ph ?ph]", "(not [?p :plant/soil ?s])"],
        ("$", ""),
        "[\"heather\" 8.0] [\"odd\" 4.5] [\"odd\" 8.0] [\"thyme\" 4.5]",
    ),
    ("?ph", &["[?s :soil/ph ?ph]", "(not [$rel ?s])"], ("$ $rel", "[[:soil/peat]]"), "[8.0]"),
    ("?ph", &["[?s :soil/ph ?ph]", "(not [(ground :soil/peat) ?s])"], ("$", ""), "[8.0]"),
    ("?c", &["[_ :seed/count ?c]", "(not [$rel ?c])"], ("$ $rel", "[[5N]]"), ""),
    ("?c", &["[_ :seed/count ?c]", "(not [$rel ?c])"], ("$ $rel", "[[6N] [7]]"), "[5]"),
    ("?c", &["[_ :seed/stock ?c]", "(not [$rel ?c])"], ("$ $rel", "[[5]]"), ""),
    // Bigints from anywhere meet longs.
    ("?x", &["[(ground 5N) ?x]", "[_ :seed/count ?x]"], ("$", ""), "[5N]"),
    ("?x", &["[(ground [4 5N]) [?x ...]]", "[_ :seed/count ?x]"], ("$", ""), "[5N]"),
    ("?x", &["[$rel ?x]", "[_ :seed/count ?x]"], ("$ $rel", "[[5N]]"), "[5N]"),
    ("?x", &["[(+ ?n 1) ?x]", "[_ :seed/count ?x]"], ("$ ?n", "4N"), "[5N]"),
    ("?x", &["[(- ?n 1) ?y]", "[(+ ?y 1) ?x]", "[_ :seed/count ?x]"], ("$ [?n ...]", "[5N]"), "[5N]"),
    (
        "?n ?x",
        &["[?p :plant/name ?n]", "[(get-else $ ?p :seed/stock 0N) ?x]", "[_ :seed/count ?x]"],
        ("$", ""),
        "[\"odd\" 5N]",
    ),
    // What can be computed from nothing but what it would find is an id.
    (
        "?n",
        &["[?p :plant/name ?n]", "[(identity ?p) ?q]", "[(identity ?q) ?p]", "[?q :seed/count]"],
        ("$", ""),
        "[\"thyme\"]",
    ),
];

fn garden() -> Db {
    [SCHEMA, SOILS, PLANTS]
        .iter()
        .fold(Db::empty(Incarnation(7), Options::default()), |db, text| apply(&db, text))
}

#[test]
fn a_name_finds_what_it_names_in_every_order_of_the_clauses() {
    let db = garden();
    for (find, clauses, (inputs, args), expected) in QUERIES {
        for first in 0..clauses.len() {
            let mut ordered = clauses.to_vec();
            ordered.rotate_left(first);
            for clauses in [ordered.clone(), ordered.into_iter().rev().collect()] {
                let query = format!("[:find {find} :in {inputs} :where {}]", clauses.join(" "));
                let args = arguments(&db, args);
                let rows = by_every_plan(&query, &prepared(&query, &args), &args);
                let shown = |row: &Vec<annals_query::Datum>| {
                    let cells: Vec<String> = row.iter().map(|cell| cell.to_edn().to_string()).collect();
                    format!("[{}]", cells.join(" "))
                };
                let rows: Vec<String> = rows.iter().map(shown).collect();
                assert_eq!(rows.join(" "), *expected, "{query}");
            }
        }
    }
}

#[test]
fn a_long_and_a_bigint_join_and_show_the_one_written_first() {
    let db = garden();
    for (query, shown) in [
        ("[:find ?x . :where [_ :seed/count ?x] [_ :seed/stock ?x]]", "5"),
        ("[:find ?x . :where [_ :seed/stock ?x] [_ :seed/count ?x]]", "5N"),
    ] {
        let args = arguments(&db, "");
        let rows = by_every_plan(query, &prepared(query, &args), &args);
        assert_eq!(rows[0][0].to_edn().to_string(), shown, "{query}");
    }
}

/// As many levels as a query may have, and rules that call each other: what a level gives is found once.
#[test]
fn names_are_found_once_on_each_level() {
    let db = garden();
    let nested = format!("[:find ?x . :where {}[(bigint 5) ?x]{}]", "(or ".repeat(100), ")".repeat(100));
    let nots = "(not [?p :seed/stock ?x])".repeat(200);
    let nots = format!("[:find ?x . :where [?p :seed/count ?x] {nots}]");
    let rule =
        |i: usize| format!("[(r{i} ?x) (r{} ?x)] [(r{i} ?x) [(bigint {i}) ?x] [?x :seed/count]]", i + 1);
    let rules: String = (0..100).map(rule).collect();
    let rules = format!("[{rules} [(r100 ?x) [(bigint 5) ?x]]]");
    let chained = "[:find ?x . :in $ % :where (r0 ?x)]".to_owned();
    for (query, args, shown) in [(nested, "", "5N"), (nots, "", "5"), (chained, rules.as_str(), "5N")] {
        let args = arguments(&db, args);
        let rows =
            crate::support::all(prepared(&query, &args).run(&args, Default::default()).expect("it starts"));
        assert_eq!(rows.expect("it runs")[0][0].to_edn().to_string(), shown);
    }
}
