//! Operands whose types only a row reveals, and the elements of computed collections.

use annals_edn::{Code, Dialect, read_one};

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

#[test]
fn windows_and_formatted_times_have_types() {
    let cases = [
        (r#"[(= (date-format "%Y" ?t "UTC") 2021)]"#, "[2]"),
        (r#"[(over (first-value ?t) :order-by ?n) ?f] [(< ?f "2019-01-01")]"#, "[]"),
        (r#"[(over (lag ?t 1 #inst "2030-01-01") :order-by ?n) ?f] [(< ?f "2020-01-01")]"#, "[2]"),
        (r#"[(over (ntile 3) :order-by ?n) ?f] [(= ?f "1")]"#, "[1]"),
    ];
    assert_after("[?o :order/placed ?t]", &cases);
}

#[test]
fn a_computed_value_of_any_type_is_compared_by_its_meaning() {
    let cases = [
        (r#"[(:order/placed ?m) ?t] [(< ?t "2020-06-01")]"#, "[1]"),
        (r#"[(get-some $ ?o :order/shipped :order/placed) [_ ?t]] [(< ?t "2020-06-01")]"#, "[1]"),
        (r#"[(:order/kind ?m) ?k] [(!= ?k "gift")]"#, "[1]"),
        ("[(pull $ [:order/status] ?o) ?p] [(:order/status ?p) ?s] [(!= ?s :status/paid)]", "[2]"),
        (
            "[(pull $ [:order/status] ?o) ?p] [(get-in ?p [:order/status :db/id]) ?s] [(= ?s :status/paid)]",
            "[1 3]",
        ),
        ("[(:order/price ?m) ?p] (not [(contains? #{9} ?p)])", "[1 3]"),
        ("[?o :order/price ?p] [(= ?p (first (vector 9 ?n)))]", "[2]"),
        (r#"[(> (first (clojure.string/split (str 2 "," ?n) #",")) ?n)]"#, "[1]"),
        (r#"[?o :order/placed ?t] [(inst? ?t)] [(< ?t "2020-06-01")]"#, "[1]"),
    ];
    assert_after("[(entity $ ?o) ?m]", &cases);
    let cases = [
        ("?m", "[?o :order/placed ?t] [(< ?t (get ?m :to))]", r#"{:to "2020-06-01"}"#, "[1]"),
        ("?k", r#"[?o :order/placed ?t] [(< ?t (coalesce ?k "2030-01-01"))]"#, r#""2020-06-01""#, "[1]"),
        ("?a", r#"[?o ?a ?t] [(< ?t "2020-06-01")]"#, ":order/placed", "[1]"),
        ("?m", "[?o :order/status ?s] [(get ?m ?s 0) ?n]", "{:status/paid 3 :status/cancelled 2}", "[2 3]"),
    ];
    assert_orders(&shop(), &cases);
}

#[test]
fn a_pattern_rejects_a_result_that_only_its_type_keeps_from_matching() {
    let uuid = r#""f81d4fae-7dec-11d0-a765-00a0c91e6bf6""#;
    let cases = [
        ("[(get ?m :k) ?x] [?o :order/price ?x]", "9", "9M", "[2]"),
        ("[?o :order/price ?x] [(get ?m :k) ?x]", "9.0", "9M", "[2]"),
        ("[(get ?m :k) ?x] (not [?o :order/price ?x])", "9", "9M", "[1 3 4]"),
        ("[(get ?m :k) [?x ...]] [?o :order/price ?x]", "[nil 9]", "[nil 9M :none]", "[2]"),
        ("[(get ?m :k) ?n]", "3M", "3", "[3]"),
        ("[(+ (get ?m :k) 4) ?x] [?o :order/price ?x]", "5", "5M", "[2]"),
        ("[(get ?m :k) ?x] [?o :order/placed ?x]", r#""2021-05-01""#, r#"#inst "2021-05-01""#, "[2]"),
        ("[(get ?m :k) ?x] [?o :order/token ?x]", uuid, &format!("#uuid {uuid}"), "[1]"),
    ];
    for (clauses, wrong, right, expected) in cases {
        let (query, wrong) = (orders("?m", clauses), format!("{{:k {wrong}}}"));
        let error = result_in(Dialect::Native, &shop(), &query, &wrong).expect_err(clauses);
        assert_eq!(error.code(), Code::IncomparableTypes, "{clauses}: {error:?}");
        assert_orders(&shop(), &[("?m", clauses, &format!("{{:k {right}}}"), expected)]);
    }
    // The second way out of the hint, and a value that has no such reading.
    let cases = [
        ("?m", "[(get ?m :k) ?x] [?o :order/price ?p] [(= ?p ?x)]", "{:k 9}", "[2]"),
        ("?m", "[(get ?m :k) ?n]", "{:k 2.5}", "[]"),
    ];
    assert_orders(&shop(), &cases);
}

#[test]
fn an_order_of_unrelated_types_fails() {
    let cases = [
        ("?m", "[?o :order/placed ?t] [(< ?t (get ?m :to))]", "{:to 7}"),
        ("?x", "[?o :order/placed ?t] [(or (nil? ?x) (< ?t ?x))]", r#""2019-06-01""#),
        ("", "[(q [:find ?a . :in $ ?a ?b :where [(< ?a ?b)]] $ ?n (+ 1 1))]", ""),
    ];
    for (inputs, clauses, args) in cases {
        let error = result_in(Dialect::Native, &shop(), &orders(inputs, clauses), args).expect_err(clauses);
        assert_eq!(error.code(), Code::IncomparableTypes, "{clauses}: {error:?}");
    }
}

#[test]
fn a_function_finds_its_parameter_in_a_collection_by_its_meaning() {
    let is_absent = "(q [:find ?a . :in $ ?a ?b :where (not [(contains? ?b ?a)])]";
    for (attribute, collection) in
        [("status", "#{:status/cancelled}"), ("status", "[:status/cancelled]"), ("price", "#{9}")]
    {
        assert_after(
            &format!("[?o :order/{attribute} ?v]"),
            &[(&format!("[{is_absent} $ ?v {collection})]"), "[1 3]")],
        );
    }
}

#[test]
fn the_constant_of_ground_is_treated_like_a_literal() {
    let cases = [
        (r#"[(ground [[9 "a"] [3 "b"]]) [[?p _]]] [?o :order/price ?p]"#, "[2 3]"),
        ("[?o :order/price ?p] (not [(ground [9 3]) [?p ...]])", "[1]"),
        ("[?o :order/price ?p] (not [(ground 9) ?p])", "[1 3]"),
        (r#"[(ground [["2020-01-01" "a"]]) [[?end _]]] [?o :order/placed ?t] [(<= ?t ?end)]"#, "[1]"),
        ("[?o :order/status ?s] [(ground #{:status/cancelled}) ?bad] (not [(get ?bad ?s)])", "[1 3]"),
    ];
    assert_after("", &cases);
    let closed = "[[(closed ?s) [(ground :status/canceled) ?s]]]";
    let rejected = [
        (
            "",
            r#"[?o :order/kind ?k] [(ground #{"gift"}) ?bad] (not [(contains? ?bad ?k)])"#,
            "",
            Code::IncomparableTypes,
        ),
        (
            "",
            "[?o :order/status ?s] [(ground [:status/canceled]) [?x ...]] [(!= ?s ?x)]",
            "",
            Code::NotAnEntity,
        ),
        ("%", "[?o :order/status ?s] (not (closed ?s))", closed, Code::NotAnEntity),
    ];
    for (inputs, clauses, args, code) in rejected {
        let error = result_in(Dialect::Native, &shop(), &orders(inputs, clauses), args).expect_err(clauses);
        assert_eq!(error.code(), code, "{clauses}: {error:?}");
    }
}

#[test]
fn a_default_groups_and_sorts_with_the_values_that_it_stands_in_for() {
    let cases = [
        ("(count-distinct ?v)", "(optional [?o :order/status ?s]) [(coalesce ?s :status/paid) ?v]", "2"),
        ("(count-distinct ?v)", "[(get-else $ ?o :order/status :status/paid) ?v]", "2"),
        ("(count-distinct ?v)", "[(get-else $ ?o :order/status :none) ?v]", "3"),
        ("(count-distinct ?v)", "[(get-else $ ?o :order/price 9) ?v]", "3"),
        ("?v", "[?o :order/price ?p] [(and ?p 1) ?v]", "1"),
        ("(count-distinct ?v)", "[?o :order/price ?p] [(if (> ?p 10) 3 ?p) ?v]", "2"),
        (
            "(min ?v)",
            r#"[(get-else $ ?o :order/placed "2000-01-01") ?v]"#,
            r#"#inst "2000-01-01T00:00:00.000-00:00""#,
        ),
    ];
    for (column, clauses, expected) in cases {
        let query = format!("[:find {column} . :where [?o :order/number] {clauses}]");
        assert_eq!(
            result_in(Dialect::Native, &shop(), &query, "").unwrap(),
            read_one(expected).unwrap().to_string()
        );
    }
}

#[test]
fn whole_sets_match_their_elements_by_meaning() {
    let cases = [
        ("[(empty? (clojure.set/intersection ?all #{:status/paid}))]", "[2]"),
        ("[(empty? (clojure.set/intersection #{:status/paid} ?all))]", "[2]"),
        ("[(empty? (clojure.set/difference ?all #{:status/paid}))]", "[1 3]"),
        ("[(empty? (disj ?all :status/paid))]", "[1 3]"),
        ("[(= (count (clojure.set/union ?all #{:status/paid})) 1)]", "[1 3]"),
        ("(not [(clojure.set/subset? ?all #{:status/paid})])", "[2]"),
        ("[(clojure.set/superset? #{:status/paid :none} ?all)]", "[1 3]"),
        ("[(!= ?all #{:status/paid})]", "[2]"),
        ("[?o :order/price ?p] [(clojure.set/subset? (hash-set ?p) #{9 3})]", "[2 3]"),
    ];
    assert_after("[?o :order/status ?s] [(hash-set ?s) ?all]", &cases);
    let among = "[?o :order/status ?s] [(clojure.set/subset? (hash-set ?s) ?allowed)]";
    assert_orders(&shop(), &[("?allowed", among, "#{:status/paid}", "[1 3]")]);
}

#[test]
fn a_misspelled_ident_is_rejected_next_to_a_value_of_any_type() {
    for clauses in [
        "[(entity $ ?o) ?m] [(:order/status ?m) ?s] [(!= ?s :status/canceled)]",
        "[(get-else $ ?o :order/status :none) ?s] [(!= ?s :status/canceled)]",
        "[?o :order/status ?s] [(q [:find ?a . :in $ ?a :where [(!= ?a :status/canceled)]] $ ?s)]",
        "[?o :order/status ?s] [(empty? (clojure.set/intersection (hash-set ?s) #{:status/canceled}))]",
    ] {
        let error = result_in(Dialect::Native, &shop(), &orders("", clauses), "").expect_err(clauses);
        assert_eq!(
            (error.code(), error.hint_text()),
            (Code::NotAnEntity, Some("did you mean :status/cancelled?")),
            "{clauses}"
        );
    }
    let keywords = [
        ("[(get-else $ ?o :order/status :status/none) ?s] [(= ?s :status/none)]", "[4]"),
        ("[(entity $ ?o) ?m] [(:order/kind ?m) ?k] [(= ?k :gift)]", "[2]"),
        ("[(entity $ ?o) ?m] [(:order/kind ?m) ?k] [(keyword? ?k)] [(!= ?k :status/new)]", "[1 2]"),
        ("[?o _ ?v] [(= ?v :status/new)]", "[]"),
    ];
    assert_after("", &keywords);
}
