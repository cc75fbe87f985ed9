//! Limits how long the nested query keeps being evaluated for one batch of rows.

use annals_edn::Error;

use super::answers::parts;
use crate::functions::stops;
use crate::run::budget::Budget;
use crate::values::datum::Datum;

/// Lets questions be asked until the outer query is stopped, or the answers take all the memory that it has.
pub(super) struct Allowance<'b, 'a> {
    budget: &'b Budget<'a>,
    /// values in the answers so far, about
    parts: usize,
    ended: Option<Error>,
}

impl<'b, 'a> Allowance<'b, 'a> {
    /// Within this budget.
    pub(super) fn new(budget: &'b Budget<'a>) -> Allowance<'b, 'a> {
        Allowance { budget, parts: 0, ended: None }
    }

    /// Whether anything may still be asked.
    ///
    /// # Errors
    /// What ended it.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.ended.clone().map_or(Ok(()), Err)
    }

    /// What `ask` answers. Once this has ended it is not called.
    ///
    /// # Errors
    /// Those of `ask`, and what ended this.
    pub(super) fn ask(&mut self, ask: impl FnOnce() -> Result<Datum, Error>) -> Result<Datum, Error> {
        self.check()?;
        let answer = ask();
        self.ended = match &answer {
            Ok(answer) => {
                self.parts += parts(answer);
                self.budget.check_bytes(self.parts * size_of::<Datum>()).err()
            }
            Err(error) => Some(error.clone()).filter(stops),
        };
        self.check()?;
        answer
    }
}
