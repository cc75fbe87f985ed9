//! Literals, idents and result types.

use annals_db::{Actor, Db, Incarnation, Options};
use annals_edn::{Code, Dialect, Edn, read_all, read_one};
use annals_query::{Prepared, QueryCtx, answer};

use super::{assert_orders, assert_rejected, orders, prepare, result_in, shop};
use crate::policies::commit;
use crate::support::arguments;

const RULES: &str = r#"[
 [(open? ?s) [(!= ?s :status/cancelled)]]
 [(closed? ?s) [(= ?s :status/cancelled)]] [(closed? ?s) [(= ?s :status/returned)]]
 [(status ?o ?s) [?o :order/status ?s]]
 [(placed-before ?o ?limit) [?o :order/placed ?t] [(< ?t ?limit)]]
 [(early? ?t) [(< ?t "2020")]]
 [(blank? ?x) (or [(= ?x 0)] [(= ?x "")] [(= ?x :none)])]
 [(reaches ?a ?b) [?a :order/customer ?b]] [(reaches ?a ?b) [?a :order/status ?b]]
 [(reaches ?a ?c) (reaches ?a ?b) (reaches ?b ?c)]
 [(named ?s) [(ground :status/paid) ?s]]]"#;

#[test]
fn a_literal_is_converted_to_the_type_that_it_is_compared_with() {
    let cases = [
        (r#"[?o :order/placed ?t] [(< ?t "2020-01-01")]"#, "[1]"),
        (r#"[(>= "2021-05-01 00:00" ?t)] [?o :order/placed ?t]"#, "[1 2]"),
        (r#"[(< ?y "2020")] [(year ?t) ?y] [?o :order/placed ?t]"#, "[1]"),
        (r#"[(< ?n "2.5")]"#, "[1 2]"),
        ("[?o :order/price 14.50]", "[1]"),
        ("(not [?o :order/price 9])", "[1 3 4]"),
        ("[?o :order/price ?p] [(= ?x 29)] [(* ?p 2) ?x]", "[1]"),
        ("[(= ?n 2.0)]", "[2]"),
        ("[?o :order/weight 1.1]", "[1]"),
        ("[?o :order/weight ?w] [(<= ?w 1.1)]", "[1]"),
        (r#"[?o :order/kind ?k] [(!= ?k "gift")]"#, "[1]"),
        (r#"[?o :order/token "f81d4fae7dec11d0a76500a0c91e6bf6"]"#, "[1]"),
        ("[?o :order/customer ?c] [?c :customer/zip 150]", "[1 3]"),
        (r#"[?o :order/customer ?c] [?c :customer/active "true"]"#, "[1 3]"),
        (r#"[(contains? #{"2" 3.0} ?n)]"#, "[2 3]"),
        (r#"[(#{"2"} ?n)]"#, "[2]"),
        ("[(contains? [2 3] ?n)]", "[2 3]"),
        (r#"[(get-else $ ?o :order/depot 0) ?d] [(> ?d "6")]"#, "[1]"),
        (r#"(optional [?o :order/shipped ?t]) [(< ?t "2020-01-01")]"#, "[1]"),
        (r#"(optional [?o :order/placed ?t] [(< ?t "2020")]) [(nil? ?t)]"#, "[2 3 4]"),
        (r#"(or [?o :order/placed ?t] [?o :order/shipped ?t]) [(= ?t "2019-05-02")]"#, "[1]"),
        (r#"[(over (rank) :order-by ?n) ?r] [(<= ?r "2")]"#, "[1 2]"),
        (r#"[?o :order/price ?p] [(over (max ?p)) ?most] [(= ?most 14.5)]"#, "[1 2 3]"),
    ];
    assert_orders(&shop(), &cases.map(|(clauses, expected)| ("", clauses, "", expected)));
}

#[test]
fn an_ident_equals_the_reference_to_its_entity() {
    let cases = [
        ("[?o :order/status ?s] [(!= ?s :status/cancelled)]", "[1 3]"),
        ("[?o :order/status ?s] (not [(= :status/cancelled ?s)])", "[1 3]"),
        (r#"[?o :order/status ?s] [(= ?s "status/cancelled")]"#, "[2]"),
        ("[?o :order/status ?s] [(= ?s :status/paid) ?is] [(false? ?is)]", "[2]"),
        ("[?o :order/status ?s] [(contains? #{:status/cancelled :db/doc} ?s)]", "[2]"),
        ("[?o :order/status ?s] [(contains? [:status/paid] ?s)]", "[1 3]"),
        ("[?o :order/status ?s] [(get {:status/paid 1 :else 0} ?s) _] [(#{:status/paid} ?s)]", "[1 3]"),
        (r#"[?o :order/customer ?c] [(= ?c [:customer/name "Bob"])]"#, "[2]"),
        (r#"[?o :order/customer ?c] [(!= ?c [:customer/name "Eve"])]"#, "[1 2 3]"),
        ("[?o :order/status ?s] [?o :order/kind ?k] [(= ?s ?k)]", "[1]"),
        (r#"[?o :order/status ?s] [(keyword "status" "paid") ?k] [(!= ?s ?k)]"#, "[2]"),
        ("[?o ?a] [(= ?a :order/shipped)]", "[1]"),
        ("[?o _ ?v] [(= ?v :status/cancelled)]", "[2]"),
        ("[(get-else $ ?o :order/status :none) ?s] [(!= ?s :status/cancelled)]", "[1 3 4]"),
        ("[(get-else $ ?o :order/status :none) ?s] [(= ?s :none)]", "[4]"),
        ("[(get-else $ ?o :order/status :status/paid) ?s] [(= ?s :status/paid)]", "[1 3 4]"),
        ("(optional [?o :order/status ?s]) [(!= ?s :status/cancelled)]", "[1 3]"),
        ("(optional [?o :order/status ?s]) [(or ?s :none) ?x] [(!= ?x :status/paid)]", "[2 4]"),
        ("[?o :order/status ?s] [(over (lag ?s) :order-by ?n) ?last] [(= ?last :status/paid)]", "[2]"),
        ("[(ground [:status/paid]) [?s ...]] [?o :order/status ?s] [(= ?s :status/paid)]", "[1 3]"),
    ];
    assert_orders(&shop(), &cases.map(|(clauses, expected)| ("", clauses, "", expected)));
}

#[test]
fn types_pass_into_rules_and_out_of_them() {
    let cases = [
        ("[?o :order/status ?s] (open? ?s)", "[1 3]"),
        ("[?o :order/status ?s] (closed? ?s)", "[2]"),
        ("[?o :order/status ?s] (open? ?s) [?o :order/kind ?k] (open? ?k)", "[1]"),
        ("(status ?o ?s) [(!= ?s :status/cancelled)]", "[1 3]"),
        ("(reaches ?o ?x) [(= ?x :status/cancelled)]", "[2]"),
        (r#"(placed-before ?o "2020-01-01")"#, "[1]"),
        ("[?o :order/placed ?t] (early? ?t)", "[1]"),
        ("(not (blank? ?n)) (not (blank? ?o))", "[1 2 3 4]"),
        ("[?o :order/status ?s] (named ?s) [(= ?s :status/paid)]", "[1 3]"),
    ];
    assert_orders(&shop(), &cases.map(|(clauses, expected)| ("%", clauses, RULES, expected)));
}

#[test]
fn databases_that_share_a_prepared_query_resolve_an_ident_on_their_own() {
    let schema = "[{:db/ident :order/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
                   {:db/ident :order/status :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";
    let data =
        "[{:order/number 1 :order/status :status/paid} {:order/number 2 :order/status :status/cancelled}]";
    let with_statuses = |first: &str, second: &str| {
        let db = commit(&Db::empty(Incarnation(7), Options::default()), schema);
        commit(&commit(&db, &format!("[{{:db/ident {first}}} {{:db/ident {second}}}]")), data)
    };
    let query = orders("", "[?o :order/status ?s] [(!= ?s :status/cancelled)]");
    let prepared = prepare(&with_statuses(":status/paid", ":status/cancelled"), &query, "").unwrap();
    let args = arguments(&with_statuses(":status/cancelled", ":status/paid"), "");
    assert!(prepared.fits(&args));
    assert_eq!(answer(&prepared, &args, QueryCtx::default()).unwrap().to_string(), "[1]");
}

#[test]
fn a_comparison_that_its_types_decide_is_rejected() {
    let db = shop();
    for (clauses, hint) in [
        (r#"[?o :order/placed ?t] [(< ?t «"yesterday")]"#, "type instant"),
        ("[?o :order/placed ?t] [(< ?t «2020)]", "type instant"),
        ("[(= ?n «1.5)]", "type long"),
        (r#"(not [?o :order/depot «"seven"])"#, "type long"),
        ("[?o :order/tags «:gift]", "write \"gift\""),
        ("[?o :order/tags 'gift']", "write \"gift\""),
        ("[?o :order/depot «> 5]", "[(> ?x"),
        ("[?o :order/tags ?tag] [(< ?tag «5)]", "write \"5\""),
        ("[(= ?n «[1 2])]", "contains?"),
        (r#"[(contains? #{1 «"two"} ?n)]"#, "type long"),
        (r#"[?o :order/customer ?c] [(= ?c «"Bob")]"#, "an attribute of the entity"),
        (r#"[?o :order/price _ ?tx] [(> ?tx «#inst "2020")]"#, ":db/txInstant"),
        ("[?o :order/key [«:status/paid 1]]", "(entid $ :status/paid)"),
        ("[?o :order/price ?p] «[(= ?p ?n)]", "(== ?x ?y)"),
        ("[?o :order/placed ?t] «[(< ?t ?n)]", "convert"),
        ("[?o :order/placed ?t] [(str ?n) ?s] «[(< ?t ?s)]", "convert"),
        ("(not «[_ :customer/zip ?n])", "convert"),
        ("[?o :order/placed ?t] «[?t :customer/name]", "another variable"),
        ("[?o :order/depot ?d] [(= ?d «nil)]", "missing?"),
        ("(optional [?o :order/depot ?d]) [(= ?d «nil)]", "(nil? ?x)"),
        ("[?o :order/depot ?d] «[(nil? ?d)]", "(missing? $ ?o :order/depot)"),
    ] {
        assert_rejected(&db, Code::IncomparableTypes, &orders("", clauses), "", hint);
    }
}

#[test]
fn a_name_that_does_not_exist_is_rejected() {
    let db = shop();
    for (clauses, hint) in [
        ("[?o :order/status ?s] [(!= ?s «:status/canceled)]", "mean :status/cancelled?"),
        (
            "[?o :order/status ?s] [(contains? #{:status/paid «:status/canceled} ?s)]",
            "mean :status/cancelled?",
        ),
        ("[?o :order/customer ?c] [(!= ?c «[:customer/nmae \"Bob\"])]", "mean :customer/name?"),
        ("[(missing? $ ?o «:order/shiped)]", "mean :order/shipped?"),
        ("[(missing? $ ?o «:order/_customer)]", "(not [_ :order/customer ?e])"),
        ("[(> ?n 9)] [(get-else $ ?o «:order/depto 0) _]", "mean :order/depot?"),
        ("[(> ?n 9)] [(get-some $ ?o :order/price «:order/depto) _]", "mean :order/depot?"),
        ("(optional [?o :order/price ?_p] [(missing? $ ?o «:order/shiped)])", "mean :order/shipped?"),
        ("[(entity $ ?o) ?m] (not [(«:order/shiped ?m)])", "mean :order/shipped?"),
    ] {
        assert_rejected(&db, Code::NotAnEntity, &orders("", clauses), "", hint);
    }
    let untyped = Db::empty(Incarnation(7), Options { schema_on_write: false, ..Options::default() });
    let untyped = commit(&untyped, "[{:order/number 1} {:order/number \"2\"}]");
    assert_orders(&untyped, &[("", "[(missing? $ ?o :order/numbr)] [(= ?n \"2\")]", "", "[\"2\"]")]);
}

#[test]
fn a_literal_that_cannot_do_what_it_seems_to_is_rejected() {
    let db = shop();
    for (clauses, hint) in [
        ("(or-join [?o ?d] [?o :order/depot ?d] «[(ground nil) ?d])", "(optional [?e :some/attribute ?d])"),
        ("[?o :order/status ?s] [_ :order/key [«?s 1]]", "[(tuple ?s 1) ?key]"),
        (
            "[?o :order/tags ?tag] (not [?o :order/customer [:customer/name «?tag]])",
            "(tuple :customer/name ?tag)",
        ),
    ] {
        assert_rejected(&db, Code::InvalidClause, &orders("", clauses), "", hint);
    }
}

#[test]
fn a_correct_query_keeps_its_result_and_has_no_departure() {
    let db = shop();
    for clauses in [
        "[?o :order/status :status/paid] [?o :order/price 14.5M] [(< ?n 2.5)] [(= ?n 1N)]",
        r#"[?o :order/kind ":gift"] [?o :order/weight 2.5]"#,
        "[?o :order/kind ?k] [(= ?k :status/paid)] [(contains? #{:status/paid :other} ?k)]",
        "[?o :order/status ?s] [?s :db/ident ?name] [(!= ?name :status/paid)]",
        "[?o :order/customer ?c] [?other :order/customer ?c] [(!= ?o ?other)] [(< ?o ?other)]",
        "[?o ?a ?v] [?c :customer/city \"Rome\"] [(= ?v ?c)] [(> ?a 5)]",
        "(or [?o :order/depot ?v] [?o :order/kind ?v]) (or [(= ?v 7)] [(= ?v :gift)])",
        r#"[(get-else $ ?o :order/depot "none") ?d] [(= ?d "none")]"#,
        "(optional [?o :order/depot ?d]) [(!= ?d nil)]",
        "(optional [?o :order/depot ?d]) [(nil? ?d)]",
        "[(contains? [7] 0)] [(contains? [7 8] ?n)] [(nth [7 8] ?n 0) _]",
        "[(pull $ [:order/depot] ?o) ?m] [(contains? ?m :order/depot)]",
        "[(entity $ ?o) ?m] [(:order/depot ?m)] [(:db/id ?m)] (not [(:order/_customer ?m)])",
        r#"[(= 0.05M 0.05) ?same] [(false? ?same)] [(< 1 "a")]"#,
        "[(ground [nil]) [?x]] [(nil? ?x)]",
    ] {
        let query = orders("", clauses);
        let prepared = prepare(&db, &query, "").unwrap_or_else(|error| panic!("{clauses}: {error:?}"));
        assert!(prepared.checked().departures.is_empty(), "{clauses}: {:?}", prepared.checked().departures);
        let [native, former] =
            [Dialect::Native, Dialect::Compatible].map(|it| result_in(it, &db, &query, "").unwrap());
        assert_eq!(native, former, "{clauses}");
        assert_ne!(native, "[]", "{clauses}");
    }
}

/// If a function had a wrong result type, its result would be converted or rejected.
#[test]
fn each_function_of_the_manual_equals_the_result_that_it_shows() {
    const PAGE: &str = include_str!("../../../../../docs/query-functions.md");
    let transactions = PAGE.split_once("<<'END'\n").unwrap().1.split_once("\nEND\n").unwrap().0;
    let empty = Db::empty(Incarnation(7), Options::default());
    let db = read_all(transactions).unwrap().iter().fold(empty, |db, tx| commit(&db, &tx.to_string()));
    let args = arguments(&db.acting(&Actor::new("key:billing".into(), [].into())), "");
    let mut compared = 0;
    for line in PAGE.lines().filter(|line| line.starts_with("| `(")) {
        let cells =
            Vec::from_iter(line.trim_matches('|').split('|').map(|cell| cell.trim().trim_matches('`')));
        let [.., example, shown] = cells[..] else { continue };
        let clauses = if example.starts_with('(') { format!("[{example} ?x]") } else { example.to_owned() };
        let query = Edn::string(format!("[:find ?x . :where {clauses} [(= ?x (quote {shown}))]]"));
        let run = |dialect| {
            let prepared = Prepared::with_dialect(&query, &args, dialect)?;
            answer(&prepared, &args, QueryCtx::default())
        };
        if run(Dialect::Compatible).is_ok_and(|found| !found.is_nil()) {
            assert_eq!(run(Dialect::Native).expect(example), read_one(shown).unwrap(), "{example}");
            compared += 1;
        }
    }
    assert!(compared > 200, "{compared}");
}
