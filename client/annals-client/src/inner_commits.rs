//! The commits that the function of a serializable transaction makes by itself. Each attempt would repeat them.

use std::cell::RefCell;

use annals_edn::Code;
use annals_wire::error::CONFLICTS;
use annals_wire::v1::Position;

use crate::Error;
use crate::client::Client;

tokio::task_local! {
    /// Those of the function that this task is running.
    static COMMITS: RefCell<Vec<Position>>;
}

/// The commits of one attempt.
pub(crate) struct InnerCommits(Vec<Position>);

impl InnerCommits {
    /// Runs `function`. Its commits are also those of any function that this one is nested in.
    pub(crate) async fn of<R>(function: impl Future<Output = R>) -> (R, InnerCommits) {
        let run = async { (function.await, COMMITS.with(RefCell::take)) };
        let (result, commits) = COMMITS.scope(RefCell::default(), run).await;
        let _ = COMMITS.try_with(|outer| outer.borrow_mut().extend(commits.iter().cloned()));
        (result, InnerCommits(commits))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `NESTED_COMMIT`, if one of them has caused `conflict` in the database with this basis.
    pub(crate) fn as_cause(&self, conflict: &Error, seen: &Position) -> Option<Error> {
        let named = [CONFLICTS, "t"].into_iter().filter_map(|detail| conflict.detail(detail));
        let mut named = named.flat_map(str::split_whitespace).filter_map(|t| t.parse::<u64>().ok());
        let t =
            named.find(|t| self.0.iter().any(|own| own.t == *t && own.incarnation == seen.incarnation))?;
        let message =
            format!("the transaction conflicts with a commit that its own function has made, at t {t}");
        let hint = "that commit stands, and a retry would repeat it; write through the Tx of the function";
        Some(Error::new(Code::NestedCommit, message).hint(hint).with("t", t))
    }
}

impl Client {
    /// Notes a commit, if the current task is running the function of a transaction.
    pub(crate) fn note_commit(&self, database: &str, t: u64) {
        let commit = || self.shared.basis.of(database).map(|seen| Position { t, mark: 0, ..seen });
        let _ = COMMITS.try_with(|commits| commits.borrow_mut().extend(commit()));
    }
}
