//! Checked references under a policy, in schema files and in exports, and the read tokens of errors.

use annals_client::{Bearer, Client, Error, Outcome, Report, TxId};
use annals_suite::harness::{Folder, errors, one_line, printed};
use annals_wire::v1;

use crate::policies::grant;

pub const NOTES: &str = "[
 {:db/ident :user/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :row/readers :db/valueType :db.type/string :db/cardinality :db.cardinality/many}
 {:db/ident :row/locked :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}
 {:db/ident :note/user :db/valueType :db.type/ref :db/cardinality :db.cardinality/one
  :db.ref/target :user/id :db.ref/onDelete :cascade}
 {:db/ident :note/editor :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db.ref/target :user/id}]";

fn outcome(result: Result<Report, Error>) -> &'static str {
    result.map_or_else(|error| error.code().as_str(), |_| "ok")
}

#[tokio::test]
async fn under_a_policy_hidden_targets_are_missing_and_hidden_referrers_block() {
    let folder = Folder::serving(&["--memory"]);
    let data = r#"[{:db/ident :row/read? :db/fn {:params [?e] :where [[(annals/principal) ?p] [?e :row/readers ?p]]}}
                   {:db/ident :row/write? :db/fn {:params [?e] :where [[?e :row/readers] (not [?e :row/locked true])]}}
                   {:db/id 1 :user/id 1 :row/readers "key:ann"} {:db/id 11 :note/user 1 :row/readers "key:ann"}
                   {:db/id 2 :user/id 2 :row/readers "key:ann"} {:db/id 12 :note/user 2 :row/readers "key:bob"}
                   {:db/id 3 :user/id 3 :row/readers "key:ann"} {:db/id 13 :note/editor 3 :row/readers "key:bob"}
                   {:db/id 4 :user/id 4 :row/readers "key:ann"} {:db/id 14 :note/user 4 :row/readers "key:ann" :row/locked true}
                   {:db/id 5 :user/id 5 :row/readers "key:bob"} {:db/id 15 :note/user 5 :row/readers "key:ann"}]"#;
    folder.create("notes", &format!("{NOTES} {data}"));
    let policy =
        v1::Policy { read: "(row/read? ?e)".into(), write: "(row/write? ?e)".into(), ..Default::default() };
    let grant = v1::Grant { policy: Some(policy), ..grant("ann", &["notes"], "") };
    let key = folder.client().create_access_key("ann", grant).await.expect("a key");
    let ann =
        Client::with_bearer(&folder.profile(), Bearer::new(&key).expect("a credential")).expect("a client");

    let refer_to = async |id: u64| {
        let error =
            ann.transact("notes", &format!("[[:db/add 11 :note/editor {id}]]")).await.expect_err("no target");
        (error.code().as_str(), error.message().replace(&id.to_string(), "_"))
    };
    assert_eq!(refer_to(5).await, refer_to(6).await);
    assert_eq!(refer_to(5).await.0, "REFERENCE_NOT_FOUND");
    assert_eq!(outcome(ann.transact("notes", "[[:db/add 15 :note/user 5]]").await), "ok");
    for (user, attribute) in [(2, ":note/user"), (3, ":note/editor")] {
        let error =
            ann.transact("notes", &format!("[[:db/retractEntity {user}]]")).await.expect_err("it is in use");
        assert_eq!(error.message(), format!("{attribute} still refers to entity {user}"));
        assert_eq!((error.code().as_str(), error.detail("referrer")), ("ENTITY_REFERENCED", None));
    }
    assert_eq!(outcome(ann.transact("notes", "[[:db/retractEntity 4]]").await), "POLICY_DENIED");
    assert_eq!(outcome(ann.transact("notes", "[[:db/retractEntity 1]]").await), "ok");
    let notes =
        ann.db("notes").await.expect("a value").query("[:find [?n ...] :where [?n :note/user]]", &[]).await;
    assert_eq!(notes.expect("a result").to_string(), "[14 15]");

    // A commit of the function is recognized although it has hidden what the function read.
    let ann = &ann;
    for inner in ["[[:db/retractEntity 15]]", "[[:db/retract 2 :user/id 2] [:db/add 2 :user/id 22]]"] {
        let run = ann.run_transaction("notes", |tx| async move {
            tx.query("[:find ?e ?v :where (or [?e :note/user ?v] [?e :user/id ?v])]", &[]).await?;
            ann.transact("notes", inner).await?;
            tx.transact("[]")
        });
        assert_eq!(run.await.expect_err("a conflict").code().as_str(), "NESTED_COMMIT", "{inner}");
    }
}

#[test]
fn schema_files_and_exports_carry_the_rules() {
    let folder = Folder::serving(&["--memory"]);
    let plain = NOTES.replace(":db.ref/target :user/id", "").replace(":db.ref/onDelete :cascade", "");
    let rows = "[{:db/id 1 :user/id 1} {:note/user 1 :note/editor 1} {:user/id 2 :note/user 9}]";
    folder.create("notes", &format!("{plain} {rows}"));
    folder.write("schema.edn", NOTES);
    let output = folder.output(&["schema", "apply", "notes", "schema.edn", "--yes"]);
    let report = one_line(&(printed(&output) + &errors(&output)));
    assert!(!output.status.success() && report.contains("that has no :user/id: [:user/id 2]: 9"), "{report}");
    assert!(!folder.ok("schema dump notes").contains("db.ref"));

    folder.transact("notes", "[[:db/retract [:user/id 2] :note/user]]");
    folder.ok("schema apply notes schema.edn --yes");
    folder.transact("notes", "[[:db/add :user/id :db/ident :user/key]]");
    let dump = folder.ok("schema dump notes");
    assert!(one_line(&dump).contains(":db.ref/target :user/id :db.ref/onDelete :cascade"), "{dump}");
    folder.write("schema.edn", &dump);
    folder.ok("db create new");
    folder.ok("schema apply new schema.edn --yes");
    assert_eq!(folder.ok("schema dump new"), dump);

    for (copy, file) in [("edn", "notes.edn"), ("json", "notes.json"), ("new", "notes.edn")] {
        assert!(!errors(&folder.output(&["export", "notes", &format!("{copy}-{file}")])).contains("warning"));
        if copy != "new" {
            folder.ok(&["db", "create", copy]);
        }
        folder.ok(&["import", copy, &format!("{copy}-{file}"), "--yes", "--batch", "1"]);
        assert_eq!(folder.ok(&["schema", "dump", copy]), dump, "{copy}");
        let count = || folder.ok(&["query", copy, "[:find (count ?n) . :where [?n :note/user]]"]);
        assert_eq!(count().trim(), "1");
        folder.transact(copy, "[[:db/retractEntity [:user/key 1]]]");
        assert_eq!(count().trim(), "0");
    }
    folder.write(
        "schema.edn",
        dump.replace(":db.ref/onDelete :cascade", "").replace(":db.ref/target :user/id", ""),
    );
    folder.ok("schema apply notes schema.edn --yes");
    folder.transact("notes", "[{:note/user 9}]");
}

#[tokio::test]
async fn an_error_advances_the_session_to_the_state_that_it_has_shown() {
    let folder = Folder::serving(&["--memory"]);
    folder.create("notes", NOTES);
    let writer = folder.client();
    for way in ["transact", "stream", "query", "pull"] {
        let (client, read, dangling) = (folder.client(), Default::default(), "[{:note/user 9}]");
        writer.transact("notes", "[{:user/id 1}]").await.expect("it commits");
        writer.sync("notes", None, annals_client::DEFAULT_TIMEOUT).await.expect("the peer has it");
        let error = match way {
            "transact" => client.transact("notes", dangling).await.err(),
            "query" => client
                .query("notes", "[:find ?x :where [_ :user/id ?n] [(quot ?n 0) ?x]]", &[], &read)
                .await
                .err(),
            "pull" => client.pull("notes", "[*]", &["[:note/user 1]".into()], &read).await.err(),
            _ => {
                let mut stream = client.transact_stream("notes", Default::default());
                stream.send(TxId::random(), dangling.to_owned()).await.expect("it is sent");
                let Some((_, Outcome::Refused(error))) = stream.next().await.expect("an outcome") else {
                    panic!("it commits")
                };
                Some(error)
            }
        };
        let written = writer.read_token("notes");
        let (without_mark, _) = written.rsplit_once('.').expect("a mark");
        assert_eq!(error.expect(way).detail("read_token"), Some(without_mark), "{way}");
        assert!(client.read_token("notes").split('.').take(2).eq(without_mark.split('.')), "{way}");
    }
}
