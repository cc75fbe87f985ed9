//! The consumer's side of a subscription: snapshots of its result.

use std::sync::Arc;

use annals_edn::{Code, Error};
use tokio::sync::Notify;

use super::state::{Current, State};
use super::{Rows, RowsChange, Scope, ScopeChange, Session, Subject};
use crate::Result;

/// The result of a subscription: [`Rows`] or [`Scope`].
pub trait LiveResult: Clone + Default {
    /// The difference between two versions.
    type Change: Default;

    #[doc(hidden)]
    fn of(current: Current) -> Self;

    #[doc(hidden)]
    fn compare(&self, old: &Self) -> Option<Self::Change>;
}

/// The state of a subscription at one basis.
#[derive(Clone, Debug)]
pub struct Snapshot<R: LiveResult = Rows> {
    /// The basis t.
    pub t: u64,
    /// The `:db/txInstant` of the basis, in milliseconds since 1970.
    pub instant_ms: i64,
    /// The complete result. It is empty if there is an error.
    pub result: R,
    /// The difference from the result of the previous snapshot, or from an empty result.
    pub change: R::Change,
    /// Set if the query fails at this basis. The subscription continues, and recovers when the data does.
    pub error: Option<Error>,
}

/// A result that follows the database. Dropping it unsubscribes.
pub struct Subscription<R: LiveResult = Rows> {
    session: Session,
    id: u64,
    changed: Arc<Notify>,
    /// The result and the error of the last snapshot.
    delivered: Option<(R, Option<Error>)>,
}

/// The subscriptions of a session at one basis. See [`Session::at_one_basis`].
pub struct AtOneBasis<'a> {
    pub(super) session: &'a Session,
    pub(super) state: &'a State,
}

impl<R: LiveResult> Subscription<R> {
    pub(super) fn new(session: Session, subject: Subject) -> Subscription<R> {
        let (id, changed) = session.shared.state().subscribe(subject);
        session.shared.unsent.notify_one();
        Subscription { session, id, changed, delivered: None }
    }

    /// The session that this subscription belongs to.
    #[must_use]
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Waits for the first result, or until the result differs from that of the previous snapshot. All updates since
    /// then are coalesced. It waits for as long as the session reconnects. Cancelling the future loses nothing.
    ///
    /// # Errors
    /// The error that ended the subscription, such as an invalid query or a limit, or that ended the session.
    pub async fn next(&mut self) -> Result<Snapshot<R>> {
        loop {
            if let Some(snapshot) = self.try_next()? {
                return Ok(snapshot);
            }
            self.changed.notified().await;
        }
    }

    /// Like [`Subscription::next`], but returns `None` instead of waiting.
    ///
    /// # Errors
    /// As [`Subscription::next`].
    pub fn try_next(&mut self) -> Result<Option<Snapshot<R>>> {
        let (t, instant_ms, current) = {
            let state = self.session.shared.state();
            (state.basis.basis_t, state.basis.instant_ms, current_of(&state, self.id)?)
        };
        let Some(mut current) = current else { return Ok(None) };
        let (error, result) = (current.error.take(), R::of(current));
        // Replaced even if it is equal, so that the next comparison is between versions that share their rows.
        let previous = self.delivered.replace((result.clone(), error.clone()));
        let is_first = previous.is_none();
        let (old, old_error) = previous.unwrap_or_default();
        let change = result.compare(&old);
        let is_new = is_first || change.is_some() || identity(error.as_ref()) != identity(old_error.as_ref());
        Ok(is_new.then(|| Snapshot { t, instant_ms, result, change: change.unwrap_or_default(), error }))
    }
}

impl<R: LiveResult> Drop for Subscription<R> {
    fn drop(&mut self) {
        self.session.shared.state().unsubscribe(self.id);
        self.session.shared.unsent.notify_one();
    }
}

impl AtOneBasis<'_> {
    /// The basis t, which is 0 before the first update.
    #[must_use]
    pub fn t(&self) -> u64 {
        self.state.basis.basis_t
    }

    /// The result of `subscription`, or `None` if its first one has not arrived. This does not affect its snapshots.
    ///
    /// # Errors
    /// The error of its query at this basis, or that of [`Subscription::next`]; `INVALID_ARGUMENT` if it belongs to
    /// another session.
    pub fn result<R: LiveResult>(&self, subscription: &Subscription<R>) -> Result<Option<R>> {
        if !Arc::ptr_eq(&self.session.shared, &subscription.session.shared) {
            return Err(Error::new(Code::InvalidArgument, "the subscription belongs to another session")
                .hint("only the subscriptions of one session have a common basis"));
        }
        match current_of(self.state, subscription.id)? {
            Some(Current { error: Some(error), .. }) => Err(error),
            current => Ok(current.map(R::of)),
        }
    }
}

fn current_of(state: &State, id: u64) -> Result<Option<Current>> {
    let slot = state.slots.get(&id).expect("a slot is removed only with its subscription");
    match slot.ended.as_ref().or(state.closed.as_ref()) {
        Some(error) => Err(error.clone()),
        None => Ok(slot.current.clone()),
    }
}

/// What makes two errors the same. Their details differ between calls.
fn identity(error: Option<&Error>) -> Option<(Code, &str)> {
    error.map(|error| (error.code(), error.message()))
}

impl LiveResult for Rows {
    type Change = RowsChange;

    fn of(current: Current) -> Rows {
        current.rows
    }

    fn compare(&self, old: &Rows) -> Option<RowsChange> {
        self.change_since(old)
    }
}

impl LiveResult for Scope {
    type Change = ScopeChange;

    fn of(current: Current) -> Scope {
        current.scope
    }

    fn compare(&self, old: &Scope) -> Option<ScopeChange> {
        self.change_since(old)
    }
}
