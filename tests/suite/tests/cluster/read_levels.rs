//! Read levels and read tokens in the Rust client, and calls next to many open streams.

use std::time::Duration;

use annals_client::{Client, Code, Read, ReadLevel};
use annals_suite::harness::{PATIENCE, Signal, signal};
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::{from_status, v1};

use crate::load::{self, DATABASE};
use crate::wire::channel;

const COUNT: &str = "[:find (count ?e) . :where [?e :item/n]]";

async fn count(client: &Client, timeout_ms: u32) -> Option<i64> {
    let mut read = Read::default();
    read.options.timeout_ms = timeout_ms;
    client.query(DATABASE, COUNT, &[], &read).await.ok()?.answer().await.ok()?.as_long()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_level_or_a_token_shows_the_writes_of_another_client() {
    let (folder, _) = load::serve(&["--peers", "2"]).await;
    let (writer, linearizable) = (folder.client_of(0), folder.client_of(1));
    let (reader, stale) = (
        linearizable.with_read_level(ReadLevel::Session),
        ReadLevel::MaxStaleness(Duration::from_secs(3600)),
    );
    for n in 1..=30 {
        writer.transact(DATABASE, "[{:item/n 1}]").await.expect("a commit");
        let with_token = reader.at_least(&writer.read_token(DATABASE)).expect("a token");
        assert_eq!(
            count([&linearizable, &with_token, &writer.with_read_level(stale)][n as usize % 3], 0).await,
            Some(n)
        );
    }
    assert_eq!(reader.at_least("x.1").err().map(|error| error.code()), Some(Code::InvalidArgument));
    // The tokens of 0.3.0 have no mark. A t that does not exist is lost, so it requires only the current state.
    let token = writer.read_token(DATABASE);
    let (unmarked, _) = token.rsplit_once('.').expect("a mark");
    let ahead = reader.at_least(&format!("{unmarked}0")).expect("a token");
    assert_eq!(
        (count(&reader.at_least(unmarked).expect("a token"), 0).await, count(&ahead, 0).await),
        (Some(30), Some(30))
    );
    signal(Signal::KILL, load::leader(&writer).await.pid);
    assert_eq!(count(&linearizable, 100).await, None);
    assert_eq!(count(&linearizable.at_least(&token).expect("a token"), 100).await, None);
    assert_eq!(count(&ahead, 100).await, None);
    assert_eq!(
        (count(&reader, 0).await, count(&reader.with_read_level(stale), 0).await),
        (Some(30), Some(30))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_server_lists_the_databases_of_a_majority_unless_asked_for_its_own() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    let profile = folder.profile();
    let mut peer = DatabaseServiceClient::new(channel(&profile, &profile.endpoints[0]));
    let mut list = async || {
        let listed = peer.list_databases(v1::ListDatabasesRequest {}).await;
        listed.map(|it| it.into_inner().databases.len()).map_err(|status| from_status(&status).code())
    };
    for n in 2..=20 {
        client.create_database(&format!("db-{n}"), Default::default(), false).await.expect("a database");
        assert_eq!(list().await, Ok(n));
    }
    signal(Signal::KILL, load::leader(&client).await.pid);
    assert_eq!(list().await, Err(Code::Unreachable));
    let known = client.with_read_level(ReadLevel::Session).databases_of_peers().await;
    assert!(known.expect("the local list").iter().any(|it| it.name == DATABASE));
    let confirmed = tokio::time::timeout(Duration::from_secs(3), client.databases_of_peers()).await;
    assert!(!matches!(confirmed, Ok(Ok(_))), "the list may be stale");
    folder.ok(&["--read-level=session", "schema", "dump", DATABASE]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_subscriptions_and_unread_results_block_no_call() {
    const LARGE: &str =
        "[:find ?x ?y :where [(range 1000000 1001000) [?x ...]] [(range 1000000 1000300) [?y ...]]]";
    let (_folder, client) = load::serve(&[]).await;
    let all = async {
        let (mut subscriptions, mut unread) = (Vec::new(), Vec::new());
        for _ in 0..6 {
            unread.push(client.query(DATABASE, LARGE, &[], &Read::default()).await.expect("a result"));
        }
        for _ in 0..1000 {
            let mut subscription = client.subscribe(DATABASE, COUNT, &[]);
            subscription.next().await.expect("a snapshot");
            subscriptions.push(subscription);
        }
        client.transact(DATABASE, "[{:item/n 1}]").await.expect("a commit");
        assert_eq!(count(&client, 0).await, Some(1));
        for subscription in &mut subscriptions {
            assert_eq!(subscription.next().await.expect("a change").result.answer().as_long(), Some(1));
        }
    };
    tokio::time::timeout(PATIENCE, all).await.expect("nothing blocks");
}
