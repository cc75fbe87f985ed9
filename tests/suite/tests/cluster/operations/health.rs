//! Readiness and conditions during partial failures, and requests that pass through a follower. tests/faults injects the
//! faults that need separate processes.

use annals_edn::Kind;
use annals_peer_server::PeerServer;
use annals_suite::harness::{accept, eventually, http_get};
use annals_transport::Identity;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_stream_request::Request;
use annals_wire::{from_status, v1};

use crate::operations::plant::{CLUSTER, Cluster, StoreKind, free_ports};

/// Waits until `/readyz` has this status, and its list of checks contains `text`.
async fn readyz(address: &str, status: u16, text: &str) {
    let matches =
        |response: &String| response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(text);
    eventually("/readyz has the status", async || accept(http_get(address, "/readyz?verbose"), matches))
        .await;
}

fn leader(cluster: &Cluster) -> usize {
    let leads = |at: &usize| cluster.members[*at].group().parts().raft.leadership().borrow().is_some();
    (0..cluster.members.len()).find(leads).expect("a leader")
}

/// Starts a second peer server, whose store is the directory `name`. Returns it and the address of its probes.
async fn second_peer_server(cluster: &Cluster, name: &str) -> (PeerServer, String) {
    let probe = free_ports(1).remove(0);
    let text = cluster.folder.read("peer.toml").replace("id = 'peer'", "id = 'second'");
    let text = text
        .replace(cluster.probes.last().expect("the first has one"), &probe)
        .replace("/shared'", &format!("/{name}'"));
    let config = annals_peer_server::Config::load(cluster.folder.write("second.toml", text).as_ref());
    let server = PeerServer::start(config.expect("a configuration")).await.expect("a peer server");
    server.ready().await.expect("it follows");
    (server, probe)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_that_share_an_unusable_store_report_it_and_stay_ready() {
    let cluster = Cluster::start_on(3, StoreKind::Shared).await;
    let (second, probe) = second_peer_server(&cluster, "shared").await;
    let ports = Vec::from_iter(cluster.probes.iter().chain([&probe]));
    let (store, first_leader) = (cluster.folder.path().join("shared"), leader(&cluster));
    std::fs::write(&store, "a file where the directory belongs").expect("nothing has created the store yet");
    for port in &ports {
        readyz(port, 200, "[+]store ok: the store is unusable").await;
        assert!(http_get(port, "/metrics").contains("annals_condition{condition=\"store\"} 1"));
    }
    let lists_all = |text: &String| text.matches("(store): the store is unusable").count() == 5;
    let status = eventually("status lists them", async || accept(cluster.run(&["status"]), lists_all)).await;
    assert!(
        status.contains("warning: peer server second (store)") && status.contains("Not a directory"),
        "{status}"
    );
    assert!(lists_all(&cluster.run(&["doctor", "--config", "profile.toml"])));
    cluster.run(&["db", "create", "notes"]);
    cluster.client().transact("notes", "[{:db/doc \"written\"}]").await.expect("committed");
    assert_eq!(leader(&cluster), first_leader);

    std::fs::remove_file(&store).expect("it is there");
    eventually("they recover", async || accept(cluster.run(&["status"]), |text| !text.contains("(store)")))
        .await;
    second.stop().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_server_with_an_unusable_store_is_unready_only_while_another_is_healthy() {
    let cluster = Cluster::start_on(1, StoreKind::Shared).await;
    let (second, probe) = second_peer_server(&cluster, "other").await;
    cluster.folder.write("other", "a file where the directory belongs");
    readyz(&probe, 503, "[-]store failed: the store is unusable").await;
    assert!(http_get(&probe, "/livez").starts_with("HTTP/1.1 200"));
    cluster.peer.stop().await;
    readyz(&probe, 200, "[+]store ok: the store is unusable").await;
    second.stop().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_own_store_is_unusable_hands_over_and_is_unready() {
    let cluster = Cluster::start(3).await;
    let first = leader(&cluster);
    let store = cluster.folder.path().join(format!("data-{}/store", first + 1));
    std::fs::remove_dir_all(&store).expect("it has a store");
    std::fs::write(&store, "a file where the directory belongs").expect("it is writable");
    readyz(&cluster.probes[first], 503, "[-]store failed: the store is unusable").await;
    let raft = &cluster.members[first].group().parts().raft;
    eventually("another member leads", async || {
        accept(raft.status().borrow().leader, |it| it.is_some_and(|id| id != raft.node_id()))
    })
    .await;

    std::fs::remove_file(&store).expect("it is there");
    readyz(&cluster.probes[first], 200, "[+]store ok\n").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_passes_a_stream_on_to_the_leader() {
    let cluster = Cluster::start(3).await;
    cluster.run(&["db", "create", "notes"]);
    let follower = cluster.endpoints().1.remove((leader(&cluster) + 1) % 3);
    let identity = Identity::client(CLUSTER, "clerk", &[annals_transport::Role::Writer]).expect("a name");
    let clerk =
        cluster.authority.issue(&identity, &[], cluster.folder.path(), "clerk").expect("a certificate");

    let start = Request::Start(v1::TransactStreamStart { database: "notes".into(), ..Default::default() });
    let transactions = ["[{:db/doc \"one\"}]", "[{:db/doc \"two\"}]", "[[:db/add]]"]
        .into_iter()
        .zip(1..)
        .map(|(text, id)| {
            let (tx_id, tx_data) = (vec![id; 16].into(), text.into());
            Request::Transaction(v1::StreamedTransaction { tx_id, tx_data, ..Default::default() })
        });
    let requests = Vec::from_iter(
        [start].into_iter().chain(transactions).map(|it| v1::TransactStreamRequest { request: Some(it) }),
    );
    let mut client = TransactServiceClient::new(cluster.channel(&clerk, &follower));
    let mut responses =
        client.transact_stream(futures_util::stream::iter(requests)).await.expect("accepted").into_inner();
    for t in [1, 2] {
        let response = responses.message().await.expect("committed").expect("a response");
        assert_eq!(response.committed.and_then(|it| it.report).map(|report| report.t), Some(t));
    }
    let rejection = from_status(&responses.message().await.expect_err("the third is invalid"));
    assert_eq!(rejection.kind(), Kind::Incorrect, "{rejection}");
    cluster.stop().await;
}
