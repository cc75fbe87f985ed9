//! Importing the tables of a SQL database: namespaces, keys, foreign keys and PostgreSQL's values.

use std::process::Output;

use annals_suite::harness::{Cli, Folder, assert_exit, errors, ok, one_line};

const USERS: &str = "id,name,email,created\n1,Ann,a@x.org,2024-01-02\n2,Bob,b@x.org,2024-01-02\n";
const USER_NAMES: &str = "[:find [?n ...] :where [_ :users/name ?n]]";

/// A standalone store with the database `db`, in a directory for the files.
struct Store {
    cli: Cli,
    _folder: Folder,
}

impl Store {
    fn new() -> Store {
        let folder = Folder::empty();
        let cli = folder.store("store");
        cli.ok("db create db");
        Store { cli, _folder: folder }
    }

    /// Imports `text` as the file `name`, or from standard input if that is `-`.
    fn import(&self, name: &str, text: &str, options: &str) -> Output {
        self.cli.write(name, text);
        self.cli.run(&format!("import db {name} --yes {options}"), text)
    }

    fn transact(&self, data: &str) {
        self.cli.transact("db", data);
    }

    fn query(&self, query: &str) -> String {
        one_line(&self.cli.ok(&["query", "db", query]))
    }
}

#[track_caller]
fn assert_stops(ended: &Output, expected: &str) {
    assert_exit(ended, 12, expected);
}

fn assert_reports(ended: &Output, expected: &str) {
    assert!(ok(ended).contains(expected), "{}", ok(ended));
}

#[test]
fn a_second_table_does_not_change_the_first() {
    let store = Store::new();
    assert_reports(&store.import("users.csv", USERS, "--key id"), "2 entities created, 0 updated");
    let others = [
        ("products.csv", "id,name,price,created\n1,Lamp,5,2025-01-02\n", "--key id"),
        ("products.csv", "id,name,price,created\n7,Lamp,5,2025-01-02\n", ""),
        ("products.csv", "id,name\n7,Lamp\n", "--key id"),
        ("products.ndjson", r#"{"id": 2, "name": "users/2"}"#, ""),
    ];
    for (name, text, options) in others {
        assert_stops(&store.import(name, text, options), "--namespace products");
    }
    assert_eq!(store.query(USER_NAMES), r#"["Ann" "Bob"]"#);
    let changes = "id,name\n2,Bo\n3,Cid\n3,Cy\n";
    let ended = store.import("changes.csv", changes, "--namespace users --merge");
    assert_reports(&ended, "1 entity created, 1 updated; 1 line merged");
    assert!(errors(&ended).contains("with the same key (first: line 4)"), "{}", errors(&ended));
    assert_reports(&store.import("users.csv", "id,name\n1,Anna\n", ""), "0 entities created, 1 updated");
    assert_eq!(store.query(USER_NAMES), r#"["Anna" "Bo" "Cy"]"#);
}

#[test]
fn tables_without_a_file_name_of_their_own_do_not_change_each_other() {
    let store = Store::new();
    ok(&store.import("-", "id,name\n1,Ann\n", "--key id"));
    assert_stops(&store.import("-", "id,name\n1,Lamp\n", "--key id"), "--namespace row");
    let store = Store::new();
    let shop = |name: &str| {
        format!(r#"{{"users": [{{"id": 1, "name": "{name}"}}], "items": [{{"id": 1, "name": "Lamp"}}]}}"#)
    };
    ok(&store.import("shop.json", &shop("Ann"), "--key id --records users"));
    assert_stops(&store.import("shop.json", &shop("Ann"), "--key id --records items"), "--namespace items");
    assert_reports(&store.import("shop.json", &shop("Anna"), "--key id --records users"), "1 updated");
}

#[test]
fn foreign_keys_are_linked_or_stop_the_import() {
    let store = Store::new();
    ok(&store.import("users.csv", USERS, "--key id"));
    let posts = "id,user_id,parent_id\n1,2,3\n2,1,\n3,1,3\n4,9,\n";
    assert_stops(&store.import("posts.csv", posts, "--key id --type user_id=ref"), "--ref user_id=users/id");
    assert_stops(&store.import("posts.csv", posts, "--key id --ref author=users/id"), "no column \"author\"");
    assert_stops(&store.import("posts.csv", posts, "--ref user_id=users/name"), "not a unique attribute");
    let ended = store.import("posts.csv", posts, "--key id --ref user_id=users/id --ref parent_id=posts/id");
    assert_stops(&ended, "posts.csv:5: error NOT_AN_ENTITY: [:users/id 9]");
    assert_stops(&ended, "--key id --ref user_id=users/id --ref parent_id=posts/id");
    let links = "[:find ?i ?n ?j :where [?p :posts/id ?i] [?p :posts/user-id ?u] [?u :users/name ?n]
                  [?p :posts/parent-id ?q] [?q :posts/id ?j]]";
    assert_eq!(store.query(links), r#"#{[1 "Bob" 3] [3 "Ann" 3]}"#);
    store.transact("[[:db/retractEntity [:posts/id 1]]]");
    assert_eq!(store.query(USER_NAMES), r#"["Ann" "Bob"]"#);
}

#[test]
fn an_entity_id_must_have_facts_in_any_format() {
    let store = Store::new();
    store.transact(
        "[{:db/ident :n/next :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
          {:db/ident :n/pair :db/valueType :db.type/tuple :db/tupleTypes [:db.type/long :db.type/ref]
           :db/cardinality :db.cardinality/one}]
         [{:db/id 1 :db/doc \"exists\"}]",
    );
    let dangling = [
        ("a.csv", "n/next\n1\n7\n"),
        ("a.json", r#"[{"n/next": [{"db/id": 7}]}]"#),
        ("a.json", r#"[{"n/pair": [1, 7]}]"#),
        ("a.edn", "{:n/next #{1 7}}"),
    ];
    for (name, text) in dangling {
        assert_stops(&store.import(name, text, ""), "the entity id 7, which does not exist");
    }
    assert_eq!(store.query("[:find ?e :where [?e :n/next]]"), "#{}");
    store.cli.write("b.edn", "{:db/id 8 :n/next 7}");
    assert_reports(
        &store.import("a.edn", "{:db/id 7 :n/next [1 7 8] :n/pair [9 1]}", "b.edn"),
        "2 entities created",
    );
}

#[test]
fn several_columns_are_one_key() {
    let store = Store::new();
    ok(&store.import("users.csv", USERS, "--key id"));
    let import =
        |text: &str, key: &str| store.import("roles.csv", text, &format!("--key {key} --ref user=users/id"));
    assert_reports(
        &import("user,team,role\n1,a,x\n1,b,y\n2,a,z\n", "user,team"),
        "3 entities created, 0 updated",
    );
    assert_reports(&import("user,team,role\n1,b,new\n2,b,w\n", "team,user"), "1 entity created, 1 updated");
    assert_eq!(store.query("[:find [?r ...] :where [_ :roles/role ?r]]"), r#"["new" "w" "x" "z"]"#);
    assert_stops(&import("user,team,role\n1,a,x\n", "team,role"), ":db/tupleAttrs [:roles/team :roles/role]");
}

#[test]
fn postgresql_values_keep_their_meaning() {
    let store = Store::new();
    let text = "id,paid,total,tags\n1,t,0.10,\"{a,\"\"b, c\"\"}\"\n2,f,0.20,{}\n";
    let plan = ok(&store.import("orders.csv", text, "--dry-run"));
    let options = ["--type paid=boolean", "--type total=bigdec", "--array tags"];
    assert!(options.iter().all(|option| plan.contains(option)), "{plan}");
    ok(&store.import("orders.csv", text, &options.join(" ")));
    assert_eq!(store.query("[:find (sum ?t) . :where [_ :orders/total ?t]]"), "0.30M");
    assert_eq!(
        store.query("[:find [?t ...] :where [?o :orders/paid true] [?o :orders/tags ?t]]"),
        r#"["a" "b, c"]"#
    );
}

#[test]
fn a_column_follows_its_renamed_attribute() {
    let store = Store::new();
    ok(&store.import("users.csv", USERS, "--key id"));
    store.transact("[{:db/id :users/id :db/ident :users/no} {:db/id :users/name :db/ident :users/label}]");
    assert_reports(
        &store.import("users.csv", "id,name\n1,Anna\n", "--key id"),
        "0 entities created, 1 updated",
    );
    assert_eq!(store.query("[:find [?n ...] :where [_ :users/label ?n]]"), r#"["Anna" "Bob"]"#);
}

#[test]
fn a_record_list_does_not_join_or_update_what_it_has_not_imported() {
    let shop = |id: u8| {
        format!(r#"{{"users": [{{"id": 1, "name": "Ann"}}], "items": [{{"id": {id}, "name": "Lamp"}}]}}"#)
    };
    let items = "--key id --records items";
    let store = Store::new();
    ok(&store.import("shop.json", &shop(2), "--key id --records users"));
    assert_stops(&store.import("shop.json", &shop(2), items), "another sheet or record list");
    let store = Store::new();
    ok(&store.import("shop.json", r#"[{"id": 1, "name": "Ann"}]"#, "--key id"));
    assert_stops(&store.import("shop.json", &shop(1), items), "--namespace items");
    // Adding to a table does not give the right to update it.
    ok(&store.import("shop.json", &shop(2), items));
    assert_stops(&store.import("shop.json", &shop(1), items), "--namespace items");
    assert_eq!(store.query("[:find [?n ...] :where [_ :shop/name ?n]]"), r#"["Ann" "Lamp"]"#);
    ok(&store.import("shop.json", &shop(2), "--key id --records users --namespace shop"));
    assert_reports(&store.import("shop.json", &shop(2), "--key id --records users"), "1 updated");
}

#[test]
fn only_a_qualified_key_names_the_table() {
    let store = Store::new();
    ok(&store.import("users.csv", USERS, "--key id"));
    let products = "id,name,email,created,users/owner\n1,Lamp,x,2025-01-02,y\n";
    assert_stops(&store.import("products.csv", products, "--key id"), "--namespace products");
    ok(&store.import("changes.csv", "users/id,name,email\n2,Bo,b@x.org\n", ""));
    assert_eq!(store.query(USER_NAMES), r#"["Ann" "Bo"]"#);
}

#[test]
fn a_former_namespace_is_not_offered_as_a_separate_table() {
    let store = Store::new();
    ok(&store.import("users.csv", "id,name\n1,Ann\n", "--key id"));
    store.transact("[{:db/id :users/id :db/ident :staff/id} {:db/id :users/name :db/ident :staff/name}]");
    let text = "id,name\n1,Zed\n";
    assert_stops(&store.import("users.csv", text, "--key id"), "--namespace NAME imports it as a separate");
    assert_reports(&store.import("users.csv", text, "--namespace users --dry-run"), ":staff/name");
}

#[test]
fn a_namespace_that_was_guessed_before_is_still_a_guess() {
    let store = Store::new();
    ok(&store.import("users.csv", "id,name\n1,Ann\n", "--key id"));
    let products = "id,name\n2,Lamp\n";
    ok(&store.import("products.csv", products, "--key id"));
    store.transact(r#"[{:users/id 2 :users/name "Bob"}]"#);
    assert_stops(&store.import("products.csv", products, "--key id"), "--namespace products");
    assert_eq!(store.query(USER_NAMES), r#"["Ann" "Bob"]"#);
}

#[test]
fn cells_that_look_guarded_keep_their_quotes_unless_a_flag_removes_them() {
    let store = Store::new();
    let text = "\u{feff}Date/Time,In/Out\r\nx,\"\"\"@ann hi\"\"\"\r\n";
    let kept = errors(&store.import("a.csv", text, ""));
    assert!(kept.contains("(first: line 2)") && kept.contains("--remove-guards"), "{kept}");
    assert!(!kept.contains("read as an export"), "{kept}");
    assert_eq!(store.query("[:find ?v . :where [_ :In/Out ?v]]"), r#""\"@ann hi\"""#);
    let removed = store.import("b.csv", "name,phone\r\nAnn,\"\"\"+49 30 1\"\"\"\r\n", "--remove-guards");
    assert!(!errors(&removed).contains("--remove-guards"), "{}", errors(&removed));
    assert_eq!(store.query("[:find ?v . :where [_ :b/phone ?v]]"), r#""+49 30 1""#);
}

#[test]
fn flags_are_checked_against_all_files() {
    let store = Store::new();
    store.cli.write("album.json", r#"[{"id": 1, "title": "First", "artist_id": 1}]"#);
    let import = |options: &str| {
        store.import("artist.csv", "id,name\n1,Ann\n", &format!("album.json --key id {options}"))
    };
    assert_stops(&import("--ref artsit_id=artist/id"), "no column \"artsit_id\"");
    assert_stops(&import("--array tags"), "no column \"tags\"");
    assert_reports(&import("--ref artist_id=artist/id --dry-run"), "[:artist/id 1]");
    assert_reports(&import("--ref artist_id=artist/id"), "2 entities created, 0 updated");
}

#[test]
fn padding_does_not_split_a_key_of_several_columns() {
    let ended = Store::new().import("a.csv", "o,l,v\n\"a \",1,x\na,1,y\n", "--key o,l --merge");
    assert_reports(&ended, "1 entity created, 0 updated; 1 line merged");
}

#[test]
fn the_summary_counts_the_entities_that_were_created() {
    let store = Store::new();
    ok(&store.import("artist.csv", "id\n1\n", "--key id"));
    let ended = store.import(
        "album.csv",
        "id,artist_id\n1,9\n1,1\n1,1\n",
        "--key id --ref artist_id=artist/id --merge",
    );
    let summary = String::from_utf8_lossy(&ended.stdout);
    assert!(summary.contains("1 entity created, 0 updated; 1 line merged"), "{summary}");
    let text = "{:db/ident :a/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}\n{:a/n 1}\n";
    assert_reports(&store.import("a.edn", text, ""), "1 entity created, 0 updated; 1 line declared");
}

#[test]
fn file_names_that_differ_only_in_punctuation_do_not_name_one_table() {
    let store = Store::new();
    ok(&store.import("A+.csv", "id,name\n1,Ann\n", "--key id"));
    assert_stops(&store.import("A-.csv", "id,name\n1,Rex\n", "--key id"), "may be another table");
    assert_eq!(store.query("[:find [?n ...] :where [_ :a/name ?n]]"), r#"["Ann"]"#);
}
