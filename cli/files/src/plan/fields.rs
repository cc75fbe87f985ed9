//! The parts of a plan: the choices of the user, and the field and the description of each column.

use std::sync::Arc;

use annals_edn::Keyword;
use rustc_hash::FxHashMap;

use crate::schema::{Attribute, Spelling, Type};
use crate::spelling::{DayOrder, Decimal, Zone};

/// Options that the user specifies.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    /// the namespace of new attributes; by default that of the existing ones, or else the file name
    pub namespace: Option<String>,
    /// the column that identifies an entity, or several separated by commas
    pub key: Option<String>,
    /// the decimal mark; by default inferred from the columns
    pub decimal: Option<Decimal>,
    /// the date order; by default inferred from the columns
    pub dates: Option<DayOrder>,
    /// the zone of times without an offset
    pub zone: Zone,
    /// lists are added to those of the database, so their order has no meaning
    pub merges: bool,
    /// types by column
    pub types: Vec<(String, Type)>,
}

/// The interpretation of a column, for display.
#[derive(Clone, Debug)]
pub struct Described {
    /// its name in the file
    pub column: String,
    /// `None` for a skipped column
    pub attribute: Option<Attribute>,
    /// whether the attribute is to be declared
    pub is_new: bool,
    /// the reason for the interpretation
    pub note: Option<String>,
}

/// The attribute of a column, and how its strings are parsed.
#[derive(Clone, Debug)]
pub struct Field {
    pub attribute: Attribute,
    pub spelling: Spelling,
    pub inner: Fields,
    /// For a foreign key, the unique attribute whose values the column has.
    pub target: Option<Attribute>,
    /// The attribute that keeps the values as they are written.
    pub exact: Option<Keyword>,
    /// The user has chosen the type, and so accepts that numbers are rounded to it.
    pub may_round: bool,
    /// Its lists are added to those of the database.
    pub merges: bool,
    /// Its column has no values, so it only removes them.
    pub is_empty: bool,
}

impl Field {
    pub fn of(attribute: Attribute) -> Field {
        let (spelling, inner) = Default::default();
        Field {
            attribute,
            spelling,
            inner,
            target: None,
            exact: None,
            may_round: false,
            merges: false,
            is_empty: false,
        }
    }
}

/// Fields by column name. A column without a field is skipped.
pub type Fields = FxHashMap<Arc<str>, Option<Field>>;
