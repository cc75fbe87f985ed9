//! Reads of a remote store take one round trip for each dependent step, and fetch each segment once.

use std::ops::Bound;

use super::*;
use crate::datoms::range::Direction;
use crate::{Code, Column};
use crate::{SimulatedRemote, overlapped, to_the_end};

const ENTITIES: u64 = 2_400;
/// Far fewer segments than a read needs.
const CACHE: usize = 4;

/// A database with a newer level, which has changed every tenth entity. Returns it warm and cold.
fn remote() -> (Db, Db, Arc<SimulatedRemote>) {
    let facts = |e| [(e, "name", text(format!("n{e:04}")), true), (e, "size", Value::Long(1), true)];
    let change = |e| [(e, "size", Value::Long(1), false), (e, "size", Value::Long(2), true)];
    let (port, limits) = (Arc::new(MemoryPort::default()), NodeLimits { children: 64, ..SMALL });
    let db = (0..ENTITIES).step_by(8).fold(start(), |db, e| with(&db, (e..e + 8).flat_map(facts).collect()));
    let db = with(&indexed(&db, limits, &port).0, (0..ENTITIES).step_by(10).flat_map(change).collect());
    let (build, never) =
        (Build { incarnation: INCARNATION, raft_index: 1 }, LevelPolicy { free: 0, amplification: 0 });
    let root =
        build_within(limits, never, &db, build, Lineage::default(), &mut PortSink::new(&port)).unwrap();
    let remote = SimulatedRemote::new(&port, CACHE);
    let cold = open(root, remote.clone()).unwrap();
    assert_eq!(cold.base().unwrap().levels.len(), 2);
    assert!(remote.take_counts().0 <= 5, "the root, two heights of nodes, and the log");
    (db, cold, remote)
}

fn attribute(db: &Db, name: &str) -> AttrId {
    db.schema().attribute_of(&Keyword::new(format!("n/{name}"))).unwrap().id
}

fn entity(number: u64) -> EntityId {
    EntityId::new(Partition::USER, 1000 + number)
}

fn count(mut scan: crate::Scan<'_>) -> usize {
    let (mut batch, mut rows) = (Batch::new(None), 0);
    while scan.next(&mut batch).unwrap() {
        rows += batch.rows;
    }
    rows
}

/// Asserts the round trips of a read with this many dependent `steps`, and that it fetched `segments`.
#[track_caller]
fn assert_overlapped(remote: &SimulatedRemote, steps: usize, segments: std::ops::Range<usize>) {
    let (trips, fetched) = remote.take_counts();
    assert!(segments.contains(&fetched), "{fetched} segments");
    assert!(trips <= steps + fetched / 32, "{trips} round trips for {fetched} segments");
}

#[test]
fn a_scan_fetches_its_leaves_together_in_all_levels() {
    let (warm, cold, remote) = remote();
    let range = Range::attr(attribute(&warm, "size"));
    assert_eq!(count(to_the_end(cold.scan(&range, Columns::V))), count(warm.scan(&range, Columns::V)));
    assert_overlapped(&remote, 1, 300..400);
    assert_eq!(count(cold.scan(&range, Columns::V)), ENTITIES as usize);
    assert_overlapped(&remote, 8, 300..400);
    assert_eq!(count(cold.scan_from(&range, Columns::V, Direction::Backward, 2)), ENTITIES as usize);
    assert_overlapped(&remote, 16, 300..450);
}

#[test]
fn leaves_that_a_scan_evicts_before_their_turn_are_fetched_together() {
    let (warm, cold, remote) = remote();
    let name = attribute(&warm, "name");
    let range = |from: u64, to: u64| {
        let key = |number: u64| Bound::Included(text(format!("n{number:04}")));
        Range::attr_values(name, key(from), key(to))
    };
    for number in [150, 200, 250] {
        assert_eq!(count(cold.scan(&range(number, number), Columns::V)), 1);
    }
    remote.take_counts();
    assert_eq!(count(to_the_end(cold.scan(&range(0, 299), Columns::V))), 300);
    assert_eq!(remote.take_counts().0, 2);
}

#[test]
fn a_first_page_fetches_nothing_ahead() {
    let (warm, cold, remote) = remote();
    let range =
        Range::attr_values(attribute(&warm, "name"), Bound::Included(text("n1001")), Bound::Unbounded);
    let mut page = cold.scan_from(&range, Columns::V, Direction::Forward, 2);
    assert!(page.next(&mut Batch::new(None)).unwrap());
    assert_overlapped(&remote, 1, 1..2);
}

#[test]
fn a_batched_lookup_fetches_its_leaves_together_in_all_levels() {
    let (warm, cold, remote) = remote();
    let (size, name) = (attribute(&warm, "size"), attribute(&warm, "name"));
    let entities: Vec<u64> = (0..ENTITIES).step_by(120).map(|number| entity(number).0).collect();
    let found = cold.probe_entities(size, &entities, false).unwrap();
    assert_eq!(
        (0..found.v.len()).map(|row| found.v.get(row).to_value()).collect::<Vec<_>>(),
        vec![Value::Long(2); 20]
    );
    assert_overlapped(&remote, 1, 50..90);
    let names = Column::Mixed((0..ENTITIES).step_by(12).map(|e| text(format!("n{e:04}"))).collect());
    assert_eq!(cold.probe_values(name, &names, false).unwrap().e.len(), 200);
    assert_overlapped(&remote, 1, 200..300);
}

#[test]
fn the_log_and_the_instants_are_fetched_together() {
    let port = Arc::new(MemoryPort::default());
    let long_name = |e: u64| vec![(e, "name", text(format!("{e:04}").repeat(1_000)), true)];
    let warm = (0..1_000).fold(start(), |db, e| with(&db, long_name(e)));
    let root = indexed(&warm, NodeLimits::FORMAT, &port).0.base().unwrap().hash;
    let reopen = || {
        let remote = SimulatedRemote::new(&port, CACHE);
        let cold = open(root, remote.clone()).unwrap();
        remote.take_counts();
        (cold, remote)
    };
    let (cold, remote) = reopen();
    assert_eq!(cold.log(T(1), T(u64::MAX), usize::MAX).unwrap().len() as u64, warm.basis().0);
    assert_overlapped(&remote, 1, 10..100);
    let (cold, remote) = reopen();
    let all: Vec<u64> = (1..=warm.basis().0).map(|t| EntityId::of_tx(T(t)).0).collect();
    assert_eq!(cold.probe_entities(bootstrap::attr::TX_INSTANT, &all, false).unwrap().v.len(), all.len());
    assert_overlapped(&remote, 1, 10..100);
}

#[test]
fn independent_reads_share_the_round_trips_of_their_dependent_steps() {
    let (warm, cold, remote) = remote();
    let (size, name) = (attribute(&warm, "size"), attribute(&warm, "name"));
    let size_of = |db: &Db, number: u64| {
        let e = db.lookup(name, &text(format!("n{number:04}")).as_ref())?.unwrap();
        Ok((e, db.values(e, size)?))
    };
    let numbers = || (0..ENTITIES).step_by(23);
    let expected: Vec<_> = numbers().map(|number| size_of(&warm, number).unwrap()).collect();
    let found: Result<Vec<_>> = overlapped(numbers(), |number| size_of(&cold, *number)).collect();
    assert_eq!(found.unwrap(), expected);
    assert_overlapped(&remote, 2, 200..400);

    let (_, cold, remote) = self::remote();
    let groups: Vec<u64> = numbers().collect();
    let group =
        |group: &&[u64]| overlapped(*group, |number| size_of(&cold, **number)).collect::<Result<Vec<_>>>();
    for members in [3, 100] {
        let found: Result<Vec<_>> = overlapped(groups.chunks(members), group).collect();
        assert_eq!(found.unwrap().concat(), expected);
        assert_overlapped(&remote, 4, 200..500);
    }
}

#[test]
fn overlapped_reads_fail_in_order_and_a_long_chain_completes() {
    let (warm, cold, _) = remote();
    let size = attribute(&warm, "size");
    let read = |number: &u64| {
        let chain = if *number == 1 { 0..40 } else { 0..1 };
        chain.into_iter().try_for_each(|step| cold.values(entity(number * 7 + step * 50), size).map(drop))?;
        if *number < 5 { Ok(*number) } else { Err(Error::new(Code::Cancelled, number.to_string())) }
    };
    let results: Vec<_> = overlapped(0..100, read).take(6).collect();
    assert_eq!(results[..5].iter().flatten().copied().collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
    assert_eq!(results[5].as_ref().unwrap_err().message(), "5");
}

#[test]
fn a_new_root_reads_only_the_inner_nodes_that_have_changed() {
    let port = Arc::new(MemoryPort::default());
    let old = indexed(&many(&start(), 0, 2_000), SMALL, &port).0;
    let new = indexed(&with(&old, vec![(9_000, "size", Value::Long(1), true)]), SMALL, &port).0;
    let remote = SimulatedRemote::new(&port, CACHE);
    let open = |db: &Db| Base::open(db.base().unwrap().hash, remote.clone()).unwrap();
    let (first, bytes) = (open(&old), || remote.directories().unwrap().bytes());
    let (all, one) = (remote.take_counts().1, bytes());
    let second = open(&new);
    let fetched = remote.take_counts().1;
    assert!(fetched < all / 3 && bytes() < 2 * one, "{fetched} of {all} segments");
    check(&second, SMALL);
    let both = bytes();
    let third = open(&new);
    assert_eq!(bytes(), both);
    drop((first, second, third));
    assert_eq!(bytes(), 0);
}
