//! Warnings reach a client from every kind of read and from transactions, and a truncated read cannot be patched.

use std::sync::{Arc, Mutex};

use annals_client::{Bearer, Client, Code, Edn, Error, LiveOptions, Read, Walk, Warning, With};
use annals_edn::WarningCode;
use annals_edn::read_one;
use annals_suite::harness::{Folder, errors};
use annals_wire::v1;

use crate::policies::grant;

const MAIL: &str = "mail";
const SCHEMA: &str = r#"[
 {:db/ident :list/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :list/readers :db/valueType :db.type/long :db/cardinality :db.cardinality/many}
 {:db/ident :list/rules :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}
 {:db/ident :list/set-readers :db/fn {:params [?e ?values] :tx [[:db/patch ?e {:list/readers ?values}]]}}
 {:db/ident :list/subscribe
  :db/fn {:params [?e ?reader] :tx [[:db/patch ?e {:list/readers ?new}]]
          :where [[(pull $ [:list/readers] ?e) ?list] [(get ?list :list/readers) ?old] [(conj ?old ?reader) ?new]]}}
 {:db/ident :list/count
  :db/fn {:params [?e] :where [[(pull $ [:list/readers] ?e) ?list]] :tx [[:db/add ?e :db/doc "counted"]]}}
 {:db/ident :list/few? :db/fn {:params [?a ?v] :where [(not [?a :db/ident :list/readers] [(>= ?v 1000)])]}}]"#;
const NEWS: &str = r#"[:list/name "news"]"#;
const LISTS: &str = "[:find (pull ?l [:list/readers]) :where [?l :list/name]]";

/// The warnings that a client has received.
#[derive(Clone, Default)]
struct Received(Arc<Mutex<Vec<Warning>>>);

impl Received {
    fn client(&self, client: &Client) -> Client {
        let received = self.0.clone();
        client.on_warning(move |warning| received.lock().expect("no panic").push(warning.clone()))
    }

    /// Removes them, and returns the code, field and column of each.
    fn take(&self) -> String {
        let describe = |warning: Warning| {
            let place = warning.place.expect("a position");
            format!("{} {}:{}", warning.code, place.field, place.column)
        };
        Vec::from_iter(self.0.lock().expect("no panic").drain(..).map(describe)).join(", ")
    }
}

/// The list `full` has as many readers as a pull returns, and `news` has one more.
async fn create_lists(client: &Client) {
    client.create_database(MAIL, Default::default(), false).await.expect("a new database");
    client.transact(MAIL, SCHEMA).await.expect("the schema");
    for (name, count) in [("full", 1000), ("news", 1001)] {
        let readers = Edn::vector((0..count).map(Edn::long).collect());
        let list = format!("[{{:list/name \"{name}\" :list/readers {readers}}}]");
        client.transact(MAIL, &list).await.expect("a list");
    }
}

async fn store() -> Client {
    let client = annalsdb::connect("memory:").await.expect("a store");
    create_lists(&client).await;
    client
}

async fn pull(client: &Client, pattern: &str, entity: &str) -> Result<Vec<Edn>, Error> {
    client.pull(MAIL, pattern, &[entity.to_owned()], &Read::default()).await
}

async fn query(client: &Client, query: &str) -> Result<Edn, Error> {
    client.query(MAIL, query, &[], &Read::default()).await?.answer().await
}

#[tokio::test]
async fn only_the_default_limit_of_a_returned_row_gets_a_warning() {
    let received = Received::default();
    let client = &received.client(&store().await);
    for (pattern, entity, expected) in [
        ("[:list/name :list/readers]", NEWS, "PULL_TRUNCATED pattern:13"),
        ("[:db/id *]", NEWS, "PULL_TRUNCATED pattern:9"),
        ("[:list/readers]", r#"[:list/name "full"]"#, ""),
        ("[* [:list/readers :limit 1000]]", NEWS, ""),
        ("[(limit :list/readers 1000)]", NEWS, ""),
        ("[[:list/readers :limit 1000 :as :all]]", NEWS, ""),
        ("[[:list/readers :limit nil]]", NEWS, ""),
        ("[*] ; ignore-warning PULL_TRUNCATED", NEWS, ""),
        ("[:list/nmae] ; ignore-warning PULL_TRUNCATED", NEWS, "UNKNOWN_ATTRIBUTE pattern:2"),
    ] {
        pull(client, pattern, entity).await.expect(pattern);
        assert_eq!(received.take(), expected, "{pattern}");
    }
    query(client, LISTS).await.expect("a result");
    assert_eq!(received.take(), "PULL_TRUNCATED query:18");
    let first =
        Read { options: v1::StreamOptions { limit: Some(1), ..Default::default() }, ..Read::default() };
    client.query(MAIL, LISTS, &[], &first).await.expect("a result").answer().await.expect("a row");
    assert_eq!(received.take(), "");
    let (selector, start) = ("[:list/readers :list/nmae]".to_owned(), vec![":list/name".to_owned()]);
    let walk = Walk { index: v1::IndexKind::Avet, selector, start, reverse: false };
    let mut results = client.index_pull(MAIL, &walk, &Read::default()).await.expect("a result");
    while results.next().await.expect("a row").is_some() {}
    assert_eq!(results.warnings().len(), 2);
    assert_eq!(received.take(), "UNKNOWN_ATTRIBUTE selector:16, PULL_TRUNCATED selector:2");
}

#[tokio::test]
async fn a_wildcard_warns_in_the_order_of_the_attributes() {
    let received = Received::default();
    let client = &received.client(&store().await);
    let tags = "[{:db/ident :list/tags :db/valueType :db.type/long :db/cardinality :db.cardinality/many}]";
    client.transact(MAIL, tags).await.expect("an attribute");
    let (tags, rules) = (Edn::vector((0..1001).map(Edn::long).collect()), r#"{:db/doc "rule"}"#.repeat(1001));
    let list = format!(r#"[{{:list/name "news" :list/tags {tags} :list/rules [{rules}]}}]"#);
    client.transact(MAIL, &list).await.expect("more values");
    pull(client, "[*]", NEWS).await.expect("a result");
    let warnings = received.0.lock().expect("no panic");
    assert_eq!(warnings.len(), 3);
    for (warning, attribute) in warnings.iter().zip([":list/readers", ":list/rules", ":list/tags"]) {
        assert!(warning.message.contains(attribute), "{warning:?}");
    }
}

#[tokio::test]
async fn strict_mode_fails_before_the_rows_unless_the_code_is_ignored() {
    let strict = &store().await.strict_warnings();
    let mut results = strict.query(MAIL, LISTS, &[], &Read::default()).await.expect("a header");
    for error in
        [results.next().await.err(), results.next().await.err(), pull(strict, "[*]", NEWS).await.err()]
    {
        let error = error.expect("an error");
        assert_eq!(error.code(), Code::StrictWarning);
        assert_eq!((error.detail("warning"), error.detail("line")), (Some("PULL_TRUNCATED"), Some("1")));
    }
    let lenient = &strict.ignore_warnings(&["PULL_TRUNCATED"]);
    query(lenient, LISTS).await.expect("a result");
    pull(lenient, "[:list/nmae]", NEWS).await.expect_err("another code");
}

#[tokio::test]
async fn a_subscription_gets_each_warning_once_and_ends_alone_in_strict_mode() {
    let received = Received::default();
    let client = &received.client(&store().await);
    let (lenient, strict) = (client.live(MAIL, LiveOptions::default()), client.strict_warnings());
    let strict = strict.live(MAIL, LiveOptions::default());
    let full = [r#"[:list/name "full"]"#.to_owned()];
    let mut warned = lenient.subscribe_pull("[:list/readers :list/nmae]", &full);
    let mut ended = strict.subscribe_pull("[:list/readers]", &full);
    let mut correct = strict.subscribe_pull("[[:list/readers :limit nil]]", &full);
    for subscription in [&mut warned, &mut ended, &mut correct] {
        subscription.next().await.expect("a first result");
    }
    assert_eq!(received.take(), "UNKNOWN_ATTRIBUTE pattern:16");
    // The first of these does not change the truncated result.
    for reader in [5000, -1] {
        let data = format!("[[:db/add {} :list/readers {reader}]]", full[0]);
        lenient.transact(&data).await.expect("it commits");
        correct.next().await.expect("the session continues");
        assert_eq!(warned.warnings().len(), 2);
    }
    assert_eq!(received.take(), "PULL_TRUNCATED pattern:2");
    assert_eq!(ended.next().await.err().map(|error| error.code()), Some(Code::StrictWarning));
}

#[tokio::test]
async fn a_new_subscriber_does_not_inherit_outdated_warnings() {
    let client = &store().await;
    let lenient = Received::default().client(client).live(MAIL, LiveOptions::default());
    let (pattern, news) = ("[:list/readers :list/owner]", [NEWS.to_owned()]);
    let mut first = lenient.subscribe_pull(pattern, &news);
    first.next().await.expect("a first result");
    assert_eq!(first.warnings().len(), 2);
    let owner = "[{:db/ident :list/owner :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
    lenient.transact(owner).await.expect("it commits");
    lenient.transact(&format!("[[:db/retract {NEWS} :list/readers 0]]")).await.expect("it commits");
    let strict = client.strict_warnings().live(MAIL, LiveOptions::default());
    strict.subscribe_pull(pattern, &news).next().await.expect("no warning");
}

#[tokio::test]
async fn a_plain_transaction_reports_the_truncated_pull_of_a_function() {
    let (folder, received) = (Folder::serving(&["--memory"]), Received::default());
    create_lists(&folder.client()).await;
    for client in [folder.client(), store().await] {
        let client = &received.client(&client).strict_warnings();
        for (list, expected) in [(r#"[:list/name "full"]"#, ""), (NEWS, "PULL_TRUNCATED tx_data:1")] {
            let data = format!("[[:list/subscribe {list} 5000]]");
            let preview = client.with(MAIL, &Read { with: With::new().and(&data), ..Read::default() }).await;
            assert_eq!(preview.is_ok(), expected.is_empty(), "{data}");
            client.transact(MAIL, &data).await.expect("it commits");
            assert_eq!(received.take(), expected, "{data}");
        }
    }
}

#[tokio::test]
async fn a_serializable_transaction_reports_the_truncated_pull_of_a_function_that_does_not_patch() {
    let (folder, received) = (Folder::serving(&["--memory"]), Received::default());
    let client = &received.client(&folder.client());
    create_lists(client).await;
    let function = "[{:db/ident :list/describe :db/fn {:params [?l] :tx [[:db/add ?l :db/doc ?doc]]
        :where [[(pull $ [:list/readers] ?l) ?m] [(get ?m :list/readers) ?all] [(count ?all) ?n] [(str ?n) ?doc]]}}]";
    client.transact(MAIL, function).await.expect("a valid function");
    received.take();
    let run =
        client.run_transaction(MAIL, |tx| async move { tx.transact(&format!("[[:list/describe {NEWS}]]")) });
    run.await.expect("it commits");
    assert!(received.take().starts_with("PULL_TRUNCATED"));
}

/// Runs a transaction that reads with `read`, which is a query or a pattern for `news`, and then makes the `writes`.
async fn read_and_write(client: &Client, read: &str, writes: &[&str]) -> Option<Code> {
    let run = client.run_transaction(MAIL, |tx| async move {
        match read.starts_with("[:find") {
            true => tx.query(read, &[]).await?,
            false => tx.pull(read, &read_one(NEWS)?).await?,
        };
        tx.query("[:find ?l :where [?l :list/name]]", &[]).await?;
        writes.iter().try_for_each(|write| tx.transact(&write.replace("NEWS", NEWS)))
    });
    run.await.err().map(|error: Error| error.code())
}

#[tokio::test]
async fn a_patch_cannot_retract_what_a_truncated_read_has_not_seen() {
    let folder = Folder::serving(&["--memory"]);
    let client = &folder.client();
    create_lists(client).await;
    let patch = "[[:db/patch NEWS {:list/readers [1 2]}]]";
    for (read, writes) in [
        ("[:list/readers]", &[patch][..]),
        ("[*] ; ignore-warning PULL_TRUNCATED", &["[{:db/doc \"first\"}]", patch]),
        ("[*]", &["[[:db/retract NEWS :list/readers 0]]", patch]),
        (
            "[:find (pull ?l [*]) (pull ?m [[:list/readers :limit 1000]]) :where [?l :list/name] [?m :list/name]]",
            &[patch],
        ),
        (LISTS, &["[[:list/set-readers NEWS [1 2]]]"]),
        ("[*]", &[r#"[[":db/patch" NEWS {":list/readers" [1 2]}]]"#]),
        ("[:list/name]", &["[[:list/subscribe NEWS 5000]]"]),
    ] {
        assert_eq!(read_and_write(client, read, writes).await, Some(Code::TruncatedRead), "{read}");
    }
    for (read, write) in [
        (
            "[*]",
            "[[:db/patch NEWS {:db/doc \"x\"}] [:db/retract NEWS :list/readers 1000] [:db/add NEWS :list/readers 1001]]",
        ),
        ("[*]", "[[:db/patch [:list/name \"full\"] {:list/readers [1]}]]"),
        ("[*]", "[[:db/patch [:list/name \"full\"] {:list/readers [7]}] [:db/retract NEWS :list/readers 7]]"),
        ("[:list/name]", "[[:db/add NEWS :list/readers 7] [:list/subscribe [:list/name \"full\"] 8]]"),
        ("[[:list/readers :limit 1000]]", patch),
    ] {
        assert_eq!(read_and_write(client, read, &[write]).await, None, "{write}");
    }
}

#[tokio::test]
async fn a_committed_transaction_reports_its_warnings_even_in_strict_mode() {
    let (folder, received) = (Folder::serving(&["--memory"]), Received::default());
    create_lists(&folder.client()).await;
    for client in [folder.client(), store().await] {
        let client = &received.client(&client).strict_warnings();
        for (data, expected) in [
            (r#"[[:list/count [:list/name "full"]]]"#.to_owned(), ""),
            (format!("[[:list/count {NEWS}]]"), "PULL_TRUNCATED tx_data:1"),
        ] {
            let preview = client.with(MAIL, &Read { with: With::new().and(&data), ..Read::default() }).await;
            assert_eq!(preview.is_ok(), expected.is_empty(), "{data}");
            let data = &data;
            let preview = client.run_transaction(MAIL, |tx| async move {
                tx.transact(data)?;
                Err::<(), _>(
                    tx.preview().await.err().unwrap_or_else(|| Error::new(Code::Cancelled, "no warning")),
                )
            });
            let is_warned = preview.await.is_err_and(|error| error.code() == Code::StrictWarning);
            assert_eq!(is_warned, !expected.is_empty(), "{data}");
            client.transact(MAIL, data).await.expect("it commits");
            assert_eq!(received.take(), expected, "{data}");
        }
    }
}

#[tokio::test]
async fn a_warning_reveals_nothing_that_a_policy_hides() {
    let (folder, received) = (Folder::serving(&["--memory"]), Received::default());
    let admin = &folder.client();
    create_lists(admin).await;
    let few = "(list/few? ?a ?v)";
    let policy = v1::Policy { read: few.into(), write: few.into(), ..Default::default() };
    let key =
        admin.create_access_key("ann", v1::Grant { policy: Some(policy), ..grant("ann", &[MAIL], "") }).await;
    let bearer = Bearer::new(&key.expect("a key")).expect("a credential");
    let ann = &received.client(&Client::with_bearer(&folder.profile(), bearer).expect("a client"));
    assert_eq!(read_and_write(ann, LISTS, &["[[:db/patch NEWS {:list/readers [1]}]]"]).await, None);
    assert_eq!(received.take(), "");
}

#[test]
fn the_command_links_to_a_section_that_exists() {
    let folder = Folder::empty();
    let store = folder.store("data");
    store.ok("db create mail");
    let message = errors(&store.output(&["pull", MAIL, "[:db/ID]", "1"]));
    assert!(
        message.starts_with("warning: ") && message.contains("(UNKNOWN_ATTRIBUTE at line 1"),
        "{message}"
    );
    assert!(message.contains("docs/pitfalls.md#unknown_attribute"), "{message}");
    let page = include_str!("../../../../docs/pitfalls.md");
    for code in WarningCode::ALL {
        assert!(page.contains(&format!("\n### {}\n", code.name())), "{code:?}");
    }
}
