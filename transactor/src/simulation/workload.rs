//! The transactions that clients send, and how to read their effects from either engine.
//!
//! A database has a sum. With the real engine, a write also replaces the note of one of a few people, and an excision
//! erases all notes that a person has had. A note is the id of its transaction.

use std::collections::BTreeSet;

use annals_db::{AttrId, Batch, Columns, Db, Range, T, TxBody, ValueRef, ValueType};
use annals_edn::{Error, Keyword};
use bytes::Bytes;

use super::engine::{EngineKind, Value};
use super::model::{Contents, Notes, Operation, PEOPLE, person_of};
use crate::encoding::Reader;

const SCHEMA: &str = "[
  {:db/ident :entity/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
  {:db/ident :counter/sum :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
  {:db/ident :person/note :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}]";
const ADD_FUNCTION: &str = "{:db/ident :counter/add
  :db/fn {:params [?e ?amount] :where [[?e :counter/sum ?old] [(+ ?old ?amount) ?new]] :tx [[:db/add ?e :counter/sum ?new]]}}";
const COUNTER: &str = r#"[:entity/name "counter"]"#;

/// What the log records of a transaction.
pub(super) struct Record {
    pub(super) id: u128,
    pub(super) instant: i64,
    /// The sum that it sets, if any.
    pub(super) sum: Option<i64>,
}

impl EngineKind {
    /// The first transactions of each database.
    pub(super) fn setup(self) -> &'static [Operation] {
        match self {
            Self::Toy => &[],
            Self::Real => &[Operation::InstallSchema, Operation::CreateEntities],
        }
    }

    /// The data of the transaction `id`.
    pub(super) fn tx_data(self, id: u128, operation: Operation) -> String {
        match (self, operation) {
            (Self::Toy, Operation::Add(amount)) => format!("add {amount}"),
            (Self::Toy, Operation::Swap { from, to }) => format!("cas {from} {to}"),
            (Self::Toy, _) => unreachable!("the toy engine has only a sum"),
            (Self::Real, _) => real_tx_data(id, operation),
        }
    }

    /// The actual sum, as the rejection of a swap reports it.
    pub(super) fn sum_in(self, rejection: &Error) -> i64 {
        let detail = match self {
            Self::Toy => "sum",
            Self::Real => "value",
        };
        rejection.detail(detail).unwrap().parse().unwrap()
    }

    pub(super) fn decode(self, body: &Bytes) -> Record {
        match self {
            Self::Toy => toy_record(body),
            Self::Real => real_record(body),
        }
    }
}

impl Value {
    /// Reads everything that the model describes. The store never fails, so an error is a bug and panics.
    pub(super) fn contents(&self) -> Contents {
        match self {
            Self::Toy(sum) => Contents { t: sum.t, sum: sum.total, notes: None },
            Self::Real(db) => Contents { t: db.basis().0, sum: sum_of(db), notes: notes_of(db) },
        }
    }
}

fn real_tx_data(id: u128, operation: Operation) -> String {
    let note = format!(r#"{{:entity/name "{}" :person/note "{id}"}}"#, person_of(id));
    match operation {
        Operation::InstallSchema => SCHEMA.to_owned(),
        Operation::CreateEntities => {
            let people =
                String::from_iter((0..PEOPLE).map(|person| format!(r#"{{:entity/name "{person}"}}"#)));
            format!(r#"[{ADD_FUNCTION} {{:entity/name "counter" :counter/sum 0}} {people}]"#)
        }
        Operation::Add(amount) => format!("[[:counter/add {COUNTER} {amount}] {note}]"),
        Operation::Swap { from, to } => format!("[[:db/cas {COUNTER} :counter/sum {from} {to}] {note}]"),
        Operation::Excise { person } => {
            format!(r#"[{{:db/excise [:entity/name "{person}"] :db.excise/attrs [:person/note]}}]"#)
        }
    }
}

fn toy_record(body: &Bytes) -> Record {
    let mut reader = Reader::new(body.clone());
    let _t = reader.u64().unwrap();
    let instant = reader.i64().unwrap();
    let id = u128::from_be_bytes(reader.array().unwrap());
    let _hash = reader.u64().unwrap();
    let _text = reader.text().unwrap();
    Record { id, instant, sum: Some(reader.i64().unwrap()) }
}

/// The sum is the only integer that the workload asserts.
fn real_record(body: &Bytes) -> Record {
    let body = TxBody::decode(body).unwrap();
    let sum = body.datoms.iter().find_map(|datom| match datom.v {
        annals_db::Value::Long(sum) if datom.added => Some(sum),
        _ => None,
    });
    Record { id: body.client_id.unwrap(), instant: body.instant, sum }
}

fn attribute(db: &Db, ident: &str) -> Option<AttrId> {
    db.schema().attribute_of(&Keyword::new(ident)).map(|attribute| attribute.id)
}

fn sum_of(db: &Db) -> i64 {
    let Some(sum) = attribute(db, "counter/sum") else { return 0 };
    let sums = scan(db, &Range::attr(sum), ValueType::Long, |value| match value {
        ValueRef::Long(sum) => sum,
        other => panic!("the sum is {other:?}"),
    });
    assert!(sums.len() <= 1, "the counter has several sums: {sums:?}");
    sums.first().copied().unwrap_or(0)
}

fn notes_of(db: &Db) -> Option<Notes> {
    let note = attribute(db, "person/note")?;
    let in_range = |db: &Db, range: Range| BTreeSet::from_iter(scan(db, &range, ValueType::String, note_id));
    let log = db.log(T(1), T(db.basis().0 + 1), usize::MAX).unwrap();
    let logged = log.iter().flat_map(|body| &body.datoms).filter(|datom| datom.a == note);
    Some(Notes {
        current: in_range(db, Range::attr_by_value(note)),
        in_history: in_range(&db.history(), Range::attr(note)),
        in_log: logged.map(|datom| note_id(datom.v.as_ref())).collect(),
    })
}

fn note_id(value: ValueRef<'_>) -> u128 {
    match value {
        ValueRef::String(id) => id.parse().unwrap(),
        other => panic!("a note is {other:?}"),
    }
}

/// The values in `range`, which are all of `value_type`.
fn scan<V>(db: &Db, range: &Range, value_type: ValueType, convert: impl Fn(ValueRef<'_>) -> V) -> Vec<V> {
    let (mut scan, mut batch) = (db.scan(range, Columns::V), Batch::new(Some(value_type)));
    let mut values = Vec::new();
    while scan.next(&mut batch).unwrap() {
        values.extend((0..batch.rows).map(|row| convert(batch.v.get(row))));
    }
    values
}
