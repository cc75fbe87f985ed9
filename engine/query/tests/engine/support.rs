//! A small sample database and query helpers for tests.

use std::sync::Arc;

use annals_db::{Context, Db, Functions, Incarnation, NoFunctions, Options, transact};
use annals_edn::{Edn, Error, Forms, read_one};
use annals_query::{Argument, Counters, Datum, Prepared, QueryCtx, QueryLimits, Rows};

use crate::segments::{SEGMENTS, open_remote, write_index, write_small_leaves};

/// What people have.
pub(crate) const SCHEMA: &str = "[
 {:db/ident :p/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :p/age :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :p/size :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :p/email :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :p/nick :db/valueType :db.type/keyword :db/cardinality :db.cardinality/many}
 {:db/ident :p/friend :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :p/boss :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";

/// The context of the transaction that follows `db`.
pub(crate) fn context<'a>(db: &Db, functions: &'a dyn Functions) -> Context<'a> {
    let now = 1_700_000_000_000 + db.basis().0 as i64;
    Context { now, functions, ..Context::default() }
}

/// Applies one transaction, unless it is rejected.
pub(crate) fn try_apply(db: &Db, text: &str, functions: &dyn Functions) -> Result<Db, Error> {
    let form = read_one(text).expect("tx-data reads");
    db.apply(&transact(db, &form, &context(db, functions))?)
}

/// Applies one transaction.
pub(crate) fn apply(db: &Db, text: &str) -> Db {
    try_apply(db, text, &NoFunctions).expect("the transaction is accepted")
}

/// The same database with its novelty written to segments.
pub(crate) fn index(db: &Db) -> Db {
    db.adopt(write_index(db, SEGMENTS.with(Arc::clone))).expect("it is its own")
}

/// As [`index`], but most reads miss the cache.
pub(crate) fn index_remotely(db: &Db) -> Db {
    db.adopt(open_remote(write_small_leaves(db, 1024)).0).expect("it is its own")
}

/// `count` people with names, ages, sizes, friends and bosses that follow from their number.
pub(crate) fn people(count: usize) -> Db {
    let mut db = apply(&Db::empty(Incarnation(7), Options::default()), SCHEMA);
    for first in (0..count).step_by(500) {
        let some: Vec<String> = (first..count.min(first + 500)).map(person).collect();
        db = apply(&db, &format!("[{}]", some.join(" ")));
    }
    for first in (0..count).step_by(500) {
        let some: Vec<String> = (first..count.min(first + 500)).map(|i| bonds(i, count)).collect();
        db = apply(&db, &format!("[{}]", some.join(" ")));
    }
    db
}

fn person(i: usize) -> String {
    let names = ["Ann", "Bob", "Cid", "Dan", "Eve"];
    let nicks = if i.is_multiple_of(3) { ":p/nick [:a :b]" } else { ":p/nick :c" };
    let (name, age, size) = (names[i * 7 % 5], i * 31 % 90, i * 17 % 40);
    format!("{{:p/email \"{i}@x\" :p/name \"{name}\" :p/age {age} :p/size {size} {nicks}}}")
}

fn bonds(i: usize, count: usize) -> String {
    let id = |j: usize| format!("[:p/email \"{}@x\"]", j % count);
    let (f1, f2, boss) = (id(i * 13 + 1), id(i * 5 + 3), id(i / 2));
    format!("{{:p/email \"{i}@x\" :p/friend [{f1} {f2}] :p/boss {boss}}}")
}

/// The rows of a query by the chosen plan, which 25 others must give in the same order.
pub(crate) fn by_every_plan(query: &str, prepared: &Prepared, args: &[Argument]) -> Vec<Vec<Datum>> {
    let expected = all(prepared.run(args, QueryCtx::default()).expect("it starts")).expect("it runs");
    for seed in 0..25 {
        let rows = prepared.run_any_plan(args, QueryCtx::default(), seed).expect("it starts");
        assert_eq!(all(rows).expect("it runs"), expected, "seed {seed} of {query}");
    }
    expected
}

/// What a run to the end has done.
pub(crate) fn counted(prepared: &Prepared, args: &[Argument]) -> Counters {
    let mut rows = prepared.run(args, QueryCtx::default()).expect("it starts");
    while rows.next().expect("it runs").is_some() {}
    rows.counters()
}

/// The database, then the forms of `args`.
pub(crate) fn arguments(db: &Db, args: &str) -> Vec<Argument> {
    let mut all = vec![Argument::Db(db.clone())];
    all.extend(Forms::new(args).map(|form| Argument::Form(form.expect("an argument reads"))));
    all
}

/// A query of text.
pub(crate) fn prepared(query: &str, args: &[Argument]) -> Prepared {
    Prepared::new(&Edn::string(query), args).expect("the query is sound")
}

/// All rows that are left.
pub(crate) fn all(mut rows: Rows<'_>) -> Result<Vec<Vec<Datum>>, Error> {
    rest(&mut rows)
}

/// As [`all`], for a run that is inspected afterwards.
pub(crate) fn rest(rows: &mut Rows<'_>) -> Result<Vec<Vec<Datum>>, Error> {
    let mut found = Vec::new();
    while let Some(batch) = rows.next()? {
        found.extend((0..batch.rows).map(|i| batch.columns.iter().map(|col| col.get(i)).collect()));
    }
    Ok(found)
}

/// The default context of a query, with a memory budget of `bytes`.
pub(crate) fn memory_budget<'a>(bytes: usize) -> QueryCtx<'a> {
    QueryCtx { limits: QueryLimits { bytes, ..QueryLimits::default() }, ..QueryCtx::default() }
}

/// The default context of a query, with a budget of `rows`.
pub(crate) fn row_budget<'a>(rows: u64) -> QueryCtx<'a> {
    QueryCtx { limits: QueryLimits { rows, ..QueryLimits::default() }, ..QueryCtx::default() }
}

/// The rows of a query.
pub(crate) fn answer(db: &Db, query: &str, args: &str) -> Result<Vec<Vec<Datum>>, Error> {
    let args = arguments(db, args);
    all(Prepared::new(&Edn::string(query), &args)?.run(&args, QueryCtx::default())?)
}
