//! Writes through the command line: transaction ids and their status, retries, and database options.

use annals_suite::harness::{Folder, assert_exit, errors, ok};

const ID: &str = "019aa0d0-0000-7000-8000-000000000001";
const OTHER: &str = "019aa0d0-0000-7000-8000-000000000002";
const SCHEMA: &str = "[{:db/ident :n/v :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
                       {:db/ident :n/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}]";
const FIRST: &str =
    r#"[{:db/id "a" :n/name "a" :n/v 1} [:db/add "annals.tx" :db/doc "the first"] {:db/id "b" :n/name "b"}]"#;

fn query(folder: &Folder, database: &str, query: &str, view: &[&str]) -> String {
    folder.ok(&[&["query", "--format", "edn", database, query], view].concat())
}

#[test]
fn a_resend_answers_the_first_report_for_ever() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("notes", SCHEMA);
    let send = |text: &str| folder.run(&["transact", "--id", ID, "notes"], text);
    let status = |id: &str| folder.output(&["tx", "status", "notes", id]);

    let unknown = status(ID);
    assert_eq!((unknown.status.code(), unknown.stdout.as_slice()), (Some(15), b"unknown\n".as_slice()));
    let report = ok(&send(FIRST));
    assert_eq!(ok(&status(ID)), "committed 2\n");
    assert_eq!(ok(&send(FIRST)), report, "sent again at once");
    assert_exit(&send("[{:n/v 2}]"), 12, "TX_ID_REUSED");
    assert_exit(&folder.run(&["transact", "--id", OTHER, "notes"], "[] []"), 12, "INVALID_ARGUMENT");
    assert_exit(&status("no-uuid"), 12, "TX_ID_INVALID");
    assert_exit(&folder.output(&["tx", "status", "nothing", ID]), 15, "DB_NOT_FOUND");

    // What the report names is changed, renamed and gone by the time that it is asked for again.
    let mut later = String::new();
    for n in 0..500 {
        later.push_str(&format!("[{{:n/name \"a\" :n/v {n}}}]\n"));
    }
    folder.transact("notes", &later);
    folder.transact("notes", "[[:db/retractEntity [:n/name \"b\"]]] [{:db/id :n/v :db/ident :n/value}]");
    assert_eq!(ok(&send(FIRST)), report, "after its attributes and entities changed");
    // Stopping writes an index, from which the next start reads.
    assert_eq!(dev.terminate(), Some(0));

    let dev = folder.dev(&[]);
    assert_eq!(ok(&status(ID)), "committed 2\n");
    assert_eq!(ok(&send(FIRST)), report, "after a restart, from the index");
    assert_exit(&send("[{:n/value 2}]"), 12, "TX_ID_REUSED");
    assert_eq!(query(&folder, "notes", "[:find (count ?t) . :where [?t :db/txInstant]]", &[]).trim(), "504");
    dev.kill();

    let _dev = folder.dev(&[]);
    assert_eq!(ok(&send(FIRST)), report, "after a kill");
}

#[test]
fn configured_limits_hold_for_what_is_committed_and_what_is_not() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("notes", SCHEMA);
    assert_eq!(dev.terminate(), Some(0));
    let limits = "\n[limits]\ntransaction_datoms = 3\nstring_bytes = 100\nnesting = 1024\nfuel = 50000\n";
    folder.write("node-1.toml", folder.read("node-1.toml") + limits);

    let _dev = folder.dev(&[]);
    let long = format!("[{{:n/name \"{}\"}}]", "x".repeat(101));
    for (text, code, says) in [
        ("[{:n/v 1} {:n/v 2} {:n/v 3} {:n/v 4}]", "TX_TOO_LARGE", ["at least 4 datoms", "maximum of 3"]),
        (&long, "VALUE_OUT_OF_RANGE", ["of 101 bytes", "maximum of 100"]),
    ] {
        let draft = &folder.write("draft.edn", text);
        for output in [
            folder.run(&["transact", "notes"], text),
            folder.output(&["transact", "--dry-run", "notes", draft]),
            folder.output(&["query", "--with", draft, "notes", "[:find ?v :where [_ :n/v ?v]]"]),
        ] {
            assert_exit(&output, 12, code);
            assert!(says.iter().all(|size| errors(&output).contains(size)), "{}", errors(&output));
        }
    }
    // The deepest recursion that may be asked for ends where it is decided, and harms nobody.
    let recursion = "[{:db/ident :f/down :db/fn {:params [?n] :where [[(inc ?n) ?m]] :tx [[:f/down ?m]]}}]";
    folder.transact("notes", recursion);
    let draft = &folder.write("draft.edn", "[[:f/down 0]]");
    assert_exit(&folder.run(&["transact", "notes"], "[[:f/down 0]]"), 12, "TX_TOO_LARGE");
    assert_exit(&folder.output(&["transact", "--dry-run", "notes", draft]), 12, "TX_TOO_LARGE");
    folder.transact("notes", "[{:n/v 1}]");
}

#[test]
fn databases_are_made_with_options() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.ok(&["db", "create", "free", "--schema-flexibility", "read"]);
    folder.ok(&["db", "create", "brief", "--keep-history", "false"]);
    folder.transact("free", r#"[{:db/id 1 :name "Ann" :age 34} {:name "Bob" :age "unknown" :friend 1}]"#);
    folder.transact("free", "[{:db/id 1 :age 35.5}]");
    folder.transact("brief", SCHEMA);
    folder.transact("brief", r#"[{:n/name "a" :n/v 1}] [{:n/name "a" :n/v 2}]"#);
    assert_exit(&folder.run(&["transact", "brief"], "[{:age 1}]"), 12, "NOT_AN_ENTITY");

    let check = |when: &str| {
        let ages = query(&folder, "free", "[:find ?n ?a :where [?e :name ?n] [?e :age ?a]]", &[]);
        assert!(ages.contains(r#"["Ann" 35.5]"#) && ages.contains(r#"["Bob" "unknown"]"#), "{when}: {ages}");
        let friend = "[:find ?n . :where [_ :friend ?f] [?f :name ?n]]";
        assert_eq!(query(&folder, "free", friend, &[]).trim(), "\"Ann\"", "{when}");
        let age = "[:find ?a . :where [1 :age ?a]]";
        assert_eq!(query(&folder, "free", age, &["--as-of", "1"]).trim(), "34", "{when}");
        let values = "[:find [?v ...] :where [_ :n/v ?v]]";
        assert_eq!(query(&folder, "brief", values, &[]).trim(), "[2]", "{when}");
        assert_exit(&folder.output(&["query", "brief", values, "--as-of", "2"]), 12, "BASIS_COLLECTED");
        assert_eq!(query(&folder, "brief", values, &["--history"]).trim(), "[2]", "{when}");
    };
    check("from novelty");
    assert_eq!(dev.terminate(), Some(0));
    let _dev = folder.dev(&[]);
    check("from the index");
    folder.transact("free", r#"[{:name "Cid" :age 7N}]"#);
    assert_eq!(
        query(&folder, "free", "[:find ?e . :where [?e :name \"Cid\"]]", &[]).trim(),
        "3",
        "ids go on"
    );
}
