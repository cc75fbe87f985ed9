//! Selects the error to report when several forms of a transaction are invalid.
//!
//! A stage examines every form before it fails, and reports the code that comes first in the table, so the result does
//! not depend on the order of the forms. Storage errors and exceeded limits end the stage immediately.

use annals_edn::{Code, Error, Kind};

use crate::Result;
use crate::database::Db;
use crate::datoms::form::form;
use crate::datoms::id::AttrId;
use crate::datoms::value::Value;
use crate::identify::show;
use crate::schema::Attribute;

/// The highest-priority error so far.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    worst: Option<Error>,
}

impl Refusals {
    /// Keeps `error` if its code is lower than that of the current error. Returns errors that must abort the stage.
    pub(super) fn note(&mut self, error: Error) -> Result<()> {
        if ends_the_stage(&error) {
            return Err(error);
        }
        let earlier = |worst: &Error| (worst.code() as u16) <= error.code() as u16;
        if !self.worst.as_ref().is_some_and(earlier) {
            self.worst = Some(error);
        }
        Ok(())
    }

    /// Records the error of a step, if it failed.
    pub(super) fn check(&mut self, step: Result<()>) -> Result<()> {
        step.or_else(|error| self.note(error))
    }

    /// Ends the stage, returning the highest-priority error, if any.
    pub(super) fn finish(self) -> Result<()> {
        self.worst.map_or(Ok(()), Err)
    }
}

/// True for an error that is not a property of the form that caused it.
pub(super) fn ends_the_stage(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Interrupted | Kind::Fault)
        || matches!(error.code(), Code::TransactionTooLarge | Code::FuelExhausted)
}

/// A value for a message, as EDN.
pub(super) fn show_value(value: &Value) -> String {
    show(&form(value))
}

/// An attribute for a message.
pub(super) fn attribute_name(db: &Db, a: AttrId) -> String {
    db.schema().ident(a.entity()).map_or_else(|| format!("{a:?}"), ToString::to_string)
}

/// A hint on how to write a single lookup ref where a list of references is expected.
pub(super) fn lookup_ref_in_list(key: &Attribute, value: &str) -> String {
    format!("this is read as two references; for a single lookup ref, write [[{} {value}]]", key.ident)
}

/// The error for entities whose partitions depend on each other.
pub(super) fn cycle() -> Error {
    Error::new(
        Code::CycleInAffinity,
        "partition assignments of tempids form a cycle, and none of them specifies a partition",
    )
}
