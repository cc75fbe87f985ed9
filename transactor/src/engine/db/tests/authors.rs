//! Transactions on behalf of principals: policies, scoped ids and filtered reports.

use annals_server::auth::RowPolicy;

use super::*;
use crate::engine::find_as;

const OWNERS: &str = "[{:db/ident :p/owner :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
  {:db/ident :p/own? :db/fn {:params [?e ?who] :where [[?e :p/owner ?who]]}}]";
const RECORD: &str =
    "[{:db/ident :annals/principal :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
const ANNS: &str = r#"[{:p/owner "key:ann" :p/name "x"}]"#;

fn restricted(principal: &str) -> Author {
    let own = vec![annals_edn::read_one("(p/own? ?e ?principal)").unwrap()];
    Author::of_key(principal, Some(RowPolicy { read: Some(own.clone()), write: own, functions: Vec::new() }))
}

async fn send(group: &GroupMember<DbEngine>, author: &Author, id: u128, text: &'static str) -> Answer {
    let request = Request::new(id, Bytes::from_static(text.as_bytes()));
    group.transact(Some(author.clone()), DB, request, Instant::now() + DEADLINE).await
}

async fn people() -> GroupMember<DbEngine> {
    let running = group(None).await;
    transact(&running, 1, SCHEMA).await.unwrap();
    transact(&running, 2, OWNERS).await.unwrap();
    running
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ids_and_reports_are_scoped_to_the_principal() {
    let (running, ann, bob) = (people().await, restricted("key:ann"), restricted("key:bob"));
    let (engine, slot) = (&*running.parts().engine, running.database("people", None).unwrap());
    let first = send(&running, &ann, 1, ANNS).await.unwrap();
    assert_eq!((first.t, first.replayed), (3, false), "another caller's id does not block it");
    assert_eq!(send(&running, &bob, 1, ANNS).await.unwrap_err().code(), Code::PolicyDenied);
    let status =
        |author: &Author, id| find_as(engine, &slot.tip().value, author, id).unwrap().map(|known| known.t);
    assert_eq!([status(&ann, 1), status(&bob, 1), status(&ann, 2)], [Some(3), None, None]);

    let report = engine.report(&slot.tip().value, &first, &ann, true).unwrap();
    assert_eq!((report.datom_count, report.lineage.len()), (3, 0));
    transact(&running, 3, r#"[[:db/add [:p/name "x"] :p/owner "key:bob"]]"#).await.unwrap();
    let again = send(&running, &ann, 1, ANNS).await.unwrap();
    assert_eq!((again.t, again.replayed), (3, true));
    assert_eq!(engine.report(&slot.tip().value, &again, &ann, true).unwrap().datom_count, 1);
    stop(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_that_cannot_be_built_is_not_a_rejection() {
    let (running, ann) = (people().await, restricted("key:ann"));
    let (engine, slot) = (&*running.parts().engine, running.database("people", None).unwrap());
    let mut receipt = send(&running, &ann, 1, ANNS).await.unwrap();
    receipt.body.truncate(1);
    for author in [ann, Author::of_key("key:ann", None)] {
        let error = engine.report(&slot.tip().value, &receipt, &author, true).unwrap_err();
        assert_eq!((error.code(), error.detail("t")), (Code::UnknownOutcome, Some("3")));
    }
    stop(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resend_is_recognized_after_the_policy_changed() {
    let (running, ann, free) = (people().await, restricted("key:ann"), Author::of_key("key:ann", None));
    let first = send(&running, &ann, 10, ANNS).await.unwrap();
    assert_eq!(send(&running, &free, 10, ANNS).await.unwrap().t, first.t);
    transact(&running, 3, RECORD).await.unwrap();
    let second = send(&running, &free, 11, "[]").await.unwrap();
    assert_eq!(send(&running, &ann, 11, "[]").await.unwrap().t, second.t);
    assert!(!send(&running, &restricted("key:bob"), 11, "[]").await.unwrap().replayed);
    stop(running).await;
}
