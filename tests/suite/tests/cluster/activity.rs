//! `annals top`, `cancel` and `log-level`, and the slow-query log, on a cluster with two peer servers.

mod transactions;

use annals_client::{Client, Code, Profile, Read};
use annals_suite::harness::{Cli, Folder, PATIENCE, errors, eventually};
use annals_transport::Role;
use serde_json::Value;

use crate::wire::{certificate, running_reads};

/// Runs until it is cancelled, in little memory.
const ENDLESS: &str = "[:find ?a :where [?a :db/ident] [?b :db/ident] [?c :db/ident] [?d :db/ident] [?e :db/ident]\n\
                       [?f :db/ident] [?g :db/ident] [(str ?a ?b ?c ?d ?e ?f ?g) ?s] [(= ?s \"secret\x1b[2J\")]]";
const THRESHOLD_MS: f64 = 200.0;

/// A principal whose profile lists one peer server and no transactor, like that of a load balancer.
struct User {
    profile: Profile,
    cli: Cli,
}

impl User {
    fn new(folder: &Folder, name: &str, role: Role, databases: &[&str], peer: usize) -> User {
        let files = certificate(folder, name, role, databases);
        let endpoints = vec![folder.profile().endpoints[peer].clone()];
        let profile =
            Profile { endpoints, transactors: Vec::new(), ca: files.ca, cert: files.cert, key: files.key };
        let file = folder.file(&format!("{name}-{peer}.toml"));
        profile.save(file.as_ref()).expect("a writable directory");
        User { profile, cli: folder.shell().with(&["--profile", &file]) }
    }

    fn client(&self) -> Client {
        Client::new(&self.profile).expect("valid certificates")
    }

    /// The values of `keys` in each row, separated by spaces.
    fn rows(&self, arguments: &[&str], keys: &[&str]) -> Vec<String> {
        let rows: Vec<Value> = serde_json::from_value(self.cli.json(arguments)).expect("a list");
        let value = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        rows.iter().map(|row| keys.iter().map(|key| value(&row[key])).collect::<Vec<_>>().join(" ")).collect()
    }
}

async fn log_line(folder: &Folder, server: &str, part: &str) -> String {
    let find = |log: String| log.lines().find(|line| line.contains(part)).map(str::to_owned).ok_or(log);
    eventually(part, async || find(folder.read(&format!("{server}.log")))).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_finds_and_cancels_a_query_on_another_server() {
    let folder = Folder::empty();
    let threshold = format!("slow_queries.threshold_ms={THRESHOLD_MS}");
    let sets = [threshold.as_str(), "queries.threads=1", "limits.rows=1000000000000"];
    let _cluster = folder.dev(&[&["--peers", "2"][..], &sets.map(|set| ["--set", set]).concat()].concat());
    for name in ["shop", "wages"] {
        folder.client().create_database(name, Default::default(), false).await.expect("a database");
    }
    let root = User::new(&folder, "root", Role::Admin, &[], 0);
    let ann = User::new(&folder, "ann", Role::Reader, &[], 1);
    let others = [
        User::new(&folder, "bob", Role::Writer, &[], 0),
        User::new(&folder, "payroll", Role::Admin, &["wages"], 0),
    ];
    ann.client().sync("shop", None, PATIENCE).await.expect("the database arrives");

    running_queries(&folder, &root, &ann, &others).await;
    statistics(&folder, &root, &ann, &others).await;
    log_levels(&folder, &root, &others).await;
    a_server_that_cannot_be_reached(&folder, &root);
}

async fn running_queries(folder: &Folder, root: &User, ann: &User, others: &[User]) {
    let client = ann.client();
    let query =
        tokio::spawn(async move { client.query("shop", ENDLESS, &[], &Read::default()).await?.next().await });
    let admin = root.client();
    let running = eventually("the query is slow", async || {
        let mut queries = running_reads(&admin).await.into_iter();
        queries.find(|query| query.elapsed_us as f64 > THRESHOLD_MS * 1e3).ok_or("none is")
    })
    .await;
    let (id, request_id) = (running.id.as_str(), running.request_id.as_str());

    let keys = ["id", "principal", "database", "server", "state", "text"];
    assert_eq!(root.rows(&["top"], &keys), [format!("{id} ann shop peer-2 running {ENDLESS}")]);
    assert_eq!(ann.rows(&["top"], &["id"]), [id]);
    let shown = root.cli.ok(&["top", request_id, "--format", "table"]);
    assert!(shown.contains("principal   ann\n") && shown.contains("cross product"), "{shown}");
    assert!(shown.contains("secret\\u001b[2J") && !shown.contains('\x1b'), "{shown}");
    for other in others {
        assert!(other.rows(&["top"], &["id"]).is_empty());
        assert_eq!(other.cli.output(&["top", id]).status.code(), Some(15));
        assert_eq!(other.cli.output(&["cancel", id]).status.code(), Some(15));
    }
    root.cli.fails(&["cancel", ""], "INVALID_ARGUMENT");

    let owner = User::new(folder, "owner", Role::Admin, &["shop"], 0);
    assert_eq!(owner.cli.ok(&["cancel", request_id]), format!("cancelled query {id} of ann on peer-2\n"));
    let error = query.await.expect("no panic").expect_err("it was cancelled");
    assert_eq!((error.code(), error.message()), (Code::Cancelled, "the query was cancelled by owner"));
    assert!(error.details().contains(&("cancelled-by".into(), "owner".to_owned())), "{error:?}");

    let line = log_line(folder, "peer-2", &format!("slow query query_id={id}")).await;
    for part in [request_id, "principal=\"ann\"", "outcome=\"CANCELLED\"", "[(= ?s ?)]]", "hash-join on []"] {
        assert!(line.contains(part), "{part}: {line}");
    }
    assert!(!line.contains("secret"), "{line}");
}

async fn statistics(folder: &Folder, root: &User, ann: &User, others: &[User]) {
    let same = User::new(folder, "ann", Role::Reader, &[], 0);
    for (user, ident) in [(ann, ":db/doc"), (&same, ":db/ident")] {
        user.cli.ok(&["query", "shop", &format!("[:find ?e :where [?e :db/ident {ident}]]")]);
    }
    let keys = ["principal", "database", "calls", "errors", "rows-sent", "text"];
    let shapes = root.rows(&["top", "--stats", "--sort", "calls"], &keys);
    assert_eq!(shapes[0], "ann shop 2 0 2 [:find ?e :where [?e :db/ident ?]]");
    assert!(shapes.len() == 2 && shapes[1].starts_with("ann shop 1 1 0 [:find ?a"), "{shapes:?}");
    for other in others {
        assert!(other.rows(&["top", "--stats"], &keys).is_empty());
    }
    ann.cli.fails(&["top", "--reset"], "ROLE_MISSING");
    others[1].cli.ok(&["top", "--reset"]);
    assert_eq!(ann.rows(&["top", "--stats", "--by", "database"], &["database", "calls"]), ["shop 3"]);
    root.cli.ok(&["top", "--reset"]);
    assert!(root.rows(&["top", "--stats"], &keys).is_empty());
}

async fn log_levels(folder: &Folder, root: &User, others: &[User]) {
    let keys = ["server", "level"];
    for other in others {
        other.cli.fails(&["log-level", "error"], "ROLE_MISSING");
    }
    root.cli.fails(&["log-level", "loud"], "invalid log level");
    assert_eq!(root.rows(&["log-level"], &keys), ["1 info", "peer-1 info", "peer-2 info"]);
    assert_eq!(root.rows(&["log-level", "warn"], &keys), ["1 warn", "peer-1 warn", "peer-2 warn"]);
    assert_eq!(root.rows(&["log-level", "info", "--server", "1"], &keys), ["1 info"]);
    assert_eq!(root.rows(&["log-level"], &keys), ["1 info", "peer-1 warn", "peer-2 warn"]);
    assert!(log_line(folder, "node-1", "log level changed").await.contains("client/root"));
}

fn a_server_that_cannot_be_reached(folder: &Folder, root: &User) {
    let _lost = folder.start_server("peer-2", &["id=lost", "listen=127.0.0.1:0", "advertise=0.0.0.0:1"]);
    let output = root.cli.output(&["top", "--reset"]);
    assert!(errors(&output).starts_with("warning: peer server lost at 0.0.0.0:1 is missing: "), "{output:?}");
    assert_eq!(output.stdout, b"reset the statistics of peer-1\nreset the statistics of peer-2\n");
    assert!(output.status.success());
    assert_eq!(root.cli.output(&["cancel", "0123456789abcdef"]).status.code(), Some(10));
}
