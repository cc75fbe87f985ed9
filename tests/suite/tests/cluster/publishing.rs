//! `annals publish`: what the holder of a URL can and cannot do, and what reaches the published copy.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use annals_db::segment::{Hash, Segment};
use annals_suite::harness::{Cli, Folder, errors, one_line, printed, wait_until};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;

const KEY: [u8; 16] = [7; 16];
const SCHEMA: &str = "[{:db/ident :name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
/// Nothing in it repeats, so that compression leaves it intact.
const SECRET: &str = "qV7#zK!pX2@mW9&rT5";

fn create(source: &Cli, database: &str, name: &str) {
    source.create(database, &format!("{SCHEMA} [{{:db/ident :first :name {name:?}}}]"));
}

/// The names in the database `shop`, or nothing if it cannot be read.
fn names(reader: &Cli) -> String {
    one_line(&printed(&reader.output("query shop '[:find [?n ...] :where [_ :name ?n]]' --format edn")))
}

/// Whether a segment or a tail file below `path` contains [`SECRET`].
fn has_secret(path: &Path) -> bool {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().any(|entry| has_secret(&entry.path()));
    }
    // The file may have been removed meanwhile.
    let stored = std::fs::read(path).unwrap_or_default();
    let has = |bytes: &[u8]| bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes());
    let decoded = |line| base64::engine::general_purpose::STANDARD.decode(line).unwrap_or_default();
    match Segment::decode(&Hash::of(&stored), &stored) {
        Ok(Segment::LogLeaf(leaf)) => (0..leaf.len()).any(|row| has(leaf.body_bytes(row))),
        _ => has(&stored) || stored.split(|byte| *byte == b'\n').any(|line| has(&decoded(line))),
    }
}

/// Serves the files below `root` like Cloud CDN, until the process ends. Returns its URL.
fn start_cdn(root: PathBuf, latency: Duration) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    let base = url.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::sleep(latency);
            drop(serve(&stream, &base, &root));
        }
    });
    url
}

fn serve(mut stream: &TcpStream, base: &str, root: &Path) -> std::io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let permitted = || {
        let (path, query) = head.strip_prefix("GET /")?.split_once(' ')?.0.split_once('?')?;
        let (policy, signature) = query.split_once("&Signature=")?;
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &KEY);
        hmac::verify(&key, policy.as_bytes(), &URL_SAFE.decode(signature).ok()?).ok()?;
        let prefix = URL_SAFE.decode(policy.strip_prefix("URLPrefix=")?.split_once('&')?.0).ok()?;
        format!("{base}/{path}").as_bytes().starts_with(&prefix).then_some(path)
    };
    let (status, body) = match permitted() {
        Some(path) => std::fs::read(root.join(path)).map_or((404, Vec::new()), |body| (200, body)),
        None => (403, Vec::new()),
    };
    let head = format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), &body].concat())
}

/// Publishes `shop` on a new CDN. The output is its signed URL.
fn publish_shop(folder: &Folder, latency: Duration) -> Output {
    folder.write("key", URL_SAFE.encode(KEY));
    let base = start_cdn(folder.path().join("www"), latency);
    folder.output(
        format!("publish shop www/shop --url {base}/shop --cdn-key-name k --cdn-key-file key").as_str(),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_databases_of_a_slow_store_are_listed() {
    let folder = Folder::serving(&[]);
    create(&folder, "shop", "Ann");
    let url = printed(&publish_shop(&folder, Duration::from_millis(600)));
    assert_eq!(folder.store(url.trim()).ok(&["db", "list"]), "shop\n");
    let client = annalsdb::connect(url.trim()).await.expect("a store");
    assert_eq!(client.databases_of_peers().await.expect("a listing")[0].name, "shop");
}

#[test]
fn a_signed_url_reads_clones_and_follows_one_database_and_nothing_else() {
    let folder = Folder::serving(&[]);
    let (admin, reader) = (&folder, folder.shell());
    folder.write("forms.edn", "[]");
    create(admin, "shop", "Ann");
    create(admin, "payroll", SECRET);
    admin.ok(&["publish", "payroll", "www/shop-2"]);
    let published = publish_shop(&folder, Duration::ZERO);
    let (url, notes) = (String::from_utf8_lossy(&published.stdout).trim().to_owned(), errors(&published));
    assert!(notes.contains("including its history and log: policies do not apply"), "{notes}");
    let signature = url.split_once("&Signature=").expect("it is signed").1.trim_end_matches('=');

    let holder = folder.store(&url);
    assert_eq!((holder.ok(&["db", "list"]), names(&holder)), ("shop\n".into(), r#"["Ann"]"#.into()));
    assert!(!has_secret(&folder.path().join("www/shop")) && has_secret(&folder.path().join("www/shop-2")));
    let (other, unreachable) = (url.replace("/shop?", "/shop-2?"), url.replace("http:", "ftp:"));
    let mut printed = notes + &reader.ok(&["clone", &url, "clone"]) + &reader.ok(&["clone", &url, "clone"]);
    for (arguments, expected) in [
        (&["--store", &url, "transact", "shop", "forms.edn"][..], "error"),
        (&["--store", &url, "db", "delete", "shop"], "error"),
        (&["--store", &url, "query", "payroll", "[:find ?e :where [?e :name]]"], "DB_NOT_FOUND"),
        (&["--store", &other, "db", "list"], "403"),
        (&["--store", &unreachable, "db", "list"], "CONFIG"),
        (&["clone", "clone", &url], "read-only"),
    ] {
        printed += &reader.fails(&[arguments, &["--log-level", "trace"]].concat(), expected);
    }
    assert!(!printed.contains(signature), "{printed}");

    let _publisher = admin.launch(&["publish", "shop", "www/shop", "--follow", "--every", "50ms"]);
    let _follower = reader.launch(&["follow", &url, "clone", "--every", "50ms"]);
    admin.transact("shop", r#"[{:name "Bob"}]"#);
    let clone = folder.store("clone");
    wait_until("the clone has the transaction", || names(&clone) == r#"["Ann" "Bob"]"#);
    let history = ["datoms", "shop", "eavt", "--history"];
    assert_eq!(clone.ok(&history), admin.ok(&history));
}

#[test]
fn only_an_admin_publishes_and_only_to_a_location_of_its_own() {
    let folder = Folder::serving(&[]);
    let admin = &folder;
    create(admin, "shop", "Ann");
    create(admin, "payroll", SECRET);
    admin.ok(&["backup", "payroll", "all/backup"]);
    admin.ok(&["publish", "shop", "shop"]);
    for (arguments, expected) in [
        (&["publish", "shop", "all/backup"][..], "contains other data"),
        (&["publish", "shop", "all"], "contains other data"),
        (&["publish", "payroll", "shop"], "reserved"),
        (&["backup", "payroll", "shop"], "reserved"),
        (&["clone", "all/backup", "shop"], "reserved"),
        (&["publish", "shpo", "new"], "DB_NOT_FOUND"),
        (&["publish", "shop", "new", "--expires", "1h"], "cannot expire"),
    ] {
        admin.fails(arguments, expected);
    }
    admin.ok(&["cert", "client", "bob", "--dir", "pki", "--role", "writer", "--database", "*"]);
    let mut profile = folder.profile();
    (profile.cert, profile.key) =
        (folder.path().join("pki/client-bob.pem"), folder.path().join("pki/client-bob.key"));
    profile.save(&folder.path().join("bob.toml")).expect("the directory is writable");
    let writer = folder.shell().with("--profile bob.toml");
    assert_eq!(names(&writer), r#"["Ann"]"#);
    for arguments in [&["publish", "shop", "new"][..], &["reindex", "shop"], &["clone", "cluster", "clone"]] {
        writer.fails(arguments, "ROLE_MISSING");
    }
    assert!(!folder.path().join("new").exists() && !has_secret(&folder.path().join("shop")));
}

fn excision_reaches_the_published_copy(folder: &Folder, source: &Cli) {
    let (path, copy) = (folder.path().join("copy"), folder.store("copy"));
    create(source, "shop", SECRET);
    let _publisher = source.launch(&["publish", "shop", "copy", "--follow", "--every", "50ms"]);
    wait_until("it is published", || names(&copy).contains(SECRET));
    source.transact("shop", &format!(r#"[{{:db/id :first :name "{SECRET} II"}} {{:name "Bob"}}]"#));
    wait_until("it follows", || names(&copy).contains("Bob"));
    assert!(has_secret(&path));
    source.transact("shop", "[{:db/excise :first :db.excise/attrs [:name]}]");
    wait_until("no file has the excised value", || !has_secret(&path) && names(&copy) == r#"["Bob"]"#);
}

#[test]
fn an_excision_in_a_cluster_reaches_the_published_copy() {
    let folder = Folder::serving(&[]);
    excision_reaches_the_published_copy(&folder, &folder);
}

#[test]
fn an_excision_in_a_standalone_store_reaches_the_published_copy() {
    let folder = Folder::empty();
    let source = folder.store("standalone");
    create(&source, "payroll", "Cid");
    excision_reaches_the_published_copy(&folder, &source);
    assert_eq!(folder.store("copy").ok(&["db", "list"]), "shop\n");
}
