//! Resource exhaustion: a client that stops reading, an interrupted command and a full disk.

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use annals_client::{Read, TxId};
use annals_suite::harness::{
    Folder, Signal, accept, cpu_seconds, errors, eventually, memory_mib, signal, skip_test,
};

use crate::load::{self, DATABASE, ITEMS};

/// Datoms of the large database.
const ROWS: usize = 1_000_000;
/// What a stalled result may cost a server.
const MAX_GROWTH_MIB: f64 = 64.0;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_stops_reading_costs_little() {
    let folder = Folder::serving(&["--peers", "2"]);
    let client = folder.client_of(0);
    load::create(&client).await;
    load::fill(&client, ROWS).await;
    let pid = load::peer_pid(&folder, 0).await;
    for datoms in [true, false] {
        // Once to the end, so that what a whole scan leaves in caches is not counted.
        let mut whole = load::scan(&client, datoms, &Read::default()).await;
        while whole.next_chunk().await.expect("the result goes on").is_some() {}
        assert_eq!(whole.trailer().expect("at the end").row_count as usize, ROWS);
        let Ok(before) = memory_mib(pid, "VmRSS") else {
            return skip_test("the memory of a process cannot be read from /proc");
        };
        let mut stalled = load::scan(&client, datoms, &Read::default()).await;
        stalled.next_chunk().await.expect("the first chunk").expect("there are many");
        // Further round trips on the same connection give the server time to run ahead, if it does.
        for _ in 0..500 {
            client.sync(DATABASE, None, Duration::from_secs(10)).await.expect("the server answers");
            let growth = memory_mib(pid, "VmRSS").expect("it runs") - before;
            assert!(growth < MAX_GROWTH_MIB, "{growth} MiB more, datoms: {datoms}");
        }
        drop(stalled);
        // Abandoned results leave nothing behind.
        for _ in 0..50 {
            let mut abandoned = load::scan(&client, datoms, &Read::default()).await;
            abandoned.next_chunk().await.expect("the first chunk").expect("there are many");
        }
        let growth = memory_mib(pid, "VmRSS").expect("it runs") - before;
        assert!(growth < MAX_GROWTH_MIB, "{growth} MiB more after abandoned results, datoms: {datoms}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_query_leaves_the_server_alive() {
    let (folder, _) = load::serve(&[]).await;
    load::fill(&folder.client(), 200_000).await;
    let mut query =
        folder.command(&["query", "--format", "ndjson", DATABASE, ITEMS]).spawn().expect("annals");
    let mut output = BufReader::new(query.stdout.take().expect("its output is a pipe"));
    let mut line = String::new();
    output.read_line(&mut line).expect("a row");
    assert!(!line.is_empty(), "the query has begun");
    // Its output is not read any further, so it cannot have ended.
    signal(Signal::INT, query.id());
    drop(output);
    let ended = query.wait_with_output().expect("it is ours");
    assert_eq!(ended.status.signal(), Some(2), "{}", errors(&ended));
    folder.ok("db list");
}

/// Waits until the CPU seconds that the process uses in a fifth of a second are as `wanted`.
async fn until_cpu(pid: u32, wanted: impl Fn(&f64) -> bool) {
    let used = async || {
        let before = cpu_seconds(pid).expect("it runs");
        tokio::time::sleep(Duration::from_millis(200)).await;
        accept(cpu_seconds(pid).expect("it runs") - before, &wanted)
    };
    eventually("the server's CPU time is as expected", used).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_stops_computing_when_its_client_is_interrupted() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    if cpu_seconds(dev.pid()).is_err() {
        return skip_test("the CPU time of a process cannot be read from /proc");
    }
    load::create(&folder.client()).await;
    load::fill(&folder.client(), 20_000).await;
    // A query of 20,000 rows for each of 1,000,000 rows, none of which is delivered before the last is counted.
    let pairs = "[:find (max ?c) . :where [(range 1000000) [?x ...]]
                  [(q [:find (count ?e) . :in $ ?x :where [?e :item/n ?y] [(< ?y ?x)]] $ ?x) ?c]]";
    let query = folder.command(&["query", "--timeout", "10m", DATABASE, pairs]).spawn().expect("annals");
    until_cpu(dev.pid(), |used| *used > 0.045).await;
    signal(Signal::INT, query.id());
    let ended = query.wait_with_output().expect("it is ours");
    assert_eq!(ended.status.signal(), Some(2), "{}", errors(&ended));
    until_cpu(dev.pid(), |used| *used < 0.035).await;
}

/// A small file system on a folder, taken away when dropped.
struct SmallDisk<'a>(&'a Path);

impl SmallDisk<'_> {
    /// `None` where this process may not mount.
    fn on(folder: &Path) -> Option<SmallDisk<'_>> {
        mount(&["-t", "tmpfs", "-o", "size=24m", "tmpfs"], folder).then_some(SmallDisk(folder))
    }

    fn grow(&self) {
        assert!(mount(&["-o", "remount,size=512m"], self.0), "a mounted disk grows");
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.0).status();
    }
}

fn mount(options: &[&str], folder: &Path) -> bool {
    let output = Command::new("mount").args(options).arg(folder).output();
    output.is_ok_and(|output| output.status.success())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_loses_nothing() {
    let folder = Folder::empty();
    let Some(disk) = SmallDisk::on(folder.path()) else {
        return skip_test("cannot mount a small tmpfs: this needs Linux, root and the package mount");
    };
    let dev = folder.dev(&[]);
    let client = folder.client();
    load::create(&client).await;
    let text = "x".repeat(100_000);
    let mut acknowledged = Vec::new();
    let refusal = loop {
        let n = acknowledged.len() as i64;
        assert!(n < 1000, "100 MB fit on a disk of 24");
        let data = format!("[{{:item/n {n} :db/doc \"{text}\"}}]");
        match client.transact_as(DATABASE, &data, TxId::random(), Duration::from_secs(5)).await {
            Ok(_) => acknowledged.push(n),
            Err(error) => break error,
        }
    };
    assert!(acknowledged.len() > 10, "refused too early: {refusal}");
    dev.kill();
    disk.grow();
    let _dev = folder.dev(&[]);
    load::assert_exactly_once(&acknowledged, &load::counts(&folder.client()).await);
    folder.client().transact(DATABASE, "[{:item/n -1}]").await.expect("writes go on");
}
