//! `(= ?x ?y)` on values from patterns is a join, and costs the same as using one variable in both patterns.

use annals_db::Db;
use annals_query::QueryCtx;

use crate::support::{all, apply, arguments, by_every_plan, counted, people, prepared};

/// Queries with an equality, the same without one, and the arguments of both after the database.
const PAIRS: &[(&str, &str, &str)] = &[
    (
        "[:find ?a ?b :where [?a :p/size ?x] [?b :p/age ?y] [(= ?x ?y)]]",
        "[:find ?a ?b :where [?a :p/size ?x] [?b :p/age ?x]]",
        "",
    ),
    (
        "[:find ?a ?b :where [?a :p/friend ?x] [?b :p/boss ?y] [(= ?y ?x)]]",
        "[:find ?a ?b :where [?a :p/friend ?x] [?b :p/boss ?x]]",
        "",
    ),
    ("[:find ?e :where [?e :p/email ?m] [(= ?m \"7@x\")]]", "[:find ?e :where [?e :p/email \"7@x\"]]", ""),
    (
        "[:find ?e ?s :in $ ?x :where [?e :p/size ?s] [(= ?x ?s)]]",
        "[:find ?e ?x :in $ ?x :where [?e :p/size ?x]]",
        "7",
    ),
    (
        "[:find ?e :where [?e :p/size 3] (not-join [?e] [?e :p/age ?a] [?f :p/size ?s] [(= ?a ?s)])]",
        "[:find ?e :where [?e :p/size 3] (not-join [?e] [?e :p/age ?a] [?f :p/size ?a])]",
        "",
    ),
    (
        "[:find ?e :where (or-join [?e] (and [?e :p/name ?n] [(= ?n \"Ann\")]) [?e :p/size 1])]",
        "[:find ?e :where (or-join [?e] [?e :p/name \"Ann\"] [?e :p/size 1])]",
        "",
    ),
];

/// What a query finds, and how many rows it read and made for that.
fn run(db: &Db, query: &str, args: &str) -> (String, u64) {
    let args = arguments(db, args);
    let prepared = prepared(query, &args);
    let found = format!("{:?}", by_every_plan(query, &prepared, &args));
    let counters = counted(&prepared, &args);
    (found, counters.datoms + counters.produced)
}

#[test]
fn an_equality_costs_what_a_shared_variable_costs() {
    let db = people(1000);
    for (equality, shared, args) in PAIRS {
        let ((found, work), (expected, least)) = (run(&db, equality, args), run(&db, shared, args));
        assert_eq!(found, expected, "{equality}");
        assert!(work <= 2 * least + 64, "{work} rows of work instead of {least}: {equality}");
    }
}

#[test]
fn what_is_equal_stays_so() {
    let db = people(50);
    let db = apply(
        &db,
        "[{:db/ident :p/worth :db/valueType :db.type/double :db/cardinality :db.cardinality/one :db/index true}]",
    );
    let db = apply(
        &db,
        "[{:p/email \"a\" :p/worth 0.0} {:p/email \"b\" :p/worth -0.0} {:p/email \"c\" :p/size 7}]",
    );
    let count = |query: &str, given: &str| {
        let args = arguments(&db, given);
        all(prepared(query, &args).run(&args, QueryCtx::default()).expect("it starts"))
            .expect("it runs")
            .len()
    };
    // Zeros are equal and not identical.
    assert_eq!(count("[:find ?a ?b :where [?a :p/worth ?x] [?b :p/worth ?y] [(= ?x ?y)]]", ""), 4);
    assert_eq!(count("[:find ?a :in $ ?x :where [?a :p/worth ?y] [(= ?x ?y)]]", "0.0"), 2);
    let sizes = "[:find ?a :in $ ?x :where [?a :p/size ?y] [(= ?x ?y)]]";
    assert_eq!(count(sizes, "7"), count(sizes, "7N"));
    // A value of another type equals none in the compatible dialect, and is rejected in the native one.
    let nicks = "[:find ?a :in $ ?x :where [?a :p/nick ?y] [(= ?x ?y)]]";
    for other in ["7.0", "\"7\"", ":seven", "[7]"] {
        for query in [sizes, nicks] {
            assert_eq!(crate::compatible::answer(&db, query, other).expect("it runs").len(), 0, "{other}");
        }
        let error = crate::support::answer(&db, sizes, other).expect_err("it is not a long");
        assert_eq!(error.code(), annals_edn::Code::IncomparableTypes, "{other}");
    }
}

#[test]
fn texts_with_a_prefix_are_a_range() {
    let db = apply(
        &people(2000),
        "[{:p/email \"7\u{10FFFF}a\"} {:p/email \"7\u{D7FF}a\"} {:p/email \"8\"} {:p/email \"7\"}]",
    );
    let query = "[:find ?e :in $ ?p :where [?e :p/email ?m] [(clojure.string/starts-with? ?m ?p)]]";
    for (prefix, found, most) in [
        ("\"77\"", 11, 40),
        ("\"7\"", 114, 400),
        ("\"7\u{10FFFF}\"", 1, 10),
        ("\"7\u{D7FF}\"", 1, 10),
        ("\"\"", 2004, 10_000),
    ] {
        let args = arguments(&db, prefix);
        let prepared = prepared(query, &args);
        assert_eq!(by_every_plan(query, &prepared, &args).len(), found, "{prefix}");
        let counters = counted(&prepared, &args);
        assert!(counters.datoms + counters.produced <= most, "{counters:?} for {prefix}");
    }
    let args = arguments(&db, "7");
    let refused = all(prepared(query, &args).run(&args, QueryCtx::default()).expect("it starts"));
    assert!(refused.is_err(), "7 is no text");
}
