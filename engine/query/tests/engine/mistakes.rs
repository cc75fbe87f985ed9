//! A mistaken query gets its one sensible meaning, or is rejected with a position and a correction.

mod comparisons;
mod inputs;
mod joins;
mod mixed;
mod policies;
mod subqueries;

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Dialect, Error, read_one};
use annals_query::{Prepared, QueryCtx, answer};

use crate::policies::commit;
use crate::support::{arguments, by_every_plan};

const ATTRIBUTES: &[(&str, &str, &str)] = &[
    ("customer/name", "string", "one :db/unique :db.unique/identity"),
    ("customer/city", "string", "one"),
    ("customer/zip", "string", "one"),
    ("customer/active", "boolean", "one"),
    ("order/number", "long", "one :db/unique :db.unique/identity"),
    ("order/customer", "ref", "one"),
    ("order/status", "ref", "one"),
    ("order/kind", "keyword", "one"),
    ("order/placed", "instant", "one"),
    ("order/shipped", "instant", "one"),
    ("order/price", "bigdec", "one"),
    ("order/weight", "float", "one"),
    ("order/depot", "long", "one"),
    ("order/token", "uuid", "one"),
    ("order/tags", "string", "many"),
    ("order/key", "tuple", "one :db/tupleAttrs [:order/status :order/number]"),
];

const DATA: &str = r#"[
 {:db/id "ann" :customer/name "Ann" :customer/city "Oslo" :customer/zip "150" :customer/active true}
 {:db/id "bob" :customer/name "Bob" :customer/city "Rome"}
 {:order/number 1 :order/customer "ann" :order/status :status/paid :order/kind :status/paid :order/depot 7
  :order/placed #inst "2019-05-01" :order/shipped #inst "2019-05-02" :order/price 14.50M :order/weight 1.1
  :order/token #uuid "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"}
 {:order/number 2 :order/customer "bob" :order/status :status/cancelled :order/kind :gift
  :order/placed #inst "2021-05-01" :order/price 9.00M :order/weight 2.5}
 {:order/number 3 :order/customer "ann" :order/status :status/paid :order/placed #inst "2022-05-01" :order/price 3.00M}
 {:order/number 4}]"#;

fn shop() -> Db {
    let attribute = |(name, ty, rest): &(&str, &str, &str)| {
        format!("{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/{rest}}}")
    };
    let schema = String::from_iter(ATTRIBUTES.iter().map(attribute));
    let db = Db::empty(Incarnation(7), Options::default());
    commit(
        &commit(&db, &format!("[{schema} {{:db/ident :status/paid}} {{:db/ident :status/cancelled}}]")),
        DATA,
    )
}

/// A query for the numbers of the orders that satisfy `clauses`.
fn orders(inputs: &str, clauses: &str) -> String {
    format!("[:find [?n ...] :in $ {inputs} :where [?o :order/number ?n] {clauses} :order-by ?n]")
}

fn prepare(db: &Db, query: &str, args: &str) -> Result<Prepared, Error> {
    Prepared::new(&read_one(query)?, &arguments(db, args))
}

fn result_in(dialect: Dialect, db: &Db, query: &str, args: &str) -> Result<String, Error> {
    let args = arguments(db, args);
    let prepared = Prepared::with_dialect(&read_one(query)?, &args, dialect)?;
    let result = answer(&prepared, &args, QueryCtx::default())?;
    by_every_plan(query, &prepared, &args);
    Ok(result.to_string())
}

/// Each case has inputs, clauses, arguments and the numbers of its orders. A result that differs from the one of 0.3.0
/// must have a departure.
#[track_caller]
fn assert_orders(db: &Db, cases: &[(&str, &str, &str, &str)]) {
    for (inputs, clauses, args, expected) in cases {
        let query = orders(inputs, clauses);
        let found =
            result_in(Dialect::Native, db, &query, args).unwrap_or_else(|error| panic!("{query}: {error:?}"));
        assert_eq!(found, *expected, "{query} with {args}");
        if result_in(Dialect::Compatible, db, &query, args).is_ok_and(|former| former != found) {
            assert!(
                !prepare(db, &query, args).expect("it is valid").checked().departures.is_empty(),
                "{query}"
            );
        }
    }
}

/// The query fails at `«` with a hint that contains `hint`, although the compatible dialect prepares it.
#[track_caller]
fn assert_rejected(db: &Db, code: Code, marked: &str, args: &str, hint: &str) {
    let query = marked.replace('«', "");
    let error = result_in(Dialect::Native, db, &query, args).expect_err(marked);
    assert_eq!(error.code(), code, "{marked}: {error:?}");
    assert!(error.hint_text().is_some_and(|text| text.contains(hint)), "{marked}: {error:?}");
    if let Some(start) = marked.find('«') {
        assert_eq!(error.span().map(|span| span.start as usize), Some(start), "{marked}: {error:?}");
    }
    let former = Prepared::with_dialect(
        &read_one(&query).expect("it is valid"),
        &arguments(db, args),
        Dialect::Compatible,
    );
    assert!(former.is_ok(), "{marked}");
}
