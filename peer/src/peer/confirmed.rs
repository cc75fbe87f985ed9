//! The fast ways to the latest state of a database. [`Peer::synced`] asks a single transactor if they fail.

use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_db::Incarnation;
use annals_wire::db::{incarnation_from_wire, not_found};
use annals_wire::v1;

use super::Peer;
use crate::Result;
use crate::databases::Database;

impl Peer {
    /// The result of [`Peer::synced`], if that need not wait: the only voter is in this process, and the database has
    /// received all of its commits.
    #[must_use]
    pub fn synced_now(&self, name: &str) -> Option<Arc<Database>> {
        let latest = self.local_position(name)?;
        let incarnation = incarnation_from_wire(&latest.incarnation)?;
        self.databases.get(name).ok().filter(|it| it.incarnation == incarnation && it.basis() >= latest.t)
    }

    /// The result of [`Peer::synced`], or `None` if no quorum responds directly or this peer has another history.
    pub(super) async fn confirmed(&self, name: &str, timeout: Duration) -> Result<Option<Arc<Database>>> {
        let (begun, earlier) = (Instant::now(), self.held_position(name));
        let latest = match self.local_position(name) {
            None => self.confirmations.request(name, timeout).await,
            local => local,
        };
        match latest {
            Some(latest) if latest.incarnation.is_empty() => Err(not_found(name)),
            Some(latest) => {
                self.databases.at_basis(name, &latest, earlier, timeout.saturating_sub(begun.elapsed())).await
            }
            None => Ok(None),
        }
    }

    /// Where the database is on this peer.
    pub(super) fn held_position(&self, name: &str) -> Option<(Incarnation, u64)> {
        self.databases.get(name).ok().map(|it| (it.incarnation, it.basis()))
    }

    fn local_position(&self, name: &str) -> Option<v1::FeedPosition> {
        self.paths.local_feed.get()?.latest_position(name)
    }
}
