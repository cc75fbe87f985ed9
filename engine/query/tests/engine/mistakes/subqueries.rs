//! Mistakes in subqueries and in calls of stored functions.

use annals_db::Db;
use annals_edn::{Code, Dialect};

use super::{assert_orders, assert_rejected, orders, prepare, result_in, shop};
use crate::policies::commit;

const FUNCTIONS: &str = "[
 {:db/ident :status/open? :db/fn {:params [?s] :where [[(!= ?s :status/cancelled)]]}}
 {:db/ident :order/has? :db/fn {:params [?o ?s] :where [[?o :order/status ?s]]}}
 {:db/ident :order/before? :db/fn {:params [?o ?limit] :where [[?o :order/placed ?t] [(< ?t ?limit)]]}}]";

fn with_functions() -> Db {
    commit(&shop(), FUNCTIONS)
}

#[test]
fn types_pass_into_subqueries_and_out_of_them() {
    let of_order = |find: &str, clauses: &str| format!("(q [:find {find} :in $ ?o :where {clauses}] $ ?o)");
    let cases: &[(&str, &str)] = &[
        (&format!("[{} ?s] [(!= ?s :status/cancelled)]", of_order("?s .", "[?o :order/status ?s]")), "[1 3]"),
        (&format!("[{} ?t] [(< ?t \"2020\")]", of_order("(max ?t) .", "[?o :order/placed ?t]")), "[1]"),
        (&format!("[{} [[_]]]", of_order("?p", "[?o :order/price ?p] [(= ?p 9)]")), "[2]"),
        ("[(q [:find [?n ...] :where [_ :order/number ?n] [(> ?n 2)]] $) ?ns] [(contains? ?ns ?n)]", "[3 4]"),
        ("[?o :order/status ?s] [(status/open? ?s)]", "[1 3]"),
        ("[(order/before? ?o \"2020-01-01\")]", "[1]"),
        // A stored keyword that is not an ident is data.
        ("[?o :order/kind ?k] [(order/has? ?o ?k)]", "[1]"),
    ];
    let db = with_functions();
    for (clauses, expected) in cases {
        let found = result_in(Dialect::Native, &db, &orders("", clauses), "");
        assert_eq!(found.unwrap_or_else(|error| panic!("{clauses}: {error:?}")), *expected, "{clauses}");
    }
    assert_orders(&db, &[("?s", "[(order/has? ?o ?s)]", ":status/paid", "[1 3]")]);
}

#[test]
fn what_a_subquery_receives_is_tested() {
    let db = with_functions();
    for (code, inputs, clauses, args, hint) in [
        (Code::NotAnEntity, "", "(not [(order/has? ?o «:status/canceled)])", "", "mean :status/cancelled?"),
        (
            Code::NotAnEntity,
            "?s",
            "(not «[(order/has? ?o ?s)])",
            ":status/canceled",
            "mean :status/cancelled?",
        ),
        (Code::IncomparableTypes, "?t", "«[(order/before? ?o ?t)]", "\"2020\"", "write #inst"),
        (Code::IncomparableTypes, "", "«[(order/before? ?o ?n)]", "", "convert ?n"),
    ] {
        assert_rejected(&db, code, &orders(inputs, clauses), args, hint);
    }
}

#[test]
fn a_literal_subquery_is_rejected_even_if_no_row_reaches_it() {
    let db = shop();
    let unreached = |subquery: &str| orders("", &format!("[(> ?n 9)] [(q {subquery} $ ?o) _]"));
    for (code, subquery, hint) in [
        (Code::NotAnEntity, "[:find ?o :in $ ?o :where [?o «:order/shiped]]", "mean :order/shipped?"),
        (
            Code::NotAnEntity,
            "[:find ?o :in $ ?o :where [?o :order/status «:status/canceled]]",
            "mean :status/",
        ),
        (
            Code::NotAnEntity,
            "«\"[:find ?o :in $ ?o :where [(missing? $ ?o :order/shiped)]]\"",
            "mean :order/",
        ),
        (Code::UnjoinedVariable, "[:find ?c :in $ ?order :where «[?c :order/customer ?x]]", "mean ?order?"),
        (
            Code::IncomparableTypes,
            "[:find ?x :in $ ?k :where [(q [:find ?o . :where [?o :order/depot «:a]] $) ?x] :limit ?k]",
            "type long",
        ),
    ] {
        assert_rejected(&db, code, &unreached(subquery), "", hint);
    }
    let rules = "[[(odd ?o) [(q [:find ?o . :where [?o :order/depot :a]] $) ?o]]]";
    assert_rejected(&db, Code::IncomparableTypes, &orders("%", "[(> ?n 9)] (odd ?o)"), rules, "type long");
}

#[test]
fn the_departures_of_literal_subqueries_are_those_of_the_outer_query() {
    let db = with_functions();
    let inner = "[(q [:find ?o :where [?o :order/price 9]] $) [[?o]]]";
    let query = orders("", &format!("[(q [:find ?o :where {inner}] $) [[?o]]]"));
    let prepared = prepare(&db, &query, "").unwrap();
    let [departure] = &prepared.checked().departures[..] else {
        panic!("{:?}", prepared.checked().departures)
    };
    assert_eq!(departure.message, "9 is now read as 9M");
    assert_eq!(Some(departure.span.start as usize), query.find('9'));

    let call = orders("", "[?o :order/status ?s] [(status/open? ?s)]");
    assert!(prepare(&db, &call, "").unwrap().checked().departures.is_empty());
}

#[test]
fn a_subquery_must_receive_the_outer_variable_that_it_joins_on() {
    let db = shop();
    let of_customer =
        "[?o :order/customer ?c] [(q [:find (count ?o) . :where «[?o :order/customer ?c]] $) ?k]";
    let of_order = "[(q [:find (count ?c) . :where «[?o :order/customer ?c]] $) ?k]";
    let of_input = "[(q [:find (max ?n) . :where [?o :order/number ?n] «[?o :order/depot ?x]] $) ?n]";
    for clauses in [of_customer, of_order] {
        assert_rejected(&db, Code::UnjoinedVariable, &orders("", clauses), "", "to :in of the subquery");
    }
    assert_rejected(&db, Code::UnjoinedVariable, &orders("?x", of_input), "7", "add ?x to :in");
    let cases = [
        (
            "",
            "[?o :order/customer ?c] [(q [:find (count ?o) . :in $ ?c :where [?o :order/customer ?c]] $ ?c) ?k] [(= ?k 2)]",
            "",
            "[1 3]",
        ),
        (
            "",
            "[?o :order/customer ?c] [(q [:find (count ?o) . :where [?o :order/customer _]] $) ?n]",
            "",
            "[3]",
        ),
        ("", "[?o :order/price ?p] [(q [:find (max ?p) . :where [?o :order/price ?p]] $) ?p]", "", "[1]"),
    ];
    assert_orders(&db, &cases);
}
