//! Transaction streams and the imports that use them, with rejections midway and crashes of the client or server.

mod replacing;
mod reruns;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::Child;
use std::time::Duration;

use annals_client::{Client, Outcome, Read, StreamOptions, TxId};
use annals_edn::Code;
use annals_suite::harness::{
    Folder, Process, Signal, assert_exit, errors, free_addresses, ok, printed, signal,
};
use annals_wire::v1;

use crate::load::{self, DATABASE};

/// Enough, in batches of [`BATCH`], that a command is killed long before it is through.
const LINES: usize = 60_000;
const BATCH: usize = 20;

/// A node that listens at an address of our choice.
fn dev_at(folder: &Folder, listen: &str) -> Process {
    folder.shell().start(&["dev", "--listen", listen, "--data", &folder.file("")])
}

/// The last two lines have the same key, so the file is sent as transactions.
fn items() -> String {
    let items = (0..LINES - 1).map(|n| format!("{{:item/n {n}}}\n"));
    items
        .chain([format!(
            "{{:db/ident :last :item/n {}}}\n{{:db/ident :last :db/doc \"again\"}}\n",
            LINES - 1
        )])
        .collect()
}

fn arguments(file: &str, batch: usize) -> [OsString; 5] {
    ["import".into(), "--batch".into(), batch.to_string().into(), DATABASE.into(), file.into()]
}

/// Starts an import and waits until some of it is committed.
async fn begun(folder: &Folder, client: &Client, file: &str) -> Child {
    let patience = Duration::from_secs(20);
    let before = client.sync(DATABASE, None, patience).await.expect("a basis");
    let import = folder.command(&arguments(file, BATCH)).spawn().expect("annals starts");
    client.sync(DATABASE, Some(before + 10), patience).await.expect("the import goes on");
    import
}

/// Waits for the import to end well; everything must be there once. Returns its summary.
async fn assert_whole(import: Child, client: &Client) -> String {
    let summary = ok(&import.wait_with_output().expect("it is ours"));
    // The peer server may still be replacing the member that it was subscribed to.
    client.sync(DATABASE, None, Duration::from_secs(20)).await.expect("the latest t");
    let counts = load::counts(client).await;
    assert_eq!(counts.len(), LINES);
    load::assert_exactly_once(&[], &counts);
    summary
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_behind_a_refusal_is_applied() {
    let (_folder, client) = load::serve(&[]).await;
    let mut stream = client.transact_stream(DATABASE, StreamOptions::default());
    let ids: Vec<TxId> = (0..1000).map(|_| TxId::random()).collect();
    for (n, id) in ids.iter().enumerate() {
        let value = if n == 600 { "\"six hundred\"".to_string() } else { n.to_string() };
        stream.send(*id, format!("[{{:item/n {value}}}]")).await.expect("there is room");
    }
    let mut t = 0;
    for (n, id) in ids.iter().enumerate() {
        let (of, outcome) = stream.next().await.expect("an outcome").expect("one for each");
        assert_eq!(of, *id);
        match (n, outcome) {
            (..600, Outcome::Committed(report)) => {
                assert!(report.t > t && report.datoms.len() == 2 && report.datom_count == 2, "{report:?}");
                t = report.t;
            }
            (600, Outcome::Refused(error)) => assert_eq!(error.code(), Code::WrongTypeForAttribute),
            (601.., Outcome::NotApplied) => {}
            (n, other) => panic!("transaction {n}: {other:?}"),
        }
    }
    assert!(stream.next().await.expect("no error").is_none());
    assert_eq!(load::counts(&client).await.len(), 600);
    // The stream goes on; what was committed is told again, what was not is committed now.
    stream.send(ids[599], "[{:item/n 599}]").await.expect("there is room");
    stream.send(ids[601], "[{:item/n 601}]").await.expect("there is room");
    for (replayed, t) in [(true, t), (false, t + 1)] {
        match stream.next().await.expect("an outcome") {
            Some((_, Outcome::Committed(report))) => assert_eq!((report.replayed, report.t), (replayed, t)),
            other => panic!("{other:?}"),
        }
    }
    let mut nowhere = client.transact_stream("nowhere", StreamOptions::default());
    let refused = nowhere.send(TxId::random(), "[]").await.expect_err("there is no such database");
    assert_eq!(refused.code(), Code::DbNotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_batches_go_line_by_line_in_the_order_of_the_file() {
    let (folder, client) = load::serve(&[]).await;
    let schema = "[{:db/ident :last/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
                   {:db/ident :last/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
    client.transact(DATABASE, schema).await.expect("the schema");
    // Every fifth line writes its number over that of the one before. Some batches of 20 therefore conflict, others
    // have a bad line; with one of ten there is neither.
    let line = |n: usize| match n {
        137 | 1_502 => "{:item/n \"bad\"}\n".to_string(),
        n if n % 50 == 0 => format!("{{:last/key 1 :last/n {n}}}\n"),
        n if n < 400 && n % 5 == 0 => format!("{{:last/key 1 :last/n {n}}}\n"),
        n => format!("{{:item/n {n}}}\n"),
    };
    let file = folder.write("items.edn", (0..2_000).map(line).collect::<String>());
    for (run, summary) in [(0, "1998 lines"), (1, "1998 lines already imported")] {
        let ended = folder.run(&[&arguments(&file, 20)[..], &["--merge".into()]].concat(), "");
        assert_eq!(ended.status.code(), Some(12), "{}", errors(&ended));
        let said = printed(&ended);
        assert!(said.contains(summary) && said.contains("2 bad lines"), "run {run}: {said}");
        for line in [138, 1_503] {
            let place = format!("{file}:{line}:");
            assert!(errors(&ended).contains(&place), "{place} is not named: {}", errors(&ended));
        }
    }
    let items = load::counts(&client).await;
    load::assert_exactly_once(&[], &items);
    let written: Vec<usize> = (0..2_000).filter(|n| n % 50 == 0 || (*n < 400 && n % 5 == 0)).collect();
    assert_eq!(items.len(), 2_000 - 2 - written.len());
    assert_eq!(history(&client).await.into_values().collect::<Vec<_>>(), written);
}

/// The numbers that were written over one another, by transaction.
async fn history(client: &Client) -> BTreeMap<u64, usize> {
    let query = "[:find ?tx ?n :where [?e :last/n ?n ?tx true]]";
    let read = Read { view: v1::View { history: true, ..v1::View::default() }, ..Read::default() };
    let results = client.query(DATABASE, query, &[], &read).await.expect("the query");
    let rows = load::rows(results).await;
    let number = |form: &annals_client::Edn| form.to_string().parse::<u64>().expect("a number");
    rows.iter().map(|row| (number(&row[0]), number(&row[1]) as usize)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_is_taken_up_where_it_was_killed() {
    let (folder, client) = load::serve(&[]).await;
    let file = folder.write("items.edn", items());
    let interrupted = begun(&folder, &client, &file).await;
    signal(Signal::INT, interrupted.id());
    let interrupted = interrupted.wait_with_output().expect("it is ours");
    assert_eq!(interrupted.status.signal(), Some(2), "{}", errors(&interrupted));
    assert!(errors(&interrupted).contains("run the same command to resume"), "{}", errors(&interrupted));
    let mut first = begun(&folder, &client, &file).await;
    first.kill().expect("it is ours");
    assert!(!first.wait().expect("it is ours").success(), "it was through before it was killed");
    let other = folder.run(&arguments(&file, BATCH + 1), "");
    assert_exit(&other, 12, "--batch");
    let second = folder.command(&arguments(&file, BATCH)).spawn().expect("annals starts");
    assert_whole(second, &client).await;
    let third = folder.run(&arguments(&file, BATCH), "");
    let said = printed(&third);
    assert!(
        said.starts_with("0 lines, 0 datoms") && said.contains(&format!("{} lines already", LINES + 1)),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_outlives_its_server() {
    let folder = Folder::empty();
    let [listen] = free_addresses();
    let dev = dev_at(&folder, &listen);
    load::create(&folder.client()).await;
    let file = folder.write("items.edn", items());
    let mut import = begun(&folder, &folder.client(), &file).await;
    dev.kill();
    // One outage, one line, whatever waits.
    let mut told = BufReader::new(import.stderr.take().expect("it is a pipe")).lines().map_while(Result::ok);
    assert!(told.find(|line| line.starts_with("path: transactions")).is_some());
    assert!(told.next().is_some_and(|line| line.starts_with("waiting: ")));
    let dev = dev_at(&folder, &listen);
    let rest = Vec::from_iter(told);
    assert!(matches!(&rest[..], [only] if only.starts_with("to undo this import: ")), "{rest:?}");
    assert_whole(import, &folder.client()).await;
    assert_eq!(dev.terminate(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_outlives_its_leader_and_its_peer() {
    let (folder, client) = load::serve(&["--nodes", "3", "--peers", "2"]).await;
    let file = folder.write("items.edn", items());
    let peer = load::peer_pid(&folder, 0).await;
    let import = begun(&folder, &client, &file).await;
    signal(Signal::KILL, load::leader(&client).await.pid);
    signal(Signal::KILL, peer);
    let summary = assert_whole(import, &folder.client_of(1)).await;
    assert!(summary.starts_with(&format!("{} lines", LINES + 1)), "its own retries count: {summary}");
}

#[test]
fn every_row_is_imported_rejected_or_listed() {
    let folder = Folder::serving(&[]);
    folder.ok(&["db", "create", "music"]);
    let text = "Catalogue\nno\ttitle\n1\t\"Morning\n-\t-\n2\tNoon\textra\n3\tThe 12\"\n";
    let path = &folder.write("songs.tsv", text);
    let stopped = folder.output(&["import", "music", path, "--yes"]);
    assert!(errors(&stopped).contains("--quotes none"), "{}", errors(&stopped));
    let ended = folder.output(&["import", "music", path, "--yes", "--quotes=none", "--null=-"]);
    assert_eq!((stopped.status.code(), ended.status.code()), (Some(12), Some(12)));
    assert!(String::from_utf8_lossy(&ended.stdout).starts_with("2 lines"), "{}", errors(&ended));
    for expected in ["skipped line 1", "(first: line 4)", "songs.tsv:5: error", " --quotes none"] {
        assert!(errors(&ended).contains(expected), "{expected}: {}", errors(&ended));
    }
    let titles =
        folder.output(&["query", "music", "[:find ?t . :where [?s :songs/no 1] [?s :songs/title ?t]]"]);
    assert_eq!(String::from_utf8_lossy(&titles.stdout), "\"\\\"Morning\"\n");
}
