//! How long a call may continue: until its deadline, and while its permit is valid.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use annals_edn::{Code, Error};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::auth::permit::{CHECK_INTERVAL, Permit};
use crate::front_end::HttpCall;
use crate::server::health::{Readiness, State};

/// The conditions under which a call continues. The default has none.
#[derive(Clone, Default)]
pub(super) struct Lease {
    pub(super) deadline: Option<Instant>,
    pub(super) rights: Rights,
    /// Set for a call that ends when a drain begins.
    pub(super) until_drain: Option<Readiness>,
}

/// Where the permit of a call is.
#[derive(Clone, Default)]
pub(super) enum Rights {
    /// A gRPC call on an open route has none.
    #[default]
    Open,
    Grpc(Permit),
    /// The front end can replace the permit.
    Http(Arc<HttpCall>),
}

impl Lease {
    /// Runs `poll` if the permit is valid, and releases its result only if it still is. A call therefore never sends
    /// anything that it has read after a change of its rights was installed.
    pub(super) fn poll<T>(&mut self, poll: impl FnOnce() -> Poll<T>) -> Result<Poll<T>, Error> {
        self.check_permit()?;
        let polled = poll();
        if polled.is_ready() {
            self.check_permit()?;
        }
        Ok(polled)
    }

    /// Ready when the lease of a waiting call has ended. One timer serves the deadline and the permit. It is made at
    /// the first wait, so a call that never waits has none.
    pub(super) fn poll_end(
        &mut self,
        mut sleep: Pin<&mut Option<Sleep>>,
        cx: &mut Context<'_>,
    ) -> Poll<Error> {
        loop {
            if let Some(sleep) = sleep.as_mut().as_pin_mut() {
                ready!(sleep.poll(cx));
                if let Err(error) = self.check() {
                    return Poll::Ready(error);
                }
            }
            let next_check = (!matches!(self.rights, Rights::Open)).then(|| Instant::now() + CHECK_INTERVAL);
            let Some(due) = self.deadline.into_iter().chain(next_check).min() else { return Poll::Pending };
            sleep.set(Some(sleep_until(due)));
        }
    }

    /// Fails with the error that the call must end with.
    pub(super) fn check(&mut self) -> Result<(), Error> {
        self.check_permit()?;
        if self.until_drain.as_ref().is_some_and(|readiness| readiness.state() == State::Draining) {
            return Err(draining());
        }
        if self.is_late() { Err(deadline_exceeded()) } else { Ok(()) }
    }

    pub(super) fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= Instant::now())
    }

    fn check_permit(&mut self) -> Result<(), Error> {
        match &mut self.rights {
            Rights::Open => Ok(()),
            Rights::Grpc(permit) => permit.check(),
            Rights::Http(call) => call.check_permit(),
        }
    }
}

impl Rights {
    /// The call, unless it is a gRPC call.
    pub(super) fn http(&self) -> Option<&Arc<HttpCall>> {
        match self {
            Self::Http(call) => Some(call),
            Self::Open | Self::Grpc(_) => None,
        }
    }
}

/// The error of a call that a drain rejects or ends.
pub(super) fn draining() -> Error {
    Error::new(Code::Draining, "this process is shutting down")
        .hint("retry on another endpoint, or on this one after it restarts")
}

/// The error of a call whose time is up.
pub(super) fn deadline_exceeded() -> Error {
    Error::new(Code::DeadlineExceeded, "the call exceeded its deadline")
        .hint("increase the timeout, or request less data per call")
}
