//! A builder for the strings that functions return.

use annals_edn::Error;

use super::refusal::{MAX_TEXT, too_large};
use crate::values::datum::Datum;

/// A string under construction. It never exceeds the size limit of function results.
#[derive(Default)]
pub(super) struct TextBuilder(String);

impl TextBuilder {
    /// Adds a piece.
    ///
    /// # Errors
    /// `FUNCTION_FAILED` if the string would be too long.
    pub(super) fn push(&mut self, piece: &str) -> Result<(), Error> {
        if self.0.len() + piece.len() > MAX_TEXT {
            return Err(too_large());
        }
        self.0.push_str(piece);
        Ok(())
    }

    /// The text as a value.
    pub(super) fn into_datum(self) -> Datum {
        Datum::text(&self.0)
    }
}
