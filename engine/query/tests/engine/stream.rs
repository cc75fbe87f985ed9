//! Rows are streamed before the scan ends, any run can resume where another stopped, and queries stop when cancelled.

use std::sync::atomic::{AtomicBool, Ordering};

use annals_edn::Code;
use annals_query::{Position, QueryCtx, QueryLimits};

use crate::support::{
    all, answer, apply, arguments, by_every_plan, counted, memory_budget, people, prepared,
};

#[test]
fn the_first_rows_leave_before_the_scan_ends() {
    let db = people(10_000);
    let args = arguments(&db, "");
    for query in [
        "[:find ?e ?v :where [?e :p/age ?v]]",
        "[:find ?e ?n :where [?e :p/nick ?n]]",
        "[:find ?v :where [_ :p/size ?v]]",
    ] {
        let prepared = prepared(query, &args);
        let mut rows = prepared.run(&args, QueryCtx::default()).expect("it starts");
        let first = rows.next().expect("it runs").expect("there are rows");
        assert!(first.rows > 0);
        let read = rows.counters().datoms;
        assert!(read < 5_000, "{read} rows read before the first batch of {query}");
    }
}

#[test]
fn a_limit_stops_the_scan() {
    let db = people(10_000);
    let args = arguments(&db, "");
    let prepared = prepared("[:find ?e ?v :where [?e :p/age ?v] :limit 3]", &args);
    let mut rows = prepared.run(&args, QueryCtx::default()).expect("it starts");
    assert_eq!(rows.next().expect("it runs").map(|batch| batch.rows), Some(3));
    assert!(rows.next().expect("it runs").is_none());
    assert!(rows.counters().datoms < 5_000);
}

#[test]
fn any_run_goes_on_where_another_stopped() {
    let db = people(3_000);
    let args = arguments(&db, "");
    for query in [
        "[:find ?e ?v :where [?e :p/age ?v]]",
        "[:find ?e ?n :where [?e :p/nick ?n]]",
        "[:find ?v :where [_ :p/size ?v]]",
        "[:find ?n ?e :where [?e :p/nick :a] [?e :p/name ?n] :offset 5 :limit 900]",
        "[:find ?e ?f :where [?e :p/friend ?f] :offset 100 :limit 4000]",
        "[:find ?n (count ?e) :where [?e :p/size ?n]]",
        "[:find ?v ?e :where [?e :p/size ?v] :order-by [[?v :desc]]]",
        "[:find ?e ?v :where [?e :p/size ?v] [?e :p/age ?a] :order-by ?v ?e :desc :offset 20 :limit 2500]",
        "[:find ?e ?v ?n :where [?e :p/size ?v] [?e :p/name ?n] :order-by ?v :desc ?n :offset 20 :limit 300]",
        "[:find ?m ?v :where [?e :p/size ?v] [?e :p/email ?m] :order-by ?m :limit 2100]",
    ] {
        let prepared = prepared(query, &args);
        let whole = all(prepared.run(&args, QueryCtx::default()).expect("it starts")).expect("it runs");
        let mut pieces = Vec::new();
        let mut position = Position::default();
        loop {
            let mut rows = prepared.run_from(&args, QueryCtx::default(), &position).expect("it starts");
            let Some(batch) = rows.next().expect("it runs") else { break };
            position = rows.position().clone();
            pieces.extend(
                (0..batch.rows).map(|i| batch.columns.iter().map(|col| col.get(i)).collect::<Vec<_>>()),
            );
        }
        assert_eq!(pieces.len(), whole.len(), "{query}");
        assert_eq!(pieces, whole, "{query}");
        let counted = Position { lead: None, ..position.clone() };
        let rest = prepared.run_from(&args, QueryCtx::default(), &counted).expect("it starts");
        assert!(all(rest).expect("it runs").is_empty(), "{query}");
    }
}

/// People of some size with a decimal, and a tuple that has it in it.
const DECIMALS: [&str; 2] = [
    "[{:db/ident :t/c :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one :db/index true}
      {:db/ident :t/p :db/valueType :db.type/tuple :db/tupleTypes [:db.type/bigdec :db.type/long]
       :db/cardinality :db.cardinality/one :db/index true}]",
    "[{:t/c 1.0M :p/size 0 :t/p [1.0M 1]} {:t/c 1.00M :p/size 1 :t/p [1.0M 2]} {:t/c 1.0M :p/size 2 :t/p [1.00M 1]}]",
];

#[test]
fn a_result_goes_on_between_decimals_of_one_value() {
    let db = DECIMALS.iter().fold(people(0), |db, data| apply(&db, data));
    let args = arguments(&db, "");
    let whole = answer(&db, "[:find ?c ?s :where [?e :t/c ?c] [?e :p/size ?s]]", "").expect("it runs");
    for taken in 0..=whole.len() {
        let query = |limit| format!("[:find ?c ?s :where [?e :t/c ?c] [?e :p/size ?s] :limit {limit}]");
        let mut rows = prepared(&query(taken), &args).run(&args, QueryCtx::default()).expect("it starts");
        while rows.next().expect("it runs").is_some() {}
        let rest = prepared(&query(9), &args).run_from(&args, QueryCtx::default(), rows.position()).map(all);
        assert_eq!(rest.expect("it starts").expect("it runs"), whole[taken..], "after {taken}");
    }
}

#[test]
fn the_least_of_identical_decimals_is_shown_whichever_batch_has_it() {
    let price = "[{:db/ident :t/price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}]";
    let many = format!("[{}]", "{:t/price 5.00M} ".repeat(6_144));
    let db = [price, &many, "[{:t/price 5.0M}]"].iter().fold(people(0), |db, data| apply(&db, data));
    let rows = answer(&db, "[:find ?p :where [_ :t/price ?p]]", "").expect("it runs");
    assert_eq!(rows.iter().map(|row| row[0].to_edn().to_string()).collect::<Vec<_>>(), ["5.0M"]);
}

#[test]
fn tuples_that_are_identical_are_one_row() {
    let db = DECIMALS.iter().fold(people(0), |db, data| apply(&db, data));
    let args = arguments(&db, "");
    for query in [
        "[:find ?p :where [_ :t/p ?p]]",
        "[:find ?p :where [_ :t/c ?c] [_ :p/size ?s] [(< 0 ?s)] [(tuple ?c ?s) ?p]]",
    ] {
        assert_eq!(by_every_plan(query, &prepared(query, &args), &args).len(), 2, "{query}");
    }
}

#[test]
fn tuples_that_are_identical_join_by_every_plan() {
    let db = DECIMALS.iter().fold(people(0), |db, data| apply(&db, data));
    let args = arguments(&db, "");
    let query = "[:find ?a ?b :where [?a :t/p ?x] [?b :t/p ?x]]";
    assert_eq!(by_every_plan(query, &prepared(query, &args), &args).len(), 5);
}

#[test]
fn going_on_reads_only_what_is_left() {
    let db = people(10_000);
    let args = arguments(&db, "");
    let prepared = prepared("[:find ?e ?v :where [?e :p/age ?v]]", &args);
    let mut rows = prepared.run(&args, QueryCtx::default()).expect("it starts");
    while rows.position().rows < 9_000 {
        rows.next().expect("it runs").expect("there are rows");
    }
    let position = rows.position().clone();
    let mut rest = prepared.run_from(&args, QueryCtx::default(), &position).expect("it starts");
    let mut count = 0;
    while let Some(batch) = rest.next().expect("it runs") {
        count += batch.rows as u64;
    }
    assert_eq!(count + position.rows, 10_000);
    assert!(rest.counters().datoms <= count + 1);
}

#[test]
fn a_cancelled_query_stops() {
    let db = people(5_000);
    let args = arguments(&db, "");
    let cancel = AtomicBool::new(false);
    let ctx = QueryCtx { cancel: &cancel, ..QueryCtx::default() };
    let prepared = prepared("[:find ?e ?v :where [?e :p/age ?v]]", &args);
    let mut rows = prepared.run(&args, ctx).expect("it starts");
    assert!(rows.next().expect("it runs").is_some());
    cancel.store(true, Ordering::Relaxed);
    assert_eq!(rows.next().expect_err("it stops").code(), Code::Cancelled);
}

#[test]
fn a_step_that_multiplies_is_given_few_rows_at_a_time() {
    let db = people(3_000);
    let args = arguments(&db, "");
    // Nine million pairs, of which a reader takes the first ones.
    let prepared = prepared("[:find ?x ?y :where [?x :p/age _] [?y :p/size _]]", &args);
    let mut rows = prepared.run(&args, QueryCtx::default()).expect("it starts");
    let first = rows.next().expect("it runs").expect("there are rows");
    assert!(first.rows > 0);
    let produced = rows.counters().produced;
    assert!(produced < 1_000_000, "{produced} rows were made before the first were given out");
}

#[test]
fn budgets_name_the_limit() {
    let db = people(2_000);
    let args = arguments(&db, "");
    let small = |rows, bytes| QueryCtx {
        limits: QueryLimits { rows, bytes, ..QueryLimits::default() },
        ..QueryCtx::default()
    };
    let prepared = prepared("[:find ?a ?b :where [?_x :p/age ?a] [?_y :p/size ?b]]", &args);
    let refused = |ctx| all(prepared.run(&args, ctx).expect("it starts")).expect_err("it is too much");
    let names = |error: &annals_edn::Error, operator: &str| {
        assert!(error.detail("operator").is_some_and(|value| value.contains(operator)), "{error:?}");
    };
    let error = refused(small(1_000, 1 << 30));
    assert_eq!(error.code(), Code::RowsBudgetExceeded);
    names(&error, "[?");
    let error = refused(small(1 << 40, 10_000));
    assert_eq!(error.code(), Code::MemoryBudgetExceeded);
    names(&error, "hash join");
    assert!(error.details().iter().any(|(name, value)| *name == "limit" && value == "10000"));
}

#[test]
fn views_of_the_past_answer_as_the_past() {
    let db = people(50);
    let then = db.basis();
    let query = "[:find ?e ?a :where [?e :p/name \"Ann\"] [?e :p/age ?a]]";
    let before = answer(&db, query, "").expect("it runs");
    let mut later = db.clone();
    for i in 0..50 {
        later =
            crate::support::apply(&later, &format!("[{{:p/email \"{i}@x\" :p/age 1000 :p/name \"Zed\"}}]"));
    }
    assert!(answer(&later, query, "").expect("it runs").is_empty());
    assert_eq!(answer(&later.as_of(then), query, "").expect("it runs"), before);
    let ops = "[:find ?a ?op :where [?e :p/email \"3@x\"] [?e :p/age ?a _ ?op]]";
    assert_eq!(answer(&later.history(), ops, "").expect("it runs").len(), 3);
}

#[test]
fn rows_that_repeat_others_are_not_held() {
    let db = people(20_000);
    // By value, by entity, and of two variables: 20,000 rows take more than the budget, and the answer little of it.
    for (query, found) in [
        ("[:find [?n ...] :where [_ :p/name ?n]]", 5),
        ("[:find [?k ...] :where [_ :p/nick ?k]]", 3),
        ("[:find ?n ?k :where [?e :p/name ?n] [?e :p/nick ?k]]", 15),
    ] {
        let args = arguments(&db, "");
        let rows = prepared(query, &args).run(&args, memory_budget(256 << 10));
        let rows = all(rows.expect("it starts")).unwrap_or_else(|error| panic!("{error}: {query}"));
        assert_eq!(rows.len(), found, "{query}");
    }
}

#[test]
fn the_first_of_an_order_are_found_at_an_end_of_the_index() {
    let schema =
        "[{:db/ident :t/at :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}]";
    let text: Vec<String> =
        (0..3000).map(|i| format!("{{:p/email \"{i}@x\" :t/at {}}}", i * 7919 % 3001 / 2)).collect();
    let db = apply(&apply(&people(3000), schema), &format!("[{}]", text.join(" ")));
    for (clauses, order, most) in [
        ("[?e :t/at ?t]", "?t :desc", 500),
        ("[?e :t/at ?t]", "?t", 2100),
        ("[?e :t/at ?t] [?e :p/boss ?b] [?b :p/name ?n]", "?t :desc ?e", 1500),
        ("[?e :t/at ?t] [(< ?t 700)]", "?t :desc ?e :desc", 1000),
        ("[?e :t/at ?t] [?e :p/size ?s] [(< 38 ?s)]", "?t :desc", 6500),
    ] {
        let args = arguments(&db, "");
        let all_of = format!("[:find ?e ?t :where {clauses} :order-by {order}]");
        let expected = answer(&db, &all_of, "").expect("it runs");
        for (offset, limit) in [(0, 10), (25, 5), (0, 100_000)] {
            let query =
                format!("[:find ?e ?t :where {clauses} :order-by {order} :offset {offset} :limit {limit}]");
            let first: Vec<_> = expected.iter().skip(offset).take(limit).cloned().collect();
            assert_eq!(by_every_plan(&query, &prepared(&query, &args), &args), first, "{query}");
        }
        let query = format!("[:find ?e ?t :where {clauses} :order-by {order} :limit 10]");
        let read = counted(&prepared(&query, &args), &args).datoms;
        assert!(read <= most, "{read} rows read: {query}");
    }
}
