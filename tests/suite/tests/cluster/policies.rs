//! Row-level policies through the peer server's gRPC API.

mod twins;

use annals_client::{Bearer, Client, Code};
use annals_edn::Error;
use annals_suite::harness::{Folder, accept, eventually};
use annals_transport::{Channel, TlsIdentity};
use annals_wire::v1::access_change::Change;
use annals_wire::v1::activity_service_client::ActivityServiceClient;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::v1::read_chunk_request::Request as Read;
use annals_wire::{from_status, v1};
use tonic::Request;

use crate::messages::{as_of, exactly, history, latest, query};
use crate::wire;

pub(crate) const LISTS: &str = "lists";
/// The members of a list can read and write it and its items.
pub(crate) const MEMBER: &str = "(list/member? ?e ?principal)";
pub(crate) const TEXTS: &str = "[:find ?text :where [_ :item/text ?text]]";
pub(crate) const REMOVE_ANN: &str = r#"[[:db/retract [:list/name "ours"] :list/member "key:ann"]]"#;

const SCHEMA: &str = "[
 {:db/ident :list/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :list/member :db/valueType :db.type/string :db/cardinality :db.cardinality/many}
 {:db/ident :item/list :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :item/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :list/member?
  :db/fn {:params [?e ?who]
          :where [(or-join [?e ?who] [?e :list/member ?who] (and [?e :item/list ?l] [?l :list/member ?who]))]}}]";
const DATA: &str = r#"[
 {:db/id "a" :list/name "ours" :list/member "key:ann"} {:item/list "a" :item/text "milk"}
 {:db/id "b" :list/name "theirs" :list/member "key:bob"} {:item/list "b" :item/text "secret"}]"#;

/// A caller with a bearer credential, and its connection to each peer server.
pub(crate) struct User {
    bearer: Bearer,
    pub(crate) peers: Vec<Channel>,
}

impl User {
    pub(crate) fn new(folder: &Folder, endpoints: &[String], credential: &str) -> User {
        let identity = TlsIdentity::anonymous(&folder.profile().ca).expect("the CA is there");
        let peers = endpoints.iter().map(|endpoint| wire::open(endpoint, &identity)).collect();
        User { bearer: Bearer::new(credential).expect("a credential"), peers }
    }

    /// A new access key of a writer with a policy.
    pub(crate) async fn with_policy(folder: &Folder, name: &str, databases: &[&str], read: &str) -> User {
        let key = folder.client().create_access_key(name, grant(name, databases, read)).await.expect("a key");
        User::new(folder, &folder.profile().endpoints, &key)
    }

    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        self.bearer.request(message).expect("a header value")
    }

    pub(crate) fn reads(&self, peer: usize) -> QueryServiceClient<Channel> {
        QueryServiceClient::new(self.peers[peer].clone())
    }

    pub(crate) async fn chunk(&self, peer: usize, read: Read) -> Result<v1::ReadChunkResponse, Error> {
        let request = self.request(v1::ReadChunkRequest { request: Some(read) });
        Ok(self.reads(peer).read_chunk(request).await.map_err(|status| from_status(&status))?.into_inner())
    }

    /// The rows of a small result.
    async fn rows(&self, peer: usize, read: Read) -> Result<Vec<String>, Error> {
        let response = self.chunk(peer, read).await?;
        assert!(response.trailer.is_some(), "the result has one chunk");
        Ok(response.chunk.iter().flat_map(rows_of).collect())
    }

    pub(crate) async fn texts(&self, peer: usize, database: v1::DatabaseValue) -> Result<Vec<String>, Error> {
        self.rows(peer, Read::Query(query(database, TEXTS))).await
    }
}

/// The grant that is created with the key `name`. Without `databases`, it covers all.
pub(crate) fn grant(name: &str, databases: &[&str], read: &str) -> v1::Grant {
    let databases = if databases.is_empty() { &["*"] } else { databases };
    v1::Grant {
        name: format!("key:{name}"),
        principal: format!("key:{name}"),
        role: v1::AccessRole::Writer.into(),
        databases: databases.iter().map(|name| (*name).to_owned()).collect(),
        policy: Some(v1::Policy { read: read.to_owned(), ..Default::default() }),
        ..Default::default()
    }
}

/// Creates a database with two lists, and returns its t.
pub(crate) async fn create_lists(admin: &Client, name: &str) -> u64 {
    admin.create_database(name, v1::DatabaseOptions::default(), false).await.expect("a new database");
    admin.transact(name, SCHEMA).await.expect("the schema");
    admin.transact(name, DATA).await.expect("the lists").t
}

/// Each row as its values, separated by spaces.
pub(crate) fn rows_of(chunk: &v1::Chunk) -> Vec<String> {
    let line = |row: &annals_client::Row| row.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    wire::rows_of(chunk).iter().map(line).collect()
}

/// Repeats `attempt` until it fails with `code`, or succeeds if that is `None`.
pub(crate) async fn until<T>(code: Option<Code>, attempt: impl AsyncFn() -> Result<T, Error>) {
    let check = async || accept(attempt().await.err(), |error| error.as_ref().map(Error::code) == code);
    eventually(&format!("the error is {code:?}"), check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_reads_one_tenant_of_one_database_until_it_is_revoked() {
    let folder = Folder::serving(&["--peers", "2"]);
    let admin = folder.client();
    create_lists(&admin, LISTS).await;
    create_lists(&admin, "other").await;
    let ann = User::with_policy(&folder, "ann", &[LISTS], MEMBER).await;
    for peer in [1, 0] {
        assert_eq!(ann.texts(peer, latest(LISTS)).await.expect("her rows"), [r#""milk""#]);
        assert_eq!(ann.texts(peer, latest("other")).await.expect_err("no grant").code(), Code::RoleMissing);
    }
    let explain = v1::ExplainRequest { query: Some(query(latest(LISTS), TEXTS)), analyze: false };
    let denied = ann.reads(0).explain(ann.request(explain)).await.expect_err("no plans");
    assert_eq!(from_status(&denied).code(), Code::PolicyDenied);

    // Her statistics come from both servers, without other principals and without the rows scanned.
    admin.query(LISTS, TEXTS, &[], &annals_client::Read::default()).await.expect("another principal's query");
    let request = ann.request(v1::QueryStatsRequest { whole_cluster: true });
    let stats =
        ActivityServiceClient::new(ann.peers[0].clone()).query_stats(request).await.expect("statistics");
    let shapes = stats.get_ref().servers.iter().flat_map(|server| &server.stats);
    let shapes: Vec<_> =
        shapes.map(|shape| (shape.principal.as_str(), shape.rows_sent, shape.rows_scanned)).collect();
    assert_eq!(shapes, [("key:ann", 1, 0); 2], "{stats:?}");

    admin.update_access(vec![Change::RevokeKey("ann".to_owned())]).await.expect("revoked");
    for peer in [0, 1] {
        until(Some(Code::Unauthenticated), async || ann.texts(peer, latest(LISTS)).await).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_reads_nothing_through_any_view() {
    let folder = Folder::serving(&[]);
    let admin = folder.client();
    let t = create_lists(&admin, LISTS).await;
    let ann = User::with_policy(&folder, "ann", &[LISTS], MEMBER).await;
    let with = |base, tx: &str| v1::DatabaseValue { with: vec![tx.to_owned()], ..base };
    let values = [
        latest(LISTS),
        as_of(latest(LISTS), t),
        history(latest(LISTS)),
        exactly(LISTS, t),
        with(exactly(LISTS, t), "[]"),
    ];
    let list = ann.rows(0, Read::Query(query(latest(LISTS), "[:find ?l :where [?l :list/name]]"))).await;
    // Without `:db/revive`, a write to an entity that she cannot read is rejected.
    let rejoin =
        format!(r#"[[:db/revive {0}] [:db/add {0} :list/member "key:ann"]]"#, list.expect("her list")[0]);
    let item = ann.rows(0, Read::Query(query(latest(LISTS), "[:find ?i :where [?i :item/text]]"))).await;
    let replace = format!(r#"[[:db/revive {0}] [:db/add {0} :item/text "tea"]]"#, item.expect("her item")[0]);
    let reported = async || {
        let database = Some(with(exactly(LISTS, t), &replace));
        let request = ann.request(v1::SpeculateRequest { database, ..Default::default() });
        let report = ann.reads(0).speculate(request).await.expect("a report").into_inner().reports.remove(0);
        (report.datom_count, rows_of(&report.datoms.expect("datoms")).concat().contains("milk"))
    };
    assert_eq!(reported().await, (3, true));
    for value in &values {
        assert_eq!(ann.texts(0, value.clone()).await.expect("rows"), [r#""milk""#], "{value:?}");
    }

    admin.transact(LISTS, REMOVE_ANN).await.expect("she is removed");
    admin.transact(LISTS, r#"[{:item/list [:list/name "ours"] :item/text "later"}]"#).await.expect("an item");
    for value in values {
        assert!(ann.texts(0, value.clone()).await.expect("rows").is_empty(), "{value:?}");
        let log = Read::Log(v1::LogRequest { database: Some(value.clone()), ..Default::default() });
        let log = ann.rows(0, log).await.expect("the log").join("\n");
        assert!(["milk", "later", "ours", "secret"].iter().all(|text| !log.contains(text)), "{log}");
        // She may write to a past state in which she was a member, but it shows her nothing.
        match ann.texts(0, with(value, &rejoin)).await {
            Ok(rows) => assert!(rows.is_empty(), "{rows:?}"),
            Err(error) => assert_eq!(error.code(), Code::PolicyDenied),
        }
    }
    assert_eq!(reported().await, (1, false), "the replaced value is hidden");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_access_gives_the_cause_of_each_verdict() {
    let folder = Folder::serving(&[]);
    let admin = folder.client();
    create_lists(&admin, LISTS).await;
    User::with_policy(&folder, "ann", &[LISTS], MEMBER).await;
    User::with_policy(&folder, "typo", &[LISTS], "(list/membr? ?e ?claim/team)").await;
    let check = async |name: &str, list: &str| {
        let request = v1::CheckAccessRequest {
            principal: format!("key:{name}"),
            database: LISTS.to_owned(),
            entities: vec![format!("[:list/name {list:?}]")],
            tx_data: format!(r#"[{{:list/name "new" :list/member "key:{list}"}}]"#),
            ..Default::default()
        };
        admin.check_access(&request).await.expect("a report")
    };
    for (list, visible) in [("ours", true), ("theirs", false)] {
        let report = check("ann", list).await;
        assert_eq!((report.role(), report.grants.len()), (v1::AccessRole::Writer, 1));
        let verdicts: Vec<_> = report.facts.iter().map(|fact| (fact.visible, fact.reason.clone())).collect();
        assert_eq!(verdicts, vec![(visible, format!("{MEMBER} is {visible}")); 2]);
        let transaction = report.transaction.expect("a dry run");
        assert!(!transaction.allowed && transaction.reason.starts_with("POLICY_DENIED"), "{transaction:?}");
    }
    let report = check("ann", "ann").await;
    assert!(report.transaction.expect("a dry run").allowed);
    assert_eq!(report.notes, [r#"entity [:list/name "ann"] has no facts"#]);
    let report = check("typo", "ours").await;
    let notes = report.notes.join("\n");
    assert!(notes.contains("claim team") && notes.contains("cannot be evaluated"), "{notes}");
    assert!(report.facts.iter().all(|fact| !fact.visible));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_imports_and_exports_its_own_rows() {
    let folder = Folder::serving(&[]);
    let admin = folder.client();
    create_lists(&admin, LISTS).await;
    let key = admin.create_access_key("ann", grant("ann", &[LISTS], MEMBER)).await.expect("a key");
    let ann = folder.with_key(&key);
    folder.write("list.csv", "name,member\nimported,key:ann\n");
    ann.ok(&["import", LISTS, "list.csv", "--namespace", "list", "--yes"]);
    ann.ok(&["export", LISTS, "out.edn"]);
    let exported = folder.read("out.edn");
    assert_eq!(["imported", "milk", "secret"].map(|text| exported.contains(text)), [true, true, false]);
}
