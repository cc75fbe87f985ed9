//! Lets the caller of a transaction interrupt the queries of its functions and policies.
//!
//! The database calls them through interfaces that carry no cancellation flag, so the flag belongs to the thread.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_edn::{Code, Error};

use crate::governor::Governor;
use crate::run::budget::{QueryCtx, QueryLimits};
use crate::run::meter::Timer;

thread_local! {
    static CURRENT: RefCell<Option<Rc<Supervisor>>> = const { RefCell::new(None) };
}

/// The cancellation flag of this thread's queries, and their callback between batches.
pub(crate) struct Supervisor {
    pub(crate) cancel: Arc<AtomicBool>,
    pub(crate) pace: Box<dyn Fn() + Sync>,
}

/// The supervisor of this thread, if it has one.
pub(crate) struct Supervision(Option<Rc<Supervisor>>);

/// Restores the previous supervisor, also after a panic.
struct Restore(Option<Rc<Supervisor>>);

impl Supervisor {
    /// Runs `work` with this as the supervisor of the thread.
    pub(crate) fn over<T>(self, work: impl FnOnce() -> T) -> T {
        let _previous = Restore(CURRENT.replace(Some(Rc::new(self))));
        work()
    }
}

impl Governor for Supervisor {
    fn pace(&self, _: u64) {
        (self.pace)();
    }

    fn try_reserve(&self, _: usize) -> bool {
        true
    }

    fn reserve(&self, _: usize) {}
}

impl Supervision {
    pub(crate) fn current() -> Supervision {
        Supervision(CURRENT.with_borrow(Clone::clone))
    }

    /// The context of a query with these limits.
    pub(crate) fn ctx(&self, limits: QueryLimits) -> QueryCtx<'_> {
        let Some(supervisor) = self.0.as_deref() else { return QueryCtx { limits, ..QueryCtx::default() } };
        // The supervisor has the real clock. With this one, a query is never too young to call its governor.
        let timer = Timer::since(&end_of_time, 0).governed_by(supervisor);
        QueryCtx { cancel: &supervisor.cancel, limits, timer: Some(timer), reads: None }
    }

    /// Does between two calls what a query does between two batches.
    ///
    /// # Errors
    /// `CANCELLED`.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let Some(supervisor) = &self.0 else { return Ok(()) };
        (supervisor.pace)();
        match supervisor.cancel.load(Ordering::Relaxed) {
            true => Err(Error::new(Code::Cancelled, "the function was cancelled")),
            false => Ok(()),
        }
    }
}

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

fn end_of_time() -> u64 {
    u64::MAX
}
