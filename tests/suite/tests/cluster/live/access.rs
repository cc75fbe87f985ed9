//! Streams end with their credential, and the library continues with a fresh one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use annals_client::{Bearer, Client, Code, ConnectionState};
use annals_suite::harness::{Folder, PATIENCE};
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use serde_json::json;

use super::stream::{Caller, first_request};
use super::{Cluster, NUMBERS, SHOP, create_shop, query};
use crate::issuer::{Issuer, expiry};
use crate::messages::latest;
use crate::policies::grant;

const ISSUER: Issuer = Issuer("https://issuer.example");

/// A JWT that servers accept for about `seconds`.
fn jwt(seconds: u64) -> String {
    ISSUER.token(json!({"aud": "annals", "sub": "ann", "exp": expiry(seconds)}))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_ends_when_its_jwt_expires_and_a_session_continues_with_the_next_one() {
    let keys = Folder::empty();
    let file = keys.write("jwks.json", ISSUER.key_set());
    let settings =
        [&format!("jwt.issuer={}", ISSUER.0), "jwt.audience=annals", &format!("jwt.jwks_file={file}")];
    let cluster = Cluster::start(1, &settings);
    let users = v1::Grant { principal: "jwt:*".to_owned(), policy: None, ..grant("users", &[SHOP], "") };
    cluster.admin.update_access(vec![Change::CreateGrant(users)]).await.expect("a grant");
    create_shop(&cluster.admin, 1).await;

    let (tokens, calls) = ([jwt(4), jwt(3600)], Arc::new(AtomicUsize::new(0)));
    let caller = Caller::with_bearer(&cluster.folder, 0, &tokens[0]);
    let counter = calls.clone();
    let bearer =
        Bearer::refreshed_by(move || Ok(tokens[counter.fetch_add(1, Ordering::Relaxed).min(1)].clone()));
    let client = Client::with_bearer(&cluster.folder.profile(), bearer).expect("a valid profile");
    let (mut refreshed, mut fixed) =
        (client.subscribe(SHOP, NUMBERS, &[]), caller.client.subscribe(SHOP, NUMBERS, &[]));
    let mut stream = caller.open(latest(SHOP), &[query(NUMBERS)]).await;
    refreshed.next().await.and(fixed.next().await).expect("results");
    let mut states = refreshed.session().connection_state();
    states.wait_for(|state| matches!(state, ConnectionState::Connected)).await.expect("the session exists");

    assert_eq!(stream.end().await.code(), Code::Unauthenticated);
    assert_eq!(fixed.next().await.expect_err("its token has expired").code(), Code::Unauthenticated);
    let again = caller.call(first_request(latest(SHOP), &[])).await;
    assert_eq!(again.err().map(|error| error.code()), Some(Code::Unauthenticated));
    tokio::time::timeout(PATIENCE, states.changed())
        .await
        .expect("it reconnects")
        .expect("the session exists");
    cluster.commit("[{:item/n 2}]").await;
    let change = refreshed.next().await.expect("a change").change;
    assert_eq!((change.removed.len(), change.added.len(), calls.load(Ordering::Relaxed)), (0, 1, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_needs_a_grant_for_its_database_and_ends_when_its_key_is_revoked() {
    let cluster = Cluster::start(1, &[]);
    let admin = &cluster.admin;
    let key = admin.create_access_key("ann", v1::Grant { policy: None, ..grant("ann", &[SHOP], "") }).await;
    admin.create_database("other", v1::DatabaseOptions::default(), false).await.expect("a new database");
    create_shop(admin, 1).await;
    let ann = Caller::with_bearer(&cluster.folder, 0, &key.expect("a key"));
    let denied = ann.client.subscribe("other", "[:find ?e :where [?e :db/ident]]", &[]).next().await;
    assert_eq!(denied.expect_err("no grant").code(), Code::RoleMissing);
    let denied = ann.client.follow("other", Some(0), &Default::default()).await;
    assert_eq!(denied.err().map(|error| error.code()), Some(Code::RoleMissing));

    let mut stream = ann.open(latest(SHOP), &[query(NUMBERS)]).await;
    let mut log = ann.client.follow(SHOP, None, &Default::default()).await.expect("the log");
    admin.update_access(vec![Change::RevokeKey("ann".to_owned())]).await.expect("revoked");
    assert_eq!(stream.end().await.code(), Code::Unauthenticated);
    assert_eq!(log.next().await.expect_err("the log has ended").code(), Code::Unauthenticated);
}
