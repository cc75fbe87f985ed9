//! Bulk loads: when they apply, who sees them, and what failures and concurrent writes do to them.

mod random;

use std::collections::HashSet;
use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Output};

use annals_client::Client;
use annals_suite::harness::{
    Cli, Folder, Process, Signal, accept, errors, eventually, free_addresses, ok, one_line, signal,
};

use crate::load::{self, DATABASE};

const RECORDS: usize = 20_000;
const COUNT: &str = "[:find (count ?e) . :where [?e :item/n]]";
const SCHEMA: &str = "[{:db/ident :item/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

fn items(cli: &Cli) -> String {
    cli.write("items.edn", (0..RECORDS).map(|n| format!("{{:item/n {n}}}\n")).collect::<String>())
}

fn is_loaded(import: &Output) -> bool {
    errors(import).contains("path: bulk load") && !errors(import).contains("continuing with transactions")
}

#[track_caller]
fn assert_loaded(import: &Output) {
    assert!(ok(import).starts_with(&format!("{RECORDS} lines")) && is_loaded(import), "{import:?}");
}

#[track_caller]
fn assert_count(cli: &Cli, database: &str, count: usize) {
    assert_eq!(cli.ok(&["query", database, COUNT]).trim(), count.to_string());
}

/// Starts an import into a new database, and stops its process when it has its base but has published nothing.
async fn stopped(folder: &Folder, client: &Client) -> (String, Child) {
    let file = items(folder);
    for attempt in 0..10 {
        let name = format!("attempt-{attempt}");
        folder.create(&name, SCHEMA);
        let info = async || {
            let all = client.list_databases().await.expect("the databases");
            all.into_iter().find(|info| info.name == name).expect("it was created")
        };
        let mut import = folder.command(&["import", &name, &file]).spawn().expect("annals starts");
        eventually("the base is indexed", async || accept(info().await, |it| it.root_t >= 1)).await;
        signal(Signal::STOP, import.id());
        if info().await.t == 1 {
            return (name, import);
        }
        import.kill().and_then(|()| import.wait()).expect("it is ours");
    }
    panic!("every load was published before it could be stopped");
}

fn continued(import: Child) -> Output {
    signal(Signal::CONT, import.id());
    import.wait_with_output().expect("it is ours")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_load_reaches_subscribers_followers_and_backups_and_survives_a_crash() {
    let (folder, [listen]) = (Folder::empty(), free_addresses());
    let start = || folder.shell().start(&["dev", "--listen", &listen, "--data", &folder.file("")]);
    let (dev, client) = (start(), folder.client());
    load::create(&client).await;
    client.transact(DATABASE, "[{:db/doc \"before\"}]").await.expect("a commit");
    folder.ok(&["backup", DATABASE, "backup"]);
    let mut subscription = client.subscribe(DATABASE, COUNT, &[]);
    subscription.next().await.expect("the first result");
    let follower = folder.launch(&["log", DATABASE, "--follow", "--from", "2", "--format", "edn"]);
    follower.output.until("before").expect("it follows");

    assert_loaded(&folder.output(&["import", DATABASE, &items(&folder)]));
    // There is no state between none and all.
    let seen = subscription.next().await.expect("an update");
    assert_eq!(Vec::from_iter(seen.result.iter().map(|row| row[0].as_long())), [Some(RECORDS as i64)]);
    client.transact(DATABASE, "[{:db/doc \"after\"}]").await.expect("a commit");
    let followed = follower.output.until("after").expect("it follows");
    assert_eq!(followed, folder.ok(&["log", DATABASE, "--from", "3", "--format", "edn"]));
    folder.ok(&["backup", DATABASE, "backup"]);
    folder.ok(&["restore", "backup", DATABASE, "--as", "copy"]);

    dev.kill();
    let _dev: Process = start();
    assert_eq!(load::counts(&folder.client()).await.len(), RECORDS);
    assert!(folder.ok(&["log", "copy"]) == folder.ok(&["log", DATABASE]));
    assert!(folder.ok(&["import", DATABASE, "items.edn"]).starts_with("0 lines"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_load_is_repeated_and_a_concurrent_write_is_kept() {
    let folder = Folder::serving(&[]);
    let client = folder.client();
    let (name, mut import) = stopped(&folder, &client).await;
    import.kill().and_then(|()| import.wait()).expect("it is ours");
    assert_eq!(folder.ok(&["query", &name, "[:find ?e :where [?e :item/n]]"]), "#{}\n");
    assert_loaded(&folder.output(&["import", &name, "items.edn"]));
    assert_count(&folder, &name, RECORDS);
    folder.ok(&["db", "delete", &name]);

    let (name, import) = stopped(&folder, &client).await;
    client.transact(&name, "[{:item/n -1}]").await.expect("a commit");
    let import = continued(import);
    assert!(import.status.success() && !is_loaded(&import), "{import:?}");
    assert_count(&folder, &name, RECORDS + 1);
}

/// The segments in the store of `folder`.
fn segments(folder: &Folder) -> HashSet<PathBuf> {
    let entries =
        |path| fs::read_dir(path).expect("a directory").map(|entry| entry.expect("an entry").path());
    entries(PathBuf::from(folder.file("dev/store/seg"))).flat_map(entries).collect()
}

#[test]
fn a_repeated_load_writes_the_same_indexes() {
    let (folder, [listen]) = (Folder::empty(), free_addresses());
    let [data, saved, profile] = ["dev", "saved", "dev/profile.toml"].map(|name| folder.file(name));
    let start = || folder.shell().start(&["dev", "--listen", &listen, "--data", &data]);
    let (dev, cli) = (start(), folder.shell().with_env(&[("ANNALS_PROFILE", &profile)]));
    cli.create(DATABASE, SCHEMA);
    cli.ok(&["backup", DATABASE, "backup"]);
    dev.kill();
    assert!(Command::new("cp").args(["-a", &data, &saved]).status().expect("cp runs").success());
    let upload = || {
        let (dev, before) = (start(), segments(&folder));
        assert_loaded(&cli.output(&["import", DATABASE, &items(&cli)]));
        dev.kill();
        &segments(&folder) - &before
    };
    let first = upload();
    fs::remove_dir_all(&data).and_then(|()| fs::rename(&saved, &data)).expect("they are ours");
    let repeated = first.intersection(&upload()).count();
    assert!(2 * repeated > first.len(), "{repeated} of {} segments", first.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_runs_of_one_import_add_each_record_once() {
    let folder = Folder::serving(&[]);
    let (name, first) = stopped(&folder, &folder.client()).await;
    assert_loaded(&folder.output(&["import", &name, "items.edn"]));
    assert!(ok(&continued(first)).starts_with("0 lines"));
    assert_count(&folder, &name, RECORDS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_load_outlives_its_leader_and_reaches_the_member_that_missed_it() {
    let folder = Folder::serving(&["--nodes", "3", "--peers", "2"]);
    let client = folder.client();
    let (name, import) = stopped(&folder, &client).await;
    let leader = load::leader(&client).await;
    signal(Signal::KILL, leader.pid);
    assert_loaded(&continued(import));
    let _restarted = folder.start_server(&format!("node-{}", leader.id), &[]);
    // Any majority without this leader has the member that was killed.
    signal(Signal::KILL, load::leader(&client).await.pid);
    let t = client.transact(&name, "[{:item/n -1}]").await.expect("a commit").t;
    load::sync_peers(&folder, &name, Some(t)).await;
    assert_count(&folder, &name, RECORDS + 1);
}

#[test]
fn the_plan_says_why_an_import_uses_transactions() {
    let folder = Folder::serving(&[]);
    let (file, key) = (items(&folder), folder.ok("access key create loader --role writer --database *"));
    let few = folder.write("few.csv", "item/n\n1\n");
    for (database, cli, file, count, reason) in [
        ("role", folder.with_key(key.trim()), &file, RECORDS, "because a bulk load needs the admin role"),
        ("space", folder.with_env(&[("TMPDIR", &folder.file("none"))]), &file, RECORDS, "which TMPDIR sets"),
        ("size", Cli::clone(&folder), &few, 1, "because there are fewer than 5000 records"),
    ] {
        folder.create(database, SCHEMA);
        let import = cli.output(&["import", database, file, "--yes"]);
        assert!(import.status.success() && one_line(&errors(&import)).contains(reason), "{import:?}");
        assert_count(&folder, database, count);
    }
}

#[test]
fn a_standalone_store_is_loaded_and_stays_whole() {
    let folder = Folder::empty();
    let store = folder.store("store");
    store.create(DATABASE, SCHEMA);
    assert_loaded(&store.output(&["import", DATABASE, &items(&folder)]));
    store.transact(DATABASE, "[{:item/n -1}]");
    store.ok("gc");
    folder.shell().ok("verify store");
    assert_count(&store, DATABASE, RECORDS + 1);
}
