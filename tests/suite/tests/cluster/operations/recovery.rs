//! Disaster recovery: a backup is restored into a new cluster of any shape, and an unusable store shows in readiness.
//! tests/buckets covers clusters whose store is a bucket.

use annals_suite::harness::{accept, eventually, http_get};
use annals_wire::v1;

use crate::operations::plant::{Cluster, StoreKind};

/// The body of the first response of `/readyz` that has this status.
async fn readyz(address: &str, status: u16) -> String {
    let has_status = |response: &String| response.starts_with(&format!("HTTP/1.1 {status}"));
    eventually("/readyz has the status", async || accept(http_get(address, "/readyz"), has_status)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_restored_into_a_cluster_that_has_never_written_an_index() {
    let frozen = crate::compatibility::home().join("format-4");
    let backup = frozen.join("backup").to_string_lossy().into_owned();
    let expected = std::fs::read_to_string(frozen.join("answers/things.log")).expect("the frozen log");
    for (members, store) in [1, 3].into_iter().flat_map(|n| [(n, StoreKind::Own), (n, StoreKind::Shared)]) {
        let cluster = Cluster::start_on(members, store).await;
        cluster.run(&["restore", &backup, "things"]);
        assert!(cluster.run(&["log", "things"]) == expected, "{members} members, {store:?}");

        let client = cluster.client();
        client.create_database("new", v1::DatabaseOptions::default(), false).await.expect("a new name");
        for database in ["things", "new"] {
            client.transact(database, "[{:db/doc \"after the restore\"}]").await.expect("committed");
        }
        cluster.run(&["backup", "--all", "later"]);
        cluster.run(&["verify", "later"]);
        for database in ["things", "new"] {
            assert!(cluster.run(&["--store", "later", "log", database]) == cluster.run(&["log", database]));
        }
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn processes_are_not_ready_while_their_store_is_unusable() {
    let cluster = Cluster::start_on(1, StoreKind::Shared).await;
    let store = cluster.folder.path().join("shared");
    for port in &cluster.probes {
        readyz(port, 200).await;
    }
    std::fs::write(&store, "a file where the directory belongs").expect("nothing has created the store yet");
    for port in &cluster.probes {
        let response = readyz(port, 503).await;
        assert!(
            response.contains("the store is unusable") && response.contains("Not a directory"),
            "{response}"
        );
    }
    std::fs::remove_file(&store).expect("it is there");
    for port in &cluster.probes {
        readyz(port, 200).await;
    }
    cluster.stop().await;
}
