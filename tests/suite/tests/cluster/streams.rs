//! Result streams resume after their peer server fails.

use annals_client::{Client, Read};
use annals_suite::harness::{Folder, PATIENCE, Signal, signal};
use annals_wire::v1;

use crate::load::{self, DATABASE};

/// Rows of the cut results: several megabytes, more than any buffer on the way holds.
const ROWS: usize = 200_000;

fn small_chunks() -> Read {
    let options = v1::StreamOptions { chunk_bytes: 32 << 10, ..v1::StreamOptions::default() };
    Read { options, ..Read::default() }
}

/// Begins a result at the first endpoint of `client`, kills that peer, and reads on.
async fn cut(client: &Client, datoms: bool, pid: u32) -> (usize, Vec<annals_client::Row>) {
    let mut results = load::scan(client, datoms, &small_chunks()).await;
    let mut rows = Vec::new();
    for _ in 0..1000 {
        rows.push(results.next().await.expect("a row").expect("there are more rows"));
    }
    signal(Signal::KILL, pid);
    while let Some(row) = results.next().await.expect("the other peer carries on") {
        rows.push(row);
    }
    (results.resumed(), rows)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_outlives_its_peer() {
    let folder = Folder::serving(&["--peers", "3"]);
    let client = folder.client_of(2);
    load::create(&client).await;
    let t = load::fill(&client, ROWS).await;
    let (profile, pids) =
        (folder.profile(), [load::peer_pid(&folder, 0).await, load::peer_pid(&folder, 1).await]);
    for (peer, datoms) in [(0, false), (1, true)] {
        let from_here = folder.client_at(&profile.endpoints[peer..]);
        from_here.sync(DATABASE, Some(t), PATIENCE).await.expect("the peer catches up");
        let (resumed, rows) = cut(&from_here, datoms, pids[peer]).await;
        let whole = load::rows(load::scan(&client, datoms, &small_chunks()).await).await;
        assert_eq!(resumed, 1, "datoms: {datoms}");
        assert_eq!(whole.len(), ROWS);
        assert!(rows == whole, "the cut result differs, datoms: {datoms}");
    }
}
