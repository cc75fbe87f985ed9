//! Lets the owner of a thread decide for how long its reads wait for a bucket or another node.

use std::cell::RefCell;
use std::marker::PhantomData;
use std::time::Duration;

use annals_edn::Error;

use crate::Result;

thread_local! {
    static WAITER: RefCell<Option<Box<dyn Waiter>>> = const { RefCell::new(None) };
    /// The error with which the waiter has given up. It applies to all further fetches.
    static FAILURE: RefCell<Option<Error>> = const { RefCell::new(None) };
}

/// Waits for the remote fetches of a thread, which run on others.
pub trait Waiter {
    /// Calls `poll`, which blocks for at most the given time, until that returns [`FetchStatus::Done`].
    ///
    /// # Errors
    /// Why the read should fail instead. A fetch that has begun continues for other readers.
    fn wait(&self, poll: &dyn Fn(Duration) -> FetchStatus) -> Result<()>;
}

/// How far a fetch is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchStatus {
    /// It has ended, with a segment or an error.
    Done,
    /// It is queued or running.
    Pending,
    /// It is pending, and no other segment has arrived from the same sources for a while either.
    Stalled,
}

/// While this exists, the reads of this thread wait through a [`Waiter`].
pub struct Supervised(PhantomData<*const ()>);

impl Supervised {
    /// Begins such a period. Periods must not be nested.
    #[must_use]
    pub fn begin(waiter: impl Waiter + 'static) -> Supervised {
        WAITER.set(Some(Box::new(waiter)));
        Supervised(PhantomData)
    }

    pub(super) fn is_active() -> bool {
        WAITER.with_borrow(Option::is_some)
    }

    pub(super) fn has_given_up() -> bool {
        FAILURE.with_borrow(Option::is_some)
    }

    /// Fails if the waiter has given up.
    pub(super) fn check() -> Result<()> {
        FAILURE.with_borrow(Clone::clone).map_or(Ok(()), Err)
    }

    /// See [`Waiter::wait`].
    pub(super) fn wait(poll: &dyn Fn(Duration) -> FetchStatus) -> Result<()> {
        let waited = WAITER.with_borrow(|waiter| waiter.as_ref().expect("a period is active").wait(poll));
        waited.inspect_err(|error| FAILURE.set(Some(error.clone())))
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        WAITER.set(None);
        FAILURE.set(None);
    }
}
