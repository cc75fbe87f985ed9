//! Runs every case file against a cluster, through the thin client, an embedded peer and the HTTP protocols.
//!
//! `ANNALS_CASE=area/id` runs one case and prints each step with its result.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use annals_suite::embedded::Embedded;
use annals_suite::harness::Folder;
use annals_suite::http::{OverHttp, Protocol};
use annals_suite::remote::Remote;
use annals_suite::system::System;
use annals_suite::{Differences, Pending, Selection, run_files};

fn files(root: &Path) -> Vec<PathBuf> {
    let entries = ["oracle", "annals", "mbrainz"].iter().flat_map(|folder| {
        let entries = std::fs::read_dir(root.join(folder)).expect("the cases are there");
        entries.map(|entry| entry.expect("an entry").path())
    });
    let mut files: Vec<PathBuf> =
        entries.filter(|path| path.extension().is_some_and(|end| end == "edn")).collect();
    files.sort();
    files
}

/// `failing` is the file of the cases that must fail.
fn check_cases(system: Arc<dyn System>, failing: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../conformance");
    let selection = Selection {
        only: std::env::var("ANNALS_CASE").ok(),
        pending: Pending::read(&root.join(failing)).expect("the list of pending cases"),
        differences: Differences::read(&root.join("differences.edn")).expect("the list of differences"),
    };
    let tally = run_files(system, &files(&root), &selection).expect("the case files");
    assert!(tally.is_good(), "cases failed; see above");
}

#[test]
fn the_thin_client_answers_every_case() {
    let folder = Folder::serving(&["--peers", "2"]);
    check_cases(Arc::new(Remote::new(folder.client()).expect("a runtime")), "pending.edn");
}

#[test]
fn an_embedded_peer_answers_every_case() {
    let folder = Folder::serving(&[]);
    let (config, identity) = folder.embedded();
    let store = folder.path().join("store").canonicalize().expect("the store is there");
    let peer = Embedded::start(folder.client(), config, identity, &format!("file://{}", store.display()));
    check_cases(Arc::new(peer.expect("the peer follows the group")), "pending.edn");
}

fn over_http(protocol: Protocol, failing: &str) {
    let folder = Folder::serving(&[]);
    let [url, key] = &folder.web();
    check_cases(Arc::new(OverHttp::new(folder.client(), protocol, url, key).expect("a client")), failing);
}

#[test]
fn the_native_http_api_passes_every_case() {
    over_http(Protocol::Native, "native-http.edn");
}

#[test]
fn the_datomic_protocol_passes_every_case() {
    over_http(Protocol::Datomic, "datomic-protocol.edn");
}
