//! Migrates a cluster to another store during reads and writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_client::Client;
use annals_suite::harness::PATIENCE;
use annals_wire::v1;

use crate::operations::plant::Cluster;

/// Writes until it is told to stop; answers how many transactions were committed.
async fn write(client: Client, first: u64, stop: Arc<AtomicBool>) -> u64 {
    for n in first.. {
        if stop.load(Ordering::Relaxed) {
            return n;
        }
        client.transact("shop", &format!("[{{:order/n {n}}}]")).await.expect("it is committed");
    }
    unreachable!("numbers do not end")
}

/// Gives leadership to a member; nobody takes it while others still come to know one another.
async fn lead(client: &Client, number: u64) {
    let led = async {
        while client.status().await.expect("somebody answers").leader_id != number {
            let _ = client.transfer_leader(number).await;
        }
    };
    tokio::time::timeout(PATIENCE, led).await.expect("it votes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_changes_its_store_while_it_works() {
    let mut cluster = Cluster::start(3).await;
    let folder = cluster.folder.path().to_owned();
    let writer = cluster.client();
    writer.create_database("shop", v1::DatabaseOptions::default(), false).await.expect("a new name");
    let schema = "[{:db/ident :order/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one
                    :db/unique :db.unique/identity}]";
    writer.transact("shop", schema).await.expect("a schema");
    let mut written = 0;
    let mut from = "cluster".to_owned();
    for place in ["first", "second"] {
        let to = folder.join(place).to_string_lossy().into_owned();
        let stop = Arc::new(AtomicBool::new(false));
        let writing = tokio::spawn(write(writer.clone(), written, stop.clone()));
        let told = cluster.run(&["store", "move", &from, &to]);
        let url = format!("file://{to}");
        assert!(told.contains(&url), "{told}");
        for at in 0..3 {
            cluster.move_member(at, &url).await;
            // Whoever goes last writes indexes into the old place until then.
            lead(&writer, 3).await;
            // An index that is made while the members differ reaches all of them.
            writer.checkpoint("shop", PATIENCE).await.expect("a majority holds it");
        }
        stop.store(true, Ordering::Relaxed);
        written = writing.await.expect("no call fails");
        from = to;
    }
    // Nothing is read from any earlier place.
    for gone in ["first", "data-1/store", "data-2/store", "data-3/store"] {
        std::fs::remove_dir_all(folder.join(gone)).expect("it was there");
    }
    let url = format!("file://{from}");
    let mut cluster = cluster.move_peer(&url).await;
    let count = "[:find (count ?e) . :where [?e :order/n]]";
    let client = cluster.client();
    client.checkpoint("shop", PATIENCE).await.expect("an index");
    assert_eq!(cluster.run(&["--store", &from, "query", "shop", count]).trim(), written.to_string());
    // And back to stores of their own, which the members fill from one another.
    for at in 0..3 {
        cluster.move_member(at, "").await;
    }
    cluster.client().checkpoint("shop", PATIENCE).await.expect("a majority holds it");
    std::fs::remove_dir_all(&from).expect("it was there");
    for id in 1..=3 {
        let own = format!("data-{id}/store");
        assert_eq!(cluster.run(&["--store", &own, "query", "shop", count]).trim(), written.to_string());
    }
    cluster.stop().await;
}
