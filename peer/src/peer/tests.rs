//! Tests of which database a peer returns, and how stale it may be.

use std::net::TcpListener;

use annals_db::segment::Base;
use annals_db::{Incarnation, Lineage, Options};
use annals_transport::Authority;
use annals_wire::db::incarnation_to_wire;

use super::*;

struct NoRoots;

impl Roots for NoRoots {
    fn open(&self, _: Incarnation, _: &[u8]) -> Result<(Base, Lineage)> {
        Err(Error::new(Code::SegmentUnavailable, "there is no store"))
    }
}

fn shop(incarnation: u128) -> Database {
    Database::new(
        "shop".to_owned(),
        Db::empty(Incarnation(incarnation), Options::default()),
        Lineage::default(),
    )
}

/// They have the database `shop`.
fn databases() -> Databases {
    let databases = Databases::new(Arc::new(NoRoots));
    databases.add(shop(1));
    databases
}

fn identity() -> TlsIdentity {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::create(folder.path(), "test").unwrap();
    TlsIdentity::anonymous(authority.certificate()).unwrap()
}

/// A peer without a feed, whose view of the cluster is `group`.
fn peer(group: Group, transactors: Vec<String>) -> Peer {
    Peer {
        shared_basis: Arc::default(),
        observations: Arc::default(),
        selection: Arc::new(crate::Selection::All),
        databases: Arc::new(databases()),
        group: watch::channel(group).1,
        access: AccessControl::default(),
        paths: Arc::new(Paths::new(transactors)),
        connections: Arc::new(Connections::new(identity(), ConnectOptions::node())),
        stop: CancellationToken::new(),
        tasks: Tasks::default(),
        task: Arc::default(),
        stores: None,
        confirmations: Arc::default(),
    }
}

#[tokio::test]
async fn requests_go_to_the_leader_and_then_to_the_source_of_the_feed() {
    for (leader, source, expected) in [
        ("b", "c", "b c a"),
        ("c", "c", "c a b"),
        ("c", "", "c a b"),
        ("", "b", "b a c"),
        ("joined", "c", "c a b joined"),
        ("", "", "a b c"),
    ] {
        let group = Group { leader_endpoint: leader.into(), source: source.into(), ..Group::default() };
        let peer = peer(group, ["a", "b", "c"].map(String::from).into());
        assert_eq!(peer.with_leader().join(" "), expected, "leader {leader:?}, source {source:?}");
    }
}

#[tokio::test]
async fn a_leader_that_is_not_configured_is_first_while_it_responds() {
    let group = Group { leader_endpoint: "joined".into(), source: "b".into(), ..Group::default() };
    let peer = peer(group, ["a", "b"].map(String::from).into());
    for (endpoint, succeeded, expected) in [
        ("a", true, "b a joined"),
        ("former", true, "b a joined"),
        ("joined", true, "joined b a"),
        ("b", true, "joined b a"),
        ("b", false, "joined a b"),
        ("joined", false, "a joined b"),
    ] {
        peer.record_attempt(endpoint.into(), succeeded);
        assert_eq!(peer.with_leader().join(" "), expected, "after {endpoint}, succeeded: {succeeded}");
    }
}

#[test]
fn peer_servers_with_the_same_process_id_follow_different_transactors() {
    let first = |id: String| {
        let subscriber =
            v1::SubscriberInfo { id, endpoint: "0.0.0.0:7071".into(), pid: 1, ..Default::default() };
        let transactors = ["a", "b", "c"].map(String::from).into();
        Config { transactors, selection: Selection::All, subscriber }.first_transactor()
    };
    let chosen = std::collections::BTreeSet::from_iter((1..=3).map(|number| first(format!("peer-{number}"))));
    assert_eq!(Vec::from_iter(chosen), [0, 1, 2]);
}

#[tokio::test]
async fn a_name_that_was_given_anew_means_the_new_database() {
    let (databases, new) = (databases(), incarnation_to_wire(Incarnation(2)));
    databases.told();
    let unknown = databases.arrived_as("other", &new, Duration::ZERO).await;
    assert_eq!(unknown.err().map(|error| error.code()), Some(Code::BasisNotReached));
    let early = databases.arrived_as("shop", &new, Duration::ZERO).await;
    assert_eq!(early.err().unwrap().code(), Code::BasisNotReached);
    databases.add(shop(2));
    let arrived = databases.arrived_as("shop", &new, Duration::ZERO).await.unwrap();
    assert_eq!(arrived.incarnation, Incarnation(2));
}

#[tokio::test]
async fn what_may_be_older_than_a_read_allows_is_no_answer() {
    // It answers nothing.
    let transactor = TcpListener::bind("127.0.0.1:0").unwrap();
    let group = Group { heard: Some(Instant::now()), ..Group::default() };
    let peer = peer(group, vec![transactor.local_addr().unwrap().to_string()]);
    let hour = Duration::from_secs(3600);
    assert_eq!(peer.recent("shop", hour, Duration::ZERO).await.unwrap().incarnation, Incarnation(1));
    let refused = peer.recent("shop", Duration::ZERO, Duration::ZERO).await.err().unwrap();
    assert_eq!(refused.code(), Code::BasisNotReached);
    peer.database("shop").unwrap().knows_committed(1);
    let behind = peer.recent("shop", hour, Duration::ZERO).await.err().unwrap();
    assert_eq!(behind.code(), Code::BasisNotReached, "the group is known to have more");
}

#[tokio::test]
async fn a_basis_of_another_history_is_not_reached() {
    let (databases, timeout) = (databases(), Duration::from_secs(60));
    let is_reached = async |t, lineage: &[u8], earlier| {
        let (incarnation, lineage) = (incarnation_to_wire(Incarnation(1)), lineage.to_vec().into());
        let basis = v1::FeedPosition { incarnation, t, lineage };
        databases.at_basis("shop", &basis, earlier, timeout).await.unwrap().is_some()
    };
    let own = Lineage::default().0;
    assert!(is_reached(0, &own, Some((Incarnation(1), 0))).await);
    assert!(is_reached(0, &[], None).await, "an earlier release reports no lineage");
    assert!(is_reached(0, &own, Some((Incarnation(2), 5))).await, "the name belonged to another database");
    assert!(!is_reached(0, &[7; 16], None).await);
    assert!(!is_reached(0, &own, Some((Incarnation(1), 5))).await);
    let replace = async { databases.add(shop(1)) };
    assert!(!tokio::join!(biased; is_reached(3, &own, None), replace).0);
}
