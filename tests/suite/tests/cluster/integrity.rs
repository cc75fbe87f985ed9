//! Deleted data stays deleted, and a constraint holds for all data.

mod components;
mod constraints;
mod deletions;

use annals_client::{Bearer, Client, DEFAULT_TIMEOUT, Error, Read};
use annals_suite::harness::{Folder, one_line};
use annals_wire::v1;

use crate::policies::grant;

const SHOP: &str = "shop";
const SCHEMA: &str = r#"[
 {:db/ident :order/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :order/total :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :order/visits :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :order/next :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :order/lines :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}
 {:db/ident :order/address :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db/isComponent true}
 {:db/ident :part/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :part/parts :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}
 {:db/ident :shop/public :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}
 {:db/ident :shop/public? :db/fn {:params [?e] :where [[?e :shop/public true]]}}
 {:db/ident :shop/any? :db/fn {:params [?e] :where [[(some? ?e)]]}}
 {:db/ident :shop/set :db/fn {:params [?e ?a ?v] :tx [[:db/add ?e ?a ?v]]}}]"#;

/// A database with [`SCHEMA`].
struct Shop(Client);

impl Shop {
    async fn new() -> Shop {
        Shop::with(Default::default()).await
    }

    async fn with(options: v1::DatabaseOptions) -> Shop {
        Shop::create(annalsdb::connect("memory:").await.expect("a store"), options).await
    }

    async fn create(client: Client, options: v1::DatabaseOptions) -> Shop {
        client.create_database(SHOP, options, false).await.expect("a new database");
        let shop = Shop(client);
        shop.commit(SCHEMA).await;
        shop
    }

    /// The same database for a caller who reads only public entities, and writes what `write` permits.
    async fn under_policy(&self, folder: &Folder, name: &str, write: &str) -> Shop {
        let policy =
            v1::Policy { read: "(shop/public? ?e)".into(), write: write.into(), ..Default::default() };
        let key =
            self.0.create_access_key(name, v1::Grant { policy: Some(policy), ..grant(name, &[SHOP], "") });
        let bearer = Bearer::new(&key.await.expect("a key")).expect("a credential");
        Shop(Client::with_bearer(&folder.profile(), bearer).expect("a client"))
    }

    /// Returns the t.
    async fn commit(&self, tx_data: &str) -> u64 {
        self.0.transact(SHOP, tx_data).await.unwrap_or_else(|error| panic!("{tx_data}: {error}")).t
    }

    /// Commits a transaction with one tempid, and returns its entity.
    async fn create_entity(&self, tx_data: &str) -> u64 {
        self.0.transact(SHOP, tx_data).await.expect("it commits").tempids[0].1
    }

    async fn rejects(&self, tx_data: &str, code: &str) -> Error {
        let Err(error) = self.0.transact(SHOP, tx_data).await else { panic!("{tx_data} is committed") };
        assert_eq!(error.code().as_str(), code, "{tx_data}: {error}");
        error
    }

    async fn index(&self) {
        self.0.checkpoint(SHOP, DEFAULT_TIMEOUT).await.expect("an index job");
    }

    /// The distinct values of an attribute, ascending.
    async fn values(&self, attribute: &str) -> String {
        let query = format!("[:find [?v ...] :where [_ {attribute} ?v] :order-by ?v]");
        let results = self.0.query(SHOP, &query, &[], &Read::default()).await.expect("a valid query");
        one_line(&results.answer().await.expect("a result").to_string())
    }
}
