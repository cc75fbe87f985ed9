//! The command line on a standalone store.

use super::*;

const ROWS: i64 = 4000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_import_resumes_without_duplicates() {
    let (fixture, client) = Fixture::new().await;
    let store = fixture.0.store("store");
    let rows: String = (0..ROWS).map(|n| format!("{{:k/n {} :db/doc \"row\"}}\n", n + 1)).collect();
    store.write("rows.edn", rows);
    let import = ["import", "db", "rows.edn", "--batch", "1"];
    let process = store.launch(&import);
    client.sync("db", Some(10), DEFAULT_TIMEOUT).await.unwrap();
    process.kill();

    assert!(store.ok(&import).contains("already imported"));
    let rows = r#"[:find (count ?e) . :where [?e :db/doc "row"]]"#;
    assert_eq!(long(&client, "db", rows).await, ROWS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_continues_after_another_process_has_collected_its_log() {
    let (fixture, client) = Fixture::new().await;
    let store = fixture.0.store("store");
    client.checkpoint("db", DEFAULT_TIMEOUT).await.unwrap();
    store.write("swap.edn", swap(0));
    store.ok(&["transact", "db", "swap.edn"]);
    assert!(store.ok(&["gc", "--dry-run"]).contains("garbage"));
    assert!(store.ok(&["gc", "--retain", "0s"]).contains("removed"));
    assert_eq!(client.transact("db", &swap(1)).await.unwrap().t, 4);
    assert_eq!(store.ok(&["query", "db", VALUE, "--format", "edn"]).trim(), "2");
}
