//! Failover with three members and two peer servers: the leader is killed under load and restarts.

use std::time::{Duration, Instant};

use annals_client::Read;
use annals_suite::harness::{Folder, Signal, accept, eventually, signal};
use annals_wire::v1;

use crate::load::{self, DATABASE, ITEMS, Writers};

/// How long writes may stand still when the leader dies.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The t of the database on a process.
fn t_of(process: &v1::ProcessStatus) -> Option<u64> {
    process.databases.iter().find(|database| database.name == DATABASE).map(|database| database.t)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_dies_under_load() {
    let (folder, client) = load::serve(&["--nodes", "3", "--peers", "2"]).await;
    let old = load::leader(&client).await;
    let mut writers = Writers::start(&client, 8);
    writers.wait(100).await;

    signal(Signal::KILL, old.pid);
    let killed = Instant::now();
    while writers.next().await.begun < killed {}
    let pause = killed.elapsed();
    assert!(pause < LONGEST_PAUSE, "writes stood still for {pause:?}");
    writers.wait(100).await;
    let acknowledged = writers.stop().await;
    load::assert_exactly_once(&acknowledged, &load::counts(&client).await);

    let number = old.id.trim_start_matches(|c: char| !c.is_ascii_digit());
    let _again = folder.start_server(&format!("node-{number}"), &[]);
    let agree = |status: &v1::StatusResponse| {
        let all: Vec<_> = status.members.iter().chain(&status.peers).map(t_of).collect();
        all.len() == 5 && all[0].is_some() && all.iter().all(|t| *t == all[0])
    };
    let agreed = async || accept(client.status().await, |status| status.as_ref().is_ok_and(agree));
    let status = eventually("all servers have the same t", agreed).await.expect("it was accepted");
    assert_eq!(status.members.iter().filter(|member| member.reachable).count(), 3);
    let t = t_of(&status.members[0]).expect("just seen");
    let [one, two] = [client_rows(&folder, 0, t).await, client_rows(&folder, 1, t).await];
    assert_eq!(one.0, t);
    assert_eq!(one, two, "the peers differ");
}

/// The basis and the chunks of the query at one peer server.
async fn client_rows(folder: &Folder, peer: usize, t: u64) -> (u64, Vec<v1::Chunk>) {
    let client = folder.client_of(peer);
    client.sync(DATABASE, Some(t), Duration::from_secs(10)).await.expect("the peer catches up");
    let results = client.query(DATABASE, ITEMS, &[], &Read::default()).await.expect("the query");
    (results.header().basis_t, load::chunks(results).await)
}
