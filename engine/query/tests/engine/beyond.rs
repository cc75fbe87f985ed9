//! Latest, least or first per group: a `not` that looks for a greater or lesser value costs no more than its body.

use annals_db::Db;

use crate::random::Random;
use crate::support::{answer, apply, arguments, by_every_plan, counted, people, prepared};

/// Queries, and the same in words that no shortcut is taken for.
const PAIRS: &[(&str, &str)] = &[
    (
        "[:find ?s ?e :where [?e :p/size ?s] [?e :p/age ?a]
          (not-join [?s ?a] [?f :p/size ?s] [?f :p/age ?b] [(< ?a ?b)])]",
        "[:find ?s ?e :where [?e :p/size ?s] [?e :p/age ?a]
          [(q [:find (max ?b) . :in $ ?s :where [?f :p/size ?s] [?f :p/age ?b]] $ ?s) ?a]]",
    ),
    (
        "[:find ?e :where [?e :p/age ?a] (not-join [?a] [_ :p/age ?b] [(< ?b ?a)])]",
        "[:find ?e :where [(q [:find (min ?b) . :where [_ :p/age ?b]] $) ?a] [?e :p/age ?a]]",
    ),
    (
        "[:find ?e :where [?e :p/name ?n] (not-join [?e ?n] [?f :p/name ?n] [(>= ?e ?f)] [(!= ?f ?e)])]",
        "[:find ?e :where [(q [:find ?n (min ?e) :where [?e :p/name ?n]] $) [[_ ?e]]]]",
    ),
    (
        "[:find ?e :where [?e :p/name ?n] (not-join [?e ?n] [?f :p/name ?n] [(> ?e ?f)])]",
        "[:find ?e :where [(q [:find ?n (min ?e) :where [?e :p/name ?n]] $) [[_ ?e]]]]",
    ),
    (
        "[:find ?e :where [?e :p/size] (not-join [?e]
          [?e :p/size ?s] [?e :p/age ?a] [?f :p/size ?s] [?f :p/age ?b] [(< ?a ?b)])]",
        "[:find ?e :where [?e :p/size] (not-join [?e]
          [?e :p/size ?s] [?e :p/age ?a] [?f :p/size ?s] [?f :p/age ?b] [(identity ?b) ?c] [(< ?a ?c)])]",
    ),
    (
        "[:find ?e ?s :where [?e :p/size ?s] (not-join [?e ?s]
          [?e :p/age ?a] [?e :p/name ?n] [?f :p/size ?s] [?f :p/name ?n] [?f :p/age ?b] [(>= ?a ?b)])]",
        "[:find ?e ?s :where [?e :p/size ?s] (not-join [?e ?s]
          [?e :p/age ?a] [?e :p/name ?n] [?f :p/size ?s] [?f :p/name ?n] [?f :p/age ?b] [(identity ?b) ?c]
          [(>= ?a ?c)])]",
    ),
    (
        "[:find ?e ?a :where [?e :p/size ?s] [?e :p/age ?a] [?f :p/size ?s] [?f :p/age ?b] [(< ?a ?b)]]",
        "[:find ?e ?a :where [?e :p/size ?s] [?e :p/age ?a] [?f :p/size ?s] [?f :p/age ?b] [(identity ?b) ?c]
          [(< ?a ?c)]]",
    ),
    (
        // What compares with another value than the test's stays a join.
        "[:find ?e :where [?e :p/size ?s] [?e :p/age ?a] [?f :p/size ?r] [(!= ?s ?r)] [?f :p/age ?b] [(< ?a ?b)]]",
        "[:find ?e :where [?e :p/size ?s] [?e :p/age ?a] [?f :p/size ?r] [(!= ?s ?r)] [?f :p/age ?b]
          [(identity ?b) ?c] [(< ?a ?c)]]",
    ),
    (
        "[:find ?n :where [?e :p/name ?n] [?e :p/age ?a] [?f :p/name ?m] [?f :p/age ?b] [(> ?b ?a)] [(!= ?m \"Bob\")]]",
        "[:find ?n :where [?e :p/name ?n] [?e :p/age ?a] [?f :p/name ?m] [?f :p/age ?b] [(identity ?b) ?c] [(> ?c ?a)]
          [(!= ?m \"Bob\")]]",
    ),
    (
        "[:find ?e :where [?e :p/size ?s] [?e :p/age ?a] (not-join [?s ?a]
          [?f :p/size ?r] [(!= ?s ?r)] [?f :p/age ?b] [(< ?a ?b)])]",
        "[:find ?e :where [?e :p/size ?s] [?e :p/age ?a] (not-join [?s ?a]
          [?f :p/size ?r] [(!= ?s ?r)] [?f :p/age ?b] [(identity ?b) ?c] [(< ?a ?c)])]",
    ),
    (
        "[:find (count ?e) :where [?e :p/age ?a] (or-join [?e ?a]
          (and [?e :p/size ?s] [?f :p/size ?s] [?f :p/age ?b] [(< ?a ?b)]) [?e :p/name \"Zoe\"])]",
        "[:find (count ?e) :where [?e :p/age ?a] (or-join [?e ?a]
          (and [?e :p/size ?s] [?f :p/size ?s] [?f :p/age ?b] [(identity ?b) ?c] [(< ?a ?c)]) [?e :p/name \"Zoe\"])]",
    ),
];

/// What a query finds, and how many rows it read and made for that.
fn run(db: &Db, query: &str) -> (Vec<String>, u64) {
    let args = arguments(db, "");
    let prepared = prepared(query, &args);
    let mut found: Vec<String> =
        by_every_plan(query, &prepared, &args).iter().map(|row| format!("{row:?}")).collect();
    found.sort();
    let counters = counted(&prepared, &args);
    (found, counters.datoms + counters.produced)
}

#[test]
fn what_has_nothing_beyond_it_is_found() {
    let db = apply(&people(200), "[{:p/email \"nobody\" :p/name \"Zoe\"} {:p/email \"x\" :p/age 4}]");
    for (query, other) in PAIRS {
        assert_eq!(run(&db, query).0, run(&db, other).0, "{query}");
    }
}

#[test]
fn the_greatest_of_a_group_does_not_cost_its_square() {
    let db = people(3000);
    for (query, _) in PAIRS.iter().filter(|(query, _)| !query.contains("!=")) {
        let work = run(&db, query).1;
        assert!(work <= 16 * 3000, "{work} rows of work: {query}");
    }
}

#[test]
fn numbers_that_are_none_are_beyond_nothing() {
    let schema = "[{:db/ident :t/x :db/valueType :db.type/double :db/cardinality :db.cardinality/one}]";
    let db = apply(&apply(&people(1), schema), "[{:t/x 1.0} {:t/x 2.0} {:t/x ##NaN}]");
    let (found, _) = run(&db, "[:find ?x :where [_ :t/x ?x] (not-join [?x] [_ :t/x ?y] [(< ?x ?y)])]");
    assert_eq!(found.len(), 2, "{found:?}");
}

#[test]
fn a_known_entity_is_where_a_comparison_begins() {
    let db = people(3000);
    for comparison in ["(< ?t ?u)", "(> ?u ?t)"] {
        let query = format!(
            "[:find ?m :where [?x :p/email \"7@x\"] [?x :p/size ?s] [?x :p/age ?t]
              [?o :p/size ?s] [?o :p/age ?u] [?o :p/email ?m] [{comparison}]]"
        );
        let (found, work) = run(&db, &query);
        assert!(!found.is_empty() && work <= 1000, "{work} rows of work for {} rows", found.len());
        let query = format!(
            "[:find ?x :where [?x :p/friend] (not-join [?x] [?x :p/friend ?p] [?p :p/size ?s] [?p :p/age ?t]
              [?q :p/size ?s] [?q :p/age ?u] [{comparison}])]"
        );
        let work = run(&db, &query).1;
        assert!(work <= 20 * 6000, "{work} rows of work");
    }
}

/// Spellings of a test for another entity of the same name, where `TEST` compares its `?b` with `?a`.
const OTHER_ENTITY: [&str; 5] = [
    "[?e :p/name ?n] [?e KEY ?a] (not-join [?e ?n ?a] [?f :p/name ?n] [?f KEY ?b] [(not= ?f ?e)] TEST)",
    "[?e :p/name] (not-join [?e] [?e :p/name ?n] [?e KEY ?a] [?f :p/name ?n] [?f KEY ?b] (not [(= ?e ?f)]) TEST)",
    "[?e KEY ?a] (not-join [?e ?a] [?e :p/name ?n] [?f :p/name ?n] [?f KEY ?b] [(!= ?e ?f)] TEST)",
    "[?e :p/name ?n] [?e KEY ?a] [?e :p/size ?s]
     (not-join [?s ?n ?a] [?f :p/name ?n] [?f KEY ?b] [?f :p/size ?r] [(not= ?r ?s)] TEST)",
    "[?e :p/name ?n] [?e KEY ?a] [?f :p/name ?n] [?f KEY ?b] [(not= ?f ?e)] TEST",
];

fn with_other_entity(clauses: &str, key: &str, test: &str) -> String {
    format!("[:find ?e :where {}]", clauses.replace("KEY", key).replace("TEST", test))
}

#[test]
fn an_extremum_among_other_entities_agrees_with_comparing_all_pairs() {
    let schema = "[{:db/ident :t/x :db/valueType :db.type/double :db/cardinality :db.cardinality/many}]";
    let random = &mut Random(annals_seeds::first_seed(54));
    let person = |_| {
        let [name, age, size] = [25, 4, 2].map(|values| random.below(values));
        let [x, y] = [(); 2].map(|()| random.pick(&["-0.0", "0.0", "1.0", "2.0", "3.0", "##NaN"]));
        format!("{{:p/name \"{name}\" :p/age {age} :p/size {size} :t/x [{x} {y}]}}")
    };
    let db = apply(&apply(&people(1), schema), &format!("[{}]", (0..80).map(person).collect::<String>()));
    for (clauses, key) in OTHER_ENTITY.iter().flat_map(|clauses| [(clauses, ":p/age"), (clauses, ":t/x")]) {
        for operator in ["<", "<=", ">", ">="] {
            let rows =
                |test: String| answer(&db, &with_other_entity(clauses, key, &test), "").expect("it runs");
            let expected = rows(format!("[(identity ?b) ?c] [({operator} ?c ?a)]"));
            assert_eq!(
                rows(format!("[({operator} ?b ?a)]")),
                expected,
                "{clauses} with {key} and {operator}"
            );
        }
    }
}

#[test]
fn an_extremum_among_other_entities_takes_linear_work() {
    let args = arguments(&people(500), "");
    for clauses in OTHER_ENTITY {
        let query = with_other_entity(clauses, ":p/age", "[(<= ?b ?a)]");
        let produced = counted(&prepared(&query, &args), &args).produced;
        assert!(produced <= 10 * 500, "{produced} rows for {query}");
    }
}
