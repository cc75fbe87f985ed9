//! A count of nothing is 0, and a query for one row fails if it finds a second.

use annals_edn::{Code, Dialect};
use annals_query::{QueryCtx, with_limit};

use crate::aggregates::{printed, shop};
use crate::support::{all, answer, arguments, counted, people, prepared};

const OF_CUSTOMER: &str = ":in $ ?c :where [?o :order/customer ?c] [?o :order/total ?t]";

#[test]
fn a_count_of_nothing_is_zero() {
    let (db, nothing) = (shop(), ":where [?o :order/total ?t] [(> ?t 100)]");
    for (query, input, expected) in [
        (format!("[:find (count ?o) . {nothing}]"), "", "0"),
        (format!("[:find (count-distinct ?t) (sum ?t) (max ?t) {nothing}]"), "", "#{[0 nil nil]}"),
        (format!("[:find (count ?o) {nothing} :offset 1]"), "", "#{}"),
        (format!("[:find ?t (count ?o) {nothing}]"), "", "#{}"),
        (format!("[:find (sum ?t) {nothing}]"), "", "#{}"),
        (format!("[:find (count ?o) . {OF_CUSTOMER}]"), "[:customer/name \"Dan\"]", "0"),
        ("[:find (count ?o) . :in $ [?n ...] :where [?o :order/number ?n]]".to_owned(), "[]", "0"),
    ] {
        assert_eq!(printed(&db, &query, input, Dialect::Native).unwrap(), expected, "{query}");
    }
}

#[test]
fn the_other_aggregates_of_an_empty_count_are_missing_values() {
    let totals =
        format!("[?c :customer/name ?name] [(q [:find (count ?o) (sum ?t) {OF_CUSTOMER}] $ ?c) [[?n ?s]]]");
    for (rest, expected) in [
        ("[(inc ?s) ?x]", r#"#{["Ann" 2 21] ["Bob" 1 5] ["Cid" 0 nil]}"#),
        ("[(< ?s 5)] [(identity ?s) ?x]", r#"#{["Bob" 1 4]}"#),
    ] {
        let query = format!("[:find ?name ?n ?x :where {totals} {rest}]");
        assert_eq!(printed(&shop(), &query, "", Dialect::Native).unwrap(), expected, "{query}");
    }
}

#[test]
fn a_second_row_is_an_error_under_every_plan() {
    let args = arguments(&people(300), "");
    for find in
        ["?e .", "[?e ?s]", "?s . :order-by ?s", "?s . :limit 2", "(pull ?e [:p/age]) .", "[?s (count ?e)]"]
    {
        let query = prepared(&format!("[:find {find} :where [?e :p/size ?s] [?e :p/name \"Ann\"]]"), &args);
        for seed in 0..10 {
            let mut rows = with_limit(query.run_any_plan(&args, QueryCtx::default(), seed).unwrap(), 1);
            let error = rows.next().expect_err(find);
            assert_eq!(error.code(), Code::TooManyRows, "{find}");
            assert!(error.span().is_some() && error.hint_text().unwrap().contains(":limit 1"), "{error:?}");
        }
    }
}

#[test]
fn equal_rows_and_a_chosen_row_are_one() {
    let db = shop();
    for (query, expected) in [
        ("[:find ?t . :where [?o :order/tags] [?o :order/total ?t]]", "10"),
        ("[:find ?t . :where [_ :order/total ?t] :order-by ?t :desc :limit 1]", "10"),
        ("[:find ?t . :where [_ :order/total ?t] :order-by ?t :offset 1]", "10"),
        ("[:find ?t . :where [_ :order/total ?t] [(> ?t 10)]]", "nil"),
    ] {
        assert_eq!(printed(&db, query, "", Dialect::Native).unwrap(), expected, "{query}");
    }
}

/// Half of 600 people are the boss of two, and the others of nobody.
#[test]
fn a_batched_subquery_has_the_results_and_errors_of_single_runs() {
    let db = people(600);
    let of_boss = |find: &str, binding: &str, rest: &str| {
        let call = format!("(q [:find {find} :in $ ?b :where [?e :p/boss ?b] [?e :p/age ?a]] $ ?b)");
        format!("[:find ?b ?x :where [?b :p/email] [{call} {binding}] {rest}]")
    };
    for (find, binding) in
        [("(count ?e) .", "?x"), ("(count ?e) (sum ?a)", "[[?x _]]"), ("[(count ?e)]", "[?x]")]
    {
        assert_eq!(answer(&db, &of_boss(find, binding, "[(< ?x 2)]"), "").unwrap().len(), 300, "{find}");
    }
    let args = arguments(&db, "");
    assert!(counted(&prepared(&of_boss("(count ?e) .", "?x", ""), &args), &args).datoms < 4 * 600);
    for (find, binding) in [("?a .", "?x"), ("[?a ?e]", "[?x _]"), ("[?a ?e]", "?x")] {
        let error = answer(&db, &of_boss(find, binding, ""), "").expect_err(find);
        assert_eq!(error.code(), Code::TooManyRows, "{find}");
        // An error counts only if its row is in the result.
        let query = prepared(&of_boss(find, binding, "(not [_ :p/boss ?b])"), &args);
        for seed in 0..5 {
            assert_eq!(all(query.run_any_plan(&args, QueryCtx::default(), seed).unwrap()).unwrap().len(), 0);
        }
        assert_eq!(answer(&db, &of_boss(&format!("{find} :limit 1"), binding, ""), "").unwrap().len(), 300);
    }
}
