//! Compares searches in runs that are long enough to have fences with a linear search.

use std::cmp::Ordering;

use super::super::event::{Event, EventFlags, SeekKey};
use super::*;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::Key;
use crate::datoms::value::Value;

const ROWS: u64 = 4000;

/// A number that looks random and always is the same.
fn scatter(i: u64) -> u64 {
    let z = (i + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (z ^ (z >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 20
}

fn value(i: u64) -> Value {
    match scatter(i) % 5 {
        0 => Value::Long(scatter(i) as i64 % 50 - 25),
        1 => Value::String(format!("{:04}", scatter(i) % 300).into()),
        2 => Value::Double((scatter(i) % 40) as f64 - 20.0),
        3 => Value::Keyword(crate::Keyword::new(["a/b", "a", "a-b/c", "b/a"][scatter(i) as usize % 4])),
        _ => Value::Ref(EntityId(scatter(i) % 30)),
    }
}

fn arena() -> Events {
    let events = Events::new();
    for i in 0..ROWS {
        let (e, a) = (EntityId(scatter(i * 3) % 90), AttrId((scatter(i * 5) % 12) as u32));
        let datom = Datom { e, a, v: value(i * 7), t: T(i), added: !scatter(i * 11).is_multiple_of(4) };
        events.push(Event::new(&datom, i as u32, EventFlags::default()));
    }
    events
}

fn keys(i: u64) -> Key {
    let (e, a, v) = (EntityId(scatter(i) % 92), AttrId((scatter(i + 1) % 13) as u32), value(i));
    let depth = scatter(i + 2) % 4;
    Key { e: (depth != 1).then_some(e), a: (depth != 2).then_some(a), v: (depth != 3).then_some(v) }
}

#[test]
fn a_search_finds_the_border_that_a_walk_finds() {
    let events = arena();
    for index in Index::ALL {
        let run = SortedRun::sorted(&events, index, (0..ROWS as u32).collect());
        assert!(run.positions.windows(2).all(|pair| {
            whole_order(index, &events[pair[0] as usize], &events[pair[1] as usize]) != Ordering::Greater
        }));
        for key in (0..300).map(keys) {
            let seek = SeekKey::of(&key);
            let order = |&&at: &&u32| seek.cmp_event(index, &events[at as usize]);
            let lower = run.positions.iter().take_while(|at| order(at) == Ordering::Less).count();
            let upper = run.positions.iter().take_while(|at| order(at) != Ordering::Greater).count();
            assert_eq!(
                (run.lower(&events, &seek), run.upper(&events, &seek)),
                (lower, upper),
                "{index:?} {key:?}"
            );
        }
    }
}

#[test]
fn merging_is_sorting_together() {
    let events = arena();
    for index in Index::ALL {
        let all = SortedRun::sorted(&events, index, (0..ROWS as u32).collect());
        for split in [1, 500, 2000, 3990] {
            let old = SortedRun::sorted(&events, index, (0..split).collect());
            let new = SortedRun::sorted(&events, index, (split..ROWS as u32).collect());
            let merged = SortedRun::merged(&events, &old, &new);
            let facts = |run: &SortedRun| (run.plain, run.retracted, run.t_min, run.t_max);
            assert_eq!((&merged.positions, facts(&merged)), (&all.positions, facts(&all)));
        }
    }
}

#[test]
fn a_run_is_plain_only_without_retractions_and_doubles() {
    let events = Events::new();
    for (t, added) in [(0, true), (1, false), (2, true)] {
        let datom = Datom { e: EntityId(1), a: AttrId(1), v: Value::Long(1), t: T(t), added };
        events.push(Event::new(&datom, t as u32, EventFlags::default()));
    }
    let run = |positions: &[u32]| SortedRun::sorted(&events, Index::Eavt, positions.to_vec());
    assert!(run(&[0]).plain && !run(&[1]).plain && !run(&[0, 2]).plain);
    assert!(!SortedRun::merged(&events, &run(&[0]), &run(&[2])).plain);
}

#[test]
fn retractions_are_counted_by_their_sums() {
    let events = arena();
    let run = SortedRun::sorted(&events, Index::Aevt, (0..ROWS as u32).collect());
    for i in 0..200 {
        let (x, y) = (scatter(i) % ROWS, scatter(i + 9) % ROWS);
        let (start, end) = (x.min(y) as usize, x.max(y) as usize);
        let counted = run.positions[start..end].iter().filter(|&&at| !events[at as usize].added()).count();
        assert_eq!(run.retracted(start, end), counted);
    }
}

#[test]
fn the_net_run_does_not_depend_on_the_order_of_merges() {
    let (events, mut is_current) = (Events::new(), [[false, true, false]; 20]);
    for i in 0..ROWS {
        let (e, v) = (scatter(i * 3) % 20, scatter(i * 5) % 3);
        let added = &mut is_current[e as usize][v as usize];
        *added = !*added;
        let datom = Datom { e: EntityId(e), a: AttrId(1), v: Value::Long(v as i64), t: T(i), added: *added };
        events.push(Event::new(&datom, i as u32, EventFlags::default()));
    }
    let all: Vec<u32> = (0..ROWS as u32).collect();
    for (index, length) in Index::ALL.into_iter().zip([1, 7, 150]) {
        let mut runs: Vec<_> =
            all.chunks(length).map(|part| SortedRun::sorted(&events, index, part.into())).collect();
        while runs.len() > 1 {
            let at = scatter(runs.len() as u64) as usize % (runs.len() - 1);
            let newer = runs.remove(at + 1);
            runs[at] = SortedRun::merged(&events, &runs[at], &newer);
        }
        let net = runs[0].net.as_ref().unwrap();
        assert_eq!(net.positions, SortedRun::sorted(&events, index, all.clone()).net.unwrap().positions);
        let current = is_current.as_flattened().iter().filter(|is_current| **is_current).count();
        assert_eq!((net.len(), net.retracted), (current + 20, 20));
    }
}
