//! Tests of a backup on a web server that behaves like a CDN.

use std::fs;
use std::path::Path;

use annals_db::T;

use super::*;
use crate::Store;
use crate::tests::mock_server::{MockServer, Reply};
use crate::tests::{INCARNATION, backup};

/// Sends chunked responses, requires a token, and responds with 403 for a missing file.
fn cdn(dir: &Path) -> (MockServer, String) {
    let dir = dir.to_owned();
    let server = MockServer::start(move |request| {
        match request.path.strip_prefix("/my%20backup/").map(|name| fs::read(dir.join(name))) {
            Some(Ok(bytes)) if request.query == "sig=secret%2B" => Reply::Chunked(bytes),
            _ => Reply::Status(403, Vec::new()),
        }
    });
    let url = format!("{}/my backup/?sig=secret%2B", server.url());
    (server, url)
}

#[test]
fn a_backup_is_read_through_a_cdn() {
    let (dir, _) = backup();
    let (server, url) = cdn(dir.path());
    let store = Store::open(&url).unwrap();
    assert!(store.cut_short().unwrap().is_empty() && store.verify_names().unwrap().is_empty());
    assert_eq!(store.open_newest(INCARNATION).unwrap().unwrap().0.basis(), T(3));
    for request in server.take_requests() {
        let is_revalidated = request.headers.contains("cache-control: no-cache");
        assert_eq!(is_revalidated, !request.path.contains("/seg/"), "{request:?}");
    }
}

#[test]
fn a_forbidden_file_is_not_taken_for_a_missing_one() {
    let (dir, local) = backup();
    let (_server, url) = cdn(dir.path());
    let error = Store::open(&url.replace("%2B", "")).err().unwrap();
    assert!(error.message().contains("403") && !format!("{error:?}").contains("secret"), "{error:?}");
    fs::remove_dir_all(dir.path().join("tails")).unwrap();
    local.put_listing().unwrap();
    let store = Store::open(&url).unwrap();
    assert!(store.cut_short().unwrap().contains_key(&INCARNATION));
    fs::remove_file(dir.path().join("lost")).unwrap();
    assert_eq!(store.cut_short().unwrap_err().code(), Code::Storage, "the listing names it");
}

#[test]
fn nothing_is_written_to_a_web_server() {
    let (dir, _) = backup();
    let (server, url) = cdn(dir.path());
    let store = Store::open(&url).unwrap();
    let pruned = store.prune(|| Ok(Vec::new()), std::time::Duration::ZERO, false).map(drop);
    for result in [store.try_place(), store.put_listing(), store.keep([b"x"]), pruned] {
        assert_eq!(result.unwrap_err().code(), Code::Config);
    }
    assert!(server.take_requests().iter().all(|request| request.method == "GET"));
}
