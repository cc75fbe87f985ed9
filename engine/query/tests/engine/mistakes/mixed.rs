//! Operands whose types only a row reveals, and the elements of computed collections.

use annals_edn::{Code, Dialect};

use super::{assert_orders, orders, prepare, result_in, shop};

const PRICE: &str = "(optional [?o :order/price ?p])";
const PLACED: &str = "(optional [?o :order/placed ?t])";

#[track_caller]
fn assert_after(first: &str, cases: &[(&str, &str)]) {
    let db = shop();
    for (clauses, expected) in cases {
        assert_orders(&db, &[("", &format!("{first} {clauses}"), "", expected)]);
    }
}

#[test]
fn numbers_that_can_have_several_types_are_compared_by_value() {
    let cases = [
        ("[(= (coalesce ?p 0) 0)]", "[4]"),
        ("[(!= (coalesce ?p 0) 9)]", "[1 3 4]"),
        ("[(= (get-else $ ?o :order/price 0) 9)]", "[2]"),
        ("[(= (get-else $ ?o :order/price 0) 0M)]", "[4]"),
        ("[(= (if (> ?n 1) ?p 0) 9)]", "[2]"),
        ("[(= (max ?p 0) 9)]", "[2]"),
        ("[(distinct? (max ?p 0) 9 3)]", "[1]"),
        ("[(contains? #{9 0M} (get-else $ ?o :order/price 0))]", "[2 4]"),
        ("[(= (tuple (max ?p 0) 1) (tuple 9 1))]", "[2]"),
        ("[(= (first (vector ?p)) 9)]", "[2]"),
    ];
    assert_after(PRICE, &cases);
    let cases = [
        ("?k", "[?o :order/price ?p] [(- ?p ?k) ?d] [(= ?d 0)]", "9M", "[2]"),
        ("?k", "[?o :order/price ?p] [(= (* ?p ?k) 18)]", "2", "[2]"),
        ("[[?n ?due ?paid]]", "[(!= (- ?due ?paid) 0)]", "[[1 5M 5M] [2 5M 1M]]", "[2]"),
    ];
    assert_orders(&shop(), &cases);
}

#[test]
fn a_string_that_meets_an_instant_is_read_as_one() {
    let cases = [
        (r#"[(< (coalesce ?t "2000-01-01") #inst "2020-06-01")]"#, "[1 4]"),
        (r#"[(< (coalesce ?t "2030-01-01") "2020-06-01")]"#, "[1]"),
        (r#"[(= (coalesce ?t "never") "2021-05-01")]"#, "[2]"),
        (r#"[(q [:find ?a . :in $ ?a ?b :where [(< ?a ?b)]] $ ?t "2020-06-01")]"#, "[1]"),
    ];
    assert_after(PLACED, &cases);
}

#[test]
fn every_equality_resolves_an_ident() {
    let cases = [
        ("[(distinct? ?s :status/paid)]", "[2]"),
        ("[(not= ?s :status/paid :status/paid)]", "[2]"),
        ("(not [(.equals ?s :status/paid)])", "[2]"),
        ("[(q [:find ?a . :in $ ?a ?b :where [(!= ?a ?b)]] $ ?s :status/paid)]", "[2]"),
        ("[(!= (tuple ?s 1) (tuple :status/paid 1))]", "[2]"),
        ("(not [(some #{:status/paid} (vector ?s))])", "[2]"),
        (
            "[(q [:find (distinct ?x) . :in $ ?o :where [?o :order/status ?x]] $ ?o) ?all]
             (not [(contains? ?all :status/paid)])",
            "[2]",
        ),
        (
            "[(q [:find [?x ...] :in $ ?o :where [?o :order/status ?x]] $ ?o) ?all]
             [(contains? ?all :status/paid)]",
            "[1 3]",
        ),
    ];
    assert_after("[?o :order/status ?s]", &cases);
}

#[test]
fn the_elements_of_computed_tuples_are_converted() {
    let cases = [
        (r#"[(> (tuple ?t ?n) (tuple "2020-06-01" 0))]"#, "[2 3]"),
        (r#"[(> (tuple ?t ?n) ["2021-05-01" 2])]"#, "[3]"),
        (r#"[(tuple ?t ?n) ?key] (not [(< (tuple "2020-06-01" nil) ?key)])"#, "[1]"),
    ];
    assert_after("[?o :order/placed ?t]", &cases);
}

#[test]
fn values_without_a_common_meaning_are_an_error() {
    let db = shop();
    for (inputs, clauses, args, hint) in [
        (
            "",
            "[?o :order/status ?s] [(q [:find ?x . :in ?x :where [(!= ?x :status/paid)]] ?s)]",
            "",
            "pass $",
        ),
        ("", r#"[(get-else $ ?o :order/placed "never") ?t] [(< ?t #inst "2020")]"#, "", "use an instant"),
        (
            "?at ?k",
            "[?o :order/placed ?t] [(> (tuple ?t ?n) (tuple ?at ?k))]",
            r#""2020-06-01" 0"#,
            "write #inst",
        ),
        ("", "[?o :order/status ?s] [(!= (tuple ?s 1) [:status/paid 1])]", "", "(tuple"),
    ] {
        let error = result_in(Dialect::Native, &db, &orders(inputs, clauses), args).expect_err(clauses);
        assert_eq!(error.code(), Code::IncomparableTypes, "{clauses}: {error:?}");
        assert!(error.hint_text().is_some_and(|text| text.contains(hint)), "{clauses}: {error:?}");
    }
}

#[test]
fn nil_differs_from_false_among_values_of_unknown_types() {
    let rows = "[[1 nil false] [2 nil nil] [3 false nil] [4 nil true]]";
    assert_orders(&shop(), &[("[[?n ?a ?b]]", "[(= ?a ?b)]", rows, "[2]")]);
}

#[test]
fn a_comparison_with_a_variable_of_one_type_is_no_departure() {
    let db = shop();
    for clauses in ["[(= ?n ?x)]", "[(< ?n ?x)]", "[(= ?n 1)] [(= ?x \"a\")]", "[?o _ ?v] [(= ?v ?x)]"] {
        assert!(
            prepare(&db, &orders("?x", clauses), "1").unwrap().checked().departures.is_empty(),
            "{clauses}"
        );
    }
}
