//! The end-to-end test of `tests/run`: three transactors and two peer servers, as real processes with mTLS.
//!
//! It has its own executable, so that the default tier does not compile the `cluster` tests.

use std::collections::BTreeMap;
use std::ops::Range;

use annals_client::{Client, Read, TxId};
use annals_suite::harness::{Folder, PATIENCE, Process, accept, eventually, free_addresses, http_get};
use annals_wire::v1;

const SERVERS: [&str; 5] = ["node-1", "node-2", "node-3", "peer-1", "peer-2"];
const DATABASE: &str = "items";
/// Not unique, so that a transaction that is applied twice adds rows.
const SCHEMA: &str = "[{:db/ident :item/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
const ITEMS: i64 = 1_000;
/// Each item with each other: more rows than the buffers between a server and its client can hold.
const PAIRS: &str =
    "[:find ?a ?b :with ?x ?y :where [?x :item/n ?a] [?y :item/n ?b] :order-by [[?a :asc] [?b :asc]]]";

struct Cluster {
    /// The running servers by name, with the addresses of their probes.
    servers: BTreeMap<&'static str, (Process, String)>,
    folder: Folder,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_survives_the_loss_of_its_leader_and_of_a_peer_server() {
    let mut cluster = Cluster::start();
    cluster.wait_until_ready().await;
    let client = cluster.folder.client();
    client.create_database(DATABASE, v1::DatabaseOptions::default(), false).await.expect("a new database");
    client.sync(DATABASE, None, PATIENCE).await.expect("the peer server has it");
    client.transact(DATABASE, SCHEMA).await.expect("the schema");

    let t = write_across_a_failover(&mut cluster, &client).await;
    read_across_a_failover(&mut cluster, t).await;
    cluster.wait_until_ready().await;
}

/// Writes all items, and kills the leader halfway. Returns the last t.
async fn write_across_a_failover(cluster: &mut Cluster, client: &Client) -> u64 {
    let write = async |items: Range<i64>, id| {
        let maps: String = items.map(|n| format!("{{:item/n {n}}}")).collect();
        client.transact_as(DATABASE, &format!("[{maps}]"), id, PATIENCE).await.expect("it is committed")
    };
    let id = TxId::random();
    let before = write(0..ITEMS / 2, id).await;
    let leader = client.status().await.expect("the status").leader_id;
    cluster.kill(&format!("node-{leader}"));

    let after = write(ITEMS / 2..ITEMS, TxId::random()).await;
    assert_eq!(after.t, before.t + 1);
    let retried = write(0..ITEMS / 2, id).await;
    assert_eq!((retried.replayed, retried.t), (true, before.t), "the new leader recognizes a retry");
    after.t
}

/// Reads all pairs, and kills the peer server after the first.
async fn read_across_a_failover(cluster: &mut Cluster, t: u64) {
    // A new client starts with the first peer server.
    let client = cluster.folder.client();
    client.sync(DATABASE, Some(t), PATIENCE).await.expect("the peer server catches up");
    let mut results = client.query(DATABASE, PAIRS, &[], &Read::default()).await.expect("the query");
    for at in 0..ITEMS * ITEMS {
        let row = results.next().await.expect("the stream continues").expect("there are more rows");
        assert_eq!([row[0].as_long(), row[1].as_long()], [Some(at / ITEMS), Some(at % ITEMS)]);
        if at == 0 {
            cluster.kill("peer-1");
        }
    }
    assert!(results.next().await.expect("the stream ends").is_none());
    assert_eq!(results.resumed(), 1);
}

impl Cluster {
    fn start() -> Cluster {
        let folder = Folder::empty();
        // `annals dev` writes the certificates and the configuration, but cannot give each server a port for probes.
        folder.stop_keeping_profile(folder.dev(&["--nodes", "3", "--peers", "2"]));
        let config = folder.read("peer-1.toml").replace("127.0.0.1:0", &folder.profile().endpoints[0]);
        folder.write("peer-1.toml", config);
        let launch = |(name, probe): (&'static str, String)| {
            let arguments = folder.server_arguments(name, &[&format!("health_listen={probe}")]);
            (name, (folder.shell().launch(&arguments), probe))
        };
        let servers = BTreeMap::from_iter(SERVERS.into_iter().zip(free_addresses::<5>()).map(launch));
        for (name, (process, _)) in &servers {
            let started = process.output.until("ready");
            assert!(started.is_ok(), "{name}: {started:?}\n{}", process.errors.pending());
        }
        Cluster { servers, folder }
    }

    fn kill(&mut self, name: &str) {
        self.servers.remove(name).expect("it is running").0.kill();
    }

    async fn wait_until_ready(&self) {
        let is_ok = |response: &String| response.starts_with("HTTP/1.1 200");
        for (name, (_, probe)) in &self.servers {
            eventually(&format!("{name} is ready"), async || accept(http_get(probe, "/readyz"), is_ok)).await;
        }
    }
}
