//! Chosen interleavings of processes, and the round trips of a cold process.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use annals_db::{Keyword, Value};
use annals_edn::{Code, Error};

use super::hooked::{Call, Hooked};
use super::{append, commit, evaluate, index, note, notes, notes_in, shop};
use crate::backend::Backend;
use crate::backend::memory::Memory;
use crate::backend::shared::{SharedBackend, in_doubt};
use crate::standalone::{Appended, Log, Standalone};

fn process(files: &Arc<Memory>) -> Standalone {
    Hooked::new(files, |_| Ok(())).open(true).unwrap()
}

/// A process that is frozen at its first call for which `at` is true, while `meanwhile` runs.
fn frozen(
    files: &Arc<Memory>,
    at: impl Fn(&Call<'_>) -> bool + Send + Sync + 'static,
    meanwhile: impl FnOnce() + Send + 'static,
) -> Log {
    let meanwhile = Mutex::new(Some(meanwhile));
    let hook = move |call: Call<'_>| {
        meanwhile.lock().unwrap().take_if(|_| at(&call)).into_iter().for_each(|run| run());
        Ok(())
    };
    Hooked::new(files, hook).open(true).unwrap().log("shop").unwrap()
}

#[test]
fn a_writer_whose_position_was_collected_never_acknowledges() {
    // An equal transaction in the index could be either writer's.
    for (text, outcome) in [("mine", Appended::Lost), ("a", Appended::Unknown)] {
        let files = Arc::default();
        let mut other = shop(&process(&files), &[]);
        let meanwhile = move || {
            commit(&mut other, &note("a"));
            index(&mut other);
        };
        let mut log = frozen(&files, |call| matches!(call, Call::Create(..)), meanwhile);
        assert_eq!(append(&mut log, &note(text)), outcome);
        assert_eq!(notes(&log.head().unwrap().db), ["a"]);
        assert_eq!(files.names("logs/shop/entries").unwrap(), [""; 0]);
    }
}

#[test]
fn a_writer_whose_entry_was_indexed_is_not_told_that_it_lost() {
    let files = Arc::default();
    let mut other = shop(&process(&files), &[]);
    let meanwhile = move || {
        other.refresh().unwrap();
        index(&mut other);
    };
    let mut log = frozen(&files, |call| matches!(call, Call::Created(_)), meanwhile);
    assert_eq!(append(&mut log, &note("mine")), Appended::Unknown);
    assert_eq!(notes(&log.head().unwrap().db), ["mine"]);
}

#[test]
fn an_upload_that_timed_out_cannot_commit_after_the_tip_is_confirmed() {
    let (files, delayed): (Arc<Memory>, _) = (Arc::default(), Arc::new(OnceLock::new()));
    shop(&process(&files), &[]);
    let upload = delayed.clone();
    let hook = move |call: Call<'_>| match call {
        Call::Create(name, bytes) if upload.set((name.to_owned(), bytes.clone())).is_ok() => {
            Err(in_doubt(Error::new(Code::Storage, "the request timed out")))
        }
        _ => Ok(()),
    };
    let mut log = Hooked::new(&files, hook).open(true).unwrap().log("shop").unwrap();
    let error = log.append(&[evaluate(&log, &note("late"), None, 0).unwrap()]).unwrap_err();
    assert_eq!(error.code(), Code::UnknownOutcome);
    assert_eq!(log.append(&[]).unwrap(), Appended::Committed);

    let (name, bytes) = delayed.get().unwrap();
    files.create_or_get(name, bytes).unwrap();
    commit(&mut log, &note("next"));
    assert_eq!(notes_in(&process(&files)), ["next"]);
}

#[test]
fn a_full_disk_rejects_a_transaction_only_before_its_entry_exists() {
    for (is_stored, code) in [(false, Code::DiskFull), (true, Code::UnknownOutcome)] {
        let files = Arc::default();
        shop(&process(&files), &[]);
        let hook = move |call: Call<'_>| match call {
            Call::Create(..) if !is_stored => Err(Error::new(Code::DiskFull, "no space")),
            Call::Created(_) => Err(in_doubt(Error::new(Code::DiskFull, "no space"))),
            _ => Ok(()),
        };
        let mut log = Hooked::new(&files, hook).open(true).unwrap().log("shop").unwrap();
        let error = log.append(&[evaluate(&log, &note("mine"), None, 0).unwrap()]).unwrap_err();
        assert_eq!(error.code(), code);
        assert_eq!(notes_in(&process(&files)).len(), usize::from(is_stored));
    }
}

#[test]
fn a_writer_keeps_its_entry_if_the_next_position_was_skipped() {
    let files = Arc::default();
    let mut other = shop(&process(&files), &[]);
    let meanwhile = move || {
        other.refresh().unwrap();
        assert!(other.end_restore(other.position() + 1, true).unwrap());
        commit(&mut other, &note("next"));
    };
    let mut log = frozen(&files, |call| matches!(call, Call::Created(_)), meanwhile);
    assert_eq!(append(&mut log, &note("mine")), Appended::Committed);
    assert_eq!(notes_in(&process(&files)), ["mine", "next"]);
}

#[test]
fn a_retry_recognises_its_own_entry_and_no_equal_one() {
    let files = Arc::default();
    let retrying = Hooked { is_retrying: true, ..Hooked::new(&files, |_| Ok(())) }.open(true).unwrap();
    let (mut first, mut second) = (shop(&retrying, &[]), retrying.log("shop").unwrap());
    assert_eq!(append(&mut first, &note("a")), Appended::Committed);
    assert_eq!(append(&mut second, &note("a")), Appended::Lost);
}

#[test]
fn an_entry_that_was_evaluated_on_a_stray_is_void() {
    let files: Arc<Memory> = Arc::default();
    let mut other = shop(&process(&files), &[]);
    let (name, shared) = (|position: u64| format!("logs/shop/entries/{position:020}"), files.clone());
    let reads_ahead = move |call: &Call<'_>| matches!(call, Call::Get([first, ..]) if *first == name(4));
    let meanwhile = move || {
        let mut log = process(&shared).log("shop").unwrap();
        commit(&mut log, &note("stray"));
        let stray = shared.content(&name(4)).unwrap();
        shared.remove(vec![name(4)]).unwrap();
        let mut log = process(&shared).log("shop").unwrap();
        commit(&mut log, &note("b"));
        index(&mut log);
        shared.create_or_get(&name(4), &stray).unwrap();
    };
    let mut log = frozen(&files, reads_ahead, meanwhile);
    commit(&mut other, &note("a"));
    assert_eq!(append(&mut log, &note("mine")), Appended::Lost);
    assert_eq!(log.tip().unwrap().db.basis().0, 3, "it has read the stray");
    assert_eq!(append(&mut log, &note("void")), Appended::Lost);
    assert!(files.content(&name(5)).is_some());
    commit(&mut log, &note("mine"));
    assert_eq!(notes_in(&process(&files)), ["a", "b", "mine"]);
}

#[test]
fn a_frozen_indexer_cannot_publish_collected_segments() {
    for generations in 1..3 {
        let files = Arc::default();
        let store = process(&files);
        let mut other = shop(&store, &["a"]);
        let meanwhile = move || {
            for generation in 0..generations {
                commit(&mut other, &note(&generation.to_string()));
                store.collect(None, false).unwrap();
                other.refresh().unwrap();
            }
        };
        let log = frozen(&files, |call| matches!(call, Call::Create(..)), meanwhile);
        assert!(!log.index_job().unwrap().run().unwrap());
        process(&files).collect(None, false).unwrap();
        assert_eq!(notes_in(&process(&files)), ["a", "0", "1"][..=generations]);
        assert_eq!(files.names("logs").unwrap().len(), 1);
    }
}

/// Runs `work` in a cold process on a slow bucket, and returns the length of its longest chain of requests.
fn round_trips(files: &Arc<Memory>, work: impl Fn(Log)) -> u64 {
    let completed = Arc::new(AtomicU64::new(0));
    let depth = completed.clone();
    let request = move |call: Call<'_>| {
        if !matches!(call, Call::Listing | Call::Created(_)) {
            let own = depth.load(Ordering::SeqCst) + 1;
            std::thread::sleep(Duration::from_millis(100));
            depth.fetch_max(own, Ordering::SeqCst);
        }
        Ok(())
    };
    let store = Hooked { is_afar: true, ..Hooked::new(files, request) }.open(true).unwrap();
    work(store.log("shop").unwrap());
    completed.load(Ordering::SeqCst)
}

#[test]
fn a_cold_process_needs_few_round_trips() {
    let files = Arc::default();
    let mut log = shop(&process(&files), &[]);
    let body = evaluate(&log, &crate::tests::texts(0, 20_000), Some(5), 0).unwrap();
    assert_eq!(log.append(&[body]).unwrap(), Appended::Committed);
    index(&mut log);
    (0..40).for_each(|n| commit(&mut log, &note(&format!("late {n}"))));
    let db = &log.head().unwrap().db;
    assert!(log.root().index.as_ref().unwrap().preload.len() > 2, "the trees have inner nodes");
    let a = db.schema().attribute_of(&Keyword::new("n/text")).unwrap().id;
    let value: Value = db.log(annals_db::T(2), annals_db::T(3), 1).unwrap()[0].datoms[77].v.clone();

    let read = |log: Log| {
        let db = &log.head().unwrap().db;
        let e = db.lookup(a, &value.as_ref()).unwrap().unwrap();
        assert_eq!(db.values(e, a).unwrap()[0].0, value);
    };
    let write = |mut log: Log| {
        assert!(log.tip().unwrap().db.transaction_by_client_id(6).unwrap().is_none());
        commit(&mut log, &note("new"));
    };
    // A thread that starts late makes concurrent requests look sequential, so take the best of a few runs.
    let within = |limit: u64, work: &dyn Fn(Log)| (0..3).any(|_| round_trips(&files, work) <= limit);
    assert!(within(3, &drop::<Log>), "opening");
    assert!(within(5, &read), "a point query");
    assert!(within(7, &write), "a write");
}
