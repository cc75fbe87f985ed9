//! Live queries with real servers.

mod access;
mod commands;
mod failures;
mod history;
mod library;
mod limits;
mod policies;
mod results;
mod resumption;
mod stream;
mod transactions;

use annals_client::{Client, Subject};
use annals_seeds::first_seed;
use annals_suite::harness::{Folder, Process, free_addresses};
use annals_wire::v1;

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

fn random() -> fastrand::Rng {
    fastrand::Rng::with_seed(first_seed(1))
}

/// A cluster with one member.
struct Cluster {
    folder: Folder,
    admin: Client,
}

impl Cluster {
    fn start(peers: usize, settings: &[&str]) -> Cluster {
        let peers = peers.to_string();
        let mut arguments = vec!["--nodes", "1", "--peers", &peers];
        arguments.extend(settings.iter().flat_map(|setting| ["--set", setting]));
        let folder = Folder::serving(&arguments);
        Cluster { admin: folder.client(), folder }
    }

    /// A cluster with one peer server and a shop of `count` items.
    async fn with_shop(count: usize) -> Cluster {
        let cluster = Cluster::start(1, &[]);
        create_shop(&cluster.admin, count).await;
        cluster
    }

    /// Commits to the shop, and returns the t.
    async fn commit(&self, tx_data: &str) -> u64 {
        self.admin.transact(SHOP, tx_data).await.unwrap_or_else(|error| panic!("{tx_data}: {error:?}")).t
    }

    /// Starts a peer server that the test can kill. Returns it with its address.
    fn extra_peer(&self) -> (Process, String) {
        let [address] = free_addresses();
        (self.extra_peer_at(&address), address)
    }

    fn extra_peer_at(&self, address: &str) -> Process {
        let (listen, id) = (format!("listen={address}"), address.replace("127.0.0.1:", "id=extra-"));
        self.folder.start_server("peer-1", &[&listen, &id])
    }

    /// A client that prefers the peer server at `address` to those of the cluster.
    fn client_via(&self, address: &str) -> Client {
        self.folder.client_at(&[vec![address.to_owned()], self.folder.profile().endpoints].concat())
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
