//! Tests of tails whose pieces are out of order, overlapping, corrupt or from a different history.

use super::*;
use crate::tests::{History, INCARNATION, store};

fn newest(store: &Store) -> Position {
    let (db, lineage) = store.open_newest(INCARNATION).unwrap().unwrap();
    Position { t: db.basis(), lineage }
}

#[test]
fn a_reader_gets_as_far_as_pieces_lead_in_whatever_order_they_came() {
    let history = History::new(12, 1);
    for seed in 0..10 {
        let ((_dir, store), mut random) = (store(), fastrand::Rng::with_seed(seed));
        store.put_root(INCARNATION, 1, &history.index(&store, 3)).unwrap();
        let mut here: Vec<bool> = (0..=12).map(|t| t <= 3).collect();
        for _ in 0..12 {
            let from = random.usize(1..12);
            let to = random.usize(from + 1..=12.min(from + 3));
            store.append(INCARNATION, history.at(from), &history.bodies[from..to]).unwrap();
            here[from + 1..=to].fill(true);
            let reached = here.iter().take_while(|here| **here).count() - 1;
            assert_eq!(newest(&store), history.at(reached), "seed {seed}");
            assert_eq!(store.end(INCARNATION).unwrap().unwrap().position, history.at(reached));
            assert_eq!(store.verify_tail(INCARNATION).is_err(), here[reached + 1..].contains(&true));
        }
    }
}

#[test]
fn a_root_takes_the_pieces_that_it_covers() {
    let ((_dir, store), history) = (store(), History::new(7, 1));
    store.put_root(INCARNATION, 1, &history.index(&store, 1)).unwrap();
    for from in [1, 3, 5] {
        store.append(INCARNATION, history.at(from), &history.bodies[from..from + 2]).unwrap();
    }
    store.name_copied_root(INCARNATION, "texts", 2, &history.index(&store, 4), T(4)).unwrap();
    assert_eq!((store.pieces(INCARNATION).unwrap().len(), newest(&store)), (2, history.at(7)));
}

#[test]
fn every_flipped_bit_and_every_cut_of_a_piece_is_found() {
    let ((dir, store), history) = (store(), History::new(3, 1));
    store.put_root(INCARNATION, 1, &history.index(&store, 1)).unwrap();
    store.append(INCARNATION, history.at(1), &history.bodies[1..]).unwrap();
    let file = dir.path().join(Piece { first: 2, last: 3 }.file(INCARNATION));
    let whole = std::fs::read(&file).unwrap();
    let flipped = (0..whole.len() * 8).map(|bit| {
        let mut bytes = whole.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        bytes
    });
    for damaged in flipped.chain((0..whole.len() - 1).map(|length| whole[..length].to_vec())) {
        std::fs::remove_file(&file).unwrap();
        std::fs::write(&file, damaged).unwrap();
        assert_eq!(store.verify_tail(INCARNATION).unwrap_err().code(), Code::DataLoss);
    }
}

#[test]
fn a_piece_of_another_history_is_refused() {
    let ((_dir, store), ours, other) = (store(), History::new(2, 1), History::new(3, 2));
    store.put_root(INCARNATION, 1, &ours.index(&store, 2)).unwrap();
    store.append(INCARNATION, other.at(2), &other.bodies[2..]).unwrap();
    assert_eq!(store.open_newest(INCARNATION).err().unwrap().code(), Code::Diverged);
}

#[test]
fn another_copy_mends_what_is_damaged_or_gone_before_the_last_piece() {
    let (copies, history) = ([store(), store()], History::new(4, 1));
    for (_, store) in &copies {
        store.put_root(INCARNATION, 1, &history.index(store, 1)).unwrap();
        (1..4).for_each(|t| drop(store.append(INCARNATION, history.at(t), &history.bodies[t..=t])));
    }
    let [(dir, store), (_, other)] = &copies;
    let file = |t| dir.path().join(Piece { first: t, last: t }.file(INCARNATION));
    std::fs::write(file(2), "damaged").unwrap();
    std::fs::remove_file(file(3)).unwrap();
    store.mend_tail(INCARNATION, other).unwrap();
    assert_eq!((store.verify_tail(INCARNATION).unwrap(), newest(store)), (T(4), history.at(4)));
    // The repair has not made the last piece redundant, so it is still verified.
    std::fs::write(file(4), "damaged").unwrap();
    assert_eq!(store.verify_tail(INCARNATION).unwrap_err().code(), Code::DataLoss);
}

#[test]
fn a_corrupt_piece_is_removed_only_if_it_is_covered() {
    let ((dir, store), history) = (store(), History::new(8, 1));
    store.put_root(INCARNATION, 1, &history.index(&store, 2)).unwrap();
    for (from, to) in [(1, 2), (2, 5), (3, 4), (4, 5), (5, 6), (7, 8)] {
        store.append(INCARNATION, history.at(from), &history.bodies[from..to]).unwrap();
    }
    let file = |t: u64| Piece { first: t, last: t }.file(INCARNATION);
    // These are covered by the root, covered by a piece, needed, and after a gap.
    for t in [2, 4, 6, 8] {
        std::fs::write(dir.path().join(file(t)), "corrupt").unwrap();
    }
    let mut found = store.corrupt_covered_pieces().unwrap();
    found.sort_unstable();
    assert_eq!(found, [file(2), file(4)]);
    store.remove_corrupt_covered_pieces().unwrap();
    assert_eq!(store.pieces(INCARNATION).unwrap().len(), 4);
    assert!(store.corrupt_covered_pieces().unwrap().is_empty() && store.verify_names().unwrap().is_empty());
}

#[test]
fn a_corrupt_piece_stays_while_the_piece_that_covers_it_is_unreadable() {
    let ((dir, store), history) = (store(), History::new(4, 1));
    store.put_root(INCARNATION, 1, &history.index(&store, 1)).unwrap();
    for (from, to) in [(1, 4), (2, 3)] {
        store.append(INCARNATION, history.at(from), &history.bodies[from..to]).unwrap();
        let piece = Piece { first: from as u64 + 1, last: to as u64 };
        std::fs::write(dir.path().join(piece.file(INCARNATION)), "corrupt").unwrap();
    }
    assert_eq!(store.corrupt_covered_pieces().unwrap().len(), 1);
    store.remove_corrupt_covered_pieces().unwrap();
    assert_eq!(store.pieces(INCARNATION).unwrap().len(), 2);
}
