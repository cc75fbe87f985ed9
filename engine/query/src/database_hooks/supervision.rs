//! Governs the queries of a transaction's functions and policies on behalf of its [`Supervisor`].

use std::sync::atomic::Ordering;

use annals_db::Supervisor;
use annals_edn::{Code, Error};

use crate::governor::Governor;
use crate::run::budget::{QueryCtx, QueryLimits};
use crate::run::meter::Timer;

/// The governor of one such query.
pub(super) struct Supervision<'a> {
    supervisor: Option<&'a dyn Supervisor>,
}

impl<'a> Supervision<'a> {
    pub(super) fn new(supervisor: Option<&'a dyn Supervisor>) -> Supervision<'a> {
        Supervision { supervisor }
    }

    /// The context of a query with these limits.
    pub(super) fn ctx(&self, limits: QueryLimits) -> QueryCtx<'_> {
        let mut ctx = QueryCtx { limits, ..QueryCtx::default() };
        if let Some(supervisor) = self.supervisor {
            // The supervisor has the real clock. With this one, a query is never too young to call its governor.
            ctx.timer = Some(Timer::since(&end_of_time, 0).governed_by(self));
            ctx.cancel = supervisor.cancellation();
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
}

fn end_of_time() -> u64 {
    u64::MAX
}
