//! Every plan gives identical output, and so does the naive clause order.

use annals_db::T;
use annals_query::{Argument, QueryCtx};

use crate::support::{all, answer, apply, arguments, by_every_plan, counted, people, prepared};

const QUERIES: &[(&str, &str)] = &[
    ("[:find ?e ?a :where [?e :p/name \"Ann\"] [?e :p/age ?a]]", ""),
    ("[:find ?a ?e :where [?e :p/age ?a] [?e :p/name \"Bob\"] [(> ?a 40)]]", ""),
    ("[:find ?n ?m :where [?e :p/friend ?f] [?e :p/name ?n] [?f :p/name ?m]]", ""),
    ("[:find ?e1 ?n :where [?e :p/name \"Eve\"] [?e :p/size ?s] [?e1 :p/size ?s] [?e1 :p/name ?n]]", ""),
    ("[:find ?e ?x :where [?e :p/nick ?k] [?e :p/friend ?f] [?f :p/nick ?k] [?f :p/age ?x]]", ""),
    ("[:find ?e :where [?e :p/size ?s] [(< ?s 5)] (not [?e :p/nick :a])]", ""),
    ("[:find ?e ?v :where (or [?e :p/age ?v] [?e :p/size ?v]) [?e :p/nick :b]]", ""),
    (
        "[:find ?e ?f :where (or-join [?e ?f] [?e :p/boss ?f] (and [?e :p/friend ?g] [?g :p/boss ?f])) [?f :p/size 3]]",
        "",
    ),
    ("[:find ?s (count ?e) (sum ?a) (max ?n) :where [?e :p/size ?s] [?e :p/age ?a] [?e :p/name ?n]]", ""),
    ("[:find ?n (count ?e) :with ?f :where [?e :p/name ?n] [?e :p/friend ?f]]", ""),
    ("[:find ?e ?b :in $ [?n ...] :where [?e :p/name ?n] [?e :p/boss ?b]]", "[\"Ann\" \"Dan\" \"Zoe\"]"),
    (
        "[:find ?e ?w :in $ [[?n ?w]] :where [?e :p/name ?n] [?e :p/age 31]]",
        "[[\"Ann\" 1] [\"Bob\" 2] [\"Bob\" 3]]",
    ),
    ("[:find ?e ?a ?v :in $ ?m :where [?e :p/email ?m] [?e ?a ?v]]", "\"3@x\""),
    ("[:find ?e ?y :where [?e :p/age ?a] [(* ?a 2) ?y] [?e :p/size ?y]]", ""),
    ("[:find ?e ?tx :where [?e :p/size 7 ?tx] [?e :p/nick _]]", ""),
    ("[:find ?x ?y :where [?x :p/boss ?y] [?y :p/boss ?x]]", ""),
    ("[:find ?e :where [?e :p/boss ?e]]", ""),
    ("[:find ?n ?e :where [?e :p/name ?n] :order-by [[?n :desc]] :limit 7 :offset 3]", ""),
];

#[test]
fn every_plan_gives_the_same_rows_in_the_same_order() {
    let db = people(120);
    for (query, args) in QUERIES {
        let args = arguments(&db, args);
        by_every_plan(query, &prepared(query, &args), &args);
    }
}

#[test]
fn the_order_of_clauses_changes_nothing() {
    let db = people(150);
    let clauses = ["[?e :p/name \"Ann\"]", "[?e :p/friend ?f]", "[?f :p/age ?a]", "[(< ?a 50)]"];
    let query = |order: [usize; 4]| {
        let clauses: Vec<&str> = order.iter().map(|i| clauses[*i]).collect();
        answer(&db, &format!("[:find ?e ?a :where {}]", clauses.join(" ")), "").expect("it runs")
    };
    let expected = query([0, 1, 2, 3]);
    assert!(expected.len() > 10);
    for order in [[3, 2, 1, 0], [1, 0, 3, 2], [2, 3, 0, 1], [1, 2, 3, 0]] {
        assert_eq!(query(order), expected);
    }
}

#[test]
fn the_number_of_rows_read_does_not_depend_on_the_written_order() {
    let db = people(2000);
    let read = |query: &str| {
        let args = arguments(&db, "");
        let prepared = prepared(query, &args);
        counted(&prepared, &args).datoms
    };
    let good = read("[:find ?e ?f :where [?e :p/email \"4@x\"] [?e :p/friend ?f] [?f :p/age ?a]]");
    let bad = read("[:find ?e ?f :where [?f :p/age ?a] [?e :p/friend ?f] [?e :p/email \"4@x\"]]");
    assert_eq!(good, bad);
    assert!(good < 10, "{good} rows read for one entity");
}

#[test]
fn the_log_is_a_source_like_any_other() {
    let db = people(20);
    let end = T(db.basis().0 + 1);
    let rows = |argument: Argument, query: &str| {
        let args = [Argument::Db(db.clone()), argument];
        all(prepared(query, &args).run(&args, QueryCtx::default()).expect("it starts")).expect("it runs")
    };
    let query = "[:find (count ?e) . :in $ $log :where [$log ?e _ _ ?tx true] [?e :p/name \"Ann\"]]";
    let counted = rows(Argument::Events(db.clone(), T(2), end), query);
    let events = answer(&db, "[:find (count ?e) . :where [?e :p/name \"Ann\"]]", "").expect("it runs");
    assert_eq!(counted, events);
    let query = "[:find ?tx ?at :in $ $txs :where [$txs ?tx ?at] [?tx :db/txInstant ?at]]";
    let transactions = rows(Argument::Transactions(db.clone(), T(1), end), query);
    assert_eq!(transactions.len() as u64, db.basis().0);
}

#[test]
fn numbers_of_both_signs_are_found_by_every_plan() {
    let schema =
        "[{:db/ident :t/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}]";
    let numbers: Vec<String> = (-200..200).map(|n| format!("{{:t/n {}}}", n / 2)).collect();
    let db = apply(&people(1), schema);
    let db = apply(&db, &format!("[{}]", numbers.join(" ")));
    for (query, args, found) in [
        ("[:find ?e ?n :in $ [?n ...] :where [?e :t/n ?n]]", "[-1 1 -60 60]", 8),
        ("[:find ?e ?f :where [?e :t/n ?n] [(< -4 ?n)] [(< ?n 4)] [?f :t/n ?n]]", "", 6 * 4 + 9),
    ] {
        let args = arguments(&db, args);
        assert_eq!(by_every_plan(query, &prepared(query, &args), &args).len(), found, "{query}");
    }
}

#[test]
fn what_a_transaction_did_is_read_from_the_log() {
    let db = apply(
        &people(2000),
        "[{:p/email \"x@x\" :p/age 7 :p/size 1} [:db/add \"datomic.tx\" :p/email \"log\"]]",
    );
    let late = apply(&db, "[{:p/email \"x@x\" :p/age 8}]");
    let tx = annals_db::EntityId::of_tx(db.basis()).0;
    for (query, args, rows) in [
        ("[:find ?a ?v :in $ ?tx :where [?e ?a ?v ?tx]]", tx.to_string(), 5),
        ("[:find ?e ?v :in $ ?tx :where [?e :p/email ?v ?tx]]", tx.to_string(), 2),
        ("[:find ?a ?v :where [?tx :p/email \"log\"] [?e ?a ?v ?tx]]", String::new(), 5),
    ] {
        for (db, rows) in
            [(&db, rows), (&late, rows - usize::from(rows == 5)), (&late.as_of(db.basis()), rows)]
        {
            let args = arguments(db, &args);
            let prepared = prepared(query, &args);
            assert_eq!(by_every_plan(query, &prepared, &args).len(), rows, "{query}");
            let counters = counted(&prepared, &args);
            assert!(counters.datoms < 50, "{} rows read: {query}", counters.datoms);
        }
    }
}

/// Declares `:i/NAME`, with an index, and `:s/NAME`, without.
fn twice(name: &str, ty: &str) -> String {
    let one = |space: &str, index: bool| {
        format!(
            "{{:db/ident :{space}/{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one :db/index {index}}}"
        )
    };
    one("i", true) + &one("s", false)
}

#[test]
fn comparisons_bound_a_scan_by_any_kind_of_number() {
    let schema = [twice("double", "double"), twice("decimal", "bigdec"), twice("long", "long")];
    let mut db = apply(&people(1), &format!("[{}]", schema.join(" ")));
    let values = [
        ("double", ["-1.5", "-0.0", "0.0", "0.5", "2.0", "9007199254740992.0", "##Inf", "##NaN"]),
        ("decimal", ["-1.50M", "0M", "0.00M", "0.5M", "2M", "2.00M", "2.001M", "1e30M"]),
        ("long", ["-2", "-1", "0", "1", "2", "3", "9007199254740993", "9223372036854775807"]),
    ];
    let limits =
        ["-1.5", "-0.0", "0", "0.0", "0.00M", "2", "2.0", "2.00M", "9007199254740993", "##NaN", "1e30"];
    for (name, values) in values {
        let all: Vec<String> = values.iter().map(|v| format!("{{:i/{name} {v} :s/{name} {v}}}")).collect();
        db = apply(&db, &format!("[{}]", all.join(" ")));
        for (limit, comparison) in limits.iter().flat_map(|limit| ["<", "<=", ">", ">="].map(|c| (limit, c)))
        {
            let query = |space: &str| {
                format!("[:find ?e :where [?e :{space}/{name} ?v] [({comparison} ?v {limit})]]")
            };
            let args = arguments(&db, "");
            let found = by_every_plan(&query("i"), &prepared(&query("i"), &args), &args);
            assert_eq!(found, answer(&db, &query("s"), "").expect("it runs"), "{}", query("i"));
        }
    }
    let prices: Vec<String> = (0..2000).map(|i| format!("{{:i/double {i}.25 :i/decimal {i}.25M}}")).collect();
    db = apply(&db, &format!("[{}]", prices.join(" ")));
    for name in ["double", "decimal"] {
        let query = format!("[:find ?e :where [?e :i/{name} ?v] [(> ?v 100)] [(< ?v 105)]]");
        let args = arguments(&db, "");
        let prepared = prepared(&query, &args);
        let counters = counted(&prepared, &args);
        assert!(counters.datoms <= 7, "{} rows read: {query}", counters.datoms);
    }
}

#[test]
fn a_past_that_breaks_the_schema_of_today_is_answered_all_the_same() {
    let schema = "[{:db/ident :t/tag :db/valueType :db.type/keyword :db/cardinality :db.cardinality/many}]";
    let db = apply(&people(1), schema);
    let db = apply(&db, "[{:db/id \"x\" :t/tag [:a :b]} {:db/id \"y\" :t/tag :c}]");
    let then = db.basis();
    let db = apply(&db, "[{:db/id \"z\" :t/tag :d}]");
    let e = "[:find ?e . :where [?e :t/tag :b]]";
    let e = answer(&db, e, "").expect("it runs")[0][0].to_edn();
    let db = apply(&db, &format!("[[:db/retract {e} :t/tag :b]]"));
    let db = apply(&db, "[{:db/ident :t/tag :db/cardinality :db.cardinality/one}]");
    let found = |db: &annals_db::Db, query: &str| answer(db, query, "").expect("it runs");
    let all = "[:find ?e :where [?e :t/tag ?t]]";
    assert_eq!((found(&db, all).len(), found(&db.as_of(then), all).len()), (3, 2));
    let counted = found(&db.as_of(then), "[:find (count ?e) . :where [?e :t/tag ?t]]");
    assert_eq!(counted[0][0].to_edn().to_string(), "2");
}

#[test]
fn many_keys_of_a_history_are_not_looked_up_one_by_one() {
    let changes = (0..1000).map(|i| format!("{{:p/email \"{i}@x\" :p/boss [:p/email \"999@x\"]}}"));
    let args = [Argument::Db(apply(&people(1000), &format!("[{}]", String::from_iter(changes))).history())];
    let query = "[:find (count ?e) . :where [?e :p/boss ?b] [?e :p/age ?a ?tx true]]";
    let explained = prepared(query, &args).explain(&args, None).expect("it is planned");
    let kinds: Vec<&str> = explained.operators.iter().map(|operator| operator.kind).collect();
    assert!(kinds.contains(&"hash-join") && !kinds.contains(&"look-up"), "{explained}");
}
