//! Tests against the frozen output of `annals follow`, served from a map in place of a web server.

use std::collections::BTreeMap;
use std::path::Path;

use annals_wire::v1::subscription::Subject;
use annals_wire::v1::{LiveChange, LiveQuery};
use annals_wire::{Rows, decode_error};

use super::*;
use crate::v1::Empty;

/// Its root is at t 5, where x is 3. A tail file sets x to 4 at t 6.
const FORGETFUL: &str = "01a2af964055756b8070058a6b0cddff";
const VALUES: &str = "[:find ?k ?v :where [?e :n/key ?k] [?e :n/value ?v]]";

#[derive(Default)]
struct Driver {
    follower: Follower,
    store: BTreeMap<String, Vec<u8>>,
    requests: Vec<String>,
}

impl Driver {
    fn new() -> Driver {
        let mut driver = Driver::default();
        driver
            .load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compatibility/format-4/copy"), "");
        driver
    }

    fn load(&mut self, directory: &Path, prefix: &str) {
        for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
            let name = format!("{prefix}{}", entry.file_name().to_str().unwrap());
            match entry.path().is_dir() {
                true => self.load(&entry.path(), &format!("{name}/")),
                false => _ = self.store.insert(name, std::fs::read(entry.path()).unwrap()),
            }
        }
    }

    /// Rewrites the listing with the files that `keep` accepts.
    fn list(&mut self, keep: impl Fn(&str) -> bool) {
        let is_listed =
            |name: &&String| *name == "lost" || layout::LISTED.iter().any(|it| name.starts_with(it));
        let names = self.store.keys().filter(is_listed).filter(|name| keep(name));
        let names: String = names.map(|name| format!("{name}\n")).collect();
        let listing = format!("blake3 {}\n{names}", Hash::of(names.as_bytes()));
        self.store.insert("listing".to_owned(), listing.into_bytes());
    }

    fn run(&mut self, operation: Operation) -> Result<FollowerOutput> {
        let mut files = Vec::new();
        for _ in 0..50 {
            let output = self.follower.handle(FollowerInput { files, operation: Some(operation.clone()) });
            if output.fetch.is_empty() {
                return if output.error.is_empty() { Ok(output) } else { Err(decode_error(output.error)) };
            }
            self.requests.extend(output.fetch.clone());
            let fetch = |name| FetchedFile { content: self.store.get(&name).cloned().map(Into::into), name };
            files = output.fetch.into_iter().map(fetch).collect();
        }
        panic!("the operation does not end");
    }

    fn open(&mut self, database: &str) -> Result<u64> {
        self.open_with_cache(database, 0)
    }

    fn open_with_cache(&mut self, database: &str, cache_bytes: u64) -> Result<u64> {
        Ok(self
            .run(Operation::Open(FollowerSettings { database: database.to_owned(), cache_bytes }))?
            .basis_t)
    }

    fn poll(&mut self) -> Result<FollowerOutput> {
        self.run(Operation::Poll(Empty {}))
    }

    fn query(&mut self, query: &str) -> Result<String> {
        Ok(rows(&self.run(Operation::Read(subscription(0, query)))?.result.unwrap().change.unwrap()))
    }
}

fn subscription(id: u64, query: &str) -> Subscription {
    let subject = Some(Subject::Query(LiveQuery { query: query.to_owned(), inputs: Vec::new() }));
    Subscription { id, subject, ..Subscription::default() }
}

/// The inserted rows, as text.
fn rows(change: &LiveChange) -> String {
    let rows = Rows::new(change.rows.as_ref().unwrap()).unwrap();
    let cells = |row| rows.row(row).unwrap().iter().map(ToString::to_string).collect::<Vec<_>>();
    (0..rows.len()).map(|row| cells(row).join(" ")).collect::<Vec<_>>().join(", ")
}

#[test]
fn reads_the_root_and_the_tail_and_fetches_each_segment_once() {
    let mut driver = Driver::new();
    assert_eq!(driver.open("forgetful").unwrap(), 6);
    assert_eq!(driver.query(VALUES).unwrap(), r#""x" 4, "z" 1"#);
    let requests = driver.requests.len();
    assert_eq!(driver.query(VALUES).unwrap(), r#""x" 4, "z" 1"#);
    assert_eq!(driver.poll().unwrap().basis_t, 6);
    assert_eq!(driver.requests[requests..], ["listing"]);
    assert_eq!(driver.open(FORGETFUL).unwrap(), 6);
    assert_eq!(driver.open("things").unwrap(), 15);
}

#[test]
fn a_subscription_follows_the_tail_and_ignores_an_older_listing() {
    let mut driver = Driver::new();
    driver.list(|name| !name.starts_with("tails"));
    assert_eq!(driver.open("forgetful").unwrap(), 5);
    let first = driver.run(Operation::Subscribe(subscription(1, VALUES))).unwrap().changes;
    assert_eq!(rows(first[0].change.as_ref().unwrap()), r#""x" 3, "z" 1"#);
    driver.run(Operation::Subscribe(subscription(2, "[:find ?k :where [_ :n/key ?k]]"))).unwrap();

    driver.list(|_| true);
    let update = driver.poll().unwrap();
    let changes: Vec<_> =
        update.changes.iter().flat_map(|it| &it.change).map(|it| (it.id, rows(it))).collect();
    assert_eq!((update.basis_t, changes), (6, vec![(1, r#""x" 4"#.to_owned())]));

    driver.list(|name| !name.starts_with("tails"));
    let update = driver.poll().unwrap();
    assert_eq!((update.basis_t, update.changes.len()), (6, 0));
}

#[test]
fn a_corrupt_file_is_reported_and_the_follower_recovers() {
    let mut driver = Driver::new();
    driver.open("forgetful").unwrap();
    driver.query(VALUES).unwrap();
    for name in driver.requests.clone() {
        let mut driver = Driver::new();
        let flip = |driver: &mut Driver| {
            let content = driver.store.get_mut(&name).unwrap();
            let middle = content.len() / 2;
            content[middle] ^= 0x40;
        };
        flip(&mut driver);
        let opened = driver.open("forgetful");
        let error = opened.clone().and_then(|_| driver.query(VALUES)).unwrap_err();
        assert_eq!(
            error.code(),
            if name == "format" { Code::FormatUnsupported } else { Code::DataLoss },
            "{name}"
        );
        flip(&mut driver);
        opened.or_else(|_| driver.open("forgetful")).unwrap();
        assert_eq!(driver.query(VALUES).unwrap(), r#""x" 4, "z" 1"#, "{name}");
    }
}

#[test]
fn missing_files_are_errors_and_not_older_results() {
    let mut driver = Driver::new();
    driver.open("forgetful").unwrap();
    driver.store.retain(|name, _| !name.starts_with("seg"));
    assert_eq!(driver.query(VALUES).unwrap_err().code(), Code::SegmentUnavailable);

    let (mut driver, tail) = (Driver::new(), format!("tails/{FORGETFUL}/6-6"));
    driver.store.remove(&tail);
    assert_eq!(driver.open("forgetful").unwrap_err().code(), Code::SegmentUnavailable);
    driver.store.insert("lost".to_owned(), format!("{tail}\n").into_bytes());
    driver.list(|_| true);
    assert_eq!(driver.open("forgetful").unwrap_err().code(), Code::DataLoss);
    assert_eq!(driver.open("things").unwrap(), 15);
}

#[test]
fn a_wrong_name_or_location_is_explained() {
    let mut driver = Driver::new();
    assert_eq!(driver.poll().unwrap_err().code(), Code::InvalidArgument);
    for (name, code) in [("", Code::InvalidArgument), ("other", Code::DbNotFound)] {
        let error = driver.open(name).unwrap_err();
        assert_eq!(error.code(), code);
        assert_eq!(error.hint_text(), Some("specify one of these databases: forgetful, free, things, young"));
    }
    driver.list(|name| name.contains(FORGETFUL));
    assert_eq!(driver.open("").unwrap(), 6);
    driver.store.clear();
    assert_eq!(driver.open("").unwrap_err().code(), Code::Config);
}

#[test]
fn a_name_moves_to_the_database_that_was_written_last() {
    let mut driver = Driver::new();
    driver.open("forgetful").unwrap();
    driver
        .run(Operation::Subscribe(subscription(1, "[:find (count ?tx) :where [?tx :db/txInstant]]")))
        .unwrap();
    driver.store.insert("databases/01a2af963d5e77fd900383cc1a87211b.forgetful".to_owned(), Vec::new());
    driver.list(|name| !name.ends_with(".free"));
    let update = driver.poll().unwrap();
    assert_eq!((update.basis_t, rows(update.changes[0].change.as_ref().unwrap())), (4, "4".to_owned()));

    // A tail file that the root covers has no effect on the choice, but a later one may.
    driver.store.insert(format!("tails/{FORGETFUL}/5-5"), Vec::new());
    driver.list(|name| !name.ends_with(".free") && !name.ends_with("/6-6"));
    assert_eq!(driver.open("forgetful").unwrap(), 4);
    driver.store.insert(format!("tails/{FORGETFUL}/6-6"), Vec::new());
    driver.list(|name| !name.ends_with(".free"));
    assert_eq!(driver.open("forgetful").unwrap_err().code(), Code::DataLoss);
}

#[test]
fn a_name_file_that_matches_no_witness_is_ignored() {
    let mut driver = Driver::new();
    driver.store.insert(format!("databases/{FORGETFUL}.renamed"), Vec::new());
    driver.store.insert(format!("databases/{FORGETFUL}"), b"corrupt".to_vec());
    driver.list(|_| true);
    assert_eq!(driver.open("corrupt").unwrap_err().code(), Code::DbNotFound);
    assert_eq!(driver.open("forgetful").unwrap(), 6);
}

#[test]
fn the_cache_stays_within_its_limit() {
    let queries = [VALUES, "[:find ?v :where [13194139534312 _ ?v]]", "[:find ?e :where [?e :n/key \"z\"]]"];
    let mut driver = Driver::new();
    driver.open("forgetful").unwrap();
    let expected = queries.map(|query| driver.query(query).unwrap());
    let (all_bytes, mut answered, mut rejected) = (driver.follower.cached_bytes(), 0, 0);
    for limit in (1..20).map(|part| all_bytes * part / 20) {
        let opened = driver.open_with_cache("forgetful", limit as u64);
        for (query, expected) in queries.iter().zip(&expected).cycle().take(6) {
            match opened.clone().and_then(|_| driver.query(query)) {
                Ok(found) => {
                    assert_eq!(&found, expected);
                    driver.poll().unwrap();
                    assert!(driver.follower.cached_bytes() <= limit);
                    answered += 1;
                }
                Err(error) => {
                    assert_eq!(error.code(), Code::MemoryBudgetExceeded);
                    rejected += 1;
                }
            }
        }
    }
    assert!(answered > 0 && rejected > 0, "{answered} answered, {rejected} rejected");
}
