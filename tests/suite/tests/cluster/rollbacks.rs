//! Clients, consumers and standbys of a database that is rolled back or restored while they run.
//!
//! The peer server keeps running, so it has the lost history when the transactor returns.

use std::fs;
use std::path::PathBuf;

use annals_client::{Client, Code, Follow, Read, ReadLevel, Result, Subscription};
use annals_suite::harness::{Folder, PATIENCE, Process, Signal, signal};
use annals_wire::{from_status, v1};
use tokio::time::timeout;

use crate::compatibility::copy;
use crate::load::DATABASE;
use crate::messages::{latest, query};

const SUM: &str = "[:find (sum ?n) . :where [_ :item/n ?n]]";
const SCHEMA: &str = "{:db/ident :item/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}";
/// Every transaction states this time, so only its id tells it from a lost one.
const SAME_TIME: &str = r#"{:db/id "annals.tx" :db/txInstant #inst "2020-01-01"}"#;

/// A transactor with a snapshot of its volume, and a peer server. The snapshot has t 2 and the sum 1.
struct Site {
    transactor: Option<Process>,
    peer: Option<Process>,
    client: Client,
    /// What every transaction says about itself.
    annotation: &'static str,
    folder: Folder,
}

impl Site {
    async fn start(annotation: &'static str) -> Site {
        let folder = Folder::empty();
        let dev = folder.dev(&[]);
        folder.create(DATABASE, &format!("[{annotation} {SCHEMA}]"));
        folder.transact(DATABASE, &format!("[{annotation} {{:item/n 1}}]"));
        folder.stop_keeping_profile(dev);
        for (volume, snapshot) in volumes(&folder) {
            copy(&volume, &snapshot).expect("a copy");
        }
        let transactor = folder.start_server("node-1", &[]);
        let peer = Some(start_peer(&folder));
        Site { transactor: Some(transactor), peer, client: folder.client(), annotation, folder }
    }

    /// Adds `count` items of the value `n`, with a client of its own.
    async fn add(&self, count: usize, n: i64) {
        let client = self.folder.client();
        for _ in 0..count {
            client.transact(DATABASE, &self.item(n)).await.expect("a commit");
        }
    }

    fn item(&self, n: i64) -> String {
        format!("[{} {{:item/n {n}}}]", self.annotation)
    }

    fn roll_back(&mut self) {
        self.transactor.take().expect("it runs").kill();
        for (volume, snapshot) in volumes(&self.folder) {
            fs::remove_dir_all(&volume)
                .and_then(|()| copy(&snapshot, &volume))
                .expect("the files are copied");
        }
        self.transactor = Some(self.folder.start_server("node-1", &[]));
    }

    async fn follow_from(&self, position: &str) -> Result<Follow> {
        self.client.follow_from(DATABASE, position, &Read::default()).await
    }
}

fn start_peer(folder: &Folder) -> Process {
    folder.start_server("peer-1", &[&format!("listen={}", folder.profile().endpoints[0])])
}

/// The directories of the transactor, each with its snapshot.
fn volumes(folder: &Folder) -> [(PathBuf, PathBuf); 2] {
    ["node-1", "store"].map(|name| (folder.path().join(name), folder.path().join(format!("{name}-snapshot"))))
}

async fn sum(client: &Client) -> i64 {
    let results = client.query(DATABASE, SUM, &[], &Read::default()).await.expect("a result");
    results.answer().await.expect("an answer").as_long().expect("a number")
}

async fn await_sum(subscription: &mut Subscription, expected: i64) {
    let arrives = async {
        while subscription.next().await.expect("a snapshot").result.answer().as_long() != Some(expected) {}
    };
    timeout(PATIENCE, arrives).await.expect("the subscription shows the sum");
}

async fn next_position(feed: &mut Follow) -> Result<String> {
    timeout(PATIENCE, feed.next()).await.expect("the feed reacts").map(|transaction| transaction.position)
}

fn t_of(position: &str) -> u64 {
    position.split('.').nth(1).and_then(|t| t.parse().ok()).expect("a position has a t")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_is_told_of_a_rollback_whether_the_new_history_is_shorter_equal_or_longer() {
    let mut site = Site::start(SAME_TIME).await;
    let kept = site.client.db(DATABASE).await.expect("a value").position();
    for new in [0, 2, 5] {
        let mut feed = site.follow_from(&kept).await.expect("a feed");
        site.add(2, 10).await;
        next_position(&mut feed).await.expect("a transaction");
        let lost = next_position(&mut feed).await.expect("a transaction");
        site.roll_back();
        site.add(new, 100).await;
        site.client.sync(DATABASE, None, PATIENCE).await.expect("the peer server has the new history");

        let error = next_position(&mut feed).await.expect_err("the feed ends");
        assert_eq!(error.code(), Code::Diverged, "{error:?}");
        assert_eq!(site.follow_from(&lost).await.err().map(|error| error.code()), Some(Code::Diverged));
        let with_token = site.client.at_least(&lost).expect("a token");
        let followed = with_token.follow(DATABASE, Some(2), &Read::default()).await;
        assert_eq!(followed.err().map(|error| error.code()), Some(Code::Diverged));

        let mut feed = site.follow_from(&kept).await.expect("the position has survived");
        for t in (3..).take(new) {
            assert_eq!(t_of(&next_position(&mut feed).await.expect("a transaction")), t);
        }
        site.roll_back();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_does_not_resume_in_another_history() {
    let mut site = Site::start("").await;
    let peer = crate::wire::peers(&site.folder).remove(0);
    let chunk = async |resume_token| {
        let options = Some(v1::StreamOptions { chunk_rows: 1, resume_token, ..Default::default() });
        let all =
            v1::QueryRequest { options, ..query(latest(DATABASE), "[:find ?e ?n :where [?e :item/n ?n]]") };
        let request = Some(v1::read_chunk_request::Request::Query(all));
        let response = peer.clone().read_chunk(v1::ReadChunkRequest { request }).await;
        response
            .map(|it| it.into_inner().chunk.expect("a chunk").resume_token)
            .map_err(|it| from_status(&it).code())
    };
    site.add(4, 10).await;
    let token = chunk(Default::default()).await.expect("the first chunk");
    // This takes the cursor that the server has kept, so the next call starts the query again.
    chunk(token.clone()).await.expect("the second chunk");
    site.roll_back();
    site.add(4, 100).await;
    site.client.sync(DATABASE, None, PATIENCE).await.expect("the peer server has the new history");
    assert_eq!(chunk(token).await, Err(Code::CursorExpired));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_tokens_and_subscriptions_recover_from_a_rollback() {
    let mut site = Site::start("").await;
    let [reader, writer] = [(); 2].map(|()| site.folder.client().with_read_level(ReadLevel::Session));
    let mut subscriptions = [ReadLevel::Session, ReadLevel::Linearizable]
        .map(|level| site.folder.client().with_read_level(level).subscribe(DATABASE, SUM, &[]));
    site.add(4, 10).await;
    writer.transact(DATABASE, &site.item(10)).await.expect("a commit");
    let (token, value) = (writer.read_token(DATABASE), reader.db(DATABASE).await.expect("a value"));
    for subscription in &mut subscriptions {
        await_sum(subscription, 51).await;
    }

    site.roll_back();
    writer.transact(DATABASE, &site.item(100)).await.expect("a commit");
    assert_eq!((sum(&writer).await, t_of(&writer.read_token(DATABASE))), (101, 3));
    assert_eq!((sum(&reader).await, t_of(&reader.read_token(DATABASE))), (101, 3));
    assert_eq!(sum(&reader.at_least(&token).expect("a token")).await, 101);
    for subscription in &mut subscriptions {
        await_sum(subscription, 101).await;
    }
    for more in [0, 9] {
        site.add(more, 100).await;
        assert_eq!(value.query(SUM, &[]).await.err().map(|error| error.code()), Some(Code::Diverged));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_position_of_an_indexed_transaction_is_that_of_its_commit() {
    let mut site = Site::start(SAME_TIME).await;
    site.client.transact(DATABASE, &site.item(10)).await.expect("a commit");
    let committed = site.client.read_token(DATABASE);
    site.client.checkpoint(DATABASE, PATIENCE).await.expect("an index");
    let reader = site.folder.client();
    assert_eq!((sum(&reader).await, reader.read_token(DATABASE)), (11, committed.clone()));

    site.peer.take().expect("it runs").kill();
    site.peer = Some(start_peer(&site.folder));
    assert_eq!(site.folder.client().db(DATABASE).await.expect("a value").position(), committed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_position_survives_indexing_and_excision_but_not_a_restore() {
    let site = Site::start("").await;
    let backup = site.folder.file("backup");
    site.folder.ok(&["backup", DATABASE, &backup]);
    let report = site.client.transact(DATABASE, r#"[{:db/id "e" :item/n 7}]"#).await.expect("a commit");
    let position = site.client.read_token(DATABASE);
    site.client
        .transact(DATABASE, &format!("[{{:db/excise {}}}]", report.tempids[0].1))
        .await
        .expect("a commit");
    site.client.checkpoint(DATABASE, PATIENCE).await.expect("an index");
    let mut feed = site.follow_from(&position).await.expect("a feed");
    assert_eq!(t_of(&next_position(&mut feed).await.expect("a transaction")), report.t + 1);

    site.client.delete_database(DATABASE).await.expect("deleted");
    site.folder.ok(&["restore", &backup, DATABASE]);
    site.add(3, 100).await;
    assert_eq!(site.follow_from(&position).await.err().map(|error| error.code()), Some(Code::Diverged));
    assert_eq!(sum(&site.client.at_least(&position).expect("a token")).await, 301);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_reports_a_rollback_of_its_source() {
    let mut site = Site::start("").await;
    for new in [1, 3] {
        let standby = site.folder.file(&format!("standby-{new}"));
        site.add(3, 10).await;
        let follower = site.folder.launch(&["follow", "cluster", &standby, "--every", "1s"]);
        follower.output.until("up to t 5").expect("it copies");
        signal(Signal::STOP, follower.pid());
        site.roll_back();
        site.add(new, 100).await;
        signal(Signal::CONT, follower.pid());
        follower.errors.until("DIVERGED").expect("it reports the rollback");
        assert_ne!(follower.wait(), Some(0));
        site.roll_back();
    }
}
