//! Peer server subscriptions: many databases across restarts, and unreachable transactors.

use std::time::Duration;

use annals_client::{Client, Code, Read};
use annals_suite::harness::{Folder, accept, eventually, free_addresses};
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::{from_status, v1};

use crate::wire::channel;

/// More than any queue between peer and transactor holds.
const DATABASES: usize = 16;
/// From an acknowledgement to the peer.
const FEED_TIMEOUT: Duration = Duration::from_secs(20);

fn names() -> impl Iterator<Item = String> {
    (0..DATABASES).map(|number| format!("garden-{number}"))
}

/// Commits in every database, and waits until the peer has it.
async fn write_and_see(folder: &Folder) {
    let client = folder.client();
    for name in names() {
        let t = client.transact(&name, "[]").await.expect("a commit").t;
        let seen = client.sync(&name, Some(t), FEED_TIMEOUT).await;
        seen.unwrap_or_else(|error| panic!("{name} is not followed: {error}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_database_is_followed_after_tidy_restarts() {
    let folder = Folder::empty();
    let mut dev = folder.dev(&[]);
    let client = folder.client();
    for name in names() {
        client.create_database(&name, v1::DatabaseOptions::default(), false).await.expect("a new database");
    }
    for _ in 0..3 {
        write_and_see(&folder).await;
        // What is committed is indexed in the stop: a new root for each database.
        assert_eq!(dev.terminate(), Some(0));
        dev = folder.dev(&[]);
    }
    write_and_see(&folder).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_server_without_transactors_denies_no_database() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    let profile = folder.profile();
    assert_eq!(dev.terminate(), Some(0));
    let [endpoint] = free_addresses();
    let _peer = folder.shell().launch(&folder.server_arguments("peer-1", &[&format!("listen={endpoint}")]));
    let mut databases = DatabaseServiceClient::new(channel(&profile, &endpoint));
    let listens = async || {
        let response = databases.basis(v1::BasisRequest { database: "garden".to_owned() }).await;
        accept(from_status(&response.expect_err("it knows none")).code(), |code| *code != Code::Unreachable)
    };
    assert_eq!(eventually("it listens", listens).await, Code::AccessStale);
    // The server may close the connection after that rejection.
    let lists = async || {
        let listed = databases.list_databases(v1::ListDatabasesRequest::default()).await;
        accept(from_status(&listed.expect_err("it has no catalog")).code(), |code| *code != Code::Unreachable)
    };
    assert_eq!(eventually("it responds", lists).await, Code::NotReady);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_of_a_deleted_database_reads_the_one_that_was_recreated_under_its_name() {
    let folder = Folder::serving(&[]);
    let [old, new] = [folder.client(), folder.client()];
    let create = |client: Client| async move {
        client.create_database("shop", v1::DatabaseOptions::default(), false).await.expect("a free name")
    };
    create(old.clone()).await;
    for _ in 0..3 {
        old.transact("shop", "[]").await.expect("a commit");
    }
    new.delete_database("shop").await.expect("it is there");
    let incarnation = create(new.clone()).await.incarnation;
    for client in [new, old] {
        let read =
            client.query("shop", "[:find ?e . :where [?e :db/ident :db/doc]]", &[], &Read::default()).await;
        assert_eq!(read.expect("no t of the old one is waited for").header().incarnation, incarnation);
    }
}
