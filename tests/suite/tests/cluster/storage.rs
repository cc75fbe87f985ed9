//! A query at a given t and view returns the same result at any time and on any server, while storage operations run in
//! a random order.

use std::time::{Duration, Instant};

use annals_client::Client;
use annals_db::segment::Hash;
use annals_peer::Peer;
use annals_seeds::first_seed;
use annals_suite::harness::{Cli, Folder, PATIENCE, Process};
use fastrand::Rng;

use crate::backups::{follow, followed};
use crate::load::{self, DATABASE};

const CLUSTER: [&str; 4] = ["--nodes", "3", "--peers", "2"];
const SCHEMA: &str = "[{:db/ident :item/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one
                        :db/unique :db.unique/identity}
                       {:db/ident :item/likes :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}]";
const QUERIES: [&str; 3] = [
    "[:find ?e ?n ?tx ?added :where [?e :item/n ?n ?tx ?added]]",
    "[:find ?key (sum ?n) :with ?f :where [?e :item/key ?key] [?f :item/likes ?e] [?f :item/n ?n]]",
    "[:find ?a (count ?e) :where [?e :item/key ?key] [(< ?key 40)] [?e ?a]]",
];

#[derive(Clone, Copy, Debug)]
enum Event {
    Index,
    Collect,
    Restore,
    Fork,
    Clone,
    Follow,
    /// all are killed, and one member loses its segments
    Crash,
}

struct Trial {
    folder: Folder,
    random: Rng,
    t: u64,
    /// arguments of `annals query` behind the database, and what it printed first
    answered: Vec<(Vec<String>, String)>,
}

impl Trial {
    /// Members with stores of their own that let go soon, and a peer server that caches nothing.
    fn start(seed: u64) -> (Trial, Process) {
        let folder = Folder::empty();
        assert_eq!(folder.dev(&CLUSTER).terminate(), Some(0));
        let members = ["node-1", "node-2", "node-3"].map(|name| (name, "[index]\nretain_seconds = 4"));
        for (name, more) in members.into_iter().chain([("peer-1", "[cache]\nmemory = 1"), ("peer-2", "")]) {
            folder.use_own_store(name, more);
        }
        let dev = folder.dev(&CLUSTER);
        (Trial { folder, random: Rng::with_seed(seed), t: 0, answered: Vec::new() }, dev)
    }

    /// Adds, replaces and retracts, and notes an answer about what is then.
    async fn write(&mut self, client: &Client) {
        let first = self.random.u32(0..100);
        let item = |key| {
            let (n, liked) = (self.random.u32(0..9), self.random.u32(first..first + 30));
            format!("{{:db/id \"{key}\" :item/key {key} :item/n {n} :item/likes \"{liked}\"}}")
        };
        for forms in
            [(first..first + 30).map(item).collect(), format!("[:db/retractEntity [:item/key {first}]]")]
        {
            self.t = client.transact(DATABASE, &format!("[{forms}]")).await.expect("it is committed").t;
        }
        load::sync_peers(&self.folder, DATABASE, None).await;
        let (t, earlier) = (self.t.to_string(), self.random.u64(1..self.t).to_string());
        let views = [&[][..], &["--history"], &["--since", &earlier]];
        let view = views[self.random.usize(0..views.len())];
        let asked = [&[QUERIES[self.random.usize(0..QUERIES.len())], "--as-of", &t], view].concat();
        let answer = self.folder.ok(&[&["query", DATABASE], &asked[..]].concat());
        self.answered.push((asked.into_iter().map(str::to_owned).collect(), answer));
    }

    /// Asks the last question again, and two of the others.
    fn check(&mut self, reader: &Cli, database: &str) {
        let count = self.answered.len();
        for number in [count - 1, self.random.usize(0..count), self.random.usize(0..count)] {
            let (asked, expected) = &self.answered[number];
            assert!(reader.with(&["query", database]).ok(asked) == *expected, "{database}: {asked:?}");
        }
    }

    async fn check_peers(&mut self, database: &str) {
        load::sync_peers(&self.folder, database, None).await;
        for endpoint in self.folder.profile().endpoints {
            self.check(&self.folder.with_env(&[("ANNALS_ENDPOINTS", &format!("[{endpoint:?}]"))]), database);
        }
    }

    async fn undergo(&mut self, event: Event, mut dev: Process) -> Process {
        let ([backup, copy, second], new) =
            (["backup", "copy", "second"].map(|name| self.folder.file(name)), format!("at-{}", self.t));
        match event {
            Event::Index => {
                drop(self.folder.client().checkpoint(DATABASE, PATIENCE).await.expect("it is indexed"))
            }
            // It fails until the member has run for the retention period.
            Event::Collect => drop(self.folder.output(&["gc"])),
            Event::Restore => {
                self.folder.ok(&["backup", DATABASE, &backup]);
                self.folder.ok(&["backup", "prune", &backup, "--keep", "1"]);
                self.folder.ok(&["restore", &backup, DATABASE, "--as", &new]);
            }
            Event::Fork => drop(self.folder.ok(&["fork", DATABASE, &new])),
            Event::Clone => {
                self.folder.ok(&["clone", "cluster", &copy]);
                self.check(&self.folder.store(&copy), DATABASE);
            }
            Event::Follow => {
                let _follower = follow(&self.folder, "cluster", &copy);
                followed(&self.folder, &copy, self.t);
                self.folder.ok(&["clone", &copy, &second]);
                self.check(&self.folder.store(&second), DATABASE);
                self.folder.ok(&["restore", &second, DATABASE, "--as", &new]);
            }
            Event::Crash => {
                dev.kill();
                std::fs::rename(self.folder.file("node-2/store"), self.folder.file(&new))
                    .expect("it is ours");
                dev = self.folder.dev(&CLUSTER);
            }
        }
        if matches!(event, Event::Restore | Event::Fork | Event::Follow) {
            self.check_peers(&new).await;
        }
        self.check_peers(DATABASE).await;
        dev
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_stay_whatever_storage_does() {
    use Event::{Clone, Collect, Crash, Follow, Fork, Index, Restore};
    let seed = first_seed(1);
    let (mut trial, mut dev) = Trial::start(seed);
    let client = trial.folder.client();
    load::create(&client).await;
    client.transact(DATABASE, SCHEMA).await.expect("the schema");
    let mut events = [Index, Collect, Restore, Fork, Clone, Follow, Follow, Crash].repeat(2);
    trial.random.shuffle(&mut events);
    for event in [Clone].into_iter().chain(events) {
        trial.write(&trial.folder.client()).await;
        println!("seed {seed}, t {}: {event:?}", trial.t);
        dev = trial.undergo(event, dev).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_member_collects_what_a_value_of_a_peer_stands_on() {
    let (Trial { folder, .. }, _dev) = Trial::start(0);
    let (client, (config, identity)) = (folder.client(), folder.embedded());
    let index = async || {
        load::fill(&client, 10).await;
        let root = client.checkpoint(DATABASE, PATIENCE).await.expect("it is indexed").root_hash;
        Hash(root[..].try_into().expect("a hash")).to_hex()
    };
    let holders = |root: &str| {
        let file = |node| folder.path().join(format!("node-{node}/store/seg/{}/{root}", &root[..2]));
        (1..=3).filter(|node| file(*node).exists()).count()
    };
    let until_held_by = async |count, root: &str| {
        let deadline = Instant::now() + PATIENCE;
        while holders(root) != count {
            assert!(Instant::now() < deadline, "{} members hold {root}, not {count}", holders(root));
            // The last two snapshots of a member keep their roots, too.
            if count == 0 {
                index().await;
            }
            tokio::time::sleep(Duration::from_millis(700)).await;
        }
    };
    load::create(&client).await;
    let leased = index().await;
    until_held_by(3, &leased).await;
    let roots = annals_peer::roots::published(
        None,
        config.transactors.clone(),
        identity.clone(),
        &Default::default(),
    );
    let peer = Peer::start(config, identity, roots.expect("a source")).expect("it starts");
    let value = peer.sync(DATABASE, PATIENCE).await.expect("it follows");
    assert_eq!(value.base().expect("it is indexed").hash.to_hex(), leased);

    let later = index().await;
    until_held_by(3, &later).await;
    // Some of these come and go before a follower's collector looks.
    let mut brief = vec![later];
    for _ in 0..8 {
        brief.push(index().await);
    }
    for root in &brief {
        until_held_by(0, root).await;
    }
    assert_eq!(holders(&leased), 3);
    drop(value);
    until_held_by(0, &leased).await;
}
