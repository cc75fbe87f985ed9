//! Reports the databases that have lost a segment, until the segment is back or the database is deleted.

use std::time::Duration;

use annals_server::Readiness;
use annals_store::data_loss_note;

use crate::Peer;

/// The pause between two attempts to read the lost segments.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the note on data loss in the health report current. Runs until dropped.
pub async fn report_data_loss(peer: Peer, readiness: Readiness) {
    loop {
        let mut names = Vec::new();
        if peer.databases().has_lost_segments() {
            let peer = peer.clone();
            let checked = tokio::task::spawn_blocking(move || peer.databases().recheck_lost_segments());
            // The task fails only if the runtime is shutting down.
            names = checked.await.unwrap_or_default();
        }
        readiness.report_note("data_loss", data_loss_note(names)).await;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
