//! Inputs that are idents, lists, or of the wrong type.

use annals_edn::Code;
use annals_query::QueryCtx;

use super::{assert_orders, assert_rejected, orders, prepare, shop};
use crate::policies::{commit, try_commit};
use crate::support::arguments;

const STATUS: &str =
    "[[(status ?o ?s) [?o :order/status ?s]] [(other ?o ?x) [?o :order/status ?s] [(!= ?s ?x)]]]";

#[test]
fn an_identifier_as_an_input_equals_its_reference() {
    let with_rules = format!("{STATUS} :status/cancelled");
    let cases = [
        ("?x", "[?o :order/status ?s] [(!= ?s ?x)]", ":status/cancelled", "[1 3]"),
        ("?x", "[?o :order/status ?s] (not [(= ?s ?x)])", ":status/cancelled", "[1 3]"),
        ("?x", "[?o :order/status ?x] [(= ?x :status/paid)]", "[:db/ident :status/paid]", "[1 3]"),
        ("[?x ...]", "[?o :order/status ?s] [(= ?s ?x)]", "[:status/cancelled :db/doc]", "[2]"),
        ("?x", "[?o :order/customer ?c] [(!= ?c ?x)]", "[:customer/name \"Ann\"]", "[2]"),
        ("?x", "[?o :order/customer ?c] [(!= ?c ?x)]", "[:customer/name \"Eve\"]", "[1 2 3]"),
        ("?x", "[?x :order/customer ?c] [?o :order/customer ?c] [(!= ?o ?x)]", "[:order/number 1]", "[3]"),
        ("?xs", "[?o :order/status ?s] (not [(contains? ?xs ?s)])", "#{:status/cancelled}", "[1 3]"),
        ("?xs", "[?o :order/status ?s] [(contains? ?xs ?s)]", "[:status/paid :db/doc]", "[1 3]"),
        ("?xs", "[?o :order/status ?s] [(set ?xs) ?set] [(contains? ?set ?s)]", "[:status/paid]", "[1 3]"),
        ("?x", "[(get-else $ ?o :order/status :none) ?s] [(= ?s ?x)]", ":status/paid", "[1 3]"),
        ("?x", "[(get-else $ ?o :order/status :none) ?s] [(= ?s ?x)]", ":none", "[4]"),
        ("?x", "(given ?x [?o :order/status ?s] [(!= ?s ?x)])", ":status/paid", "[2]"),
        ("?x", "(given ?x [?o :order/status ?s] [(!= ?s ?x)])", "nil", "[1 2 3 4]"),
        ("?x", "(given ?x [(> ?n 0)]) [?o :order/status ?s] [(!= ?s ?x)]", "nil", "[]"),
        (
            "?x",
            "(given ?x [(> ?n 0)]) [?o :order/status ?s] [(= ?s ?x) ?is] [(true? ?is)]",
            ":status/paid",
            "[1 3]",
        ),
        ("% ?x", "(other ?o ?x)", with_rules.as_str(), "[1 3]"),
    ];
    assert_orders(&shop(), &cases);
}

#[test]
fn contains_tests_the_elements_of_a_list() {
    let cases = [
        ("?xs", "[(contains? ?xs ?n)]", "[2 3]", "[2 3]"),
        ("?xs", "(not [(contains? ?xs ?n)])", "[2 3]", "[1 4]"),
        ("?xs", "[(contains? ?xs ?n)]", "{2 :a}", "[2]"),
        ("?xs", "[(contains? ?xs \"a\")]", "[\"a\"]", "[1 2 3 4]"),
        ("?xs", "(given ?xs [(contains? ?xs ?n)])", "[4]", "[4]"),
        ("?xs", "[(contains? ?xs ?n)] [(nth ?xs ?n 0) _]", "[7 8]", "[1]"),
        ("", "[(vector 3 4) ?xs] [(contains? ?xs ?n)]", "", "[3 4]"),
    ];
    assert_orders(&shop(), &cases);
}

#[test]
fn a_misspelt_ident_is_rejected_like_a_constant() {
    let (db, with_rules) = (shop(), format!("{STATUS} :status/canceled"));
    for (inputs, clauses, args) in [
        ("?s", "(not «[?o :order/status ?s])", ":status/canceled"),
        ("[?s ...]", "«[?o :order/status ?s]", "[:status/paid :status/canceled]"),
        ("[[_ ?s]]", "«[?o :order/status ?s]", "[[1 \":status/canceled\"]]"),
        ("?x", "[?o :order/status ?s] «[(!= ?s ?x)]", ":status/canceled"),
        ("?xs", "[?o :order/status ?s] «[(contains? ?xs ?s)]", "#{:status/canceled}"),
        ("?s", "(given ?s «[?o :order/status ?s])", ":status/canceled"),
        ("% ?s", "(not (status ?o ?s))", with_rules.as_str()),
        ("%", "(not (status ?o «:status/canceled))", STATUS),
    ] {
        assert_rejected(&db, Code::NotAnEntity, &orders(inputs, clauses), args, "mean :status/cancelled?");
    }
    let missing = orders("?a", "«[(missing? $ ?o ?a)]");
    assert_rejected(&db, Code::NotAnEntity, &missing, ":order/shiped", "mean :order/shipped?");
    let lookup = orders("?c", "(not [?o :order/customer ?c])");
    assert_rejected(&db, Code::NotAnEntity, &lookup, "[:customer/nmae \"Ann\"]", "mean :customer/name?");
}

#[test]
fn an_input_of_the_wrong_type_is_rejected() {
    let db = shop();
    for (inputs, clauses, args, hint) in [
        ("?x", "[?o :order/placed ?t] «[(< ?t ?x)]", "\"2020-01-01\"", "write #inst \"2020-01-01\""),
        ("?x", "(given ?x [?o :order/placed ?t] «[(< ?t ?x)])", "\"2020-01-01\"", "write #inst"),
        ("?x", "(given ?x «[?o :order/depot ?x])", "\"7\"", "write 7"),
        ("?x", "(not «[?o :order/price ?x])", "14.5", "write 14.5M"),
        ("?x", "«[?o :order/weight ?x]", "1.1", "write #float 1.1"),
        ("?x", "«[?o :order/weight ?x]", "1.1M", "write #float 1.1"),
        ("?x", "[?o :order/weight ?w] «[(= ?x ?w)]", "1.1", "write #float 1.1"),
        ("[?from ?to]", "[(< ?from ?n)] «[(< ?n ?to)]", "[1 \"3\"]", "write 3"),
        ("[?x ...]", "«[(= ?n ?x)]", "[1 \"2\"]", "write 2"),
        ("?xs", "«[(contains? ?xs ?n)]", "[\"2\"]", "write 2"),
        ("?y", "[?o :order/placed ?t] «[(year ?t) ?y]", "\"2021\"", "write 2021"),
        ("?x", "[?o :order/status ?s] «[(!= ?s ?x)]", "\"cancelled\"", "an ident"),
    ] {
        assert_rejected(&db, Code::IncomparableTypes, &orders(inputs, clauses), args, hint);
    }
}

#[test]
fn an_input_is_accepted_if_it_suits_one_of_its_uses() {
    let cases = [
        ("?c", "(not [?o :order/customer ?c])", "[:customer/name \"Eve\"]", "[1 2 3 4]"),
        ("?x", "(or [?o :order/depot ?x] [?o :order/tags ?x])", "7", "[1]"),
        ("?x", "(or [?o :order/status ?x] [?o :order/kind ?x])", ":gift", "[2]"),
        ("?x", "(or-join [?o ?x] [(= ?x :any)] [?o :order/status ?x])", ":any", "[1 2 3 4]"),
        ("?x", "(or-join [?n ?x] [(= ?n ?x)] [(str ?n) ?x])", "\"2\"", "[2]"),
        ("?x", "(or-join [?n ?x] (and [(number? ?x)] [(< ?n ?x)]) [(string? ?x)])", "\"a\"", "[1 2 3 4]"),
        ("?x", "[(entid $ ?x) ?_id]", ":status/unknown", "[]"),
        ("[?x ...]", "[(= ?n ?x)]", "[nil 2N]", "[2]"),
        ("?x", "[(< ?n ?x)]", "1.5", "[1]"),
        ("?x", "[?o :order/weight ?x]", "#float 1.1", "[1]"),
        ("?x", "[?o :order/weight ?w] [(= ?w ?x)]", "2.5", "[2]"),
        ("?x", "[?o :order/weight ?w] [(< ?w ?x)]", "1.2", "[1]"),
    ];
    assert_orders(&shop(), &cases);
}

#[test]
fn each_run_of_a_prepared_query_tests_its_own_arguments() {
    let db = shop();
    let prepared = prepare(&db, &orders("?x", "[(< ?n ?x)]"), "\"1\"").unwrap();
    let is_accepted = |arg| prepared.run(&arguments(&db, arg), QueryCtx::default()).is_ok();
    assert_eq!(["\"1\"", "1", ":a", "2.5"].map(is_accepted), [false, true, false, true]);
}

#[test]
fn the_arguments_of_a_transaction_function_are_tested_and_resolved() {
    let function = "[{:db/ident :order/ship-except :db/fn {:params [?x]
                       :where [[?o :order/status ?s] [(!= ?s ?x)]] :tx [[:db/add ?o :order/depot 9]]}}]";
    let db = commit(&shop(), function);
    let shipped = commit(&db, "[[:order/ship-except :status/cancelled]]");
    assert_orders(&shipped, &[("", "[?o :order/depot 9]", "", "[1 3]")]);
    let error = try_commit(&db, "[[:order/ship-except :status/canceled]]").err().expect("it is rejected");
    assert!(error.message().contains(":status/canceled"), "{error:?}");
    commit(&db, "[{:db/id \"new\" :db/doc \"a new status\"} [:order/ship-except \"new\"]]");
}

#[test]
fn the_elements_of_a_tuple_are_treated_like_single_values() {
    let db = shop();
    let after = "[?o :order/placed ?t] [(tuple ?t ?n) ?k] [(> ?k ?x)]";
    let rejected = [
        (after, "[\"2020-06-01\" 0]", "#inst"),
        ("[?o :order/key ?x]", "[:status/paid 1]", "(entid $ :status/paid)"),
        ("[?o :order/key ?k] [(> ?k ?x)]", "[nil \"1\"]", "write 1"),
        ("[(tuple :status/paid ?x) ?k] [?o :order/key ?k]", "\"1\"", "write 1"),
    ];
    for (clauses, argument, hint) in rejected {
        assert_rejected(&db, Code::IncomparableTypes, &orders("?x", clauses), argument, hint);
    }
    let cases = [
        ("?x", after, "[#inst \"2020-06-01\" 0]", "[2 3]"),
        ("?x", "[(tuple ?x 3) ?k] [?o :order/key ?k]", ":status/paid", "[3]"),
        ("", "[(tuple :status/paid \"1\") ?k] [?o :order/key ?k]", "", "[1]"),
        ("", "[?o :order/key ?k] [(!= ?k (tuple :status/paid 1))]", "", "[2 3 4]"),
        ("", "[?o :order/key ?k] [(= ?k [nil \"4\"])]", "", "[4]"),
    ];
    assert_orders(&db, &cases);
}
