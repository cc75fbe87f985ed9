//! Live queries with real servers. `ANNALS_LIVE_ROUNDS` and `ANNALS_LIVE_SEED` control the randomized tests.

mod access;
mod commands;
mod failures;
mod frozen;
mod library;
mod limits;
mod policies;
mod results;
mod resumption;
mod stream;
mod transactions;

use std::net::TcpListener;

use annals_client::{Client, Profile, Subject};
use annals_wire::v1;

use crate::server::{Folder, Process};

const SHOP: &str = "shop";
const SCHEMA: &str = "[
 {:db/ident :item/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :item/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :item/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :item/tag :db/valueType :db.type/keyword :db/cardinality :db.cardinality/many}
 {:db/ident :item/parent :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";
/// Its rows are sorted by entity, so the server maintains them in slices.
const NUMBERS: &str = "[:find ?e ?n :where [?e :item/n ?n]]";
/// Fails while an item has the number 0.
const QUOTIENTS: &str = "[:find ?q :where [_ :item/n ?n] [(quot 100 ?n) ?q]]";

fn rounds(default: u64) -> u64 {
    variable("ANNALS_LIVE_ROUNDS").unwrap_or(default)
}

fn random() -> fastrand::Rng {
    fastrand::Rng::with_seed(variable("ANNALS_LIVE_SEED").unwrap_or(1))
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("the variable is a number"))
}

/// A cluster with one member. It is killed before its directory is removed.
struct Cluster {
    _dev: Process,
    folder: Folder,
    admin: Client,
}

impl Cluster {
    fn start(test: &str, peers: usize, settings: &[&str]) -> Cluster {
        let (folder, peers) = (Folder::new(&format!("live-{test}")), peers.to_string());
        let mut arguments = vec!["--nodes", "1", "--peers", &peers];
        arguments.extend(settings.iter().flat_map(|setting| ["--set", setting]));
        let dev = folder.dev(&arguments);
        Cluster { _dev: dev, admin: folder.client(), folder }
    }

    /// Commits to the shop, and returns the t.
    async fn commit(&self, tx_data: &str) -> u64 {
        self.admin.transact(SHOP, tx_data).await.unwrap_or_else(|error| panic!("{tx_data}: {error:?}")).t
    }

    /// Starts a peer server that the test can kill. Returns it with its address.
    fn extra_peer(&self) -> (Process, String) {
        let free = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
        let address = free.expect("a free port");
        let config = self.folder.path().join("peer-1.toml").display().to_string();
        let (listen, id) = (format!("listen={address}"), format!("id=extra-{}", address.port()));
        (
            Process::start(&["peer-server", "--config", &config, "--set", &listen, "--set", &id]),
            address.to_string(),
        )
    }

    /// A client that prefers the peer server at `address` to those of the cluster.
    fn client_via(&self, address: &str) -> Client {
        let profile = self.folder.profile();
        let endpoints = [vec![address.to_owned()], profile.endpoints.clone()].concat();
        Client::new(&Profile { endpoints, ..profile }).expect("a valid profile")
    }
}

/// Creates the shop with the items `1..=count`, whose numbers equal their ids. Returns its t, which is 2.
async fn create_shop(admin: &Client, count: usize) -> u64 {
    admin.create_database(SHOP, v1::DatabaseOptions::default(), false).await.expect("a new database");
    admin.transact(SHOP, SCHEMA).await.expect("the schema");
    let items: String = (1..=count).map(|id| format!("{{:item/id {id} :item/n {id}}}")).collect();
    admin.transact(SHOP, &format!("[{items}]")).await.expect("the items").t
}

fn query(text: &str) -> Subject {
    Subject::query(text, &[])
}

fn detail<'a>(error: &'a annals_edn::Error, name: &str) -> Option<&'a str> {
    error.details().iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}
