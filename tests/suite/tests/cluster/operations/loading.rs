//! A peer server that has room for fewer databases than the cluster has.

use annals_suite::harness::{PATIENCE, accept, eventually, http_get, metric};
use annals_wire::v1;

use crate::operations::plant::{Cluster, StoreKind};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const COUNT: &str = "[:find (count ?e) . :where [?e :db/doc \"mine\"]]";

fn loaded(cluster: &Cluster) -> Option<f64> {
    metric(&http_get(cluster.probes.last().expect("a peer server"), "/metrics"), "annals_databases")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn databases_are_loaded_by_reads_and_evicted_without_losing_writes() {
    let cluster = Cluster::start_with(1, StoreKind::Own, "[loading]\nmax_databases = 1\npreload = 0\n").await;
    let client = cluster.client();
    let write = async |name: &str| client.transact(name, "[{:db/doc \"mine\"}]").await.expect("committed");
    let count = async |name: &str| {
        let db = client.db(name).await.expect("it is loaded");
        db.query(COUNT, &[]).await.expect("a result").to_string()
    };
    for name in NAMES {
        client.create_database(name, v1::DatabaseOptions::default(), false).await.expect("created");
        write(name).await;
    }
    let listed = async || {
        let all = client.databases_of_peers().await.expect("a catalog");
        accept(all.iter().map(|info| info.t).collect::<Vec<_>>(), |all| *all == [1; 4])
    };
    eventually("the peer server lists every database", listed).await;

    client.checkpoint("a", PATIENCE).await.expect("an index");
    for expected in ["2", "3"] {
        for name in NAMES {
            write(name).await;
            assert_eq!(count(name).await, expected, "{name}");
        }
    }
    eventually("the others are evicted", async || accept(loaded(&cluster), |count| *count == Some(1.0)))
        .await;

    client.delete_database("a").await.expect("deleted");
    client.create_database("a", v1::DatabaseOptions::default(), false).await.expect("recreated");
    write("a").await;
    assert_eq!(count("a").await, "1");
    cluster.stop().await;
}
