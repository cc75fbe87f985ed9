//! Queries with a limit: first pages and keyset pages.

use annals_db::{Db, Incarnation, Options};
use annals_query::{Datum, QueryCtx, QueryLimits, Resources};

use crate::disk::Disk;
use crate::support::{all, answer, apply, arguments, by_every_plan, counted, index, memory_budget, prepared};

const SCHEMA: &str = "[
 {:db/ident :user/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :post/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :post/author :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :post/at :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :post/price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :post/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :post/score :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :post/era :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :post/key :db/valueType :db.type/tuple :db/tupleAttrs [:post/era :post/number]
  :db/cardinality :db.cardinality/one :db/index true}]";

const POSTS: usize = 12_000;

/// Posts whose times grow quadratically, with ties. The oldest tenth has the era `:old`.
fn posts() -> [Db; 2] {
    let mut db = apply(&Db::empty(Incarnation(7), Options::default()), SCHEMA);
    let users: Vec<String> = (0..50).map(|user| format!("{{:user/name \"u{user}\"}}")).collect();
    db = apply(&db, &format!("[{}]", users.join(" ")));
    let post = |i: usize| {
        let (author, at, score) = (i * 7 % 50, (i / 2).pow(2), i * 7919 % POSTS);
        let era = if i < POSTS / 10 { "old" } else { "new" };
        format!(
            "{{:post/number {i} :post/author [:user/name \"u{author}\"] :post/at {at} :post/price {}.{}M
               :post/title \"t{score}\" :post/score {score} :post/era :{era}}}",
            score / 2,
            ["5", "50"][i % 2]
        )
    };
    for first in (0..POSTS).step_by(1000) {
        db = apply(&db, &format!("[{}]", (first..first + 1000).map(post).collect::<Vec<_>>().join(" ")));
    }
    [index(&db), db]
}

const SHOWN: &str = "[?p :post/number ?n] [?p :post/title ?title] [?p :post/author ?a] [?a :user/name ?name]";

/// Checks a page against the start of the unlimited result, and returns the number of rows that it read.
fn rows_read(db: &Db, find: &str, clauses: &str, order: &str) -> u64 {
    let whole = format!("[:find {find} ?n ?title ?name :where {clauses} {SHOWN} :order-by {order}");
    let (query, args) = (format!("{whole} :offset 3 :limit 20]"), arguments(db, ""));
    let expected: Vec<Vec<Datum>> = answer(db, &format!("{whole}]"), "").expect("it runs")[3..23].to_vec();
    let page = prepared(&query, &args);
    assert_eq!(
        all(page.run(&args, QueryCtx::default()).expect("it starts")).expect("it runs"),
        expected,
        "{query}"
    );
    counted(&page, &args).datoms
}

#[test]
fn a_page_reads_only_the_end_of_an_index() {
    let keyset = "[?p :post/at ?v] (or-join [?v ?n] [(< ?v 9000000)] (and [(= ?v 9000000)] [(< ?n 6001)]))";
    let indexed = ["at", "price", "title", "key"].map(|attribute| format!("[?p :post/{attribute} ?v]"));
    for db in posts() {
        for clauses in indexed.iter().map(String::as_str).chain([keyset]) {
            for order in ["?v", "?v :desc ?n :desc"] {
                let read = rows_read(&db, "?v", clauses, order);
                assert!(read < 600, "{read} rows for {clauses} by {order}");
            }
        }
        assert!(rows_read(&db, "?p", "", "?p :desc") < 600);
    }
}

#[test]
fn displayed_columns_are_read_after_the_limit() {
    for db in posts() {
        let read = rows_read(&db, "?v", "[?p :post/score ?v]", "?v :desc");
        assert!(read < POSTS as u64 + 600, "{read} rows");
    }
}

#[test]
fn a_filter_that_correlates_with_the_order_switches_to_the_fallback() {
    let query = "[:find ?v ?p :where [?p :post/at ?v] [?p :post/era :old] :order-by ?v :desc :limit 5]";
    for db in posts() {
        let args = arguments(&db, "");
        let page = prepared(query, &args);
        let found = by_every_plan(query, &page, &args);
        assert_eq!(found[0][0], Datum::Value(annals_db::Value::Long(599 * 599)));
        let mut rows = page.run(&args, QueryCtx::default()).expect("it starts");
        while rows.next().expect("it runs").is_some() {}
        assert!(rows.explanation().result.iter().any(|operator| operator.kind == "fallback"));
        let scanned = rows.counters().steps[0].1;
        assert!(scanned < POSTS as u64 / 2, "{scanned} rows");
        let limits = QueryLimits { datoms: rows.counters().datoms, ..QueryLimits::default() };
        let limited = page.run(&args, QueryCtx { limits, ..QueryCtx::default() }).expect("it starts");
        assert_eq!(all(limited).expect("the fallback fits the limit"), found);
    }
}

#[test]
fn a_tie_that_exceeds_the_memory_limit_is_left_to_the_fallback() {
    let [db, _] = posts();
    let args = arguments(&db, "");
    let query = format!(
        "[:find ?era ?n ?title ?name :where [?p :post/era ?era] {SHOWN} :order-by ?era ?n :desc :limit 3]"
    );
    let page = prepared(&query, &args).using(Resources::new(1).with_spill(Disk::default()).into());
    let ctx = memory_budget(1 << 19);
    let found = all(page.run(&args, ctx).expect("it starts")).expect("it runs");
    let numbers: Vec<Datum> = found.iter().map(|row| row[1].clone()).collect();
    assert_eq!(numbers, [11_999, 11_998, 11_997].map(|n| Datum::Value(annals_db::Value::Long(n))));
}

#[test]
fn a_failure_on_the_page_is_reported_and_one_after_it_is_not() {
    let [db, _] = posts();
    let query = |failing: usize| {
        format!(
            "[:find ?n ?name :where [?p :post/number ?n] [(- ?n {failing}) ?d] [(quot ?d ?d) ?one] [?p :post/author ?a]
              [(* ?a ?one) ?b] [?b :user/name ?name] :order-by ?n :desc :limit 5]"
        )
    };
    assert_eq!(
        answer(&db, &query(11_997), "").expect_err("it fails").code(),
        annals_edn::Code::DivisionByZero
    );
    assert_eq!(answer(&db, &query(11_993), "").expect("it runs").len(), 5);
}

#[test]
fn a_sort_key_that_is_bound_before_the_scan_loses_no_rows() {
    let [db, _] = posts();
    let query = "[:find ?p ?era :in $ $hidden :where [?p :post/era ?era] [(= ?era :old)] (not [$hidden ?era])
                  :order-by ?era :limit 10]";
    let args = arguments(&db, "[[:gone]]");
    assert_eq!(by_every_plan(query, &prepared(query, &args), &args).len(), 10);
}

#[test]
fn a_constant_decimal_is_found_in_the_index_at_every_scale() {
    let [db, _] = posts();
    let (args, clock) = (arguments(&db, ""), || 0);
    for (order, expected) in [("", [0, 1679]), (":order-by ?p :desc :limit 2", [1679, 0])] {
        let query = format!("[:find ?p ?n :where [?p :post/price 0.500M] [?p :post/number ?n] {order}]");
        let numbers: Vec<Datum> = by_every_plan(&query, &prepared(&query, &args), &args)
            .into_iter()
            .map(|row| row[1].clone())
            .collect();
        assert_eq!(numbers, expected.map(|n| Datum::Value(annals_db::Value::Long(n))));
        let timer = annals_query::Timer::new(&clock);
        let plan = prepared(&query, &args)
            .analyze(&args, QueryCtx::default(), timer, (&Default::default(), 9))
            .expect("it runs");
        assert!(
            plan.operators[0].actual.and_then(|actual| actual.spent).is_some_and(|spent| spent.calls <= 2),
            "{plan}"
        );
    }
}
