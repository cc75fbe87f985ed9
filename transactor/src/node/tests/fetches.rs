//! Requests to store the segments of a root, on a member whose disk hangs.

use futures_util::FutureExt;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::timeout;

use super::*;
use crate::group::index_jobs::CONCURRENT_FETCHES;
use crate::indexing::segment_quorum::hold;

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_requests_occupy_few_threads_and_do_not_block_a_later_one() {
    let (cluster, (fetches, mut started)) = (Cluster::new(1), unbounded_channel());
    let engine = Arc::new(Sums { fetches: Some(fetches), ..Sums::default() });
    let node = Node::start(&cluster.config(1), engine).await.unwrap();
    let request = || hold(node.group(), vec![[1; 32]], false);
    for _ in 0..5 * CONCURRENT_FETCHES {
        assert!(request().now_or_never().is_none());
    }
    let mut hung = Vec::new();
    for _ in 0..CONCURRENT_FETCHES {
        hung.push(timeout(DEADLINE, started.recv()).await.unwrap());
    }

    let later = async { tokio::join!(request(), started.recv().map(drop)).0 };
    timeout(DEADLINE, later).await.expect("the next fetch is that of the waiting request").unwrap();
    assert!(started.is_empty());
    drop(hung);
    node.stop().await;
}
