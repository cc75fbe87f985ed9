//! The Rust client's session and log, across the death of their peer server. The conformance suite has the basic cases.

use annals_client::live::MAX_IN_FLIGHT;
use annals_client::{Code, ConnectionState, Edn, LiveOptions, Read, TxId};

use super::{Cluster, NUMBERS, SHOP};
use crate::load;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_with_many_subscriptions_and_transactions_survives_its_peer_server() {
    const SUBSCRIPTIONS: usize = 500;
    let cluster = Cluster::with_shop(SUBSCRIPTIONS).await;
    let (peer, address) = cluster.extra_peer();
    let session = cluster.client_via(&address).live(SHOP, LiveOptions::default());
    let number = "[:find ?n . :in $ ?id :where [?e :item/id ?id] [?e :item/n ?n]]";
    let mut points: Vec<_> =
        (1..=SUBSCRIPTIONS).map(|id| session.subscribe(number, &[id.to_string()])).collect();
    let (mut rows, scope) = (
        session.subscribe(NUMBERS, &[]),
        session.subscribe_scope("[:find ?e :where [?e :item/n]]", &[], None),
    );
    for (point, id) in points.iter_mut().zip(1..) {
        assert_eq!(point.next().await.expect("a result").result.answer(), Edn::long(id));
    }
    rows.next().await.expect("a result");

    let (mut pending, mut peer) = (Vec::new(), Some(peer));
    for n in 0..MAX_IN_FLIGHT + 50 {
        pending
            .push(session.send(TxId::random(), format!("[{{:item/n {}}}]", 1000 + n)).await.expect("queued"));
        if n == MAX_IN_FLIGHT + 10 {
            peer.take().expect("it is alive").kill();
        }
        let (rows, scope) = session.at_one_basis(|basis| (basis.result(&rows), basis.result(&scope)));
        assert_eq!(
            rows.expect("no error").map(|rows| rows.len()),
            scope.expect("no error").map(|scope| scope.len())
        );
    }
    let mut committed = Vec::new();
    for transaction in pending {
        committed.push(transaction.outcome().await.expect("committed").t);
    }
    assert!(committed.is_sorted());
    let change = rows.try_next().expect("no error").expect("the effects are there").change;
    assert_eq!((change.removed.len(), change.added.len()), (0, committed.len()));
    session.transact("[{:item/id 7 :item/n 70}]").await.expect("committed");
    let changed = points.iter_mut().filter_map(|point| point.try_next().expect("no error"));
    assert_eq!(changed.map(|snapshot| snapshot.result.answer()).collect::<Vec<_>>(), [Edn::long(70)]);

    session.close();
    assert_eq!(rows.next().await.expect_err("it is closed").code(), Code::Cancelled);
    assert_eq!(session.transact("[]").await.expect_err("it is closed").code(), Code::Cancelled);
    assert!(matches!(*session.connection_state().borrow(), ConnectionState::Closed(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_followed_log_equals_the_log_although_its_peer_server_dies() {
    let cluster = Cluster::with_shop(10).await;
    let (peer, address) = cluster.extra_peer();
    let client = cluster.client_via(&address);
    let mut log = client.follow(SHOP, Some(0), &Read::default()).await.expect("the log");
    let mut followed = vec![log.next().await.expect("the schema"), log.next().await.expect("the items")];
    // More than a connection buffers, so the peer server dies within this transaction.
    let large: String = (0..12).map(|n| format!("{{:item/text \"{n}{}\"}}", "x".repeat(250_000))).collect();
    client.transact(SHOP, &format!("[{large}]")).await.expect("committed");
    client.query(SHOP, NUMBERS, &[], &Read::default()).await.expect("the peer server has it");
    peer.kill();
    cluster.commit("[]").await;
    let t = cluster.commit("[[:db/retractEntity [:item/id 1]]]").await;
    while followed.len() < t as usize {
        followed.push(log.next().await.expect("a transaction"));
    }
    let rows = followed.iter().flat_map(|transaction| {
        let row =
            |datom: &Edn| [&[Edn::long(transaction.t as i64)], datom.as_vector().expect("a datom")].concat();
        transaction.datoms.iter().map(row)
    });
    let expected =
        load::rows(cluster.admin.log(SHOP, None, None, &Read::default()).await.expect("the log")).await;
    assert!(rows.eq(expected));
}
