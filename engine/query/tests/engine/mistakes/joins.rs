//! Variables that join nothing.

use annals_edn::Code;

use super::{assert_rejected, orders, prepare, shop};

const BOB: &str = r#"[?customer :customer/city "Rome"]"#;

#[test]
fn a_variable_that_was_meant_to_join_is_rejected() {
    let db = shop();
    let cases: &[(&str, &str, &str)] = &[
        (&orders("", &format!("{BOB} «[?o :order/customer ?custmer]")), "", "mean ?customer?"),
        (&orders("", &format!("{BOB} «[?o :order/customer ?Customer]")), "", "mean ?customer?"),
        (&orders("", &format!("{BOB} (optional «[?o :order/customer ?custmer])")), "", "mean ?customer?"),
        (&orders("", "[?status :db/ident :status/paid] «[?o :order/status ?stauts]"), "", "mean ?status?"),
        (&orders("", &format!("{BOB} «[?o :order/customer ?c]")), "", "same variable"),
        (&orders("", &format!("«{BOB}")), "", "same variable"),
        (&orders("?x", "«[?order :order/depot ?x]"), "7", "same variable"),
        (&orders("?x", "(given ?x «[?order :order/depot ?x])"), "7", "same variable"),
        (&orders("", "(optional «[?order :order/depot ?d]) [(nil? ?d)]"), "", "same variable"),
        (&orders("?x", "«[?o :order/depot ?depot]"), "7", "mean ?x?"),
        (&orders("?x", "(given ?x «[?o :order/depot ?depot])"), "7", "mean ?x?"),
        (&orders("?x", "(not-join [?o] «[?o :order/depot ?x])"), "7", "add ?x to"),
        (
            "[:find ?c :where [?c :customer/name] (not-join [?c] «[?o :order/customer ?buyer])]",
            "",
            "mean ?c?",
        ),
        (
            "[:find ?c :where [?c :customer/name] (or-join [?c] «[?o :order/customer ?buyer] [?c :customer/zip])]",
            "",
            "mean ?c?",
        ),
        ("[:find (count ?c) (count ?o) :where [?c :customer/name] «[?o :order/number]]", "", "of its own"),
        ("[:find ?n ?y :where [?a :customer/name ?n] «[?b :customer/city ?y]]", "", "same variable"),
        (
            &orders("%", "(of ?o)"),
            "[[(of ?order) [?order :order/price] [?ordr :order/depot 5]]]",
            "mean ?order?",
        ),
    ];
    for (query, args, hint) in cases {
        assert_rejected(&db, Code::UnjoinedVariable, query, args, hint);
    }
}

#[test]
fn a_variable_that_occurs_once_is_no_mistake_on_its_own() {
    let db = shop();
    for (query, args) in [
        ("[:find ?total :where [?o :order/price ?total]]", ""),
        ("[:find ?t :where [?o :order/price ?t ?tx] [?o :order/customer ?c]]", ""),
        ("[:find ?n ?t :where [_ :customer/name ?n] [_ :order/price ?t]]", ""),
        ("[:find ?x ?y :where [?a :customer/name ?x] [?b :customer/name ?y]]", ""),
        ("[:find ?name1 :where [?c :customer/name ?name1] [?c :customer/city ?name2]]", ""),
        ("[:find ?aname :where [?c :customer/name ?aname] [?c :customer/city ?bname]]", ""),
        ("[:find ?name :where [?c :customer/name ?name] [?c :customer/city ?_name]]", ""),
        ("[:find ?c :where [?c :customer/name ?name] [?c :customer/city ?names]]", ""),
        ("[:find ?order :where [?order :order/customer ?c] [?c :customer/city ?orders]]", ""),
        ("[:find ?o :where [?o :order/price] [?c :customer/active true]]", ""),
        ("[:find ?o :where [?o :order/price] [_ :customer/city \"Rome\"]]", ""),
        ("[:find ?c :in $ ?unused :where [?c :customer/name]]", "1"),
        ("[:find ?c :in $ ?size :where [?c :customer/name ?name] :limit ?size]", "1"),
        (
            "[:find ?c :in $ ?all :where [?c :customer/name ?name] (given ?all [?c :customer/active true])]",
            "1",
        ),
        ("[:find ?c :where [?c :customer/name] (not-join [?c] [?o :order/customer ?c])]", ""),
        ("[:find ?o :in $ ?n :where [?c :customer/name ?n] [?c :customer/city] [?o :order/price]]", "\"a\""),
        (
            "[:find ?n :in $ ?o ?c :where [?o :order/customer ?owner] [?c :customer/name] [?o :order/number ?n]]",
            "1 2",
        ),
        (
            "[:find ?n ?city :where [?o :order/number ?n] [?u :customer/name \"a\"] [?u :customer/city ?city]]",
            "",
        ),
        (
            "[:find ?c ?d :where [?c :customer/name] [_ :order/depot ?d] (optional [?o :order/customer ?c] [?o :order/depot ?d])]",
            "",
        ),
    ] {
        prepare(&db, query, args).unwrap_or_else(|error| panic!("{query}: {error:?}"));
    }
}

#[test]
fn a_large_query_is_checked_too() {
    let filler = String::from_iter((0..500).map(|n| format!("[?o :order/depot ?depot{n}] ")));
    let query = orders("", &format!("{filler} {BOB} «[?o :order/customer ?custmer]"));
    assert_rejected(&shop(), Code::UnjoinedVariable, &query, "", "mean ?customer?");
}
