//! Warms the cache of a peer server that starts, and reports its hot leaves for others
//! (docs/design/reading.md#warming).

use std::sync::Arc;
use std::time::Duration;

use annals_db::segment::Base;
use annals_store::{HotList, SAMPLE_INTERVAL, Warmer};
use annals_wire::v1;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use futures_util::future::join_all;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::Peer;

/// The time for a transactor to take or return a list.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Once `peer` is ready, warms its cache for at most `limit` and calls `on_warm`. Then reports its hot leaves as those
/// of the peer server `id`, until dropped.
pub async fn keep_warm(peer: Peer, id: String, limit: Duration, on_warm: impl FnOnce()) {
    let is_ready = peer.ready().await.is_ok();
    let Some(warmer) = peer.databases().roots.cache().filter(|_| is_ready).map(Warmer::new) else {
        on_warm();
        return std::future::pending().await;
    };
    if !limit.is_zero() && timeout(limit, warm_up(&peer, &id, &warmer)).await.is_err() {
        tracing::info!("the cache is only partly warm after {limit:?}");
    }
    on_warm();
    loop {
        sleep(SAMPLE_INTERVAL).await;
        let warmer = warmer.clone();
        if let Ok(Some(list)) = spawn_blocking(move || warmer.sample()).await {
            let transactors = peer.by_likelihood();
            join_all(transactors.iter().map(|transactor| share(&peer, transactor, &id, &list))).await;
        }
    }
}

async fn warm_up(peer: &Peer, id: &str, warmer: &Arc<Warmer>) {
    if roots(peer).is_empty() {
        return;
    }
    let (source, own) = (peer.group().borrow().source.clone(), warmer.clone());
    let saved = spawn_blocking(move || own.saved());
    let reported = share(peer, &source, id, &HotList::default()).await;
    let list = HotList::merged(&[saved.await.unwrap_or_default(), reported.unwrap_or_default()]);
    loop {
        let (warmer, list, peer) = (warmer.clone(), list.clone(), peer.clone());
        if !spawn_blocking(move || warmer.warm(&list, || roots(&peer))).await.unwrap_or_default() {
            return;
        }
    }
}

/// The roots of the loaded databases, except those that may have excised data.
fn roots(peer: &Peer) -> Vec<Base> {
    let values = peer.databases().all().into_iter().map(|database| database.db());
    values.filter(|db| !db.has_excised()).filter_map(|db| db.base().cloned()).collect()
}

/// Reports `list` to a transactor, or requests that of all peer servers if it is empty.
async fn share(peer: &Peer, transactor: &str, id: &str, list: &HotList) -> Option<HotList> {
    let mut client = SegmentServiceClient::new(peer.connections.to(transactor).ok()?);
    let request = v1::ShareHotSegmentsRequest { peer_server: Some(id.to_owned()), hashes: list.encode() };
    let response = timeout(CALL_TIMEOUT, client.share_hot_segments(request)).await.ok()?.ok()?;
    Some(HotList::decode(&response.get_ref().hashes))
}
