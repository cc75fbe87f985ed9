//! Tests of a backup on a web server that behaves like a CDN.

use std::fs;
use std::path::Path;
use std::time::Duration;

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
    let pruned = store.prune(|| Ok(Vec::new()), Duration::ZERO, false).map(drop);
    for result in [store.try_place(), store.put_listing(), store.keep([b"x"]), pruned] {
        assert_eq!(result.unwrap_err().code(), Code::Config);
    }
    assert!(server.take_requests().iter().all(|request| request.method == "GET"));
}

#[test]
fn a_download_that_makes_progress_outlasts_its_deadline_and_a_stalled_one_does_not() {
    let server = MockServer::start(|request| match &*request.path {
        "/slow" => Reply::Slow(vec![b'x'; 60], Duration::from_millis(50)),
        "/stalled" => Reply::Slow(vec![b'x'], Duration::from_secs(60)),
        _ => Reply::Status(404, Vec::new()),
    });
    let timeouts = Timeouts { deadline: Duration::from_secs(2), stall: Duration::from_millis(500) };
    let web = Web::open(&server.url().parse().unwrap(), "the server".to_owned(), timeouts).unwrap();
    assert_eq!(web.text("slow").unwrap(), Some("x".repeat(60)));
    assert!(crate::backend::remote::is_outage(&web.text("stalled").unwrap_err()));
}
