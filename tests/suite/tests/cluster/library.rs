//! The crate `annalsdb`: one program in every mode, Rust functions, and joins of a cluster with a store.

use annals_suite::harness::Folder;
use annalsdb::{Client, Code, Config, Edn, Profile, connect, register_function};

const SCHEMA: &str = "[{:db/ident :note/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one
                        :db/unique :db.unique/identity}
                       {:db/ident :note/stars :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
const STARS: &str = "[:find ?stars . :in $ ?title :where [?n :note/title ?title] [?n :note/stars ?stars]]";

/// Saves a profile with a node certificate next to that of `annals dev`, and returns its path.
fn peer_profile(folder: &Folder) -> String {
    let pki = folder.path().join("pki");
    folder.ok("cert node app --dir pki");
    let profile =
        Profile { cert: pki.join("node-app.pem"), key: pki.join("node-app.key"), ..folder.profile() };
    let file = folder.path().join("peer.toml");
    profile.save(&file).expect("a profile");
    file.to_string_lossy().into_owned()
}

async fn notes(client: &Client, name: &str, stars: i64) {
    client.create_database(name, Default::default(), false).await.expect("a new database");
    client.transact(name, SCHEMA).await.expect("the schema");
    client.transact(name, &format!(r#"[{{:note/title "plan" :note/stars {stars}}}]"#)).await.expect("a note");
}

async fn the_program(target: &str) -> annalsdb::Result<()> {
    let (client, plan) = (connect(target).await?, [Edn::string("plan")]);
    notes(&client, "notes", 1).await;
    let before = client.db("notes").await?;
    let mut watched = client.subscribe("notes", STARS, &[plan[0].to_string()]);
    assert_eq!(watched.next().await?.result.answer(), Edn::long(1));

    client.transact("notes", r#"[{:note/title "plan" :note/stars 2}]"#).await?;
    assert_eq!(watched.next().await?.result.answer(), Edn::long(2));
    let after = client.db("notes").await?;
    assert_eq!(after.basis_t(), before.basis_t() + 1);
    let speculated = before.with(r#"[{:note/title "plan" :note/stars 9}]"#);
    for (db, stars) in [(&before, 1), (&after, 2), (&after.as_of(before.basis_t()), 1), (&speculated, 9)] {
        assert_eq!(db.query(STARS, &plan).await?, Edn::long(stars), "{target}");
    }
    let all = after.history().query("[:find [?stars ...] :where [_ :note/stars ?stars]]", &[]).await?;
    assert_eq!(all.to_string(), "[1 2]");
    let note = Edn::vector(vec![Edn::keyword("note/title"), Edn::string("plan")]);
    assert_eq!(before.pull("[:note/stars]", &note).await?.to_string(), "{:note/stars 1}");

    let increment = || {
        client.run_transaction("notes", |tx| async move {
            let stars = tx.query(STARS, &[Edn::string("plan")]).await?.as_long().unwrap_or_default();
            tx.transact(&format!(r#"[{{:note/title "plan" :note/stars {}}}]"#, stars + 1))
        })
    };
    tokio::try_join!(increment(), increment(), increment())?;
    assert_eq!(client.db("notes").await?.query(STARS, &plan).await?, Edn::long(5), "{target}");

    // A value belongs to one database, and not to its name.
    client.delete_database("notes").await?;
    notes(&client, "notes", 5).await;
    assert_eq!(client.db("notes").await?.query(STARS, &plan).await?, Edn::long(5));
    assert!(before.query(STARS, &plan).await.is_err(), "{target}");
    client.delete_database("notes").await
}

#[tokio::test]
async fn one_program_runs_in_every_mode() {
    let folder = Folder::serving(&["--nodes", "3", "--peers", "1"]);
    let directory = folder.file("standalone");
    let cluster = format!("cluster:{}", folder.profile_file().display());
    for target in ["memory:", &directory, &cluster, &format!("peer:{}", peer_profile(&folder))] {
        the_program(target).await.unwrap_or_else(|error| panic!("{target}: {error}"));
    }
    let unfit = connect(&format!("peer:{}", folder.profile_file().display())).await.err().expect("an error");
    assert!(unfit.message().contains("node certificate"), "{unfit}");
}

#[tokio::test]
async fn queries_call_registered_functions() {
    register_function("test/half", 1, |args| match args[0].as_long() {
        Some(13) => panic!("unlucky"),
        Some(even) if even % 2 == 0 => Ok(Edn::long(even / 2)),
        _ => Err("an even number was expected"),
    })
    .expect("a new name");
    for name in ["test/half", "half", "clojure.string/trim", "clojure.core/new", "annals/x", "a/b c", ":a/b"]
    {
        let error = register_function(name, 0, |_| Ok::<_, &str>(Edn::nil())).expect_err(name);
        assert_eq!(error.code(), Code::InvalidArgument, "{name}");
    }
    let client = connect("memory:").await.expect("a client");
    notes(&client, "notes", 8).await;
    let db = client.db("notes").await.expect("a value");
    let nested =
        "[:find ?half ?more :where [_ :note/stars ?n] [(test/half ?n) ?half] [(map test/half [2 4]) ?more]]";
    assert_eq!(db.query(nested, &[]).await.expect("a result").to_string(), "#{[4 [1 2]]}");

    let half = "[:find ?half . :in $ ?n :where [(test/half ?n) ?half]]";
    for (n, cause) in [(3, "an even number was expected"), (13, "test/half panicked")] {
        let error = db.query(half, &[Edn::long(n)]).await.expect_err("a failure");
        assert_eq!(error.code(), Code::FunctionFailed);
        assert!(error.message().contains(cause) && error.span().is_some(), "{error}");
    }
    let arity = db.query("[:find ?x :where [(test/half 2 4) ?x]]", &[]).await.expect_err("two arguments");
    assert_eq!(arity.code(), Code::ArgsMismatch);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_joins_a_cluster_with_a_store_without_a_temporary_directory() {
    let folder = Folder::serving(&[]);
    let store = folder.file("archive");
    notes(&folder.client(), "today", 4).await;
    notes(&connect(&store).await.expect("a store"), "archive", 3).await;
    let query = "[:find ?title ?now ?then :in $ $old :where [?n :note/title ?title] [?n :note/stars ?now]
                  [$old ?m :note/title ?title] [$old ?m :note/stars ?then]]";
    let (old, profile) = (r#"#annals/db {:name "archive"}"#, peer_profile(&folder));

    let config = Config::parse(&format!("peer:{profile}")).and_then(|config| config.with_store(&store));
    let client = config.expect("a configuration").connect().await.expect("a peer");
    let today = client.db("today").await.expect("a value");
    let joined = today.query(query, &[annals_edn::read_one(old).expect("EDN")]).await.expect("a result");
    assert_eq!(joined.to_string(), r#"#{["plan" 4 3]}"#);

    let both = folder.store(&store).with(&["--profile", &profile]);
    let without_tmp = both.with_env(&[("TMPDIR", &folder.file("missing"))]);
    assert_eq!(without_tmp.ok(&["query", "today", query, "--arg", old]).trim(), joined.to_string());

    assert_eq!(both.ok(&["db", "list"]), "archive\ntoday\n");
    both.fails(&["db", "delete", "today"], "--profile or --store, but not both");
    both.fails(&["--store", "misspelled", "db", "list"], "no store found");
    folder.store(&store).fails(&["clone", "cluster", "copy"], "does not accept --store");
    folder.store(&store).ok(&["backup", "list", &store]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_follows_a_published_copy() {
    let (folder, plan) = (Folder::empty(), [Edn::string("plan")]);
    let publish = || folder.store("source").ok(&["publish", "notes", "copy"]);
    let writer = connect(&folder.file("source")).await.expect("a store");
    notes(&writer, "notes", 1).await;
    publish();
    let reader = connect(&folder.file("copy")).await.expect("a copy");
    let mut watched = reader.subscribe("notes", STARS, &[plan[0].to_string()]);
    assert_eq!(watched.next().await.expect("a result").result.answer(), Edn::long(1));
    for stars in [2, 3, 4] {
        let edit = format!(r#"[{{:note/title "plan" :note/stars {stars}}}]"#);
        writer.transact("notes", &edit).await.expect("an edit");
        if stars == 3 {
            writer.checkpoint("notes", annalsdb::DEFAULT_TIMEOUT).await.expect("an index");
        }
        publish();
        if stars > 2 {
            let db = reader.db("notes").await.expect("a value");
            assert_eq!(db.query(STARS, &plan).await.expect("a result"), Edn::long(stars));
        }
        assert_eq!(watched.next().await.expect("an update").result.answer(), Edn::long(stars));
        assert_eq!(reader.transact("notes", &edit).await.expect_err("read-only").code(), Code::Unsupported);
    }
}
