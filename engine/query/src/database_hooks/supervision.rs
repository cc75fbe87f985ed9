//! Governs the queries of a transaction's functions and policies on behalf of its [`Supervisor`].

use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError};

use annals_db::Supervisor;
use annals_edn::{Code, Error};

use crate::governor::Governor;
use crate::run::budget::{QueryCtx, QueryLimits};
use crate::run::meter::Timer;

/// The governor of one such query.
pub(super) struct Supervision<'a> {
    supervisor: Option<&'a dyn Supervisor>,
    /// `None` if the warnings of the query are discarded.
    warnings: Option<Mutex<Vec<Error>>>,
}

impl<'a> Supervision<'a> {
    pub(super) fn new(supervisor: Option<&'a dyn Supervisor>) -> Supervision<'a> {
        Supervision { supervisor, warnings: None }
    }

    /// Keeps the warnings for [`Supervision::into_warnings`].
    pub(super) fn collecting_warnings(self) -> Supervision<'a> {
        Supervision { warnings: Some(Mutex::default()), ..self }
    }

    pub(super) fn into_warnings(self) -> Vec<Error> {
        self.warnings.unwrap_or_default().into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// The context of a query with these limits.
    pub(super) fn ctx(&self, limits: QueryLimits) -> QueryCtx<'_> {
        let mut ctx = QueryCtx { limits, ..QueryCtx::default() };
        if let Some(supervisor) = self.supervisor {
            // The supervisor has the real clock. With this one, a query is never too young to call its governor.
            ctx.timer = Some(Timer::since(&end_of_time, 0).governed_by(self));
            ctx.cancel = supervisor.cancellation();
        } else if self.warnings.is_some() {
            ctx.timer = Some(Timer::since(&stopped_clock, 0).governed_by(self));
        }
        ctx
    }

    /// Does between two calls what a query does between two batches.
    ///
    /// # Errors
    /// `CANCELLED`.
    pub(super) fn check(&self) -> Result<(), Error> {
        let Some(supervisor) = self.supervisor else { return Ok(()) };
        supervisor.pace();
        match supervisor.cancellation().load(Ordering::Relaxed) {
            true => Err(Error::new(Code::Cancelled, "the function was cancelled")),
            false => Ok(()),
        }
    }
}

impl Governor for Supervision<'_> {
    fn pace(&self, _: u64) {
        if let Some(supervisor) = self.supervisor {
            supervisor.pace();
        }
    }

    fn try_reserve(&self, _: usize) -> bool {
        true
    }

    fn reserve(&self, _: usize) {}

    // The order of the warnings must not depend on threads.
    fn allows_helpers(&self) -> bool {
        self.warnings.is_none()
    }

    fn warn(&self, warning: Error) {
        let Some(known) = &self.warnings else { return };
        let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.iter().all(|it| it.message() != warning.message()) {
            known.push(warning);
        }
    }
}

fn end_of_time() -> u64 {
    u64::MAX
}

fn stopped_clock() -> u64 {
    0
}
