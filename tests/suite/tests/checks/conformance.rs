//! Runs the case files against the in-process engine.
//!
//! `ANNALS_CASE=area/id` runs one case and prints each step with its result. `ANNALS_PENDING=write` rewrites
//! tests/conformance/pending.edn after a run, keeping the existing reasons.
//!
//! The tests with `external_data` in their names need files from outside the repository.

#![allow(clippy::print_stdout)]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use annals_suite::case::read_cases;
use annals_suite::data::shared;
use annals_suite::engine::{Engine, LiveCounts};
use annals_suite::harness::{files, skip_test};
use annals_suite::suite::{EXTERNAL, SELF_CONTAINED, case_files, directory, has_external_data};
use annals_suite::{Selection, run_files};

#[test]
fn the_engine_answers_the_cases() {
    let (engine, selection) = (Arc::new(Engine::default()), Selection::all("pending.edn"));
    if !std::env::var("ANNALS_PENDING").is_ok_and(|mode| mode == "write") {
        return selection.check(engine, SELF_CONTAINED);
    }
    let tally = run_files(engine, &case_files(&[SELF_CONTAINED, EXTERNAL].concat()), &selection);
    let text = tally.expect("the case files").new_pending(&selection.pending).to_text();
    std::fs::write(directory().join("pending.edn"), text).expect("the list of pending cases can be written");
}

#[test]
fn the_engine_answers_the_cases_on_external_data() {
    if has_external_data() {
        Selection::all("pending.edn").check(Arc::new(Engine::default()), EXTERNAL);
    }
}

#[test]
fn the_compatible_dialect_gives_the_recorded_results() {
    Selection::all("pending.edn").compatible().check(Arc::new(Engine::compatible()), SELF_CONTAINED);
}

/// The same answers from an index that is written after every transaction.
#[test]
fn the_engine_answers_the_cases_from_an_index() {
    Selection::all("pending.edn").check(Arc::new(Engine::that_indexes()), SELF_CONTAINED);
}

/// Every query and pull stays equal to an ordinary run while the transactions of its case are committed.
#[test]
fn the_cases_hold_as_subscriptions() {
    let (counts, selection) = (Arc::new(LiveCounts::default()), Selection::sampled("pending.edn"));
    selection.check(Arc::new(Engine::that_subscribes(counts.clone())), SELF_CONTAINED);
    println!("{counts:?}");
    let least = [(&counts.subscriptions, 1000), (&counts.changes, 1000), (&counts.sliced, 100)];
    let share =
        |least: &usize| selection.sample.map_or(*least, |sample| least.div_ceil(sample.get() as usize));
    let is_enough = least.iter().all(|(count, least)| count.load(Relaxed) >= share(least));
    assert!(is_enough || selection.only.is_some(), "{counts:?}");
}

#[test]
fn the_differences_are_few_known_and_explained() {
    let recorded: Vec<String> = case_files(&["oracle"])
        .iter()
        .flat_map(|file| read_cases(file).expect("a case file"))
        .map(|case| case.id)
        .collect();
    let note =
        std::fs::read_to_string(directory().join("../../docs/design/writing.md")).expect("the note is there");
    let differences = Selection::all("pending.edn").differences;
    for (id, difference) in differences.all() {
        assert!(recorded.iter().any(|known| known == id), "no recorded case is {id}");
        assert!(note.contains(&format!("`{id}`")), "docs/design/writing.md does not explain {id}");
        assert!(difference.why.len() > 20, "{id} does not say why");
    }
    for (id, difference) in Selection::all("pending.edn").native.all() {
        assert!(difference.why.len() > 20, "{id} does not say why its native result differs");
    }
    assert!(differences.all().count() <= 6, "at most six cases may be answered otherwise");
}

#[test]
fn the_copies_of_the_oracle_cases_equal_the_external_data() {
    let originals = shared().join("oracle/cases");
    if !originals.is_dir() {
        return skip_test(&format!("{} is missing", originals.display()));
    }
    let names = |files: Vec<PathBuf>| -> Vec<_> {
        files.iter().filter_map(|f| f.file_name().map(ToOwned::to_owned)).collect()
    };
    let (copies, sources) = (case_files(&["oracle"]), files(&originals));
    assert_eq!(names(copies.clone()), names(sources.clone()));
    for (copy, source) in copies.iter().zip(&sources) {
        let read = |path: &Path| std::fs::read(path).expect("a case file reads");
        assert!(read(copy) == read(source), "{} differs from its original", copy.display());
    }
}

#[test]
fn every_case_reads_and_has_an_id_of_its_own() {
    let mut ids: Vec<String> = Vec::new();
    for file in &case_files(&[SELF_CONTAINED, EXTERNAL].concat()) {
        let cases = read_cases(file).expect("a case file");
        for case in &cases {
            for step in &case.steps {
                annals_suite::case::Step::of(step).unwrap_or_else(|message| panic!("{}: {message}", case.id));
            }
        }
        ids.extend(cases.into_iter().map(|case| case.id));
    }
    assert!(ids.len() >= 345, "{} cases", ids.len());
    let count = ids.len();
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), count, "an id stands twice");
}
