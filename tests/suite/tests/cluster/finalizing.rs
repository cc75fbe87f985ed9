//! The cluster version, and the durability of access rules. `upgrade.rs` has the tests with the previous release.

use std::path::PathBuf;

use annals_client::{Bearer, Client, Code, Profile};
use annals_edn::Error;
use annals_peer::{Peer, Selection};
use annals_store::Store;
use annals_suite::harness::{Folder, Signal, accept, eventually, files, signal, wait_until};
use annals_wire::v1::access_change::Change;
use annals_wire::v1::access_service_client::AccessServiceClient;
use annals_wire::{from_status, v1};

use crate::compatibility::{copy, home};
use crate::load::{self, DATABASE};
use crate::wire::channel;

pub async fn create_key(client: &Client, name: &str) -> Result<String, Error> {
    let grant =
        v1::Grant { role: v1::AccessRole::Reader.into(), databases: vec!["*".into()], ..Default::default() };
    client.create_access_key(name, grant).await
}

/// The principal and the number of grants that the server at `endpoint` finds for a key.
pub async fn who(folder: &Folder, endpoint: &str, key: &str) -> Result<(String, usize), Code> {
    let profile =
        Profile { endpoints: vec![endpoint.to_owned()], transactors: Vec::new(), ..folder.profile() };
    let client = Client::with_bearer(&profile, Bearer::new(key).expect("a key")).expect("the CA is there");
    let caller = client.who_am_i().await.map_err(|error| error.code())?;
    Ok((caller.principal, caller.grants.len()))
}

/// Waits until every one of `endpoints` accepts the key `name`, or rejects `key` if there is no name.
pub async fn everywhere(folder: &Folder, endpoints: &[String], key: &str, name: Option<&str>) {
    let expected = name.map(|name| (format!("key:{name}"), 1)).ok_or(Code::Unauthenticated);
    for endpoint in endpoints {
        let check = async || accept(who(folder, endpoint, key).await, |found| *found == expected);
        let _ = eventually(&format!("{endpoint} returns {expected:?}"), check).await;
    }
}

pub fn servers(folder: &Folder) -> Vec<String> {
    let profile = folder.profile();
    [profile.transactors, profile.endpoints].concat()
}

fn data_format(folder: &Folder) -> Option<u64> {
    serde_json::from_str::<serde_json::Value>(&folder.read("node-1/node.json")).expect("JSON")["format"]
        .as_u64()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_cluster_gets_version_5_automatically_and_the_latest_on_request() {
    let folder = Folder::empty();
    copy(&home().join("format-4/killed"), folder.path()).expect("the frozen data is there");
    let dev = folder.dev(&[]);
    let client = folder.client();
    client.transact("young", crate::references::NOTES).await.expect("checked references");
    let kept = create_key(&client, "kept").await.expect("a key");
    let status = client.status().await.expect("the status");
    let supported = status.members.iter().chain(&status.peers).map(|process| process.supported_version);
    assert_eq!((status.cluster_version, supported.collect()), (5, vec![6, 6]));
    wait_until("0.3.0 can still open the directory", || data_format(&folder) == Some(6));

    for changed in [true, false] {
        let finalized = client.finalize_upgrade().await.expect("every process supports it");
        assert_eq!(finalized, v1::FinalizeUpgradeResponse { cluster_version: 6, changed });
    }
    wait_until("the directory is marked", || data_format(&folder) == Some(7));
    let revoked = create_key(&client, "revoked").await.expect("a key");
    assert_eq!(create_key(&client, "kept").await.expect_err("taken").code(), Code::AccessExists);
    client.update_access(vec![Change::RevokeKey("revoked".into())]).await.expect("a revocation");

    dev.kill();
    let _dev = folder.dev(&[]);
    for endpoint in servers(&folder) {
        assert_eq!(who(&folder, &endpoint, &revoked).await, Err(Code::Unauthenticated));
        assert_eq!(who(&folder, &endpoint, &kept).await, Ok(("key:kept".into(), 1)));
    }
    let profile = folder.profile();
    let mut stub = AccessServiceClient::new(channel(&profile, &profile.transactors[0]));
    let rules = stub.list_access(v1::ListAccessRequest {}).await.expect("the rules").into_inner().rules;
    let rules = rules.expect("they are set");
    assert_eq!((rules.keys.len(), rules.grants.len(), rules.token_secret.len()), (1, 1, 0));
    let status = stub.check_access(v1::CheckAccessRequest::default()).await.expect_err("not here");
    assert_eq!(from_status(&status).code(), Code::Unsupported);
}

/// A database whose function `:order/revenue` gives 14 under the rules of 0.3.0, and 24 under the current ones.
pub const ORDERS: &str =
    "[{:db/ident :order/total :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
     {:db/ident :order/revenue :db/fn {:find [(sum ?total) .] :where [[?o :order/total ?total]]}}]";
pub const TOTALS: &str = "[{:order/total 10} {:order/total 10} {:order/total 4}]";
pub const REVENUE: &str = "[:find ?sum . :where [(order/revenue) ?sum]]";

/// Finalization is rejected until the function of [`ORDERS`] in `orders` is installed again, which this does.
pub async fn install_outdated_function(folder: &Folder) {
    assert_eq!(folder.ok(&["query", "orders", REVENUE]).trim(), "14");
    let error = folder.client().finalize_upgrade().await.expect_err("a function is outdated");
    assert_eq!(error.code(), Code::OutdatedFunction, "{error}");
    assert!(error.message().ends_with(":order/revenue in orders"), "{error}");
    assert!(folder.ok(&["doctor"]).contains("warn  functions: :order/revenue in orders"));

    folder.write("orders.edn", ORDERS);
    let applied = folder.ok(&["schema", "apply", "orders", "orders.edn", "--yes"]);
    assert!(applied.contains("install :order/revenue again"), "{applied}");
    assert_eq!(folder.ok(&["query", "orders", REVENUE]).trim(), "24");
    assert!(folder.ok(&["doctor"]).contains("ok    functions"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_function_of_the_previous_release_keeps_its_result_until_it_is_installed_again() {
    let folder = Folder::empty();
    copy(&home().join("format-4/killed"), folder.path()).expect("the frozen data is there");
    let (_dev, client) = (folder.dev(&[]), folder.client());
    folder.ok(&["db", "create", "orders"]);
    // This is how an export writes a function of 0.3.0.
    let exported = ORDERS.replace(":db/fn {", ":db/fn \"{").replace("]]}}", "]]} ; rules of Annals 0.3\"}");
    client.transact("orders", &exported).await.expect("the schema");
    let before = client.transact("orders", TOTALS).await.expect("the data").t.to_string();

    install_outdated_function(&folder).await;
    assert!(client.finalize_upgrade().await.expect("no function is outdated").changed);
    assert_eq!(folder.ok(&["query", "orders", REVENUE]).trim(), "24");
    folder.fails(&["query", "orders", REVENUE, "--as-of", &before], "OUTDATED_FUNCTION");
}

fn first_log_file(folder: &Folder, member: &str) -> PathBuf {
    let mut log = files(folder.file(&format!("node-{member}/raft"))).into_iter();
    log.find(|file| file.extension().is_some_and(|extension| extension == "wal")).expect("a log file")
}

/// Writes and indexes until the log files are deleted.
async fn truncate_logs(folder: &Folder, files: &[PathBuf]) {
    let client = folder.client();
    let data = format!("[{{:db/doc \"{}\"}}]", "x".repeat(900_000));
    let truncated = async || {
        client.transact(DATABASE, &data).await.expect("a large transaction");
        let profile = folder.profile();
        for endpoint in &profile.transactors {
            let mut stub = v1::admin_service_client::AdminServiceClient::new(channel(&profile, endpoint));
            let request = v1::CheckpointRequest { database: DATABASE.into(), ..Default::default() };
            if stub.checkpoint(request).await.is_ok() {
                break;
            }
        }
        files.iter().find(|file| file.exists()).map_or(Ok(()), |file| Err(file.clone()))
    };
    eventually("the logs are truncated", truncated).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_survive_a_failover_and_reach_a_member_in_a_snapshot() {
    let folder =
        Folder::serving(&["--nodes", "3", "--peers", "1", "--set", "transactor.memory.limit=128MiB"]);
    let client = folder.client();
    let revoked = create_key(&client, "revoked").await.expect("a new cluster is finalized");
    everywhere(&folder, &servers(&folder), &revoked, Some("revoked")).await;
    load::create(&client).await;

    let status = client.status().await.expect("the status");
    let (leader, others): (Vec<_>, Vec<_>) =
        status.members.iter().partition(|member| member.id == status.leader_id.to_string());
    signal(Signal::KILL, leader[0].pid);
    let kept = create_key(&client, "kept").await.expect("a key under the next leader");
    client.update_access(vec![Change::RevokeKey("revoked".into())]).await.expect("a revocation");
    let files: Vec<_> = others.iter().map(|member| first_log_file(&folder, &member.id)).collect();
    truncate_logs(&folder, &files).await;

    let _again = folder.start_server(&format!("node-{}", leader[0].id), &[]);
    assert!(who(&folder, &leader[0].endpoint, &revoked).await.is_err(), "its log ends before the revocation");
    everywhere(&folder, &servers(&folder), &kept, Some("kept")).await;
    everywhere(&folder, &servers(&folder), &revoked, None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_embedded_peer_of_some_databases_follows_the_rules() {
    let folder = Folder::serving(&[]);
    let (mut config, identity) = folder.embedded();
    config.selection = Selection::Names(vec!["other".into()]);
    let store = Store::open(&format!("file://{}/store", folder.path().display())).expect("the store");
    let peer = Peer::start(config, identity, annals_peer::roots::of(store)).expect("a peer");
    peer.ready().await.expect("it follows");
    assert_eq!(peer.access().cluster_version(), 6);
    assert!(peer.access().token_secret().is_some());

    folder.client().update_access(vec![Change::TokenSecret(vec![7; 32].into())]).await.expect("a rotation");
    wait_until("the peer has the new secret", || peer.access().token_secret() == Some([7; 32]));
    peer.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn levels_of_transaction_ids_are_restored_into_an_upgraded_cluster() {
    let folder = Folder::empty();
    copy(&home().join("format-10/stopped"), folder.path()).expect("the frozen data is there");
    let (_dev, backup) = (folder.dev(&[]), folder.file("backup"));
    copy(&home().join("id-levels"), &PathBuf::from(&backup)).expect("the frozen backup is there");
    folder.ok(&["restore", &backup, "orders"]);
    let count = "[:find (count ?id) . :where [_ :annals.tx/id ?id]]";
    assert_eq!(folder.ok(&["query", "orders", count]).trim(), "172");
}
