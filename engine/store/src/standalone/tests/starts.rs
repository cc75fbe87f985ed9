//! Listings that begin at the recorded start of a log, and the first read that relies on them.

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::hooked::{Call, Hooked};
use super::{commit, index, note, notes, notes_in, shop};
use crate::backend::Backend;
use crate::backend::memory::Memory;
use crate::backend::shared::SharedBackend;
use crate::standalone::Standalone;

fn process(files: &Arc<Memory>) -> Standalone {
    Hooked::new(files, |_| Ok(())).open(true).unwrap()
}

fn starts(files: &Memory) -> Vec<String> {
    files.names("catalog/shop").unwrap().into_iter().filter(|name| name.starts_with("start-")).collect()
}

#[test]
fn opening_and_committing_never_list_the_entries_that_were_deleted() {
    let files = Arc::default();
    let mut log = shop(&process(&files), &["a", "b"]);
    index(&mut log);
    commit(&mut log, &note("c"));
    let start = format!("entries/{:020}", log.root().position);

    let cold = Hooked::new(&files, |_| Ok(()));
    let offsets = cold.offsets.clone();
    let mut other = cold.open(true).unwrap().log("shop").unwrap();
    commit(&mut log, &note("d"));
    other.refresh().unwrap();
    commit(&mut other, &note("e"));
    assert_eq!(notes(&other.head().unwrap().db), ["a", "b", "c", "d", "e"]);
    let offsets = offsets.lock().unwrap();
    assert!(!offsets.is_empty() && offsets.iter().all(|offset| *offset >= start), "{offsets:?}");
}

#[test]
fn a_wrong_or_missing_start_changes_no_result_and_is_replaced() {
    for start in [None, Some("start-1-1"), Some("start-1-6"), Some("start-1-99"), Some("start-9-99")] {
        let files: Arc<Memory> = Arc::default();
        let mut log = shop(&process(&files), &["a"]);
        index(&mut log);
        ["b", "c", "d", "e"].into_iter().for_each(|text| commit(&mut log, &note(text)));
        files.remove(starts(&files).iter().map(|name| format!("catalog/shop/{name}")).collect()).unwrap();
        if let Some(start) = start {
            files.create_or_get(&format!("catalog/shop/{start}"), &Bytes::new()).unwrap();
        }
        assert_eq!(notes_in(&process(&files)), ["a", "b", "c", "d", "e"], "{start:?}");
        index(&mut log);
        assert_eq!(starts(&files), [format!("start-{}-{}", log.root().number, log.root().position)]);
    }
}

#[test]
fn an_entry_that_is_replaced_after_its_listing_does_not_count() {
    let files: Arc<Memory> = Arc::default();
    let mut writer = shop(&process(&files), &[]);
    commit(&mut writer, &note("stray"));
    let names = Vec::from_iter((1..=writer.position()).map(|position| writer.files().entry(position)));
    let strays = Vec::from_iter(names.iter().map(|name| (name.clone(), files.content(name).unwrap())));
    let name = names.last().unwrap().clone();
    files.remove(vec![name.clone()]).unwrap();
    let mut writer = process(&files).log("shop").unwrap();
    commit(&mut writer, &note("a"));

    let shared = files.clone();
    let meanwhile = Mutex::new(Some(move || {
        index(&mut writer);
        for (name, bytes) in &strays {
            shared.create_or_get(name, bytes).unwrap();
        }
    }));
    let hook = move |call: Call<'_>| {
        let reads_entry = matches!(call, Call::Get(names) if names.contains(&name));
        meanwhile.lock().unwrap().take_if(|_| reads_entry).into_iter().for_each(|mut run| run());
        Ok(())
    };
    assert_eq!(notes_in(&Hooked::new(&files, hook).open(true).unwrap()), ["a"]);
}
