//! Every kind of pull returns whole lists, and reports a mistake at its position in the request.

use annals_client::{Client, Edn, Error, LiveOptions, Read, Walk};
use annals_edn::read_one;
use annals_suite::harness::Folder;
use annals_wire::v1;

const MAIL: &str = "mail";
const SCHEMA: &str = r"[
 {:db/ident :list/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :list/readers :db/valueType :db.type/long :db/cardinality :db.cardinality/many}
 {:db/ident :list/subscribe
  :db/fn {:params [?e ?reader] :tx [[:db/patch ?e {:list/readers ?new}]]
          :where [[(pull $ [:list/readers] ?e) ?list] [(get ?list :list/readers) ?old] [(conj ?old ?reader) ?new]]}}]";
const NEWS: &str = r#"[:list/name "news"]"#;
const READERS: i64 = 1500;

async fn create_list(client: &Client) {
    client.create_database(MAIL, Default::default(), false).await.expect("a new database");
    client.transact(MAIL, SCHEMA).await.expect("the schema");
    let readers = Edn::vector((0..READERS).map(Edn::long).collect());
    client
        .transact(MAIL, &format!(r#"[{{:list/name "news" :list/readers {readers}}}]"#))
        .await
        .expect("a list");
}

async fn reader_count(client: &Client) -> String {
    let query = "[:find (count-distinct ?reader) . :where [_ :list/readers ?reader]]";
    let results = client.query(MAIL, query, &[], &Read::default()).await;
    results.expect("a result").answer().await.expect("a count").to_string()
}

#[tokio::test]
async fn patching_a_long_list_that_was_pulled_keeps_its_values() {
    let folder = Folder::serving(&["--memory"]);
    let client = &folder.client();
    create_list(client).await;
    client.transact(MAIL, &format!("[[:list/subscribe {NEWS} 5000]]")).await.expect("it commits");
    assert_eq!(reader_count(client).await, "1501");
    let run = client.run_transaction(MAIL, |tx| async move {
        let list = tx.pull("[:list/readers]", &read_one(NEWS)?).await?;
        tx.transact(&format!("[[:db/patch {NEWS} {list}]]"))
    });
    run.await.expect("it commits");
    assert_eq!(reader_count(client).await, "1501");
}

#[tokio::test]
async fn an_unknown_attribute_has_its_position_in_every_kind_of_pull() {
    const PATTERN: &str = "[:list/readers :list/nmae]";
    fn assert_located(error: Option<Error>, field: &str) {
        let error = error.expect("an error");
        assert!(error.message().contains(":list/nmae"), "{error}");
        assert_eq!((error.detail("field"), error.detail("column")), (Some(field), Some("16")), "{error}");
    }
    let client = &annalsdb::connect("memory:").await.expect("a store");
    create_list(client).await;
    let (news, read) = ([NEWS.to_owned()], Read::default());
    assert_located(client.pull(MAIL, PATTERN, &news, &read).await.err(), "pattern");
    let start = vec![":list/name".to_owned()];
    let walk = Walk { index: v1::IndexKind::Avet, selector: PATTERN.to_owned(), start, reverse: false };
    assert_located(client.index_pull(MAIL, &walk, &read).await.err(), "selector");
    let session = client.live(MAIL, LiveOptions::default());
    // The subscription outlives the error if the attribute may be installed later.
    let first = session.subscribe_pull(PATTERN, &news).next().await;
    assert_located(first.map_or_else(Some, |snapshot| snapshot.error), "pattern");
    let mut scope = session.subscribe_scope("[:find ?list :where [?list :list/name]]", &[], Some(PATTERN));
    assert_located(scope.next().await.map_or_else(Some, |snapshot| snapshot.error), "pattern");
}
