//! Resume tokens: a valid one yields the difference on any peer server, and any other yields the whole result.

use annals_client::Subject;
use annals_suite::harness::PATIENCE;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use bytes::Bytes;

use super::stream::{Caller, Subscription};
use super::{Cluster, NUMBERS, SHOP, create_shop, query};
use crate::messages::latest;
use crate::policies::{LISTS, MEMBER, REMOVE_ANN, TEXTS, create_lists, grant};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_peer_server_sends_only_the_difference() {
    let cluster = Cluster::start(2, &[]);
    create_shop(&cluster.admin, 1_000).await;
    let [first, second] = [0, 1].map(|peer| Caller::admin(&cluster.folder, peer));
    let subjects = [
        query(NUMBERS),
        Subject::scope("[:find ?e :where [?e :item/n]]", &[], None),
        query("[:find ?n :where [_ :item/n ?n] :order-by [[?n :desc]] :limit 50]"),
        Subject::pull("[*]", &["[:item/id 1]".to_owned(), "[:item/id 7]".to_owned()]),
        query("[:find ?id :where [_ :item/id ?id] [(< ?id 5)]]"),
    ];
    // The token of a later change must work like that of the first one.
    let mut stream = first.open(latest(SHOP), &subjects).await;
    stream.reach(cluster.commit("[{:item/id 7 :item/n 6000}]").await).await;
    let mut subscriptions = stream.subscriptions.clone();
    drop(stream);
    cluster.commit("[{:item/id 7 :item/n 7000} [:db/retractEntity [:item/id 500]]]").await;
    cluster.admin.checkpoint(SHOP, PATIENCE).await.expect("an index");
    for (caller, expected) in [(&second, [1, 2, 1, 1, 0]), (&first, [0; 5])] {
        let (stream, update) = caller.resume(latest(SHOP), &subscriptions).await;
        stream.assert_fresh().await;
        assert!(
            update.changes.iter().all(|change| !change.reset),
            "{:?}",
            update.changes.iter().map(|change| change.reset)
        );
        assert_eq!([0, 1, 2, 3, 4].map(|id| update.rows_sent(id)), expected);
        subscriptions = stream.subscriptions;
    }

    // An excision changes the past, so the result at the token's basis is no longer what the client has.
    let e = subscriptions[&0].rows[0].split(' ').next().expect("an entity").to_owned();
    cluster.commit(&format!("[{{:db/excise {e}}}]")).await;
    second.resume(latest(SHOP), &subscriptions).await.0.assert_fresh().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resumption_notices_a_new_order_and_survives_discarded_history() {
    let cluster = Cluster::with_shop(2).await;
    cluster.commit("[{:db/id :item/text :db/noHistory true}]").await;
    cluster.commit(r#"[{:item/id 1 :item/text "first"}]"#).await;
    let caller = Caller::admin(&cluster.folder, 0);
    let subjects = [
        Subject::pull("[:item/n]", &["[:item/id 1]".to_owned(), "[:item/id 2]".to_owned()]),
        query("[:find (pull ?e [:item/n]) :where [?e :item/id]]"),
        query("[:find (pull ?e [:item/n]) ?k :where [?e :item/id] [(ground 0) ?k] :order-by [?k]]"),
        query("[:find ?n :with ?e :where [?e :item/n ?n]]"),
        query("[:find ?text :where [_ :item/text ?text]]"),
    ];
    let mut stream = caller.open(latest(SHOP), &subjects).await;
    let before = stream.subscriptions.clone();
    // The first four results keep their rows.
    let t = cluster.commit(r#"[{:item/id 1 :item/n 2 :item/text "second"} {:item/id 2 :item/n 1}]"#).await;
    stream.reach(t).await;
    stream.assert_fresh().await;
    cluster.admin.checkpoint(SHOP, PATIENCE).await.expect("an index");
    let (stream, update) = caller.resume(latest(SHOP), &before).await;
    stream.assert_fresh().await;
    assert_eq!([0, 1, 2, 3].map(|id| update.has_reset(id)), [false; 4]);
}

/// Whether resuming `subscription` with `token` resets it. In either case, the result must be right.
async fn resets(
    caller: &Caller,
    database: v1::DatabaseValue,
    subscription: &Subscription,
    token: &[u8],
) -> bool {
    let mut subscription = subscription.clone();
    subscription.message.resume_token = Bytes::copy_from_slice(token);
    let id = subscription.message.id;
    let (stream, update) = caller.resume(database, &[(id, subscription)].into()).await;
    stream.assert_fresh().await;
    update.has_reset(id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_that_cannot_be_used_gives_a_reset() {
    let cluster = Cluster::start(1, &[]);
    let admin = &cluster.admin;
    let mut callers = Vec::new();
    for name in ["ann", "bob"] {
        let key = admin.create_access_key(name, v1::Grant { policy: None, ..grant(name, &[], "") }).await;
        callers.push(Caller::with_bearer(&cluster.folder, 0, &key.expect("a key")));
    }
    create_lists(admin, LISTS).await;
    create_lists(admin, "other").await;
    let (ann, bob) = (&callers[0], &callers[1]);
    // Both have the same rows.
    let subjects = [query(TEXTS), query("[:find ?text :where [?e :item/text ?text] [?e :item/list]]")];
    let subscriptions = ann.open(latest(LISTS), &subjects).await.subscriptions;
    let (texts, token) = (&subscriptions[&0], &subscriptions[&0].message.resume_token[..]);
    assert!(!resets(ann, latest(LISTS), texts, token).await);

    let mut changed = token.to_vec();
    changed[token.len() / 2] ^= 1;
    for invalid in
        [&b"garbage"[..], &changed, &token[..token.len() - 1], &subscriptions[&1].message.resume_token]
    {
        assert!(resets(ann, latest(LISTS), texts, invalid).await, "{invalid:?}");
    }
    assert!(resets(bob, latest(LISTS), texts, token).await, "another principal");
    assert!(resets(ann, latest("other"), texts, token).await, "another database");
    let filtered = v1::DatabaseValue { filters: vec![r#"(not= ?v "milk")"#.to_owned()], ..latest(LISTS) };
    assert!(resets(ann, filtered, texts, token).await, "another filter");

    admin.update_access(vec![Change::TokenSecret(vec![7; 32].into())]).await.expect("another secret");
    let rotated = async { while !resets(ann, latest(LISTS), texts, token).await {} };
    tokio::time::timeout(PATIENCE, rotated).await.expect("the old secret is no longer accepted");

    let subscriptions = ann.open(latest(LISTS), &subjects).await.subscriptions;
    admin.delete_database(LISTS).await.expect("deleted");
    create_lists(admin, LISTS).await;
    assert!(ann.resume(latest(LISTS), &subscriptions).await.1.has_reset(0), "another incarnation");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_right_that_changed_while_offline_arrives_as_a_difference() {
    let cluster = Cluster::start(2, &[]);
    let admin = &cluster.admin;
    let key = admin.create_access_key("ann", grant("ann", &[LISTS], MEMBER)).await.expect("a key");
    create_lists(admin, LISTS).await;
    let [first, second] = [0, 1].map(|peer| Caller::with_bearer(&cluster.folder, peer, &key));
    let subjects = [query(TEXTS), Subject::scope("[:find ?e :where [?e :item/text]]", &[], None)];
    let before = first.open(latest(LISTS), &subjects).await.subscriptions;
    assert_eq!(before[&0].rows, [r#""milk""#]);

    // What is written after her removal must not appear, although the token's basis is one at which she was a member.
    let moved = REMOVE_ANN.replace("]]", r#"] [:db/add [:list/name "theirs"] :list/member "key:ann"]]"#);
    admin.transact(LISTS, &moved).await.expect("she moves to the other list");
    admin.transact(LISTS, r#"[{:item/list [:list/name "ours"] :item/text "later"}]"#).await.expect("an item");
    let (mut stream, update) = second.resume(latest(LISTS), &before).await;
    assert!(!update.has_reset(0) && !update.has_reset(1), "{update:?}");
    assert_eq!(stream.subscriptions[&0].rows, [r#""secret""#]);
    assert!(!format!("{:?}", stream.frames).contains("later"));
    stream.assert_fresh().await;

    // A new policy ends the stream, and the old result is not what that policy shows at the token's basis.
    let narrowed = grant("ann", &[LISTS], r#"(list/member? ?e "nobody")"#);
    admin.update_access(vec![Change::ReplaceGrant(narrowed)]).await.expect("another policy");
    assert_eq!(stream.end().await.code(), annals_client::Code::AccessStale);
    let (stream, _) = second.resume(latest(LISTS), &stream.subscriptions).await;
    assert!(stream.subscriptions.values().all(|one| one.outcome().is_empty()), "{:?}", stream.subscriptions);
}
