//! A clause whose variables are unused is an existence test: a row is returned once, however many matches it has.

use annals_db::Db;
use annals_edn::Code;
use annals_query::{Operator, QueryCtx, Rows};
use annals_seeds::seeds;

use crate::support::{all, answer, apply, arguments, by_every_plan, counted, people, prepared};

const RULES: &str = "[[(above ?x ?y) [?x :p/boss ?y]] [(above ?x ?y) [?x :p/boss ?z] (above ?z ?y)]
  [(odd ?x ?y) [?x :p/friend ?y]] [(odd ?x ?y) [?x :p/boss ?z] (even ?z ?y)]
  [(even ?x ?y) [?x :p/boss ?z] (odd ?z ?y)]]";

/// Queries for entities that have something, with the arguments after the database.
const TESTS: &[(&str, &str)] = &[
    ("[:find ?e :where [?e :p/size 3] [?e :p/nick ?k]]", ""),
    ("[:find ?e :where [?e :p/size 3] [?e :p/friend ?f] [?e :p/nick _]]", ""),
    ("[:find ?e :where [?e :p/size 3] [?x :p/friend ?e]]", ""),
    ("[:find ?e :where [?e :p/size 3] [?x :p/boss ?e] [?e :p/friend ?f ?tx]]", ""),
    ("[:find (count ?e) . :where [?e :p/size 3] [?e :p/friend ?f]]", ""),
    ("[:find ?e :in $ [?w ...] :where [?e :p/size 3]]", "[1 2 3]"),
    ("[:find ?e :where [?e :p/size 3] (not [?e :p/nick :c] [?e :p/friend _])]", ""),
    ("[:find ?e :where [?e :p/size 3] (or-join [?e] [?e :p/friend ?f] [?f :p/boss ?e])]", ""),
    ("[:find ?e :in $ % :where [?e :p/size 3] (above ?e ?b)]", RULES),
    ("[:find ?e :in $ % :where [?e :p/size 3] (odd ?e ?b)]", RULES),
    ("[:find ?e :where [?e :p/size 3] [?_x :p/nick ?k]]", ""),
];

/// Runs to the end; what each step of the query itself does, and how many rows it took and made.
fn steps(mut rows: Rows<'_>) -> Vec<(String, u64, u64)> {
    while rows.next().expect("it runs").is_some() {}
    let actual = |step: Operator| step.actual.map(|actual| (step.text, actual.rows_in, actual.rows_out));
    rows.explanation().operators.into_iter().filter_map(actual).collect()
}

#[test]
fn a_test_makes_no_row_twice_whatever_the_plan() {
    let db = people(200);
    for (query, args) in TESTS {
        let args = arguments(&db, args);
        let prepared = prepared(query, &args);
        assert!(!by_every_plan(query, &prepared, &args).is_empty(), "{query}");
        let steps = steps(prepared.run(&args, QueryCtx::default()).expect("it starts"));
        let many = steps.into_iter().find(|(_, taken, made)| *taken > 0 && made > taken);
        assert_eq!(many, None, "rows that a step took and made: {query}");
    }
}

#[test]
fn what_somebody_asks_for_is_counted() {
    let db = people(30);
    let count = |query: &str| {
        let args = arguments(&db, "");
        all(prepared(query, &args).run(&args, QueryCtx::default()).expect("it starts")).expect("it runs")
    };
    let entities = count("[:find (count ?e) . :where [?e :p/name _] [?e :p/friend ?f]]");
    let pairs = count("[:find (count ?e) . :with ?f :where [?e :p/name _] [?e :p/friend ?f]]");
    assert_eq!(format!("{entities:?}"), format!("{:?}", count("[:find (count ?e) . :where [?e :p/name _]]")));
    assert_ne!(entities, pairs);
}

#[test]
fn what_is_missing_is_what_is_not_there() {
    let db = apply(&people(300), "[{:p/email \"nobody\" :p/size 3}]");
    let answer = |db: &Db, query: &str| answer(db, query, "").expect("it runs");
    for attribute in [":p/name", ":p/nick", ":p/size"] {
        let missing = format!("[:find ?e :where [?e :p/email] [(missing? $ ?e {attribute})]]");
        let absent = format!("[:find ?e :where [?e :p/email] (not [?e {attribute}])]");
        assert_eq!(answer(&db, &missing), answer(&db, &absent), "{attribute}");
    }
}

#[test]
fn a_nested_query_runs_once_for_rows_that_ask_the_same() {
    let db = people(1000);
    let query = "[:find ?e ?k :where [?e :p/size ?s]
                  [(q [:find (count ?x) . :in $ ?s :where [?x :p/size ?s]] $ ?s) ?k]]";
    let args = arguments(&db, "");
    let counters = counted(&prepared(query, &args), &args);
    // 40 sizes of 25 people each.
    let read = counters.datoms;
    assert!(read <= 4 * 1000, "{read} rows read");
}

#[test]
fn what_a_not_reads_grows_with_the_rows_and_not_with_their_batches() {
    let db = people(20_000);
    let args = arguments(&db, "");
    let bodies = [
        "(not [_ :p/boss ?e])",
        "(or-join [?e] [_ :p/boss ?e] [?e :p/size 3])",
        // 40 sizes, which come again in every batch
        "[?e :p/size ?s] (not-join [?s] [?x :p/size ?s] [?x :p/nick :d])",
    ];
    for body in bodies {
        let query = format!("[:find (count ?e) . :where [?e :p/email] {body}]");
        let read = counted(&prepared(&query, &args), &args).datoms;
        assert!(read <= 3 * 20_000, "{read} rows read: {body}");
    }
}

#[test]
fn clauses_that_are_a_test_together_are_asked_once_for_each_value() {
    // A fifth of all people have the name; what ties the rest to them is the name alone.
    let query =
        "[:find ?m :in $ ?from :where [?p :p/email ?from] [?p :p/name ?n] [?a :p/name ?n] [?a :p/email ?m]
                  [?l :p/name ?n] [?r :p/boss ?l] [?r :p/nick :a]]";
    let asked = |people: Db| {
        let args = arguments(&people, "\"4@x\"");
        (prepared(query, &args), args)
    };
    let (few, args) = asked(people(20));
    assert_eq!(by_every_plan(query, &few, &args).len(), 4);
    let (many, args) = asked(people(2000));
    let made = counted(&many, &args).produced;
    assert!(made <= 10 * 400, "{made} rows made");
}

#[test]
fn a_branch_is_asked_for_what_no_other_has_found() {
    let args = arguments(&people(1000), "");
    let query = "[:find ?e :where [?e :p/size 3] (or-join [?e] [?e :p/name _] [?x :p/friend ?e])]";
    let read = counted(&prepared(query, &args), &args).datoms;
    assert!(read <= 2 * 25, "{read} rows read: all 25 have a name, nobody's friends are looked for");
}

#[test]
fn a_branch_that_fails_is_an_error_whatever_others_find() {
    let query = "[:find ?s :where [_ :p/size ?s]
                  (or-join [?s] [?x :p/size ?s] (and [?f :p/size ?s] [(quot 10 0) ?z]))]";
    let args = arguments(&people(40), "");
    let prepared = prepared(query, &args);
    for seed in seeds(0..40) {
        let rows = all(prepared.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts"));
        assert_eq!(rows.map_err(|error| error.code()), Err(Code::DivisionByZero), "seed {seed}");
    }
}
