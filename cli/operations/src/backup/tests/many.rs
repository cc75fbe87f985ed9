//! Tests of runs that copy several databases.

use std::fs;

use annals_client::Error;
use annals_db::layout::{self, StoreReader};

use super::*;
use crate::backup::follow::ContinuousBackup;
use crate::backup::publish::Publication;

const COUNT: u128 = 6;

/// A store whose databases `firm-1` and so on have a root at t 1, and the segments of a root at t 2.
struct Firms {
    directories: [tempfile::TempDir; 2],
    store: Store,
    roots: Vec<Vec<Hash>>,
    to: Location,
}

impl Firms {
    fn new() -> Firms {
        let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [from, to] = directories.each_ref().map(|directory| annals_store::url_of(directory.path()));
        let store = Store::open(&from).unwrap();
        let roots = (1..=COUNT).map(|firm| history(&store, Incarnation(firm), 2, 0)).collect();
        let firms = Firms { directories, store, roots, to: Location::parse(&to).unwrap() };
        (1..=COUNT).for_each(|firm| firms.advance(firm, 1));
        firms
    }

    fn root(&self, firm: u128, t: u64) -> Hash {
        self.roots[firm as usize - 1][t as usize - 1]
    }

    fn advance(&self, firm: u128, t: u64) {
        self.store
            .put_named_root(Incarnation(firm), &format!("firm-{firm}"), t, &self.root(firm, t))
            .unwrap();
    }

    /// The file of a leaf of the newest root at `t`.
    fn leaf(&self, firm: u128, t: u64) -> String {
        layout::segment(&self.store.read_root(Incarnation(firm), t).unwrap().unwrap().1.stats)
    }

    /// For each database, its t and whether it had new data.
    async fn back_up(&self) -> Vec<Result<(u64, bool), Code>> {
        let (source, mut results) = (Source::Store(self.store.clone()), Vec::new());
        let collect = |name: &str, result: Result<crate::backup::copy::Copied, Error>| {
            assert_eq!(name, format!("firm-{}", results.len() + 1));
            results.push(result.map(|copied| (copied.t.0, copied.bytes > 0)).map_err(|error| error.code()));
            Ok::<(), Error>(())
        };
        source.back_up_all(&self.to, &Reporter::new(|_| ()), collect).await.unwrap();
        results
    }

    async fn problems(&self) -> Vec<String> {
        crate::backup::verify::check(&self.to, &Reporter::new(|_| ())).await.unwrap().problems
    }
}

#[tokio::test]
async fn unchanged_databases_are_skipped_unless_they_have_lost_something() {
    let firms = Firms::new();
    assert_eq!(firms.back_up().await, [Ok((1, true)); 6]);
    assert_eq!(firms.back_up().await, [Ok((1, false)); 6]);
    let backup = firms.directories[1].path();
    firms.advance(2, 2);
    fs::remove_file(backup.join(firms.leaf(3, 1))).unwrap();
    fs::write(backup.join(firms.leaf(4, 1)), "truncated").unwrap();
    fs::remove_file(backup.join(layout::root(Incarnation(5), 1))).unwrap();
    let expected = [(1, false), (2, true), (1, true), (1, true), (1, false), (1, false)];
    assert_eq!(firms.back_up().await, expected.map(Ok));
    assert_eq!(firms.problems().await, [""; 0]);
    let listing = fs::read_to_string(backup.join("listing")).unwrap();
    assert!(listing.contains(&layout::root(Incarnation(2), 2)), "{listing}");
}

#[tokio::test]
async fn a_database_that_cannot_be_copied_stops_no_other() {
    let firms = Firms::new();
    fs::remove_file(firms.directories[0].path().join(firms.leaf(3, 1))).unwrap();
    let mut expected = [Ok((1, true)); 6];
    expected[2] = Err(Code::SegmentUnavailable);
    assert_eq!(firms.back_up().await, expected);
    let verified = crate::backup::verify::check(&firms.to, &Reporter::new(|_| ())).await.unwrap();
    assert_eq!(verified.problems, [""; 0]);
    assert_eq!(verified.unfinished.unwrap().message(), "the backup is unfinished: 'firm-3' is missing");
}

#[tokio::test]
async fn an_unreadable_segment_stays_until_the_source_can_replace_it() {
    let firms = Firms::new();
    firms.back_up().await;
    let [original, copy] =
        firms.directories.each_ref().map(|directory| directory.path().join(firms.leaf(3, 1)));
    fs::remove_file(original).unwrap();
    fs::write(&copy, "misread").unwrap();
    assert_eq!(firms.back_up().await[2], Err(Code::SegmentUnavailable));
    assert_eq!(fs::read_to_string(copy).unwrap(), "misread");
}

#[tokio::test]
async fn a_continuous_backup_does_not_read_idle_databases() {
    let firms = Firms::new();
    let source = Source::Store(firms.store.clone());
    let mut backup = ContinuousBackup::new(source, firms.to.clone(), 10, Reporter::new(|_| ()));
    let mut new = Vec::new();
    backup.pass(&mut new).await.unwrap();
    assert_eq!(new.len(), 6);
    // Reading this root would fail the pass.
    let idle = firms.directories[0].path().join(layout::root(Incarnation(1), 1));
    fs::write(idle, firms.root(2, 2).to_hex()).unwrap();
    firms.advance(4, 2);
    new.clear();
    backup.pass(&mut new).await.unwrap();
    assert_eq!(Vec::from_iter(new.iter().map(|copied| (copied.name.as_str(), copied.t))), [("firm-4", T(2))]);
}

#[tokio::test]
async fn a_source_database_that_has_lost_its_only_root_is_reported() {
    let firms = Firms::new();
    firms.store.put_listing().unwrap();
    fs::remove_file(firms.directories[0].path().join(layout::root(Incarnation(3), 1))).unwrap();
    let (source, mut failures) = (Source::Store(firms.store.clone()), Vec::new());
    let collect = |name: &str, result: Result<crate::backup::copy::Copied, Error>| {
        failures.extend(result.err().map(|error| (name.to_owned(), error.code())));
        Ok::<(), Error>(())
    };
    source.back_up_all(&firms.to, &Reporter::new(|_| ()), collect).await.unwrap();
    assert_eq!(failures, [(Incarnation(3).to_hex(), Code::DataLoss)]);
}

#[tokio::test]
async fn a_publication_does_not_list_the_other_databases() {
    let firms = Firms::new();
    let started = Publication::start(
        Source::Store(firms.store.clone()),
        "firm-4",
        firms.to.clone(),
        Reporter::new(|_| ()),
    );
    let (mut publication, _) = started.await.unwrap();
    assert!(publication.pass().await.unwrap().is_none());
    firms.advance(4, 2);
    // Listing the names would fail the pass.
    let names = firms.directories[0].path().join(layout::DATABASES);
    fs::remove_dir_all(&names).unwrap();
    fs::write(names, "").unwrap();
    assert_eq!(publication.pass().await.unwrap().map(|copied| copied.t), Some(T(2)));
}
