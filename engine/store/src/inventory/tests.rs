//! Tests of backups whose metadata files are corrupt or missing.

use std::fs;
use std::time::Duration;

use annals_db::T;

use super::*;
use crate::tests::{INCARNATION, backup};

fn is_whole(store: &Store) -> bool {
    store.verify_names().unwrap().is_empty()
        && store.list().unwrap().iter().all(|kept| kept.unreadable.is_empty())
}

#[test]
fn every_flipped_bit_of_a_name_is_found_and_mended() {
    let (dir, store) = backup();
    assert!(is_whole(&store));
    for name in [backend::name(INCARNATION), backend::root(INCARNATION, 2)] {
        let file = dir.path().join(&name);
        let whole = fs::read(&file).unwrap();
        for bit in 0..whole.len().min(16) * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(&file, bytes).unwrap();
            assert!(!is_whole(&store), "{name}, bit {bit}");
            assert_eq!(store.list().unwrap()[0].name, "texts");
            assert_eq!(store.mend_names().unwrap(), [&*name]);
            assert_eq!(fs::read(&file).unwrap(), whole);
        }
    }
}

#[test]
fn every_flipped_bit_and_every_cut_of_a_listing_is_found() {
    let (_dir, store) = backup();
    let whole = store.backend.text(LISTING).unwrap().unwrap().into_bytes();
    let flipped = (0..whole.len() * 8).map(|bit| {
        let mut bytes = whole.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        bytes
    });
    for damaged in flipped.chain((1..whole.len()).map(|length| whole[..length].to_vec())) {
        assert!(listed(&String::from_utf8_lossy(&damaged)).is_err());
    }
    assert_eq!(listed("databases/07\nroots/07/1\n").unwrap().count(), 2, "as earlier versions wrote it");
}

#[test]
fn what_is_gone_at_the_end_is_missed_after_later_writes_too_and_nothing_is_pruned_then() {
    for name in [backend::root(INCARNATION, 2), format!("tails/{}/3-3", INCARNATION.to_hex())] {
        let (dir, store) = backup();
        let bytes = fs::read(dir.path().join(&name)).unwrap();
        fs::remove_file(dir.path().join(&name)).unwrap();
        for _ in 0..2 {
            assert!(store.verify_names().unwrap()[0].message().contains(&name));
            assert!(store.cut_short().unwrap().contains_key(&INCARNATION));
            assert!(store.open_newest(INCARNATION).err().unwrap().message().ends_with(&name));
            assert!(store.open_remaining(INCARNATION).unwrap().unwrap().0.basis() < T(3));
            let refused = store.prune(|| Ok(Vec::new()), Duration::ZERO, false).unwrap_err();
            assert_eq!(refused.code(), Code::DataLoss);
            store.put_listing().unwrap();
        }
        fs::write(dir.path().join(&name), bytes).unwrap();
        assert!(is_whole(&store));
    }
}

#[test]
fn an_older_state_that_is_gone_keeps_nobody_from_the_newest() {
    let (dir, store) = backup();
    fs::remove_file(dir.path().join(backend::root(INCARNATION, 1))).unwrap();
    assert!(!is_whole(&store) && store.cut_short().unwrap().is_empty());
    assert_eq!(store.open_newest(INCARNATION).unwrap().unwrap().0.basis(), T(3));
}

#[test]
fn a_name_is_not_resolved_while_an_unreadable_database_may_be_the_most_recent() {
    // Created at 1 ms, and so before the last transaction of either.
    let ((dir, store), other) = (backup(), Incarnation(1 << 80 | 7 << 76));
    let find = |name: &str| store.find(name).map(|kept| kept.unwrap().incarnation);
    store.put_named_root(other, "texts", 1, &store.root(INCARNATION, 1).unwrap().unwrap()).unwrap();
    assert_eq!(find("texts").unwrap(), other);
    for file in [backend::root(INCARNATION, 2), format!("tails/{}/3-3", INCARNATION.to_hex())] {
        let intact = fs::read(dir.path().join(&file)).unwrap();
        fs::write(dir.path().join(&file), "corrupt").unwrap();
        let error = find("texts").unwrap_err();
        assert!(error.code() == Code::DataLoss && error.message().contains(&file), "{error:?}");
        assert!(format!("{error:?}").contains(&other.to_hex()), "the hint names the readable one: {error:?}");
        assert_eq!((find(&other.to_hex()).unwrap(), store.list().unwrap().len()), (other, 2));
        fs::write(dir.path().join(&file), intact).unwrap();
    }
    // A database that was created later is the most recent, whatever its files contain.
    let latest = Incarnation(1_000 << 80 | 7 << 76);
    store.put_named_root(latest, "texts", 1, &Hash::of(b"missing")).unwrap();
    assert_eq!(find("texts").unwrap(), latest);
}

#[test]
fn a_place_is_a_copy_or_the_store_of_a_cluster() {
    let (_dir, store) = backup();
    store.refuse_cluster().unwrap();
    assert_eq!(store.take_for_cluster().unwrap_err().code(), Code::Config);
    assert_eq!(store.collect(&[], Duration::ZERO, false).unwrap_err().code(), Code::Config);
    // As an earlier version left it where it moved a cluster, which has collected since.
    store.backend.replace_text(LISTING, &(backend::root(INCARNATION, 7) + "\n")).unwrap();
    assert!(is_whole(&store));
    store.take_for_cluster().unwrap();
    assert_eq!(store.prune(|| Ok(Vec::new()), Duration::ZERO, false).unwrap_err().code(), Code::Config);
    store.put_listing().unwrap();
    assert_eq!(store.backend.text(LISTING).unwrap(), None);
}
