//! Failover with three members, which are killed under load and restarted.

use std::time::{Duration, Instant};

use annals_client::{Read, TxId};
use annals_suite::harness::{Folder, PATIENCE, Signal, accept, eventually, signal};
use annals_transport::{ConnectOptions, connect};
use annals_wire::v1;
use annals_wire::v1::database_service_client::DatabaseServiceClient;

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_are_killed_at_any_moment_lose_and_repeat_nothing() {
    const INDEX_OFTEN: &str = "index.threshold_bytes=20000";
    let (folder, client) =
        load::serve(&["--nodes", "3", "--set", &format!("transactor.{INDEX_OFTEN}")]).await;
    let mut members = client.status().await.expect("the status").members;
    members.sort_by(|x, y| x.id.cmp(&y.id));
    let (mut writers, mut restarted, mut committed) = (Writers::start(&client, 8), Vec::new(), Vec::new());
    for round in 0..9 {
        writers.wait(300).await;
        let (data, id) = (format!("[{{:item/n {}}}]", -1 - round), TxId::random());
        let report = client.transact_as(DATABASE, &data, id, PATIENCE).await.expect("it is committed");
        committed.push((data, id, report.t));
        let victims = [&[0][..], &[1], &[2, 0]][round as usize % 3];
        victims.iter().for_each(|at| signal(Signal::KILL, members[*at].pid));
        for at in victims {
            let server = folder.start_server(&format!("node-{}", at + 1), &[INDEX_OFTEN]);
            members[*at].pid = server.pid();
            restarted.push(server);
        }
    }
    writers.wait(300).await;
    let acknowledged = writers.stop().await;
    for (data, id, t) in committed {
        let report = client.transact_as(DATABASE, &data, id, PATIENCE).await.expect("it is replayed");
        assert_eq!((report.replayed, report.t), (true, t), "{data}");
    }
    load::assert_exactly_once(&acknowledged, &load::counts(&client).await);

    let (_, identity) = folder.embedded();
    eventually("the members have an index and the same log, with one t for each item", async || {
        let (items, mut ends) = (load::counts(&client).await.len() as u64, Vec::new());
        for member in &members {
            let channel =
                connect(&member.endpoint, &identity, &ConnectOptions::client()).expect("an address");
            let basis = v1::BasisRequest { database: DATABASE.into() };
            let end = DatabaseServiceClient::new(channel).basis(basis).await.ok();
            let end = end.and_then(|response| response.into_inner().database);
            ends.push(end.map(|end| (end.t, end.lineage, end.root_t > 0)));
        }
        let expected = ends[0].clone().map(|(_, lineage, _)| (items + 1, lineage, true));
        accept(ends, |ends| expected.is_some() && ends.iter().all(|end| *end == expected))
    })
    .await;
}

/// The basis and the chunks of the query at one peer server.
async fn client_rows(folder: &Folder, peer: usize, t: u64) -> (u64, Vec<v1::Chunk>) {
    let client = folder.client_of(peer);
    client.sync(DATABASE, Some(t), Duration::from_secs(10)).await.expect("the peer catches up");
    let results = client.query(DATABASE, ITEMS, &[], &Read::default()).await.expect("the query");
    (results.header().basis_t, load::chunks(results).await)
}
