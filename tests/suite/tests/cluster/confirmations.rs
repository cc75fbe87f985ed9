//! Reads without a level see every commit, whatever happens to the leader, and fail without a majority.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_client::{Client, Code, LiveOptions, Read, ReadLevel};
use annals_edn::Error;
use annals_peer_server::{Config, PeerServer};
use annals_suite::harness::{Folder, PATIENCE, Signal, eventually, signal};
use annals_transport::Channel;
use annals_wire::confirmation::quorum_of;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::feed_service_client::FeedServiceClient;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::{from_status, v1};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::load::{self, DATABASE, ITEMS};
use crate::messages::{at_least, exactly, value};
use crate::partitions::{relay, relayed_transactor};
use crate::wire::{channel, open};

const CLUSTER: [&str; 4] = ["--nodes", "3", "--peers", "2"];

/// The basis of one read, which is not retried.
async fn basis(server: &Channel, database: v1::DatabaseValue, timeout_ms: u32) -> Result<u64, Error> {
    let (pattern, entities) = ("[*]".into(), vec![":db/ident".into()]);
    let request =
        v1::PullRequest { database: Some(database), pattern, entities, timeout_ms, ..Default::default() };
    let response = QueryServiceClient::new(server.clone()).pull(request).await;
    response.map(|response| response.into_inner().basis_t).map_err(|status| from_status(&status))
}

async fn commit(client: &Client) -> u64 {
    client.transact(DATABASE, "[{:item/n 1}]").await.expect("a commit").t
}

/// Commits through one peer server, and reads each commit on the other.
struct Rounds {
    count: watch::Receiver<usize>,
    is_done: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Rounds {
    fn start(folder: &Folder) -> Rounds {
        let (writer, reader) = (folder.client_of(0), folder.client_of(1));
        let ((counter, count), is_done) = (watch::channel(0), Arc::new(AtomicBool::new(false)));
        let ends = is_done.clone();
        let task = tokio::spawn(async move {
            while !ends.load(Ordering::Relaxed) {
                let t = commit(&writer).await;
                let results =
                    reader.query(DATABASE, ITEMS, &[], &Read::default()).await.expect("no read fails");
                assert_eq!(results.header().basis_t, t, "the read has missed a commit");
                counter.send_modify(|count| *count += 1);
            }
        });
        Rounds { count, is_done, task }
    }

    async fn complete(&mut self, more: usize) {
        let goal = *self.count.borrow() + more;
        let reached = tokio::time::timeout(PATIENCE, self.count.wait_for(|count| *count >= goal)).await;
        reached.expect("reads continue").expect("every round succeeds");
    }

    async fn stop(self) {
        self.is_done.store(true, Ordering::Relaxed);
        self.task.await.expect("every round succeeds");
    }
}

/// What a member responds to one request for a confirmation.
async fn attestation(folder: &Folder, endpoint: &str) -> v1::ConfirmResponse {
    let request = v1::ConfirmRequest { databases: vec!["missing".into(), DATABASE.into()] };
    let mut member = FeedServiceClient::new(open(endpoint, &folder.embedded().1));
    let mut responses =
        member.confirm(futures_util::stream::iter([request])).await.expect("a stream").into_inner();
    responses.message().await.expect("a response").expect("a response")
}

async fn peer_server(folder: &Folder, id: &str, transactors: Vec<String>) -> (PeerServer, Channel) {
    let mut config = Config::load(&folder.path().join("peer-1.toml")).expect("a valid file");
    (config.id, config.listen, config.transactors) = (id.into(), "127.0.0.1:0".into(), transactors);
    let server = PeerServer::start(config).await.expect("a peer server");
    server.ready().await.expect("it catches up");
    let channel = channel(&folder.profile(), &server.local_addr().to_string());
    (server, channel)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_see_every_commit_across_transfers_restarts_and_failovers() {
    let (folder, client) = load::serve(&CLUSTER).await;
    let (mut rounds, mut restarted) = (Rounds::start(&folder), Vec::new());
    for _ in 0..3 {
        rounds.complete(10).await;
        let transfer = async || {
            let leader: u64 = load::leader(&client).await.id.parse().expect("a number");
            client.transfer_leader(leader % 3 + 1).await
        };
        eventually("the leadership moves", transfer).await;
    }
    for stop in [Signal::TERM, Signal::KILL] {
        rounds.complete(10).await;
        let leader = load::leader(&client).await;
        signal(stop, leader.pid);
        rounds.complete(10).await;
        let is_down = async || std::net::TcpListener::bind(&leader.endpoint).map(drop);
        eventually("its port is free", is_down).await;
        restarted.push(folder.start_server(&format!("node-{}", leader.id), &[]));
    }
    rounds.complete(10).await;
    rounds.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_leader_confirms_nothing_once_it_is_replaced() {
    let (folder, client) = load::serve(&CLUSTER).await;
    let (mut rounds, members) = (Rounds::start(&folder), folder.profile().transactors);
    rounds.complete(10).await;
    let (old, mut earlier) = eventually("a leader attests", async || {
        let leader = load::leader(&client).await;
        let response = attestation(&folder, &leader.endpoint).await;
        if response.voters.is_empty() { Err(response) } else { Ok((leader, vec![response])) }
    })
    .await;
    assert_eq!(earlier[0].positions[0], v1::FeedPosition::default());
    assert!(earlier[0].positions[1].t > 10 && quorum_of(&earlier).is_none());

    signal(Signal::STOP, old.pid);
    rounds.complete(10).await;
    // This is what the old leader can still respond when it continues.
    for member in members.iter().filter(|member| **member != old.endpoint) {
        earlier.push(attestation(&folder, member).await);
    }
    assert!(quorum_of(&earlier).is_none_or(|quorum| quorum[0] != 0), "{earlier:?}");
    signal(Signal::CONT, old.pid);
    rounds.complete(10).await;
    rounds.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_is_cut_off_fails_instead_of_missing_a_commit() {
    let (folder, (partition, dropping)) = (Folder::empty(), watch::channel(false));
    let (_transactor, [direct, relayed]) = relayed_transactor(&folder, dropping).await;
    let (_isolated, isolated) = peer_server(&folder, "isolated", vec![relayed]).await;
    let (good, _) = peer_server(&folder, "good", vec![direct]).await;
    let writer = folder.client_at(&[good.local_addr().to_string()]);
    load::create(&writer).await;
    let t = commit(&writer).await;
    assert_eq!(basis(&isolated, value(DATABASE), 0).await.ok(), Some(t));

    partition.send_replace(true);
    commit(&writer).await;
    let error = basis(&isolated, value(DATABASE), 300).await.expect_err("it cannot know the latest t");
    assert_eq!(error.code(), Code::Unreachable);
    assert_eq!(basis(&isolated, exactly(DATABASE, t), 0).await.ok(), Some(t));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_knows_only_a_follower_sees_every_commit() {
    let (folder, client) = load::serve(&CLUSTER).await;
    let leader = load::leader(&client).await.endpoint;
    let follower =
        folder.profile().transactors.into_iter().filter(|member| *member != leader).take(1).collect();
    let relayed = relay(follower, watch::channel(false).1).await.to_string();
    let (_server, server) = peer_server(&folder, "remote", vec![relayed]).await;
    for _ in 0..20 {
        let t = commit(&client).await;
        assert_eq!(eventually("a read", async || basis(&server, value(DATABASE), 0).await).await, t);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_subscription_starts_at_the_latest_commit() {
    let (folder, _) = load::serve(&["--peers", "2"]).await;
    let (writer, session) = (folder.client_of(0), folder.client_of(1).live(DATABASE, LiveOptions::default()));
    for _ in 0..30 {
        let t = commit(&writer).await;
        assert_eq!(session.subscribe(ITEMS, &[]).next().await.expect("a first result").t, t);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_servers_tell_each_other_that_they_have_lost_the_transactors() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    let (profile, t) = (folder.profile(), commit(&client).await);
    let servers = Vec::from_iter(profile.endpoints.iter().map(|endpoint| channel(&profile, endpoint)));
    for server in &servers {
        assert_eq!(eventually("a read", async || basis(server, value(DATABASE), 0).await).await, t);
    }
    signal(Signal::KILL, load::leader(&client).await.pid);
    for server in &servers {
        // A server rejects session reads only if another one reports no such condition.
        let request = v1::StatusRequest { detail: v1::StatusDetail::NoDatabases.into(), whole_group: false };
        eventually("a condition", async || {
            let status = AdminServiceClient::new(server.clone()).status(request).await.expect("a status");
            status.into_inner().peers[0].conditions.pop().ok_or("none")
        })
        .await;
    }
    for server in &servers {
        assert_eq!(basis(server, at_least(DATABASE, 0), 0).await.ok(), Some(t));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_only_reads_that_accept_stale_data_succeed() {
    let folder = Folder::serving(&["--nodes", "3", "--peers", "1", "--set", "auth.stale_after_ms=600000"]);
    let (client, profile) = (folder.client(), folder.profile());
    load::create(&client).await;
    let (t, server) = (commit(&client).await, channel(&profile, &profile.endpoints[0]));
    assert_eq!(eventually("a read", async || basis(&server, value(DATABASE), 0).await).await, t);
    let session = client.live(DATABASE, LiveOptions::default());
    session.subscribe(ITEMS, &[]).next().await.expect("a first result");
    let (leader, status) = (load::leader(&client).await.pid, client.status().await.expect("the status"));
    let followers = status.members.iter().filter(|member| member.pid != leader);
    followers.for_each(|follower| signal(Signal::KILL, follower.pid));

    let error =
        eventually("reads fail", async || basis(&server, value(DATABASE), 300).await.err().ok_or("a result"))
            .await;
    assert_eq!(error.code(), Code::Unreachable);
    assert!(error.message().contains("majority"), "{error}");
    assert!(tokio::time::timeout(PATIENCE / 100, session.subscribe(ITEMS, &[]).next()).await.is_err());
    folder.fails(&["query", DATABASE, ITEMS, "--timeout", "1s"], "--read-level session");

    for database in [at_least(DATABASE, 0), exactly(DATABASE, t)] {
        assert_eq!(basis(&server, database, 0).await.ok(), Some(t));
    }
    let new_client = folder.client().with_read_level(ReadLevel::Session);
    let (join, other) =
        ("[:find ?n :in $ $b :where [$b _ :item/n ?n]]", format!("#annals/db {{:name {DATABASE:?}}}"));
    let results = new_client.query(DATABASE, join, &[other], &Read::default()).await.expect("a local read");
    assert_eq!(load::rows(results).await.len(), 1);
    for command in ["log", "export"] {
        assert!(folder.ok(&[command, DATABASE, "--read-level", "session"]).contains(":item/n"));
    }
}
