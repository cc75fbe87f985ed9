//! A peer server with little memory and a tiny cache: runaway queries, quotas and spilling.

mod requests;

use std::fmt::Write;
use std::time::Duration;

use annals_client::{Client, Code, Read};
use annals_edn::Error;
use annals_suite::harness::{Folder, PATIENCE, accept, eventually};
use annals_transport::{Channel, Role};
use annals_wire::error::{from_status, retry_delay};
use annals_wire::v1;
use annals_wire::v1::query_response::Message;
use annals_wire::v1::query_service_client::QueryServiceClient;

use crate::messages::{self, value};
use crate::wire::{channel_as, running_reads};

const DATABASE: &str = "shop";
/// Their texts are 4 MB, which is 60 times the cache.
const ITEMS: usize = 2_000;
const SETTINGS: [&str; 6] = [
    "memory.limit=256MiB",
    "cache.memory=64KiB",
    "queries.spill=8MiB",
    "limits.rows=2000000",
    "quotas.memory=2MiB",
    "principals=[{name='large',memory='1GiB'},{name='brief',memory='1GiB',timeout_ms=50},\
                 {name='terse',result_bytes='300KiB'},{name='single',memory='1GiB',concurrency=1,queue=1}]",
];
const SCHEMA: &str = "[
 {:db/ident :item/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :item/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :item/link :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}]";

const POINT: &str = "[:find ?e :where [?e :item/key 7]]";
/// Streams far more than a connection buffers.
const STREAMED: &str = "[:find ?e ?f ?t :where [?e :item/text ?t] [?f :item/text]]";
/// Binds `?long` to a string of 100,000 bytes.
const LONG: &str = "[(repeat 100 \"ten bytes \") ?v] [(clojure.string/join ?v) ?w]
                    [(repeat 100 ?w) ?x] [(clojure.string/join ?x) ?long]";

/// A principal that calls the gRPC service directly, so that nothing is retried or resumed.
#[derive(Clone)]
struct User(QueryServiceClient<Channel>);

/// The messages of a result.
type Responses = tonic::Streaming<v1::QueryResponse>;

impl User {
    fn new(folder: &Folder, name: &str) -> User {
        User(QueryServiceClient::new(channel_as(folder, name, Role::Reader)))
    }

    async fn open(&self, query: &str, args: &[&str]) -> Result<Responses, Error> {
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        let request = v1::QueryRequest { args, ..messages::query(value(DATABASE), query) };
        Ok(self.0.clone().query(request).await.map_err(|status| from_status(&status))?.into_inner())
    }

    /// The number of rows that arrived, and the error if there was no trailer.
    async fn run(&self, query: &str, args: &[&str]) -> (u64, Option<Error>) {
        match self.open(query, args).await {
            Ok(responses) => rest(responses).await,
            Err(error) => (0, Some(error)),
        }
    }

    /// The number of rows of a query that succeeds.
    async fn count(&self, query: &str) -> u64 {
        let (rows, error) = self.run(query, &[]).await;
        assert!(error.is_none(), "{query}: {error:?}");
        rows
    }

    /// Asserts the error of a query. Returns the number of rows before the error.
    async fn exceeds(&self, query: &str, args: &[&str], code: Code, setting: &str) -> u64 {
        let (rows, error) = self.run(query, args).await;
        let error = error.unwrap_or_else(|| panic!("{rows} rows and no error: {query}"));
        assert_eq!((error.code(), error.detail("setting")), (code, Some(setting)), "{query}: {error:?}");
        rows
    }
}

async fn rest(mut responses: Responses) -> (u64, Option<Error>) {
    let (mut rows, mut trailer) = (0, None);
    loop {
        match responses.message().await.map(|response| response.and_then(|response| response.message)) {
            Ok(Some(Message::Header(_))) => {}
            Ok(Some(Message::Chunk(chunk))) => rows += u64::from(chunk.row_count),
            Ok(Some(Message::Trailer(last))) => trailer = Some(last.row_count),
            ended => {
                assert_eq!(trailer, ended.is_ok().then_some(rows), "either a trailer or an error");
                return (rows, ended.err().map(|status| from_status(&status)));
            }
        }
    }
}

fn text(key: usize) -> String {
    format!("{:04} ", key * 7 % ITEMS).repeat(400)
}

/// The first items form layers of four, and each links to all items of the next layer.
async fn load(client: &Client) {
    client.create_database(DATABASE, Default::default(), false).await.expect("a database");
    client.transact(DATABASE, SCHEMA).await.expect("the schema");
    for from in (0..ITEMS).step_by(500) {
        let items: String =
            (from..from + 500).map(|key| format!("{{:item/key {key} :item/text {:?}}}", text(key))).collect();
        client.transact(DATABASE, &format!("[{items}]")).await.expect("the items");
    }
    let mut links = String::new();
    for (from, to) in (0..64).flat_map(|from| (4..8).map(move |to| (from, from / 4 * 4 + to))) {
        write!(links, "[:db/add [:item/key {from}] :item/link [:item/key {to}]]").expect("a string");
    }
    client.transact(DATABASE, &format!("[{links}]")).await.expect("the links");
    client.checkpoint(DATABASE, PATIENCE).await.expect("an index");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_end_at_a_named_limit_and_the_server_goes_on() {
    let folder = Folder::empty();
    let sets = SETTINGS.map(|setting| format!("--set=peer-server.{setting}"));
    let _cluster = folder.dev(&sets.each_ref().map(String::as_str));
    let admin = folder.client();
    load(&admin).await;
    let peer = async || admin.status().await.expect("the status").peers[0].pid;
    let pid = peer().await;

    runaway_queries(&folder).await;
    time_and_size_quotas(&folder).await;
    concurrency_and_queue_quotas(&folder, &admin).await;
    a_sort_larger_than_the_memory_and_the_cache(&admin).await;

    assert_eq!(User::new(&folder, "ann").count(POINT).await, 1);
    assert_eq!(peer().await, pid);
}

/// Reads that have been short run on the thread that receives them, until one needs a segment, time or several chunks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_result_is_complete_after_small_ones_of_the_same_query() {
    const RANGE: &str = "[:find ?k ?t :in $ ?from ?to :where [?e :item/key ?k] [(<= ?from ?k)] [(< ?k ?to)] [?e :item/text ?t]]";
    let folder = Folder::empty();
    let cluster = folder.dev(&[]);
    load(&folder.client()).await;
    // Empties the cache.
    assert_eq!(cluster.terminate(), Some(0));
    let _cluster = folder.dev(&[]);
    let ann = User::new(&folder, "ann");
    for (from, to) in [(1_000, 1_001), (1_900, 1_950), (0, 2_000), (0, 2_000), (0, 300)] {
        for _ in 0..40 {
            assert_eq!(ann.run(RANGE, &["0", "0"]).await.0, 0);
        }
        let (rows, error) = ann.run(RANGE, &[&from.to_string(), &to.to_string()]).await;
        assert_eq!((rows, error.map(|error| error.code())), (to - from, None));
    }
}

async fn runaway_queries(folder: &Folder) {
    let (ann, memory) = (User::new(folder, "ann"), Code::MemoryBudgetExceeded);
    let endless = "[[(up ?z ?n) [(ground 0) ?z] [_ :item/key ?n]] [(up ?z ?n) (up ?z ?m) [(+ ?m 2000) ?n]]]";
    ann.exceeds("[:find (count-distinct ?n) :in $ % :where (up 0 ?n)]", &[endless], memory, "quotas.memory")
        .await;
    let nested = (0..15).fold("[:item/key]".to_owned(), |inner, _| format!("[{{:item/link {inner}}}]"));
    for pattern in ["[{:item/link ...}]", &nested] {
        let pull = format!("[:find (pull ?e {pattern}) :where [?e :item/key 0]]");
        ann.exceeds(&pull, &[], memory, "quotas.memory").await;
    }
    let sorted = "[:find ?t ?k :where [?e :item/text ?t] [(range 20) [?k ...]] :order-by ?k :desc ?t]";
    ann.exceeds(sorted, &[], memory, "queries.spill").await;
    let grouped = "[:find ?t ?k (count ?e) :where [?e :item/text ?t] [(range 20) [?k ...]]]";
    ann.exceeds(grouped, &[], memory, "queries.spill").await;

    let large = User::new(folder, "large");
    let strings = format!("[:find ?s :where {LONG} [_ :item/key ?k] [(str ?k ?long) ?s]]");
    ann.exceeds(&strings, &[], memory, "quotas.memory").await;
    large.exceeds(&strings, &[], memory, "memory.limit").await;
    let product = "[:find (max ?a) (max ?b) :where [_ :item/key ?a] [_ :item/key ?b]]";
    large.exceeds(product, &[], Code::RowsBudgetExceeded, "limits.rows").await;
}

async fn time_and_size_quotas(folder: &Folder) {
    User::new(folder, "brief").exceeds(STREAMED, &[], Code::DeadlineExceeded, "quotas.timeout_ms").await;
    let texts = "[:find ?e ?t :where [?e :item/text ?t]]";
    let rows =
        User::new(folder, "terse").exceeds(texts, &[], Code::RowsBudgetExceeded, "quotas.result_bytes").await;
    assert!((1..=150).contains(&rows), "{rows} rows of 2,000 bytes");
    assert_eq!(User::new(folder, "ann").count(texts).await, ITEMS as u64);
}

async fn concurrency_and_queue_quotas(folder: &Folder, admin: &Client) {
    let single = User::new(folder, "single");
    let running = User::new(folder, "single").open(STREAMED, &[]).await.expect("the first chunk");
    let id = reads(admin, 1).await.remove(0);
    let queued = tokio::spawn({
        let single = single.clone();
        async move { single.count(POINT).await }
    });
    reads(admin, 2).await;
    let rejected = single.run(POINT, &[]).await.1.expect("the queue is full");
    assert_eq!((rejected.code(), rejected.detail("setting")), (Code::Overloaded, Some("quotas.queue")));
    assert_eq!(retry_delay(&rejected), Some(Duration::from_millis(200)));
    assert_eq!(User::new(folder, "ann").count(POINT).await, 1);

    folder.ok(&["cancel", &id]);
    let (rows, error) = rest(running).await;
    assert!(
        rows > 0 && error.as_ref().is_some_and(|error| error.code() == Code::Cancelled),
        "{rows}: {error:?}"
    );
    assert_eq!(queued.await.expect("no panic"), 1);
}

/// Waits until the principal `single` has `count` reads, and returns their ids.
async fn reads(admin: &Client, count: usize) -> Vec<String> {
    let ids = async || {
        let reads = running_reads(admin).await.into_iter().filter(|read| read.principal == "single");
        accept(reads.map(|read| read.id).collect::<Vec<_>>(), |ids| ids.len() == count)
    };
    eventually("the reads are listed", ids).await
}

/// The rows are twice the principal's memory.
async fn a_sort_larger_than_the_memory_and_the_cache(client: &Client) {
    let query = "[:find ?t ?k :where [?e :item/key ?k] [?e :item/text ?t] :order-by ?t :desc]";
    let mut rows = client.query(DATABASE, query, &[], &Read::default()).await.expect("it starts");
    let mut keys: Vec<usize> = (0..ITEMS).collect();
    keys.sort_by_key(|key| std::cmp::Reverse(key * 7 % ITEMS));
    for key in keys {
        let row = rows.next().await.expect("no error").expect("a row");
        assert_eq!([row[0].to_string(), row[1].to_string()], [format!("{:?}", text(key)), key.to_string()]);
    }
    assert!(rows.next().await.expect("it ends").is_none());
}
