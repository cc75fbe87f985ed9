//! The S3 client against a mock server on loopback, and the validation of its settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use annals_db::T;

use crate::backend::bucket::client::{Environment, connect};
use crate::backend::bucket::*;
use crate::backend::remote::{Timeouts, is_resent};
use crate::backend::shared::SharedBackend;
use crate::tests::mock_server::{MockServer, Received, Reply};
use crate::tests::{History, INCARNATION, store};
use crate::{CachedPort, Caches, RemoteSegments, Store};

/// For tests that wait until a request is given up.
const SHORT: Timeouts = Timeouts { deadline: Duration::from_secs(1), stall: Duration::from_millis(300) };
/// For tests that count requests, which a busy host can delay.
const NO_RESENDS: Timeouts = Timeouts { deadline: Duration::from_secs(30), stall: Duration::from_secs(30) };
const QUICK_RESENDS: Timeouts = Timeouts { stall: Duration::from_millis(100), ..NO_RESENDS };

/// The state of a mock bucket.
#[derive(Default)]
struct S3 {
    objects: BTreeMap<String, Vec<u8>>,
    archived: BTreeSet<String>,
    /// Whether an upload inherits the storage class of the object that it replaces.
    stays_archived: bool,
    /// The number of conditional uploads that are still to fail with 409.
    conflicts: usize,
    ignores_ranges: bool,
}

impl S3 {
    fn reply(&mut self, request: &Received) -> Reply {
        let name = request.path.trim_start_matches("/test/").to_owned();
        let is_conditional = request.headers.contains("if-none-match");
        match (&*request.method, self.objects.get(&name)) {
            ("GET", _) if request.query.contains("list-type") => {
                Reply::Status(200, self.list(&request.query))
            }
            ("PUT", _) if is_conditional && self.conflicts > 0 => {
                self.conflicts -= 1;
                error(409, "ConditionalRequestConflict")
            }
            ("PUT", Some(_)) if is_conditional => error(412, "PreconditionFailed"),
            ("PUT", _) => {
                self.archived.retain(|archived| self.stays_archived || *archived != name);
                self.objects.insert(name, request.body.clone());
                Reply::Status(200, Vec::new())
            }
            ("DELETE", _) => {
                self.objects.remove(&name);
                Reply::Status(204, Vec::new())
            }
            (_, None) => error(404, "NoSuchKey"),
            ("GET", _) if self.archived.contains(&name) => error(403, "InvalidObjectState"),
            (_, Some(bytes)) if request.headers.contains("range: ") && !self.ignores_ranges => bytes
                .first()
                .map_or_else(|| error(416, "InvalidRange"), |first| Reply::Status(206, vec![*first])),
            (_, Some(bytes)) => Reply::Status(200, bytes.clone()),
        }
    }

    fn list(&self, query: &str) -> Vec<u8> {
        let prefix =
            url::form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "prefix").unwrap().1;
        let entry = |name| {
            format!(
                "<Contents><Key>{name}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            )
        };
        let entries: String =
            self.objects.keys().filter(|name| name.starts_with(&*prefix)).map(entry).collect();
        format!("<ListBucketResult>{entries}</ListBucketResult>").into_bytes()
    }

    fn segments(&self) -> Vec<String> {
        self.objects.keys().filter(|name| name.starts_with("seg/")).cloned().collect()
    }
}

fn error(status: u16, code: &str) -> Reply {
    Reply::Status(status, format!("<Error><Code>{code}</Code></Error>").into_bytes())
}

fn s3() -> (Arc<Mutex<S3>>, MockServer) {
    let state = Arc::new(Mutex::new(S3::default()));
    (state.clone(), MockServer::start(move |request| state.lock().unwrap().reply(request)))
}

/// Dummy credentials and a loopback endpoint for each provider, overridden by `more`.
fn environment(endpoint: &str, more: &[(&str, &str)]) -> Environment {
    let dummies = [
        ("AWS_ENDPOINT_URL", endpoint),
        ("AWS_ACCESS_KEY_ID", "dummy"),
        ("AWS_SECRET_ACCESS_KEY", "dummy"),
        ("AWS_DISABLE_BULK_DELETE", "true"),
        ("AZURE_STORAGE_ENDPOINT", endpoint),
        ("AZURE_STORAGE_ACCOUNT_NAME", "dummy"),
        ("AZURE_STORAGE_TOKEN", "dummy"),
        ("GOOGLE_BASE_URL", endpoint),
        ("GOOGLE_BEARER_TOKEN", "dummy"),
    ];
    dummies.iter().chain(more).map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

/// A bucket that has sent no request yet.
fn bucket(server: &MockServer, timeouts: Timeouts, more: &[(&str, &str)]) -> Bucket {
    let url = Url::parse("s3://test").unwrap();
    let (objects, _) = connect(Provider::Amazon, &url, &environment(&server.url(), more)).unwrap();
    let remote = Remote::new(url.into(), timeouts).unwrap();
    Bucket { objects, remote, is_made: false.into(), uplink: Arc::default() }
}

/// The bucket as a backup of `source`.
fn backup(server: &MockServer, source: &Store) -> Store {
    let (backend, source): (Arc<dyn Backend>, _) =
        (Arc::new(bucket(server, NO_RESENDS, &[])), source.clone());
    let others: Arc<RemoteSegments> = Arc::new(move |names| source.lend(names));
    Store::of(
        backend.clone(),
        CachedPort::with(Some(backend), None, &Caches::default()).unwrap(),
        Some(others),
    )
}

#[test]
fn a_conflict_is_not_taken_for_an_existing_object() {
    let (state, server) = s3();
    let bucket = bucket(&server, NO_RESENDS, &[]);
    state.lock().unwrap().conflicts = 2;
    assert!(bucket.create("piece", "first".into()).unwrap());
    state.lock().unwrap().conflicts = 1;
    assert!(!bucket.create("piece", "second".into()).unwrap());
    assert_eq!(bucket.text("piece").unwrap().unwrap(), "first");
}

#[test]
fn a_checked_copy_replaces_segments_that_are_expired_empty_or_archived() {
    let ((_dir, source), (state, server)) = (store(), s3());
    let (root, backup) = (History::new(3, 50).index(&source, 3), backup(&server, &source));
    let copy =
        || backup.bring_checked(root, || backup.name_copied_root(INCARNATION, "texts", 1, &root, T(3)));
    copy().unwrap();
    let listing =
        server.take_requests().into_iter().rfind(|put| put.method == "PUT" && put.path.ends_with("listing"));
    assert!(listing.unwrap().headers.contains("cache-control: no-cache"));
    let whole = state.lock().unwrap().objects.clone();
    let mut random = fastrand::Rng::with_seed(7);
    for round in 0..6 {
        let mut s3 = state.lock().unwrap();
        s3.ignores_ranges = round == 0;
        for name in s3.segments() {
            match random.u8(..6) {
                0 => drop(s3.objects.remove(&name)),
                1 => drop(s3.archived.insert(name)),
                2 if round > 0 => drop(s3.objects.insert(name, Vec::new())),
                _ => {}
            }
        }
        drop(s3);
        copy().unwrap();
        let s3 = state.lock().unwrap();
        assert!(s3.objects == whole && s3.archived.is_empty(), "round {round}");
    }
    let mut s3 = state.lock().unwrap();
    (s3.archived, s3.stays_archived) = (s3.segments().into_iter().collect(), true);
    drop(s3);
    assert!(copy().unwrap_err().message().contains("archived"));
    assert!(backup.lend(&[root.0]).unwrap_err().hint_text().unwrap().contains("archive"));
}

#[test]
fn an_outage_costs_one_deadline_however_many_segments_are_read() {
    let hashes: Vec<Hash> = (0..1_000u32).map(|n| Hash::of(&n.to_le_bytes())).collect();
    let server = MockServer::start(|_| Reply::Silence);
    let silent = bucket(&server, SHORT, &[]);
    assert!(
        silent.read(&hashes).iter().all(|read| read.as_ref().is_err_and(crate::backend::remote::is_outage))
    );
    let requested: BTreeSet<String> =
        server.take_requests().into_iter().map(|request| request.path).collect();
    assert!(requested.len() <= 2 * MAX_CONCURRENT, "{}", requested.len());
    for error in [silent.names("roots").unwrap_err(), silent.replace_text("listing", "").unwrap_err()] {
        assert!(error.message().ends_with("(gave up after 1s)"), "{error}");
    }
}

#[test]
fn every_kind_of_request_is_resent_when_it_stalls() {
    let (state, seen) = (Mutex::new(S3::default()), Mutex::new(BTreeSet::new()));
    let server = MockServer::start(move |request| {
        let is_probe = request.headers.contains("range: ");
        let is_first = seen.lock().unwrap().insert((request.method.clone(), request.path.clone(), is_probe));
        match state.lock().unwrap().reply(request) {
            Reply::Status(200, body)
                if is_first && request.method == "GET" && request.path.contains("/seg/") =>
            {
                Reply::Slow(body, Duration::from_secs(60))
            }
            _ if is_first => Reply::Silence,
            reply => reply,
        }
    });
    let (bucket, stored) = (bucket(&server, QUICK_RESENDS, &[]), Bytes::from_static(b"segment"));
    let (hash, mut sink) = (Hash::of(&stored), bucket.sink());
    sink.put(hash, &stored).and_then(|()| sink.flush()).unwrap();
    assert_eq!(bucket.have(&[hash]).unwrap(), [true]);
    assert_eq!(bucket.read(&[hash]).remove(0).unwrap(), stored);
    bucket.replace_text("files/listing", "text").unwrap();
    assert_eq!(bucket.create_or_get("files/entry", &stored).unwrap(), stored);
    bucket.remove(vec!["files/listing".to_owned()]).unwrap();
    assert_eq!(bucket.names("files").unwrap(), ["entry"]);
}

#[test]
fn a_slow_response_counts_although_its_request_was_resent() {
    let (send, resent) = std::sync::mpsc::channel();
    let first = Mutex::new(Some(resent));
    let server = MockServer::start(move |_| {
        let resent = first.lock().unwrap().take();
        let Some(resent) = resent else {
            let _ = send.send(());
            return Reply::Silence;
        };
        resent.recv().unwrap();
        Reply::Status(200, "late".into())
    });
    let timeouts = Timeouts { stall: Duration::from_secs(2), ..NO_RESENDS };
    assert_eq!(bucket(&server, timeouts, &[]).text("file").unwrap().unwrap(), "late");
}

#[tokio::test]
async fn only_a_resent_request_needs_a_new_connection() {
    let attempt = || async { if is_resent() { Response::Ok(()) } else { std::future::pending().await } };
    Retry::new(Request::Get, QUICK_RESENDS).run(attempt).await.unwrap();
    assert!(!is_resent() && Timeouts::default().stall < Duration::from_secs(2));
}

#[test]
fn a_listing_passes_its_offset_to_the_bucket() {
    let (_, server) = s3();
    bucket(&server, NO_RESENDS, &[]).names_after("logs/shop", "entries/7").unwrap();
    let query = server.take_requests().remove(0).query;
    let mut pairs = url::form_urlencoded::parse(query.as_bytes());
    assert!(pairs.any(|(name, value)| name == "start-after" && value == "logs/shop/entries/7"), "{query}");
}

#[test]
fn an_overloaded_bucket_is_retried_until_it_recovers() {
    let failures = Mutex::new(0..6);
    let server = MockServer::start(move |_| match failures.lock().unwrap().next() {
        Some(_) => error(503, "SlowDown"),
        None => Reply::Status(200, "there".into()),
    });
    assert_eq!(bucket(&server, NO_RESENDS, &[]).text("file").unwrap().unwrap(), "there");
}

#[test]
fn expired_credentials_are_retried_only_briefly() {
    let server = MockServer::start(|_| error(400, "ExpiredToken"));
    let error = bucket(&server, NO_RESENDS, &[]).text("format").unwrap_err();
    assert!(error.message().ends_with("(gave up after 2s)"), "{error}");
    assert_eq!(error.hint_text(), Some("renew the credentials"));
}

#[test]
fn a_permanent_failure_is_not_retried_and_its_hint_names_the_cause() {
    for (status, code, hint) in [
        (301, "PermanentRedirect", "AWS_REGION"),
        (400, "InvalidRequest", "settings"),
        (403, "InvalidAccessKeyId", "credentials"),
    ] {
        let server = MockServer::start(move |_| error(status, code));
        let bucket = bucket(&server, NO_RESENDS, &[]);
        for error in [bucket.text("format").unwrap_err(), bucket.names("roots").unwrap_err()] {
            assert!(error.hint_text().unwrap().contains(hint), "{error:?}");
        }
        assert_eq!(server.take_requests().len(), 2, "{code}");
    }
}

#[test]
fn client_options_in_the_environment_are_used() {
    let (_, server) = s3();
    bucket(&server, NO_RESENDS, &[("AWS_USER_AGENT", "tester"), ("AWS_SESSION_TOKEN", "")])
        .text("a")
        .unwrap();
    let headers = server.take_requests().remove(0).headers;
    assert!(headers.contains("user-agent: tester") && !headers.contains("security-token"), "{headers}");
    let slow = environment(&server.url(), &[("AWS_TIMEOUT", "2m")]);
    let (_, timeouts) = connect(Provider::Amazon, &Url::parse("s3://test").unwrap(), &slow).unwrap();
    assert_eq!(timeouts.deadline, Duration::from_secs(120));
}

/// No request is sent here: clients are only built.
#[test]
fn an_invalid_setting_is_rejected_by_name() {
    let rejected = |environment: &Environment, name: &str| {
        let (provider, url) = match name.split('_').next() {
            Some("AWS") => (Provider::Amazon, "s3://test"),
            Some("GOOGLE") => (Provider::Google, "gs://test"),
            _ => (Provider::Azure, "az://test"),
        };
        let error = connect(provider, &Url::parse(url).unwrap(), environment).err();
        error.is_some_and(|error| error.code() == Code::Config && error.message().contains(name))
    };
    let endpoints =
        "AWS_ENDPOINT_URL AWS_ENDPOINT_URL_S3 AWS_ENDPOINT AZURE_STORAGE_ENDPOINT GOOGLE_BASE_URL";
    let not_urls = "|127.0.0.1:9|localhost:9|localhost|http://|http:/localhost|ftp://localhost|http://local host\
        |http://localhost:port|http://localhost:99999|\"http://localhost\"|http://localhost?a|http://%7Bhost%7D";
    let others = [
        ("AWS_ACCESS_KEY_ID", "a\nb"),
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SESSION_TOKEN", "a\rb"),
        ("AWS_REGION", "US East (Ohio)"),
        ("AWS_CA_BUNDLE", "/no/such/file"),
        ("AZURE_STORAGE_TOKEN", "a\nb"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "a b"),
        ("AZURITE_BLOB_STORAGE_URL", "localhost:9"),
    ];
    let endpoints = endpoints.split(' ').flat_map(|name| not_urls.split('|').map(move |value| (name, value)));
    for (name, value) in endpoints.chain(others) {
        assert!(rejected(&environment("http://127.0.0.1:9", &[(name, value)]), name), "{name}={value:?}");
    }
    let mut profile = environment("http://127.0.0.1:9", &[("AWS_PROFILE", "work")]);
    assert!(!rejected(&profile, "AWS_PROFILE"));
    profile.retain(|name, _| !name.contains("ACCESS_KEY"));
    assert!(rejected(&profile, "AWS_PROFILE"));
}
