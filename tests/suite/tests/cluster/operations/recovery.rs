//! Disaster recovery: a backup is restored into a new cluster of any shape.
//! tests/buckets covers clusters whose store is a bucket.

use annals_wire::v1;

use crate::operations::plant::{Cluster, StoreKind};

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
