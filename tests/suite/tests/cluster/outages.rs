//! Client behavior while members and peer servers restart: retryable calls do not fail, and peers report their own
//! state when no transactor responds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use annals_client::{Client, Code, Outcome, Read, StreamOptions, TransactStream, TxId};
use annals_suite::harness::{Folder, Signal, errors, eventually, printed, signal};
use futures_util::FutureExt;

use crate::load::{self, DATABASE};

/// Sends items and takes their outcomes until `count` more are committed.
async fn write(
    stream: &mut TransactStream,
    numbers: &mut std::ops::RangeFrom<i64>,
    count: usize,
) -> Vec<i64> {
    let mut sent = Vec::new();
    for n in numbers.take(count) {
        while stream.is_full() {
            committed(stream).await;
        }
        stream.send(TxId::random(), format!("[{{:item/n {n}}}]")).await.expect("it is sent again");
        sent.push(n);
    }
    sent
}

/// Cancels every wait for an outcome, so that the deadline passes between two calls.
async fn poll_until_failure(stream: &mut TransactStream) -> Code {
    let outcome = eventually("the timeout", async || stream.next().now_or_never().ok_or("pending")).await;
    outcome.expect_err("no server responds").code()
}

/// Takes an outcome, if there is one to wait for.
async fn committed(stream: &mut TransactStream) -> bool {
    match stream.next().await.expect("its outcome becomes known") {
        Some((_, Outcome::Committed(_))) => true,
        Some((_, other)) => panic!("{other:?}"),
        None => false,
    }
}

/// Writes and reads by single calls, of which none may fail, until `done`.
async fn call(client: Client, done: Arc<AtomicBool>) {
    while !done.load(Ordering::Relaxed) {
        client.transact(DATABASE, "[{:db/doc \"seen\"}]").await.expect("it is sent again");
        let query = "[:find (count ?e) . :where [?e :db/doc \"seen\"]]";
        let results = client.query(DATABASE, query, &[], &Read::default()).await.expect("it is asked again");
        assert_eq!(load::rows(results).await.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_and_no_stream_fails_when_the_leader_and_a_peer_server_are_stopped() {
    let (folder, client) = load::serve(&["--nodes", "3", "--peers", "2"]).await;
    let (leader, peer) = (load::leader(&client).await.pid, load::peer_pid(&folder, 0).await);
    let done = Arc::new(AtomicBool::new(false));
    let calls = [0, 1].map(|_| tokio::spawn(call(client.clone(), Arc::clone(&done))));
    let mut stream = client.transact_stream(DATABASE, StreamOptions::default());
    let (mut numbers, mut sent) = (0.., Vec::new());
    for gone in [Some(leader), Some(peer), None] {
        sent.extend(write(&mut stream, &mut numbers, 1500).await);
        if let Some(pid) = gone {
            signal(Signal::TERM, pid);
        }
    }
    while committed(&mut stream).await {}
    done.store(true, Ordering::Relaxed);
    for calls in calls {
        calls.await.expect("every call succeeded");
    }
    load::assert_exactly_once(&sent, &load::counts(&client).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_cannot_reconnect_reports_whether_it_has_sent_a_transaction() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    let new_client = Client::new(&folder.profile()).unwrap();
    let peers = [load::peer_pid(&folder, 0).await, load::peer_pid(&folder, 1).await];
    let options = StreamOptions { timeout: Duration::from_secs(10), ..StreamOptions::default() };
    let mut stream = client.transact_stream(DATABASE, options);
    write(&mut stream, &mut (0..), 1).await;
    assert!(committed(&mut stream).await);

    signal(Signal::KILL, load::leader(&client).await.pid);
    write(&mut stream, &mut (1..), 1).await;
    peers.into_iter().for_each(|peer| signal(Signal::KILL, peer));
    assert_eq!(stream.next().await.unwrap_err().code(), Code::UnknownOutcome);
    assert_eq!(poll_until_failure(&mut stream).await, Code::UnknownOutcome);

    let options = StreamOptions { timeout: Duration::from_secs(1), ..options };
    let unsent = new_client.transact_stream(DATABASE, options).send(TxId::random(), "[]").await;
    assert_eq!(unsent.unwrap_err().code(), Code::Unreachable);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_polled_stream_times_out_and_then_waits_again() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    let peers = [load::peer_pid(&folder, 0).await, load::peer_pid(&folder, 1).await];
    let options = StreamOptions { timeout: Duration::from_secs(10), ..StreamOptions::default() };
    let mut stream = client.transact_stream(DATABASE, options);
    write(&mut stream, &mut (0..), 1).await;
    assert!(committed(&mut stream).await);

    peers.into_iter().for_each(|peer| signal(Signal::STOP, peer));
    write(&mut stream, &mut (1..), 1).await;
    assert_eq!(poll_until_failure(&mut stream).await, Code::UnknownOutcome);
    peers.into_iter().for_each(|peer| signal(Signal::CONT, peer));
    assert!(committed(&mut stream).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_peers_tell_what_they_know_when_no_transactor_answers() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    load::sync_peers(&folder, DATABASE, Some(1)).await;
    let endpoints = folder.profile().endpoints;
    signal(Signal::KILL, load::leader(&client).await.pid);

    let ask = |arguments: &[&str]| folder.command(arguments).spawn().expect("annals starts");
    let asked = [ask(&["--read-level=session", "db", "list"]), ask(&["status"])];
    let [list, status] = asked.map(|command| command.wait_with_output().expect("it is ours"));
    for output in [&list, &status] {
        assert_eq!(output.status.code(), Some(0), "{}", errors(output));
        assert!(errors(output).contains("no transactor answered"), "{}", errors(output));
    }
    assert_eq!(String::from_utf8_lossy(&list.stdout), format!("{DATABASE}\n"));
    let status = printed(&status);
    assert!(endpoints.iter().all(|endpoint| status.contains(endpoint)), "{status}");
    assert_eq!(status.matches(&format!("{DATABASE} t=1")).count(), 2, "{status}");
    assert_eq!(status.matches("unreachable").count(), 1, "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_never_was_is_not_deleted_at_the_second_attempt() {
    let folder = Folder::serving(&[]);
    let mut profile = folder.profile();
    // Nobody listens there.
    profile.transactors.insert(0, "127.0.0.1:1".to_owned());
    let client = Client::new(&profile).expect("a profile");
    let refused = client.delete_database("never-was").await.expect_err("there is none");
    assert_eq!(refused.code(), Code::DbNotFound, "{refused}");
}
