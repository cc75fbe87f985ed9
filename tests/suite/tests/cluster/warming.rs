//! Caches stay warm across a new index, a restart and a failover, and a new peer server starts with a warm one.

use annals_client::{Client, Read};
use annals_suite::harness::{
    Folder, PATIENCE, Process, accept, eventually, free_addresses, http_get, metric,
};
use annals_wire::v1;
use annals_wire::v1::admin_service_client::AdminServiceClient;

use crate::load::{self, DATABASE};
use crate::wire::channel;

const PULL: &str = "[:find (pull ?e [*]) :where [?e :part/code 7]]";

/// A server that the test has started.
struct Server {
    process: Process,
    health: String,
}

impl Server {
    /// The number of segments that it has read from a source.
    fn read_from(&self, source: &str) -> u64 {
        let sample = format!("annals_segments_read_total{{from=\"{source}\"}}");
        metric(&http_get(&self.health, "/metrics"), &sample).expect("a metric of every server") as u64
    }

    fn fetched(&self) -> u64 {
        ["disk", "store", "others"].map(|source| self.read_from(source)).iter().sum()
    }

    async fn fetches(&self, work: impl Future) -> u64 {
        let before = self.fetched();
        work.await;
        self.fetched() - before
    }
}

/// Starts `annals dev` with an indexed database.
async fn start(folder: &Folder, options: &[&str]) -> Process {
    let (dev, client) = (folder.dev(options), folder.client());
    load::create(&client).await;
    let schema = "[{:db/ident :part/code :db/valueType :db.type/long :db/cardinality :db.cardinality/one
                    :db/unique :db.unique/identity}]";
    let parts: String = (0..5_000).map(|code| format!("{{:part/code {code} :item/n 0}}")).collect();
    for forms in [schema, &format!("[{parts}]")] {
        client.transact(DATABASE, forms).await.expect("it is committed");
    }
    client.checkpoint(DATABASE, PATIENCE).await.expect("an index");
    dev
}

/// Starts another peer server, which fetches its segments from the transactors, and waits until it is ready.
fn peer_server(folder: &Folder, id: &str, setting: &str) -> (Server, Client, String) {
    let [listen, health] = free_addresses();
    let own = [format!("id={id}"), format!("listen={listen}"), format!("health_listen={health}")];
    folder.use_own_store("peer-1", "");
    let process = folder.start_server("peer-1", &[&own[0], &own[1], &own[2], setting]);
    (Server { process, health }, folder.client_at(std::slice::from_ref(&listen)), listen)
}

async fn read(client: &Client) {
    load::chunks(client.query(DATABASE, PULL, &[], &Read::default()).await.expect("a result")).await;
}

async fn write(client: &Client, n: u64) -> u64 {
    client.transact(DATABASE, &format!("[{{:part/code 7 :item/n {n}}}]")).await.expect("it is committed").t
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_index_and_a_new_peer_server_have_the_hot_leaves() {
    let folder = Folder::empty();
    let _dev = start(&folder, &[]).await;
    let (first, client, endpoint) = peer_server(&folder, "first", "loading.warm_up_seconds=0");
    let mut admin = AdminServiceClient::new(channel(&folder.profile(), &endpoint));
    assert!(first.fetches(read(&client)).await > 0);
    for n in 1..3 {
        let t = write(&client, n).await;
        folder.client().checkpoint(DATABASE, PATIENCE).await.expect("an index");
        eventually("the peer server adopts the root", async || {
            let status = admin.status(v1::StatusRequest::default()).await.expect("the status");
            accept(status.get_ref().peers[0].databases[0].root_t, |root_t| *root_t == t)
        })
        .await;
        assert_eq!(first.fetches(read(&client)).await, 0);
    }

    // Only the first server lives for long enough to report anything.
    eventually("a new peer server is warm when it is ready", async || {
        let (new, client, _) = peer_server(&folder, "new", "loading.warm_up_seconds=300");
        accept(new.fetches(read(&client)).await, |fetches| *fetches == 0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_of_all_servers_refills_the_memory_from_the_disk_cache() {
    let folder = Folder::empty();
    let mut dev = Some(start(&folder, &[]).await);
    let mut server = peer_server(&folder, "cached", "cache.disk=100000000");
    assert!(server.0.fetches(read(&server.1)).await > 0);
    // The first list may lack the last leaves of the read.
    for attempt in 1.. {
        let saved = folder.path().join("cache/hot-segments");
        eventually("the list is saved", async || saved.metadata()).await;
        server.0.process.kill();
        assert_eq!(dev.take().and_then(Process::terminate), Some(0));
        dev = Some(folder.dev(&[]));
        server = peer_server(&folder, "cached", "cache.disk=100000000");
        std::fs::remove_file(saved).expect("the list is there");
        let fetches = server.0.fetches(read(&server.1)).await;
        assert!(server.0.read_from("others") == 0 && (fetches == 0 || attempt == 1), "{fetches} fetches");
        if fetches == 0 {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_disk_cache_is_a_condition_that_fails_no_read() {
    let folder = Folder::empty();
    let _dev = start(&folder, &[]).await;
    let (server, client, _) = peer_server(&folder, "cached", "cache.disk=100000000");
    let is_reported = || http_get(&server.health, "/metrics").contains("condition=\"disk_cache\"");
    let cache = folder.path().join("cache");
    // The server creates a missing directory again.
    eventually("a file replaces the directory", async || {
        std::fs::remove_dir_all(&cache).and_then(|()| std::fs::write(&cache, "a file"))
    })
    .await;
    eventually("it is reported", async || accept(is_reported(), |is_reported| *is_reported)).await;
    read(&client).await;
    std::fs::remove_file(&cache).expect("the file is there");
    eventually("it is repaired", async || {
        accept(cache.is_dir() && !is_reported(), |is_repaired| *is_repaired)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_have_the_working_set_of_the_writer() {
    let folder = Folder::empty();
    folder.stop_keeping_profile(start(&folder, &["--nodes", "3"]).await);
    let launch = |(number, health): (u32, String)| {
        let arguments =
            folder.server_arguments(&format!("node-{number}"), &[&format!("health_listen={health}")]);
        (folder.shell().launch(&arguments), health)
    };
    let launched: Vec<_> = (1..).zip(free_addresses::<3>()).map(launch).collect();
    let ready = |(process, health): (Process, String)| Server {
        process: process.ready().expect("it starts"),
        health,
    };
    let mut members: Vec<Server> = launched.into_iter().map(ready).collect();
    let (_peer, client, _) = peer_server(&folder, "writing", "loading.warm_up_seconds=0");
    let pid = load::leader(&client).await.pid;
    let leader = members.remove(members.iter().position(|it| it.process.pid() == pid).expect("a member"));
    assert!(leader.fetches(write(&client, 1)).await > 0);
    eventually("the followers have fetched as much", async || {
        let counts = (leader.fetched(), Vec::from_iter(members.iter().map(Server::fetched)));
        accept(counts, |(leader, followers)| followers.iter().all(|follower| follower >= leader))
    })
    .await;

    let before = Vec::from_iter(members.iter().map(Server::fetched));
    leader.process.kill();
    write(&client, 2).await;
    assert_eq!(Vec::from_iter(members.iter().map(Server::fetched)), before);
}
