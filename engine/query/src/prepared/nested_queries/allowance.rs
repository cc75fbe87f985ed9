//! Limits how long the nested query keeps being evaluated for one batch of rows.

use annals_edn::Error;

use super::answers::Answers;
use crate::functions::stops;
use crate::run::budget::Budget;

/// Permits evaluations until the outer query is stopped or the results exceed its memory limit.
pub(super) struct Allowance<'b, 'a> {
    budget: &'b Budget<'a>,
    /// the approximate size of the results so far
    bytes: usize,
    ended: Option<Error>,
}

impl<'b, 'a> Allowance<'b, 'a> {
    /// Creates an allowance within `budget`.
    pub(super) fn new(budget: &'b Budget<'a>) -> Allowance<'b, 'a> {
        Allowance { budget, bytes: 0, ended: None }
    }

    /// Checks that evaluation may continue.
    ///
    /// # Errors
    /// The error that exhausted the allowance.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.ended.clone().map_or(Ok(()), Err)
    }

    /// Calls `ask`, unless the allowance is exhausted.
    ///
    /// # Errors
    /// Errors of `ask`, and the error that exhausted the allowance.
    pub(super) fn ask(&mut self, ask: impl FnOnce() -> Result<Answers, Error>) -> Result<Answers, Error> {
        self.check()?;
        let answer = ask();
        self.ended = match &answer {
            Ok(answer) => {
                self.bytes += answer.bytes();
                self.budget.check_bytes(self.bytes).err()
            }
            Err(error) => Some(error.clone()).filter(stops),
        };
        self.check()?;
        answer
    }
}
