//! The hot leaves that servers have reported to this member (docs/design/reading.md#warming).

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_store::HotList;
use tokio::sync::watch;
use tokio::time::Instant;

/// The number of peer servers whose reports are kept.
const MAX_PEER_SERVERS: usize = 8;
/// After this time, the report of a peer server that has gone is not passed on.
const MAX_AGE: Duration = Duration::from_secs(600);

/// The latest reports.
#[derive(Default)]
pub(crate) struct HotLists {
    /// That of the leader, with which this member warms its cache.
    pub(crate) of_writer: watch::Sender<HotList>,
    /// By the id of their server, the newest first.
    of_peer_servers: Mutex<VecDeque<(String, Instant, HotList)>>,
}

impl HotLists {
    /// Keeps the report of a peer server, or else of the leader.
    pub(crate) fn record(&self, peer_server: Option<String>, list: HotList) {
        let Some(id) = peer_server else { return drop(self.of_writer.send_replace(list)) };
        let mut reports = self.reports();
        reports.retain(|(known, ..)| *known != id);
        reports.push_front((id, Instant::now(), list));
        reports.truncate(MAX_PEER_SERVERS);
    }

    /// The reports of all peer servers as one list.
    pub(crate) fn of_peer_servers(&self) -> HotList {
        let recent =
            |(_, at, list): &(String, Instant, HotList)| (at.elapsed() < MAX_AGE).then(|| list.clone());
        let lists: Vec<HotList> = self.reports().iter().filter_map(recent).collect();
        HotList::merged(&lists)
    }

    fn reports(&self) -> MutexGuard<'_, VecDeque<(String, Instant, HotList)>> {
        self.of_peer_servers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
