//! This member's part in the confirmation of linearizable reads (docs/design/reading.md#confirming-reads).

use annals_edn::Error;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use bytes::Bytes;

use super::GroupMember;
use crate::engine::Engine;

impl<E: Engine> GroupMember<E> {
    /// Reports this member's term, and on the leader the positions of `databases`. The caller passes the responses of
    /// several members to [`annals_wire::confirmation::quorum_of`].
    ///
    /// # Errors
    /// `NOT_READY` if this member is not part of its group.
    pub(crate) async fn attest(&self, databases: &[String]) -> Result<v1::ConfirmResponse, Error> {
        let mut response = self.parts().raft.attest().await?;
        if !response.voters.is_empty() {
            response.positions =
                databases.iter().map(|name| self.position_of(name).unwrap_or_default()).collect();
        }
        Ok(response)
    }

    /// The latest committed position of a database, if this member is the only voter and need not wait for it.
    pub(crate) fn latest_position(&self, database: &str) -> Option<v1::FeedPosition> {
        self.parts().raft.is_current_alone().then(|| self.position_of(database)).flatten()
    }

    fn position_of(&self, database: &str) -> Option<v1::FeedPosition> {
        let slot = self.committed().named(database)?;
        let (t, lineage) = slot.position();
        let lineage = Bytes::copy_from_slice(&lineage.0);
        Some(v1::FeedPosition { incarnation: incarnation_to_wire(slot.incarnation), t, lineage })
    }
}
