//! The command line on a standalone store.

use std::process::{Command, Stdio};

use annals_suite::harness::annals;

use super::*;

const ROWS: i64 = 4000;

fn command(fixture: &Fixture, arguments: &[&str]) -> Command {
    let mut command = Command::new(annals());
    command.current_dir(fixture.0.path()).args(["--store", "store"]).args(arguments);
    command
}

fn run(fixture: &Fixture, arguments: &[&str]) -> String {
    let output = command(fixture, arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_import_resumes_without_duplicates() {
    let (fixture, client) = Fixture::new().await;
    let rows: String = (0..ROWS).map(|n| format!("{{:k/n {} :db/doc \"row\"}}\n", n + 1)).collect();
    std::fs::write(fixture.0.path().join("rows.edn"), rows).unwrap();
    let import = ["import", "db", "rows.edn", "--batch", "1"];
    let mut child = command(&fixture, &import).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let reached = client.sync("db", Some(10), DEFAULT_TIMEOUT).await;
    child.kill().unwrap();
    child.wait().unwrap();
    reached.unwrap();

    assert!(run(&fixture, &import).contains("were imported before"));
    let rows = r#"[:find (count ?e) . :where [?e :db/doc "row"]]"#;
    assert_eq!(long(&client, "db", rows).await, ROWS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_continues_after_another_process_has_collected_its_log() {
    let (fixture, client) = Fixture::new().await;
    client.checkpoint("db", DEFAULT_TIMEOUT).await.unwrap();
    std::fs::write(fixture.0.path().join("swap.edn"), swap(0)).unwrap();
    run(&fixture, &["transact", "db", "swap.edn"]);
    assert!(run(&fixture, &["gc", "--dry-run"]).contains("garbage"));
    assert!(run(&fixture, &["gc", "--retain", "0s"]).contains("removed"));
    assert_eq!(client.transact("db", &swap(1)).await.unwrap().t, 4);
    assert_eq!(run(&fixture, &["query", "db", VALUE, "--format", "edn"]).trim(), "2");
}
