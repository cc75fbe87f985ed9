//! The error that a query reports does not depend on its plan.

use annals_edn::{Code, read_one};
use annals_query::{Argument, Prepared, QueryCtx};

use crate::support::{all, answer, arguments, people, prepared};

#[test]
fn a_row_that_is_not_delivered_may_fail() {
    let db = people(40);
    // Size 0 would divide by zero, but nobody of that size is asked for.
    let rows = answer(&db, "[:find ?e ?x :where [?e :p/size ?s] [(/ 100 ?s) ?x] [(> ?s 0)]]", "");
    assert_eq!(rows.expect("it runs").len(), 39);
    let rows = answer(
        &db,
        "[:find ?e ?x :where [?e :p/size ?s] [(/ 100 ?s) ?x] [?e :p/name \"Bob\"] [(> ?s 0)]]",
        "",
    );
    assert!(!rows.expect("it runs").is_empty());
}

#[test]
fn a_row_beyond_the_limit_may_fail_by_every_plan() {
    let db = people(40);
    let args = arguments(&db, "");
    // The first person has size 0, the second 17.
    let failing = "[:find ?e ?x :where [?e :p/size ?s] [(- 17 ?s) ?d] [(/ 100 ?d) ?x]";
    for (end, found) in
        [(":limit 1]", Some(1)), (":offset 2 :limit 5]", Some(5)), (":offset 1 :limit 1]", None)]
    {
        let query = format!("{failing} {end}");
        let prepared = prepared(&query, &args);
        for seed in 0..25 {
            let rows = all(prepared.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts"));
            assert_eq!(rows.ok().map(|rows| rows.len()), found, "seed {seed} of {query}");
        }
    }
}

#[test]
fn an_error_describes_a_delivered_row_by_every_plan() {
    let db = people(3);
    let args = arguments(&db, "");
    for excluded in ["first", "second"] {
        let query = format!(
            r#"[:find ?n :where [(ground [["first" 1] ["second" 2]]) [[?text ?k]]] [?e :p/size ?s] [(inc ?text) ?n]
                (not-join [?text ?s] [(str ?text) ?t] [(= ?t "{excluded}")] [(>= ?s 0)])]"#
        );
        let prepared = prepared(&query, &args);
        for seed in 0..25 {
            let rows = prepared.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts");
            let error = all(rows).expect_err("a row failed");
            let named = ["first", "second"].map(|text| error.message().contains(text));
            assert_eq!(named, [excluded != "first", excluded != "second"], "seed {seed}: {error}");
        }
    }
}

#[test]
fn a_delivered_row_that_failed_fails_the_query_by_every_plan() {
    let db = people(40);
    let args = arguments(&db, "");
    for query in [
        "[:find ?e ?x :where [?e :p/size ?s] [(/ 100 ?s) ?x] [?e :p/age ?a]]",
        "[:find (sum ?x) :where [?e :p/size ?s] [(/ 100 ?s) ?x] [?e :p/age ?a]]",
        "[:find ?e :where [?e :p/size ?s] [(/ 100 ?s) ?x] [(< ?x 1000)]]",
        // These only ask whether there is something, for a row that failed too.
        "[:find ?e :where [?e :p/size ?s] [(/ 100 ?s) ?x] [?e :p/nick ?k]]",
        "[:find ?e :where [?e :p/size ?s] [(/ 100 ?s) ?x] [?y :p/size ?x]]",
        "[:find ?e :where [?e :p/size ?s] [(/ 100 ?s) ?x] (or-join [?x] [?y :p/size ?x] [?y :p/age ?x])]",
    ] {
        let prepared = prepared(query, &args);
        for seed in 0..12 {
            let rows = prepared.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts");
            assert_eq!(all(rows).expect_err("a row failed").code(), Code::DivisionByZero, "{query}");
        }
    }
}

#[test]
fn a_row_that_failed_passes_an_input_by_every_plan() {
    let query = "[:find ?x ?s :in $ [?x ...] :where [?e :p/size ?s] [(/ 100 ?s) ?x]]";
    for (input, fails) in [("[2 3]", true), ("[]", false)] {
        let args = arguments(&people(40), input);
        let prepared = prepared(query, &args);
        for seed in 0..25 {
            let rows = all(prepared.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts"));
            assert_eq!(rows.is_err(), fails, "seed {seed}, {input}");
        }
    }
}

#[test]
fn a_failed_run_points_into_the_rules_as_they_are_written() {
    let db = people(40);
    let written = |rules: &str, begin: u32| {
        let form = read_one(rules).expect("the rules read").moved(begin);
        [Argument::Db(db.clone()), Argument::Form(form)]
    };
    let rules = "[[(share ?x) [_ :p/size ?s] [(/ 100 ?s) ?x]]]";
    let args = written(rules, 1000);
    let prepared = prepared("[:find ?x :in $ % :where (share ?x)]", &args);
    let error = all(prepared.run(&args, QueryCtx::default()).expect("it starts")).expect_err("a size is 0");
    let span = error.span().expect("a place");
    assert_eq!(&rules[span.start as usize - 1000..span.end as usize - 1000], "[(/ 100 ?s) ?x]");
    // The same rules written otherwise have other places, and a place before the query's end would be in its text.
    assert!(prepared.fits(&written(rules, 1000)));
    assert!(!prepared.fits(&written("[[(share ?x)   [_ :p/size ?s] [(/ 100 ?s) ?x]]]", 1000)));
    let args = written(rules, 0);
    let prepared = crate::support::prepared("[:find ?x :in $ % :where (share ?x)]", &args);
    let error = all(prepared.run(&args, QueryCtx::default()).expect("it starts")).expect_err("a size is 0");
    assert_eq!(error.span(), None);
}

#[test]
fn an_error_in_a_query_that_is_text_in_a_query_points_at_that_text() {
    let text = r#"[:find ?m :where [(q "[:find (max ?x) . :where [_ :p/age ?y]]" $) ?m]]"#;
    let args = arguments(&people(4), "");
    let prepared = Prepared::new(&read_one(text).expect("the query reads"), &args);
    let error = prepared.map(drop).expect_err("nothing binds ?x");
    let span = error.span().expect("a place");
    assert!(text[span.start as usize..span.end as usize].starts_with("\"[:find (max ?x)"), "{error:?}");
}
