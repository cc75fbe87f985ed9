//! The records that every source produces, and the keys that have a special meaning in them.

use std::sync::Arc;

/// The key that identifies a record's entity: an id, or a name that is local to the file.
pub const ID: &str = "db/id";
/// The tag of a name that is local to the file.
pub const NAME_TAG: &str = "annals/name";
/// The key of a record that states a former name of its `db/ident`.
pub const ALIAS: &str = "annals/alias";
/// A cell that changes nothing, unlike an empty one. It has that meaning only in a row with an entity id, as saved for a retry.
pub const UNCHANGED: &str = "#annals/unchanged";

/// A value whose type has not been determined yet.
#[derive(Clone, Debug, PartialEq)]
pub enum Datum {
    /// null or an empty cell, which removes a value
    Null,
    /// a table cell, whose type depends on its column
    Cell(String),
    /// a value that the file marks as a string
    Text(String),
    /// an integer
    Long(i64),
    /// another number, with its literal if that has trailing zeros
    Double(f64, Option<Box<str>>),
    /// true or false
    Bool(bool),
    /// several values, or the slots of a tuple, which may be empty
    Many(Vec<Option<Datum>>),
    /// a nested entity
    Record(Record),
}

/// Values by their names in the file. A name may occur several times.
pub type Record = Vec<(Arc<str>, Datum)>;

/// A value that is neither a list nor an object, as text.
pub fn plain_text(datum: &Datum) -> Option<String> {
    match datum {
        Datum::Cell(text) | Datum::Text(text) => Some(text.clone()),
        Datum::Long(long) => Some(long.to_string()),
        Datum::Double(_, Some(literal)) => Some(literal.to_string()),
        Datum::Double(double, None) => Some(double.to_string()),
        Datum::Bool(truth) => Some(truth.to_string()),
        Datum::Null | Datum::Many(_) | Datum::Record(_) => None,
    }
}

/// True for a record that describes an attribute.
pub fn is_declaration(record: &Record) -> bool {
    record.iter().any(|(name, it)| matches!(&**name, "db/valueType" | ":db/valueType") && *it != Datum::Null)
}

/// True for a record that states a former name.
pub fn is_alias(record: &Record) -> bool {
    record.iter().any(|(name, it)| &**name == ALIAS && *it != Datum::Null)
}
