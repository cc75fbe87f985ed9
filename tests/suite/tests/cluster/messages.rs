//! Database values and queries for tests that call the gRPC API without the client library.

use annals_wire::v1;
use annals_wire::v1::read_level::Level;

/// The database `name`, without a read level or a view.
pub(crate) fn value(name: &str) -> v1::DatabaseValue {
    v1::DatabaseValue { name: name.into(), ..Default::default() }
}

/// The database `name` with every committed transaction.
pub(crate) fn latest(name: &str) -> v1::DatabaseValue {
    at(name, Level::Linearizable(v1::LinearizableRead {}))
}

/// The database `name` at `t` or later.
pub(crate) fn at_least(name: &str, t: u64) -> v1::DatabaseValue {
    at(name, Level::AtLeastT(t))
}

pub(crate) fn exactly(name: &str, t: u64) -> v1::DatabaseValue {
    at(name, Level::ExactlyT(t))
}

fn at(name: &str, level: Level) -> v1::DatabaseValue {
    v1::DatabaseValue { read_level: Some(v1::ReadLevel { level: Some(level) }), ..value(name) }
}

pub(crate) fn history(database: v1::DatabaseValue) -> v1::DatabaseValue {
    v1::DatabaseValue { view: Some(v1::View { history: true, ..Default::default() }), ..database }
}

pub(crate) fn as_of(database: v1::DatabaseValue, t: u64) -> v1::DatabaseValue {
    let view = v1::View { as_of: Some(time_point(t)), ..Default::default() };
    v1::DatabaseValue { view: Some(view), ..database }
}

pub(crate) fn time_point(t: u64) -> v1::TimePoint {
    v1::TimePoint { point: Some(v1::time_point::Point::TOrTx(t.cast_signed())) }
}

pub(crate) fn query(database: v1::DatabaseValue, text: &str) -> v1::QueryRequest {
    v1::QueryRequest { database: Some(database), query: text.to_owned(), ..Default::default() }
}
