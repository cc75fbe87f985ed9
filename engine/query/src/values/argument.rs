//! The arguments of a query.

use std::sync::Arc;

use annals_db::segment::Reads;
use annals_db::{Db, T};
use annals_edn::{Edn, Error};

use crate::values::datum::Datum;

/// One argument of a query, in the order of `:in`.
#[derive(Clone)]
pub enum Argument {
    /// a database value
    Db(Db),
    /// a value, a tuple, a collection or a relation
    Data(Datum),
    /// A value as a form, or rules or a pull pattern. Error spans can refer to rules that were [`Edn::moved`] to follow
    /// the query text.
    Form(Edn),
    /// A data source of the assertions and retractions in the transactions `start..end`: `[e a v tx op]`.
    Events(Db, T, T),
    /// A data source of the transactions `start..end`: `[tx instant]`.
    Transactions(Db, T, T),
}

impl Argument {
    /// Whether it is nil, which an optional input accepts.
    pub(crate) fn is_nil(&self) -> bool {
        match self {
            Argument::Data(datum) => matches!(datum, Datum::Nil),
            Argument::Form(form) => form.is_nil(),
            _ => false,
        }
    }

    /// A copy of the argument whose database counts its reads in `reads`.
    pub(crate) fn counting(&self, reads: &Arc<Reads>) -> Result<Argument, Error> {
        Ok(match self {
            Argument::Db(db) => Argument::Db(db.counting(reads)?),
            Argument::Events(db, start, end) => Argument::Events(db.counting(reads)?, *start, *end),
            Argument::Transactions(db, start, end) => {
                Argument::Transactions(db.counting(reads)?, *start, *end)
            }
            Argument::Data(_) | Argument::Form(_) => self.clone(),
        })
    }
}
