//! A shared log of which databases have changed, in which each reader has its own position. The cost of a change is
//! independent of the number of readers, and a reader examines only the databases that changed.

use std::collections::VecDeque;

use annals_db::Incarnation;
use tokio::sync::watch;
use tokio::sync::watch::error::RecvError;

/// The number of changes retained. A reader that has missed more examines every database. With up to this many
/// databases, that is no more work than the missed changes, so it does not make the reader fall behind again.
const KEPT: usize = 100_000;

/// The change log. A change is recorded after it has become visible.
#[derive(Default)]
pub(crate) struct Changes(watch::Sender<Recent>);

#[derive(Default)]
struct Recent {
    /// Oldest first.
    databases: VecDeque<Incarnation>,
    /// The total number of changes, including discarded ones.
    count: u64,
}

/// One reader of the change log.
pub(crate) struct ChangeReader {
    recent: watch::Receiver<Recent>,
    /// The count at its last read; `None` before the first.
    seen: Option<u64>,
}

/// The databases that a reader must examine.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Changed {
    /// These databases, possibly with duplicates.
    These(Vec<Incarnation>),
    /// All databases.
    Any,
}

impl Changes {
    /// Records databases that were changed, created or deleted.
    pub(crate) fn note(&self, databases: impl IntoIterator<Item = Incarnation>) {
        self.0.send_modify(|recent| {
            let before = recent.databases.len();
            recent.databases.extend(databases);
            recent.count += (recent.databases.len() - before) as u64;
            let surplus = recent.databases.len().saturating_sub(KEPT);
            recent.databases.drain(..surplus);
        });
    }

    /// Records that any database may have changed.
    pub(crate) fn note_all(&self) {
        self.0.send_modify(|recent| {
            recent.databases.clear();
            recent.count += 1;
        });
    }

    pub(crate) fn follow(&self) -> ChangeReader {
        ChangeReader { recent: self.0.subscribe(), seen: None }
    }
}

impl ChangeReader {
    /// Waits until there is something to take.
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        self.recent.changed().await
    }

    /// Takes the changes since the last call.
    pub(crate) fn take(&mut self) -> Changed {
        let recent = self.recent.borrow_and_update();
        let kept = recent.databases.len();
        let missed = self.seen.replace(recent.count).map(|seen| recent.count - seen);
        match missed.and_then(|missed| kept.checked_sub(usize::try_from(missed).ok()?)) {
            Some(first) => Changed::These(recent.databases.range(first..).copied().collect()),
            None => Changed::Any,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn these(ids: impl IntoIterator<Item = u128>) -> Changed {
        Changed::These(ids.into_iter().map(Incarnation).collect())
    }

    #[test]
    fn a_follower_hears_of_each_change_or_looks_at_everything() {
        let changes = Changes::default();
        changes.note([Incarnation(1)]);
        let mut follower = changes.follow();
        assert_eq!(follower.take(), Changed::Any, "it has seen nothing yet");
        assert_eq!(follower.take(), these([]));
        changes.note([Incarnation(2), Incarnation(3)]);
        changes.note([Incarnation(2)]);
        assert_eq!(follower.take(), these([2, 3, 2]));
        changes.note((0..KEPT as u128).map(Incarnation));
        assert_eq!(follower.take(), these(0..KEPT as u128));
        changes.note((0..=KEPT as u128).map(Incarnation));
        assert_eq!(follower.take(), Changed::Any, "it has missed more than is kept");
        changes.note_all();
        changes.note([Incarnation(4)]);
        assert_eq!(follower.take(), Changed::Any);
    }
}
