//! Tests whether the links to the other voters carry full packets. Heartbeats and reports are too small to show that.

use std::time::Duration;

use annals_transport::Padding;
use annals_wire::v1;
use annals_wire::v1::raft_service_client::RaftServiceClient;
use futures_util::future::{join_all, pending};
use tokio::time::{Instant, sleep, timeout};

use super::{Channels, Member, NodeId, RaftHandle};

/// More than an Ethernet frame holds.
const PROBE_BYTES: usize = 1_600;
const RETRY_DELAY: Duration = Duration::from_millis(250);

impl RaftHandle {
    /// Probes each other voter, and records the results on the health board. Runs until dropped.
    pub(crate) async fn probe_links(self) {
        let Some(channels) = self.channels() else { return pending().await };
        let voters =
            || Vec::from_iter(self.others().into_iter().filter(|(id, _)| self.voters().contains(id)));
        loop {
            let probed = voters();
            let probes = join_all(probed.iter().map(|(id, member)| self.probe_link(channels, *id, member)));
            let change = async {
                while voters() == probed {
                    sleep(self.health().response_timeout).await;
                }
            };
            tokio::select! {
                _ = probes, if !probed.is_empty() => {}
                () = change => self.health().unanswered_probes().clear(),
            }
        }
    }

    async fn probe_link(&self, channels: &Channels, id: NodeId, member: &Member) {
        let (board, envelope) = (self.health(), Some(self.envelope_to(id)));
        loop {
            // A lost packet blocks the whole connection, so the probes have their own.
            let mut client = RaftServiceClient::new(channels.open(id, member));
            loop {
                board.unanswered_probes().entry(id).or_insert_with(Instant::now);
                let request = v1::GreetRequest { envelope: envelope.clone(), ..Default::default() };
                let response = client.greet(Padding::request(request, PROBE_BYTES));
                let Ok(Ok(_)) = timeout(board.response_timeout * 2, response).await else { break };
                board.unanswered_probes().remove(&id);
                sleep(board.response_timeout).await;
            }
            sleep(RETRY_DELAY).await;
        }
    }
}
