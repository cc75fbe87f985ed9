//! The result does not depend on whether a plan removes duplicates between its steps.

use annals_query::{Argument, Prepared, QueryCtx};

use crate::support::{all, apply, arguments, people, prepared};

/// The printed rows or the error code, by the chosen plan and by 40 others.
fn outcomes(prepared: &Prepared, args: &[Argument]) -> Vec<String> {
    let others = (0..40).map(|seed| prepared.run_any_plan(args, QueryCtx::default(), seed));
    let runs = std::iter::once(prepared.run(args, QueryCtx::default())).chain(others);
    runs.map(|rows| match all(rows.expect("it starts")) {
        Ok(rows) => Vec::from_iter(rows.iter().flatten().map(|cell| cell.to_edn().to_string())).join(" "),
        Err(error) => error.code().as_str().to_owned(),
    })
    .collect()
}

#[test]
fn equal_decimals_keep_their_scales_until_the_result() {
    let schema = "[{:db/ident :p/price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}]";
    let price = |i: usize| format!("{{:p/email \"{i}@x\" :p/price {}}}", ["1.00M", "1M", "1.0M"][i % 3]);
    let db = apply(&apply(&people(300), schema), &format!("[{}]", String::from_iter((0..300).map(price))));
    let args =
        arguments(&db, "[[(price ?e ?x) [?e :p/price ?x]] [(price ?e ?x) [?e :p/boss ?b] (price ?b ?x)]]");
    for (find, call, expected) in [
        ("?x ?n", "", "1M 0 1M 1"),
        ("?n (count ?x) :with ?x", "", "0 1 1 1"),
        ("?s", "[(str ?n \"/\" ?x) ?s]", r#""0/1" "0/1.0" "0/1.00" "1/1" "1/1.0" "1/1.00""#),
    ] {
        for source in [
            "[_ :p/price ?x]",
            "[_ :p/price ?y] [(* ?y 1) ?x]",
            "[?e :p/email] [(get-else $ ?e :p/price 0M) ?x]",
            "(price _ ?x)",
        ] {
            let query = format!("[:find {find} :in $ % :where {source} [_ :p/age ?n] [(<= ?n ?x)] {call}]");
            for outcome in outcomes(&prepared(&query, &args), &args) {
                assert_eq!(outcome, expected, "{query}");
            }
        }
    }
}

#[test]
fn an_offset_counts_a_failed_row_once() {
    let db = people(300);
    let args = arguments(&db, "");
    // Each size has a row for each of the 300 people. Several people have size 0.
    let clauses = "[_ :p/size ?s] [(quot 100 ?s) ?x] [?_e :p/email ?m]";
    for (offset, expected) in [(299, "DIVISION_BY_ZERO"), (300, r#"1 100 "0@x""#), (3000, r#"10 10 "0@x""#)] {
        let query = format!(
            "[:find ?s ?x ?m :where {clauses} :order-by [[?s :asc] [?m :asc]] :offset {offset} :limit 1]"
        );
        for outcome in outcomes(&prepared(&query, &args), &args) {
            assert_eq!(outcome, expected, "{query}");
        }
    }
}
