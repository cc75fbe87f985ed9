//! A rolling upgrade from the previous release, its rollback and its finalization, under write load. tests/upgrade/run
//! builds that release and runs this test.

use std::fs;
use std::path::{Path, PathBuf};

use annals_client::{Client, Code, Read, Row};
use annals_suite::harness::{Folder, Process, annals, eventually, skip_test, wait_until};
use annals_wire::v1;

use crate::finalizing::{
    ORDERS, REVENUE, TOTALS, create_key, everywhere, install_outdated_function, servers,
};
use crate::load::{self, DATABASE, Writers};
use crate::serializable::commit_elsewhere;

const SERVERS: [&str; 5] = ["node-1", "node-2", "node-3", "peer-1", "peer-2"];

/// Three members and two peer servers, and the clients that write to them.
struct Cluster {
    writers: Writers,
    processes: [Option<Process>; 5],
    client: Client,
    folder: Folder,
}

fn launch(folder: &Folder, binary: &Path, server: &str) -> Process {
    let mut command = folder.shell().command_of(binary, &folder.server_arguments(server, &[]));
    Process::spawn(&mut command).expect("the binary exists")
}

/// A mix of releases must not look like diverged members, or like a copy of the cluster.
fn assert_no_alarm(process: &Process) {
    let log = process.errors.pending();
    assert!(
        !["has diverged", "has applied other", "another copy"].iter().any(|it| log.contains(it)),
        "{log}"
    );
}

impl Cluster {
    async fn start(binary: &Path) -> Cluster {
        let folder = Folder::empty();
        // `annals dev` only writes the certificates and the configuration, and bootstraps the cluster.
        let mut dev =
            folder.shell().command_of(binary, &folder.dev_arguments(&["--nodes", "3", "--peers", "2"]));
        let dev = Process::spawn(&mut dev).and_then(Process::ready).expect("it starts");
        load::create(&folder.client()).await;
        folder.stop_keeping_profile(dev);
        // The first peer server must keep the port that it was given.
        let config = folder.read("peer-1.toml").replace("127.0.0.1:0", &folder.profile().endpoints[0]);
        folder.write("peer-1.toml", config);

        let launched = SERVERS.map(|server| launch(&folder, binary, server));
        let processes = launched.map(|process| Some(process.ready().expect("it starts")));
        let client = folder.client();
        let mut writers = Writers::start(&client, 2);
        writers.wait(20).await;
        folder.ok(&["db", "create", "orders"]);
        for tx_data in [ORDERS, TOTALS] {
            client.transact("orders", tx_data).await.expect("it commits");
        }
        assert!(folder.ok(&["doctor"]).contains("warn  functions: :order/revenue in orders"));
        Cluster { writers, processes, client, folder }
    }

    fn stop(&mut self, at: usize) {
        if let Some(process) = self.processes[at].take() {
            assert_no_alarm(&process);
            assert_eq!(process.terminate(), Some(0), "{}", SERVERS[at]);
        }
    }

    fn launch(&mut self, at: usize, binary: &Path) -> &Process {
        self.stop(at);
        self.processes[at].insert(launch(&self.folder, binary, SERVERS[at]))
    }

    /// Restarts a server with `binary`, and waits until the cluster is complete and has committed new writes.
    async fn restart(&mut self, at: usize, binary: &Path) {
        self.launch(at, binary).output.until("ready at").expect(SERVERS[at]);
        self.await_writes().await;
        let complete = |status: &v1::StatusResponse| {
            status.members.iter().chain(&status.peers).filter(|process| process.reachable).count() == 5
        };
        eventually("all servers are up", async || {
            self.client.status().await.ok().filter(complete).ok_or("some are not")
        })
        .await;
    }

    async fn await_writes(&mut self) {
        let now = std::time::Instant::now();
        while self.writers.next().await.begun < now {}
        self.writers.wait(10).await;
    }

    /// The message with which finalization is rejected.
    async fn rejection(&self) -> String {
        let error = self.client.finalize_upgrade().await.expect_err("a process is too old or down");
        assert!(error.code() == Code::ClusterVersion, "{error}");
        error.message().to_owned()
    }

    /// Reads one row at a time, after the position of `token`.
    async fn read(&self, token: &[u8]) -> annals_client::Results {
        let resume_token = token.to_vec().into();
        let options = v1::StreamOptions { chunk_bytes: 1, resume_token, ..Default::default() };
        let (read, query) =
            (Read { options, ..Read::default() }, "[:find ?n :where [_ :item/n ?n] [(< ?n 10)]]");
        self.folder.client().query(DATABASE, query, &[], &read).await.expect("the query")
    }

    /// A resume token, and the rows that follow it.
    async fn token(&self) -> (Vec<u8>, Vec<Row>) {
        let mut results = self.read(&[]).await;
        let token = results.next_chunk().await.expect("a chunk").expect("there are rows").resume_token;
        let rest = load::rows(self.read(&token).await).await;
        assert!((1..10).contains(&rest.len()), "{rest:?}");
        (token.to_vec(), rest)
    }

    /// Builds an index, so that the members write snapshots.
    fn index(&self) {
        self.folder.ok(&["backup", DATABASE, "backup"]);
    }

    /// Restarts the servers in `order` with `binary`. Every mix of releases replicates new keys and accepts old ones.
    async fn roll(&mut self, order: [usize; 5], binary: &Path, keys: &mut Vec<(String, String)>) {
        let (token, rest) = self.token().await;
        for at in order {
            self.restart(at, binary).await;
            let name = format!("app-{}", keys.len());
            keys.push((create_key(&self.client, &name).await.expect("a key"), name));
            for (key, name) in keys.iter() {
                everywhere(&self.folder, &servers(&self.folder), key, Some(name)).await;
            }
            self.assert_no_unchecked_commit().await;
            assert_eq!(self.folder.ok(&["query", "orders", REVENUE]).trim(), "14");
            self.index();
            assert_eq!(load::rows(self.read(&token).await).await, rest, "after {}", SERVERS[at]);
        }
    }

    /// A transaction whose read is outdated fails, whichever releases serve its steps.
    async fn assert_no_unchecked_commit(&self) {
        for client in [&self.folder.client_of(0), &self.folder.client_of(1), &self.folder.client().balanced()]
        {
            let run = client.run_transaction_within(DATABASE, std::time::Duration::ZERO, |tx| async move {
                tx.query("[:find (count ?e) . :where [?e :db/doc]]", &[]).await?;
                commit_elsewhere(&self.client, DATABASE, r#"[{:db/doc "another"}]"#).await;
                tx.transact(r#"[{:db/doc "outdated"}]"#)
            });
            let error = run.await.expect_err("it is not committed");
            assert_eq!(error.code(), Code::TransactionConflict, "{error}");
        }
    }

    async fn assert_no_write_is_lost(self) {
        self.processes.iter().flatten().for_each(assert_no_alarm);
        let acknowledged = self.writers.stop().await;
        load::assert_exactly_once(&acknowledged, &load::counts(&self.client).await);
    }

    /// Finalizes a cluster whose servers all run `new`, and restarts them.
    async fn finalize(&mut self, new: &Path) {
        let (token, rest) = self.token().await;
        self.stop(0);
        assert!(self.rejection().await.contains("is unreachable"));
        self.restart(0, new).await;
        install_outdated_function(&self.folder).await;
        assert!(self.client.finalize_upgrade().await.expect("all are upgraded").changed);
        assert_eq!(load::rows(self.read(&token).await).await, rest, "a token outlasts the finalization");
        let key = create_key(&self.client, "app").await.expect("a key");
        self.index();
        let leader = self.client.status().await.expect("the status").leader_id as usize - 1;
        self.processes[leader].take().expect("it runs").kill();
        self.await_writes().await;
        for at in std::iter::once(leader).chain(0..SERVERS.len()) {
            self.restart(at, new).await;
        }
        everywhere(&self.folder, &servers(&self.folder), &key, Some("app")).await;
    }

    async fn reject(&mut self, old: &Path, new: &Path) {
        self.launch(4, old).errors.until("the cluster has version 6").expect("it is rejected");
        self.restart(4, new).await;

        self.launch(2, old).errors.until("has data format 7").expect("it is rejected");
        self.processes[2] = None;
        fs::remove_dir_all(self.folder.path().join("node-3")).expect("its data directory");
        self.launch(2, old);
        // The command must fail every time: an old process never becomes a member.
        let is_rejected =
            || self.folder.fails("cluster replace 3", "").contains("supports cluster version 5");
        wait_until("the replacement is rejected", is_rejected);
        self.restart(2, new).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_previous_release_is_upgraded_and_rolled_back_one_server_at_a_time() {
    let Some(old) = std::env::var_os("ANNALS_PREVIOUS").map(PathBuf::from) else {
        return skip_test("ANNALS_PREVIOUS does not name the previous release; run tests/upgrade/run");
    };
    let (mut cluster, mut keys) = (Cluster::start(&old).await, Vec::new());
    cluster.roll([0, 1, 2, 3, 4], annals(), &mut keys).await;
    cluster.restart(4, &old).await;
    let rejection = cluster.rejection().await;
    assert!(rejection.contains("peer peer-2 at"), "{rejection}");
    cluster.roll([0, 1, 2, 3, 4], &old, &mut keys).await;
    // This time the peer servers are first, so that they follow old members.
    cluster.roll([4, 3, 2, 1, 0], annals(), &mut keys).await;
    cluster.finalize(annals()).await;
    cluster.reject(&old, annals()).await;
    cluster.assert_no_write_is_lost().await;
}
