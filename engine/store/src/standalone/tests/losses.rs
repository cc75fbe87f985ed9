//! Stores whose files are missing, copied or out of date: nothing is deleted or overwritten because of that.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use annals_db::{Options, T};
use annals_edn::{Code, Error};
use tempfile::TempDir;

use super::hooked::Hooked;
use super::{append, commit, entry, evaluate, files, index, note, notes, notes_in, open, shop};
use crate::backend::Backend;
use crate::backend::memory::Memory;
use crate::standalone::format::{Entry, RootFile};
use crate::standalone::{Appended, Log, Standalone};
use crate::{Collected, Result, Store, url_of};

const NOW: Option<Duration> = Some(Duration::ZERO);

fn copy(from: &Path, to: &Path) {
    for (path, bytes) in files(from) {
        let copy = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::write(copy, bytes).unwrap();
    }
}

fn copy_of(from: &Path) -> TempDir {
    let to = tempfile::tempdir().unwrap();
    copy(from, to.path());
    to
}

/// A store whose database `shop` is indexed and has the note "a".
fn indexed_shop() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    index(&mut shop(&open(dir.path()), &["a"]));
    dir
}

/// Removes what the first release did not write: the catalog, and the names in root files and entries.
fn as_first_release(dir: &Path) {
    fs::remove_dir_all(dir.join("catalog")).unwrap();
    for (path, bytes) in files(&dir.join("logs")) {
        let number = path.file_name().unwrap().to_str().unwrap().parse().unwrap();
        if let Some(Entry::Create(incarnation, options, _)) = Entry::decode(number, &bytes) {
            fs::write(path, Entry::Create(incarnation, options, None).encode(number)).unwrap();
        } else if let Some(root) = RootFile::decode(number, &bytes) {
            fs::write(path, RootFile { origin: None, ..root }.encode()).unwrap();
        }
    }
}

fn create(dir: &Path, name: &str) -> Result<bool> {
    open(dir).log(name)?.create(Options::default())
}

/// Runs `meanwhile` while `path` is elsewhere.
fn without(path: &Path, meanwhile: impl FnOnce()) {
    let elsewhere = tempfile::tempdir().unwrap();
    fs::rename(path, elsewhere.path().join("moved")).unwrap();
    meanwhile();
    fs::rename(elsewhere.path().join("moved"), path).unwrap();
}

fn repair(dir: &TempDir, from: &TempDir) {
    open(dir.path()).repair(&Store::open(&url_of(from.path())).unwrap()).unwrap();
}

fn collect(dir: &Path) -> Result<Collected> {
    open(dir).collect(NOW, false)
}

fn problems(dir: &Path) -> String {
    open(dir).inspect().unwrap().problems.iter().map(Error::message).collect::<Vec<_>>().join("\n")
}

fn bucket(files: &Arc<Memory>) -> Standalone {
    Hooked::new(files, |_| Ok(())).open(true).unwrap()
}

fn append_error(log: &mut Log) -> Error {
    log.append(&[evaluate(log, &note("in the gap"), None, 0).unwrap()]).unwrap_err()
}

#[test]
fn the_segments_of_an_absent_log_are_kept_until_they_are_given_up() {
    for (absent, is_old) in [("logs", false), ("logs/shop", false), ("logs", true), ("logs/shop", true)] {
        let dir = indexed_shop();
        if is_old {
            as_first_release(dir.path());
        }
        let (whole, segments) = (copy_of(dir.path()), files(&dir.path().join("seg")));
        fs::remove_dir_all(dir.path().join(absent)).unwrap();
        assert!(problems(dir.path()).contains(&format!("has {} unowned segments", segments.len())));
        assert_eq!(collect(dir.path()).unwrap_err().code(), Code::DataLoss);
        let created = open(dir.path()).log("shop").and_then(|mut log| log.create(Options::default()));
        assert_eq!(created.unwrap_err().code(), Code::DataLoss);
        assert_eq!(files(&dir.path().join("seg")), segments);

        let abandoned = copy_of(dir.path());
        assert_eq!(
            open(abandoned.path()).collect_unowned(None, false).unwrap().removed,
            segments.len() as u64
        );
        shop(&open(abandoned.path()), &[]);
        assert_eq!(problems(abandoned.path()), "");

        copy(whole.path(), dir.path());
        collect(dir.path()).unwrap();
        assert_eq!(notes_in(&open(dir.path())), ["a"]);
    }
}

#[test]
fn a_log_that_is_older_than_the_segments_is_neither_indexed_nor_collected() {
    let dir = indexed_shop();
    let (logs, mut log) = (dir.path().join("logs"), open(dir.path()).log("shop").unwrap());
    commit(&mut log, &note("b"));
    let old = copy_of(&logs);
    commit(&mut log, &note("c"));
    index(&mut log);
    let new = copy_of(&logs);
    fs::remove_dir_all(&logs).unwrap();
    copy(old.path(), &logs);
    let before = files(dir.path());
    assert!(collect(dir.path()).unwrap_err().message().contains("newer than its log, which ends at t 3"));
    assert_eq!(files(dir.path()), before);

    let abandoned = copy_of(dir.path());
    open(abandoned.path()).collect_unowned(NOW, false).unwrap();
    assert_eq!(notes_in(&open(abandoned.path())), ["a", "b"]);
    copy(new.path(), &logs);
    collect(dir.path()).unwrap();
    assert_eq!(notes_in(&open(dir.path())), ["a", "b", "c"]);
}

#[test]
fn a_root_that_is_absent_is_not_replaced_even_if_its_entries_are_there() {
    let dir = tempfile::tempdir().unwrap();
    let (logs, mut log) = (dir.path().join("logs"), shop(&open(dir.path()), &["a"]));
    let old = copy_of(&logs);
    index(&mut log);
    fs::remove_dir_all(&logs).unwrap();
    copy(old.path(), &logs);
    let before = files(dir.path());
    assert!(problems(dir.path()).ends_with("roots/00000000000000000001 is missing"));
    assert_eq!(collect(dir.path()).unwrap_err().code(), Code::DataLoss);
    assert_eq!(files(dir.path()), before);
    open(dir.path()).collect_unowned(NOW, false).unwrap();
    collect(dir.path()).unwrap();
    assert_eq!(notes_in(&open(dir.path())), ["a"]);
}

#[test]
fn the_leftovers_of_a_deleted_database_are_collected() {
    let dir = indexed_shop();
    let segments = copy_of(&dir.path().join("seg"));
    assert!(open(dir.path()).log("shop").unwrap().delete().unwrap());
    collect(dir.path()).unwrap();
    copy(segments.path(), &dir.path().join("seg"));
    assert_eq!(problems(dir.path()), "");
    assert_eq!(collect(dir.path()).unwrap().kept, 0);
}

#[test]
fn a_bucket_that_has_lost_its_only_root_does_not_start_an_empty_database() {
    let files = Arc::default();
    let mut early = bucket(&files).log("shop").unwrap();
    index(&mut shop(&bucket(&files), &["a"]));
    files.remove(vec![format!("logs/shop/roots/{:020}", 1)]).unwrap();
    let errors = [
        bucket(&files).log("shop").err(),
        early.create(Options::default()).err(),
        bucket(&files).collect(None, false).err(),
    ];
    assert_eq!(errors.map(|error| error.unwrap().code()), [Code::DataLoss; 3]);
    assert!(files.names("logs").unwrap().is_empty() && !files.segments().unwrap().is_empty());
}

#[test]
fn a_running_writer_does_not_fill_a_gap() {
    // The writer is at position 2, and the log ends at 6.
    for gap in [3..=3, 3..=5, 4..=4, 4..=5] {
        for is_remote in [false, true] {
            let files: Arc<Memory> = Arc::default();
            let process = || Hooked::new(&files, |_| Ok(())).open(is_remote).unwrap();
            let mut stale = shop(&process(), &[]);
            let mut other = process().log("shop").unwrap();
            ["a", "b", "c", "d"].iter().for_each(|text| commit(&mut other, &note(text)));
            let names: Vec<String> = gap.clone().map(|position| other.files().entry(position)).collect();
            let lost: Vec<_> = names.iter().map(|name| files.content(name).unwrap()).collect();
            files.remove(names.clone()).unwrap();
            if *gap.start() > 3 {
                assert_eq!(append(&mut stale, &note("behind")), Appended::Lost);
            }
            for _ in 0..2 {
                let error = append_error(&mut stale);
                assert!(error.message().ends_with(&format!("{} is missing", names[0])), "{error}");
                assert!(error.hint_text().unwrap().contains(&format!("--as-of {}", gap.start() - 2)));
                assert!(names.iter().all(|name| files.content(name).is_none()));
            }
            names.into_iter().zip(lost).for_each(|(name, bytes)| files.insert(name, &bytes));
            assert_eq!(append(&mut stale, &note("e")), Appended::Lost);
            commit(&mut stale, &note("e"));
            assert_eq!(notes_in(&process()), ["a", "b", "c", "d", "e"]);
        }
    }
}

#[test]
fn a_writer_that_watches_its_directory_does_not_fill_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let mut stale = shop(&open(dir.path()), &[]);
    (3..=70).for_each(|position| commit(&mut stale, &note(&position.to_string())));
    let mut other = open(dir.path()).log("shop").unwrap();
    ["a", "b", "c"].iter().for_each(|text| commit(&mut other, &note(text)));
    (71..=72).for_each(|position| fs::remove_file(entry(&dir, position)).unwrap());
    assert!(append_error(&mut stale).message().ends_with("071 is missing"));
    assert!(!entry(&dir, 71).exists());
}

#[test]
fn lost_entries_are_written_again_from_a_backup_that_has_their_transactions() {
    let whole = tempfile::tempdir().unwrap();
    let mut log = shop(&open(whole.path()), &["a", "b", "c"]);
    let backup = copy_of(whole.path());
    ["d", "e"].iter().for_each(|text| commit(&mut log, &note(text)));
    for lost in [&[1][..], &[4], &[1, 2, 3], &[2, 4, 5]] {
        let dir = copy_of(whole.path());
        fs::write(entry(&dir, lost[0]), "").unwrap();
        lost[1..].iter().for_each(|position| fs::remove_file(entry(&dir, *position)).unwrap());
        repair(&dir, &backup);
        assert_eq!(notes_in(&open(dir.path())), ["a", "b", "c", "d", "e"], "{lost:?}");
    }
    // The backup ends before these.
    for lost in [6, 7] {
        let dir = copy_of(whole.path());
        fs::write(entry(&dir, lost), "").unwrap();
        let before = files(dir.path());
        repair(&dir, &backup);
        assert_eq!(files(dir.path()), before);
        assert_eq!(open(dir.path()).intact_head("shop").unwrap().unwrap().db.basis(), T(lost - 2));
        repair(&dir, &whole);
        assert_eq!(notes_in(&open(dir.path())), ["a", "b", "c", "d", "e"]);
    }
}

#[test]
fn a_backup_with_another_history_repairs_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = shop(&open(dir.path()), &[]);
    let other = copy_of(dir.path());
    ["a", "b"].iter().for_each(|text| commit(&mut log, &note(text)));
    commit(&mut open(other.path()).log("shop").unwrap(), &note("x"));
    fs::remove_file(entry(&dir, 3)).unwrap();
    open(dir.path()).repair(&Store::open(&url_of(other.path())).unwrap()).unwrap();
    assert!(!entry(&dir, 3).exists());
}

#[test]
fn a_copy_of_a_log_is_not_a_database_but_a_renamed_log_is() {
    let dir = indexed_shop();
    let logs = dir.path().join("logs");
    copy(&logs.join("shop"), &logs.join("old"));
    let error = open(dir.path()).log("old").err().unwrap();
    assert!(error.message().ends_with("logs/old is a copy of the log of database 'shop'"), "{error}");
    assert_eq!(collect(dir.path()).unwrap_err().code(), Code::Diverged);

    fs::remove_dir_all(logs.join("shop")).unwrap();
    let before = files(dir.path());
    let error = open(dir.path()).log("old").err().unwrap();
    assert!(error.message().contains("logs/old may be a copy of the log of database 'shop'"), "{error}");
    assert_eq!(collect(dir.path()).unwrap_err().code(), Code::Diverged);
    assert_eq!(open(dir.path()).collect_unowned(NOW, true).unwrap().removed, 0);
    assert_eq!(files(dir.path()), before);
    open(dir.path()).collect_unowned(NOW, false).unwrap();
    assert_eq!(open(dir.path()).log("old").unwrap().origin(), Some("old"));
    assert_eq!(open(dir.path()).names().unwrap(), ["old"]);
    assert_eq!(notes(&open(dir.path()).log("old").unwrap().head().unwrap().db), ["a"]);
}

#[test]
fn a_copy_of_a_log_of_the_first_release_never_retires_the_segments_of_the_original() {
    let dir = indexed_shop();
    as_first_release(dir.path());
    copy(&dir.path().join("logs/shop"), &dir.path().join("logs/twin"));
    assert_eq!(problems(dir.path()), "these logs are copies of one database: shop, twin");
    let store = open(dir.path());
    let mut twin = store.log("twin").unwrap();
    commit(&mut twin, &note("b"));
    collect(dir.path()).unwrap();
    assert!(twin.delete().unwrap());
    collect(dir.path()).unwrap();
    assert_eq!(notes_in(&open(dir.path())), ["a"]);
}

#[test]
fn a_log_that_the_catalog_shows_to_be_old_opens_only_as_the_past() {
    for is_remote in [false, true] {
        let stored: Arc<Memory> = Arc::default();
        let process = || Hooked::new(&stored, |_| Ok(())).open(is_remote).unwrap();
        let mut log = shop(&process(), &["a"]);
        let old = [1, 2, 3].map(|position| log.files().entry(position)).map(|it| (stored.content(&it), it));
        commit(&mut log, &note("b"));
        index(&mut log);
        stored.remove(vec![log.files().root(1)]).unwrap();
        old.into_iter().for_each(|(bytes, name)| stored.insert(name, &bytes.unwrap()));

        for error in [process().log("shop").err(), process().stored_index("shop").err()] {
            assert!(error.unwrap().message().ends_with("roots/00000000000000000001 is missing"));
        }
        assert_eq!(notes(&process().intact_head("shop").unwrap().unwrap().db), ["a"]);
        process().collect_unowned(NOW, false).unwrap();
        assert_eq!(notes_in(&process()), ["a"]);
    }
}

#[test]
fn the_name_of_an_absent_log_of_the_first_release_is_not_used_again() {
    let (dir, backup) = (indexed_shop(), indexed_shop());
    assert!(create(dir.path(), "toys").unwrap());
    collect(dir.path()).unwrap();
    as_first_release(dir.path());
    let source = Store::open(&url_of(backup.path())).unwrap();
    let root = open(backup.path()).stored_index("shop").unwrap().unwrap().root;
    let is_rejected = || {
        let restored = open(dir.path())
            .log("shop")
            .and_then(|mut log| log.restore(&source, annals_db::Incarnation(1), root, &|_| ()));
        for error in [create(dir.path(), "shop"), restored, collect(dir.path()).map(|_| true)] {
            assert_eq!(error.unwrap_err().code(), Code::DataLoss);
        }
    };
    // The collection gives `toys` a record.
    without(&dir.path().join("logs/shop"), || (0..2).for_each(|_| is_rejected()));
    // This makes the search for unowned segments unnecessary.
    assert!(create(dir.path(), "other").unwrap() && dir.path().join("catalog/all.recorded").exists());
    without(&dir.path().join("logs/shop"), is_rejected);
    assert_eq!(notes_in(&open(dir.path())), ["a"]);
}

#[test]
fn a_damaged_log_of_the_first_release_explains_only_its_own_segments() {
    let dir = indexed_shop();
    assert!(create(dir.path(), "toys").unwrap());
    collect(dir.path()).unwrap();
    as_first_release(dir.path());
    fs::write(files(&dir.path().join("logs/toys")).remove(0).0, "").unwrap();
    without(&dir.path().join("logs/shop"), || {
        assert_eq!(create(dir.path(), "shop").unwrap_err().code(), Code::DataLoss);
    });
    assert!(create(dir.path(), "rescued").unwrap());
}

#[test]
fn the_leftovers_of_a_database_that_the_first_release_deleted_have_a_remedy() {
    let dir = indexed_shop();
    let segments = copy_of(&dir.path().join("seg"));
    assert!(open(dir.path()).log("shop").unwrap().delete().unwrap());
    collect(dir.path()).unwrap();
    copy(segments.path(), &dir.path().join("seg"));
    as_first_release(dir.path());
    let error = create(dir.path(), "toys").unwrap_err();
    assert!(error.hint_text().unwrap().contains("if an earlier release has deleted that database"));
    assert_eq!(open(dir.path()).collect_unowned(None, false).unwrap().kept, 0);
    assert!(create(dir.path(), "toys").unwrap());
}

#[test]
fn the_deletion_of_a_copy_is_not_that_of_the_original() {
    for is_indexed_first in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let logs = dir.path().join("logs");
        shop(&open(dir.path()), &["a"]);
        as_first_release(dir.path());
        copy(&logs.join("shop"), &logs.join("twin"));
        if is_indexed_first {
            collect(dir.path()).unwrap();
        }
        assert!(open(dir.path()).log("twin").unwrap().delete().unwrap());
        collect(dir.path()).unwrap();
        for absent in [logs.clone(), logs.join("shop")] {
            without(&absent, || assert_eq!(collect(dir.path()).unwrap_err().code(), Code::DataLoss));
        }
        assert_eq!(notes_in(&open(dir.path())), ["a"]);
        assert!(open(dir.path()).log("shop").unwrap().delete().unwrap());
        assert_eq!(collect(dir.path()).unwrap().kept, 0);
    }
}

#[test]
fn a_copy_does_not_retire_the_segments_of_an_absent_original() {
    let dir = indexed_shop();
    let logs = dir.path().join("logs");
    as_first_release(dir.path());
    copy(&logs.join("shop"), &logs.join("twin"));
    collect(dir.path()).unwrap();
    without(&logs.join("shop"), || {
        assert!(open(dir.path()).log("twin").unwrap().delete().unwrap());
        assert_eq!(collect(dir.path()).unwrap_err().code(), Code::DataLoss);
    });
    collect(dir.path()).unwrap();
    assert_eq!(notes_in(&open(dir.path())), ["a"]);
}

#[test]
fn giving_up_a_missing_log_also_deletes_its_retired_segments() {
    let dir = indexed_shop();
    commit(&mut open(dir.path()).log("shop").unwrap(), &note("b"));
    open(dir.path()).collect(None, false).unwrap();
    assert!(!files(&dir.path().join("retired")).is_empty());
    fs::remove_dir_all(dir.path().join("logs/shop")).unwrap();
    assert_eq!(open(dir.path()).collect_unowned(None, false).unwrap().kept, 0);
    assert!(files(&dir.path().join("retired")).is_empty());
    assert_eq!(problems(dir.path()), "");
    assert!(create(dir.path(), "shop").unwrap());
}

#[test]
fn a_repair_of_several_last_entries_leaves_their_removal_to_the_user() {
    let dir = tempfile::tempdir().unwrap();
    shop(&open(dir.path()), &["a", "b", "c"]);
    let backup = copy_of(dir.path());
    (3..=5).for_each(|position| fs::write(entry(&dir, position), "").unwrap());
    repair(&dir, &backup);
    let error = open(dir.path()).log("shop").err().unwrap();
    let hint = error.hint_text().unwrap();
    assert!(hint.contains("intact up to t 4"), "{hint}");
    assert!(hint.ends_with("delete logs/shop/entries/00000000000000000004 and the entries after it"));
    (4..=5).for_each(|position| fs::remove_file(entry(&dir, position)).unwrap());
    assert_eq!(notes_in(&open(dir.path())), ["a", "b", "c"]);
}

#[test]
fn a_repair_replaces_a_lost_root_unless_an_index_has_later_transactions() {
    for has_later_index in [false, true] {
        let dir = indexed_shop();
        let (logs, mut log) = (dir.path().join("logs"), open(dir.path()).log("shop").unwrap());
        commit(&mut log, &note("b"));
        let backup = copy_of(dir.path());
        if has_later_index {
            commit(&mut log, &note("c"));
            index(&mut log);
            copy(&backup.path().join("logs"), &logs);
        }
        fs::remove_dir_all(logs.join("shop/roots")).unwrap();
        repair(&dir, &backup);
        assert_eq!(notes(&open(dir.path()).intact_head("shop").unwrap().unwrap().db), ["a", "b"]);
        assert_eq!(open(dir.path()).log("shop").is_err(), has_later_index);
        assert_eq!(problems(dir.path()).is_empty(), !has_later_index);
        assert_eq!(collect(dir.path()).is_err(), has_later_index);
    }
}

#[test]
fn conflict_copies_are_reported_and_stop_garbage_collection() {
    let number = format!("{:020}", 3);
    for name in [
        format!("logs/shop/entries/{number} (Ann's conflicted copy 2026-01-31)"),
        format!("logs/shop/entries/{number}.sync-conflict-20260131-101500-ABCDEFG"),
        format!("logs/shop/entries/.{number}.icloud"),
        format!("logs/shop/roots/{number} 2"),
        format!("logs/shop/roots/{number}-DESKTOP-4F2K"),
        format!("logs/shop/entries 2/{number}"),
        format!("logs/shop (1)/entries/{number}"),
        format!("logs 2/shop/entries/{number}"),
    ] {
        let dir = indexed_shop();
        let path = dir.path().join(&name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "other").unwrap();
        assert!(problems(dir.path()).contains(&format!("{name} is a conflict copy")), "{name}");
        let before = files(dir.path());
        assert_eq!(open(dir.path()).collect_unowned(NOW, false).unwrap_err().code(), Code::Diverged);
        assert_eq!(files(dir.path()), before);
    }
    let dir = indexed_shop();
    let segment = files(&dir.path().join("seg")).remove(0).0;
    fs::write(format!("{} 2", segment.display()), "").unwrap();
    for name in ["format 2", "notes.txt", "logs/.DS_Store", &format!("logs/shop/roots/._{number}")] {
        fs::write(dir.path().join(name), "").unwrap();
    }
    let found = open(dir.path()).inspect().unwrap();
    assert_eq!((found.problems.len(), found.warnings.len()), (0, 2), "{found:?}");
}

#[test]
fn names_that_differ_only_in_case_are_never_confused() {
    let dir = indexed_shop();
    let (store, other) = (open(dir.path()), dir.path().join("logs/Shop"));
    let created = store.log("Shop").and_then(|mut log| log.create(Options::default()));
    assert_eq!(created.unwrap_err().code(), Code::DbName);
    if other.exists() {
        // This file system ignores case, so that was the check on opening.
        return;
    }
    std::os::unix::fs::symlink("shop", &other).unwrap();
    assert_eq!(store.log("Shop").err().unwrap().code(), Code::DbName);
    as_first_release(dir.path());
    assert_eq!(store.log("Shop").err().unwrap().code(), Code::DbName);

    // The first release allowed both names.
    fs::remove_file(&other).unwrap();
    let second = tempfile::tempdir().unwrap();
    assert!(open(second.path()).log("Shop").unwrap().create(Options::default()).unwrap());
    copy(&second.path().join("logs/Shop"), &other);
    let mut log = store.log("Shop").unwrap();
    assert!(log.delete().unwrap() && log.create(Options::default()).unwrap());
    assert_eq!(notes_in(&store), ["a"]);
    assert!(store.inspect().unwrap().warnings[0].starts_with("'Shop' and 'shop' differ only in case"));
}

#[test]
fn a_log_from_before_a_deletion_is_used_only_on_request_and_is_then_protected_again() {
    let dir = indexed_shop();
    let log = dir.path().join("logs/shop");
    let saved = copy_of(&log);
    assert!(open(dir.path()).log("shop").unwrap().delete().unwrap());
    open(dir.path()).collect(Some(Duration::from_secs(3600)), false).unwrap();
    fs::remove_dir_all(&log).unwrap();
    copy(saved.path(), &log);
    assert_eq!(open(dir.path()).log("shop").err().unwrap().code(), Code::DataLoss);
    open(dir.path()).collect_unowned(NOW, false).unwrap();
    without(&log, || assert!(collect(dir.path()).is_err()));
    assert_eq!(notes_in(&open(dir.path())), ["a"]);
}
