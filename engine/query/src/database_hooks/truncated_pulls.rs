//! Tells the caller of a transaction which pulls of its functions the default limit has cut off.
//!
//! The database calls functions through an interface that carries no warnings, so they belong to the thread.

use std::cell::RefCell;

use annals_edn::Error;

use crate::governor::Governor;
use crate::run::budget::QueryCtx;
use crate::run::meter::Timer;

thread_local! {
    static OBSERVED: RefCell<Option<Vec<Error>>> = const { RefCell::new(None) };
}

/// Restores the warnings of an outer caller, also after a panic.
struct Restore(Option<Vec<Error>>);

/// Adds the warnings of a query to those of this thread, and otherwise defers to another governor.
pub(super) struct PullObserver<'a>(pub(super) &'a dyn Governor);

/// Runs `work`. Also returns a `PULL_TRUNCATED` warning for each attribute that the `:where` of a transaction function has
/// read only in part on this thread. The pulls of predicates do not count.
pub fn with_truncated_pulls<T>(work: impl FnOnce() -> T) -> (T, Vec<Error>) {
    let outer = Restore(OBSERVED.replace(Some(Vec::new())));
    let result = work();
    let found = OBSERVED.take().unwrap_or_default();
    drop(outer);
    // An outer caller gets them too.
    found.iter().cloned().for_each(observe);
    (result, found)
}

/// Runs `work`, and discards its warnings.
pub(super) fn unobserved(work: impl FnOnce()) {
    let _outer = Restore(OBSERVED.take());
    work();
}

fn observe(warning: Error) {
    OBSERVED.with_borrow_mut(|observed| {
        if let Some(known) = observed
            && known.iter().all(|it| it.message() != warning.message())
        {
            known.push(warning);
        }
    });
}

impl PullObserver<'_> {
    /// `ctx` with this as its governor.
    pub(super) fn govern<'a>(&'a self, ctx: QueryCtx<'a>) -> QueryCtx<'a> {
        let timer = ctx.timer.unwrap_or_else(|| Timer::since(&stopped_clock, 0));
        QueryCtx { timer: Some(timer.governed_by(self)), ..ctx }
    }
}

impl Governor for PullObserver<'_> {
    fn pace(&self, rows_scanned: u64) {
        self.0.pace(rows_scanned);
    }

    fn try_reserve(&self, bytes: usize) -> bool {
        self.0.try_reserve(bytes)
    }

    fn reserve(&self, bytes: usize) {
        self.0.reserve(bytes);
    }

    fn allows_helpers(&self) -> bool {
        false
    }

    fn warn(&self, warning: Error) {
        observe(warning);
    }
}

impl Drop for Restore {
    fn drop(&mut self) {
        OBSERVED.set(self.0.take());
    }
}

fn stopped_clock() -> u64 {
    0
}
