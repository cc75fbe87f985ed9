//! Default reads, which must be linearizable (docs/design/reading.md#confirming-reads).
//!
//! A client has the part of a peer server. It gives the attestations of the members to the production [`quorum_of`], and
//! falls back to a read index. Any member then serves the read, as it would serve the peer server's feed.

use std::time::Duration;

use annals_db::Incarnation;
use annals_wire::confirmation::quorum_of;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::clients::{ANSWER_TIMEOUT, Clients, name_of};
use super::history::Read;
use super::net::CLIENTS;
use super::planted::Planted;

/// How long a read waits for a quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(100);
/// One in this many reads uses a read index at once, as those of a peer server that has found no quorum do.
const FALL_BACK_ONE_IN: u32 = 4;
/// One in this many members is not asked. A peer server asks only the members of its latest quorum.
const SKIP_ONE_IN: u32 = 8;

impl Clients {
    /// Reads a database, and returns its sum.
    pub(super) async fn read(&self, db: Incarnation, rng: &mut fastrand::Rng) -> Option<i64> {
        let floor = self.history.floor(db);
        let confirmed_t = match self.scenario.asks_quorum && rng.u32(..FALL_BACK_ONE_IN) > 0 {
            true => timeout(QUORUM_TIMEOUT, self.ask_quorum(db, rng)).await.ok().flatten(),
            false => None,
        };
        let call = self
            .net
            .call(CLIENTS, self.any(rng), move |node| async move { node.read(db, confirmed_t).await });
        let contents = timeout(ANSWER_TIMEOUT, call).await.ok()??.ok()?;
        let sum = contents.sum;
        self.history.read(Read { db, floor, confirmed_t, contents });
        Some(sum)
    }

    /// The latest t of a database, or `None` if the responses do not make a quorum.
    async fn ask_quorum(&self, db: Incarnation, rng: &mut fastrand::Rng) -> Option<u64> {
        let ask = |id| self.net.call(CLIENTS, id, move |node| async move { node.attest(name_of(db)).await });
        let mut asked = self.members.clone();
        asked.retain(|_| rng.u32(..SKIP_ONE_IN) > 0);
        let (mut pending, mut responses) =
            (FuturesUnordered::from_iter(asked.into_iter().map(ask)), Vec::new());
        while let Some(response) = pending.next().await {
            responses.extend(response.and_then(Result::ok));
            let leader = match self.scenario.planted {
                Some(Planted::UnconfirmedLeader) if !pending.is_empty() => None,
                Some(Planted::UnconfirmedLeader) => responses.iter().rposition(|it| !it.voters.is_empty()),
                _ => quorum_of(&responses).map(|quorum| quorum[0]),
            };
            if let Some(leader) = leader {
                return Some(responses[leader].positions[0].t);
            }
        }
        None
    }
}
