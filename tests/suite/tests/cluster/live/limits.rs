//! Limits, which are rejected by the name of their setting, and invalid requests.

use annals_client::activity::ServerCall;
use annals_client::{Code, Subject};
use annals_edn::Error;
use annals_suite::harness::{PATIENCE, eventually};
use annals_wire::{decode_error, from_status, v1};

use super::stream::{Caller, Stream, first_request};
use super::transactions::message;
use super::{Cluster, NUMBERS, SHOP, create_shop, query};
use crate::messages::{exactly, history, latest};
use crate::policies::grant;
use crate::wire::running_reads;

const SETTINGS: [&str; 7] = [
    "live.subscriptions=8",
    "live.memory=4MiB",
    "live.rows=100",
    "live.reads=50",
    "quotas.subscriptions=3",
    "quotas.subscription_memory=1MiB",
    "principals=[{name='key:large',subscriptions=100,subscription_memory='1GiB'}]",
];

/// A small subscription that differs for each `n`.
fn point(n: u64) -> Subject {
    Subject::query("[:find ?e :in $ ?id :where [?e :item/id ?id]]", &[n.to_string()])
}

/// A subscription with a result of about `rows` times 100 kB.
fn bulky(rows: u64) -> Subject {
    let text = "[:find ?s :in $ ?rows :where [_ :item/text ?t] [(range ?rows) [?n ...]] [(str ?n ?t) ?s]]";
    Subject::query(text, &[rows.to_string()])
}

fn assert_limit(error: Option<&Error>, code: Code, setting: &str) {
    let error = error.unwrap_or_else(|| panic!("{setting} was not enforced"));
    assert_eq!((error.code(), error.detail("setting")), (code, Some(setting)), "{error:?}");
}

/// Subscribes, and unsubscribes again. Returns the error of the first change.
async fn attempt(stream: &mut Stream, subject: &Subject) -> Option<Error> {
    let id = stream.add(subject).await.message.id;
    stream.unsubscribe(id).error
}

/// Repeats an attempt until the server has released what an earlier subscription held.
async fn assert_eventually_accepted(stream: &mut Stream, subject: &Subject) {
    let accepted = async { while attempt(stream, subject).await.is_some() {} };
    assert!(tokio::time::timeout(PATIENCE, accepted).await.is_ok(), "{:?}", attempt(stream, subject).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_limit_is_rejected_by_name_and_released() {
    let cluster = Cluster::start(1, &SETTINGS);
    let key =
        cluster.admin.create_access_key("large", v1::Grant { policy: None, ..grant("large", &[], "") }).await;
    create_shop(&cluster.admin, 100).await;
    cluster.commit(&format!("[{{:item/id 1 :item/text \"{}\"}}]", "x".repeat(100_000))).await;
    let (small, large) =
        (Caller::admin(&cluster.folder, 0), Caller::with_bearer(&cluster.folder, 0, &key.expect("a key")));

    // A quota counts all streams of a principal.
    let first = small.open(latest(SHOP), &[point(1), point(2)]).await;
    let mut second = small.open(latest(SHOP), &[point(3)]).await;
    assert_limit(attempt(&mut second, &point(4)).await.as_ref(), Code::Overloaded, "quotas.subscriptions");
    let mut third = large.open(latest(SHOP), &[1, 2, 3, 4, 5].map(point)).await;
    assert_limit(attempt(&mut third, &point(6)).await.as_ref(), Code::Overloaded, "live.subscriptions");
    drop(first);
    assert_eventually_accepted(&mut second, &point(4)).await;
    (0..5).for_each(|id| drop(third.unsubscribe(id)));
    assert_eventually_accepted(&mut third, &point(6)).await;

    assert_limit(
        attempt(&mut second, &bulky(20)).await.as_ref(),
        Code::Overloaded,
        "quotas.subscription_memory",
    );
    assert_limit(attempt(&mut third, &bulky(60)).await.as_ref(), Code::Overloaded, "live.memory");
    for rows in [20, 21, 22] {
        assert_eventually_accepted(&mut third, &bulky(rows)).await;
    }

    // Each lookup ref is a key to watch.
    let entities: Vec<String> = (1..=80).map(|n| format!("[:item/id {}]", 1000 + 7 * n)).collect();
    let wide = Subject::pull("[:item/n]", &entities);
    assert_limit(attempt(&mut second, &wide).await.as_ref(), Code::RowsBudgetExceeded, "live.reads");
    let scope = Subject::scope("[:find ?e :where [?e :item/n ?n] [(> ?n 80)]]", &[], None);
    assert!(attempt(&mut second, &scope).await.is_none());
    let id = second.add(&query(NUMBERS)).await.message.id;
    assert_eq!(second.subscriptions[&id].rows.len(), 100);
    cluster.commit("[{:item/id 101 :item/n 101}]").await;
    assert!(second.update().await.has(id));
    assert_limit(second.unsubscribe(id).error.as_ref(), Code::RowsBudgetExceeded, "live.rows");
    second.assert_fresh().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_principal_cannot_exceed_its_memory_quota_by_subscribing_on_two_streams() {
    let cluster = Cluster::start(1, &["live.memory=4MiB", "quotas.subscription_memory=1MiB"]);
    create_shop(&cluster.admin, 1).await;
    let text = "[:find ?s :in $ ?prefix :where [_ :item/text ?t] [(str ?prefix ?t) ?s]]";
    let subjects: Vec<_> = (0..24).map(|n| Subject::query(text, &[n.to_string()])).collect();
    let caller = Caller::admin(&cluster.folder, 0);
    let streams = [caller.open(latest(SHOP), &subjects).await, caller.open(latest(SHOP), &subjects).await];
    assert!(streams[1].subscriptions.values().all(|one| one.error.is_none()));
    let t = cluster.commit(&format!("[{{:item/text \"{}\"}}]", "x".repeat(250_000))).await;
    for mut stream in streams {
        stream.reach(t).await;
        let errors: Vec<_> = stream.subscriptions.values().filter_map(|one| one.error.as_ref()).collect();
        assert!(errors.len() >= 20, "{errors:?}");
        errors
            .into_iter()
            .for_each(|error| assert_limit(Some(error), Code::Overloaded, "quotas.subscription_memory"));
    }
}

/// The error with which the server ends a stream that receives `requests`.
async fn rejection(caller: &Caller, requests: Vec<v1::LiveRequest>) -> Error {
    let mut requests = requests.into_iter();
    match caller.call(requests.next().expect("a first request")).await {
        Ok(mut stream) => {
            requests.for_each(|request| stream.send(request));
            stream.end().await
        }
        Err(error) => error,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_request_ends_its_stream() {
    let cluster = Cluster::with_shop(1).await;
    let caller = Caller::admin(&cluster.folder, 0);
    let (valid, open) =
        (first_request(latest(SHOP), &[point(1)]), |database| first_request(database, &[point(1)]));
    let slow = valid.open.clone().map(|open| v1::LiveOpen { min_interval_ms: 3_600_001, ..open });
    let same_id = v1::LiveRequest { subscribe: vec![point(2).message(0)], ..Default::default() };
    let flood = (0..257).map(|n| message(n, "[]")).collect();
    let cases = [
        ("no open", vec![v1::LiveRequest { open: None, ..valid.clone() }]),
        ("two opens", vec![valid.clone(), first_request(latest(SHOP), &[])]),
        ("a repeated id", vec![valid.clone(), same_id]),
        ("an interval", vec![v1::LiveRequest { open: slow, ..valid.clone() }]),
        ("exactly_t", vec![open(exactly(SHOP, 1))]),
        ("speculation", vec![open(v1::DatabaseValue { with: vec!["[]".to_owned()], ..latest(SHOP) })]),
    ];
    for (case, requests) in cases {
        let error = rejection(&caller, requests).await;
        assert!(matches!(error.code(), Code::InvalidArgument | Code::InvalidView), "{case}: {error:?}");
    }
    let error = rejection(&caller, vec![v1::LiveRequest { transactions: flood, ..valid.clone() }]).await;
    assert!(error.message().contains("256"), "{error:?}");
    for database in [latest("missing"), v1::DatabaseValue { incarnation: vec![1; 16].into(), ..latest(SHOP) }]
    {
        assert_eq!(rejection(&caller, vec![open(database)]).await.code(), Code::DbNotFound);
    }

    let request = v1::FollowRequest { database: Some(history(latest(SHOP))), ..Default::default() };
    let followed = async { caller.service().follow(request).await?.into_inner().message().await };
    let error = from_status(&followed.await.expect_err("the log has no views"));
    assert!(matches!(error.code(), Code::InvalidArgument | Code::InvalidView), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_subscription_or_transaction_leaves_its_stream_open() {
    let cluster = Cluster::with_shop(3).await;
    let mut stream = Caller::admin(&cluster.folder, 0).open(latest(SHOP), &[query(NUMBERS)]).await;
    for other in [r#"#annals/db {:name "shop"}"#, r#"#annals/db {:name "shop" :as-of 9999}"#] {
        let subject =
            Subject::query("[:find ?e :in $ $other :where [$other ?e :item/n]]", &[other.to_owned()]);
        let subscription = stream.add(&subject).await;
        assert!(
            subscription.ended && subscription.outcome() == [Code::Unsupported.as_str()],
            "{subscription:?}"
        );
    }
    for subject in [
        query("[:find ?e :where [?e"),
        query("[:find ?x :where [?e :item/n]]"),
        query("[:find ?e :in $ ?n :where [?e :item/n ?n]]"),
        query("[:find ?x :where [(rand) ?x]]"),
        query("[:find (rand 1 ?e) :where [?e :item/n]]"),
        query("[:find (sample 1 ?e) :where [?e :item/n]]"),
        query("[:find ?t :where [(basis-t $) ?t]]"),
        Subject::pull("[:item/n", &["1".to_owned()]),
        Subject::scope(NUMBERS, &[], None),
    ] {
        let subscription = stream.add(&subject).await;
        let error = subscription.error.as_ref().unwrap_or_else(|| panic!("accepted: {subject:?}"));
        assert!(subscription.ended && error.kind() != annals_client::Kind::Fault, "{subject:?}: {error:?}");
    }
    let error =
        stream.add(&query("[:find ?e :where [?e :item/nmae]]")).await.error.clone().expect("an error");
    assert_eq!((error.code(), error.span().map(|span| span.start)), (Code::NotAnEntity, Some(21)));
    stream.subscriptions.retain(|id, _| *id == 0);

    let empty = v1::LiveTransaction { data: None, ..message(0, "") };
    let transactions = vec![empty, message(1, "[{:item/n 4}]")];
    stream.send(v1::LiveRequest { unsubscribe: vec![999], transactions, ..Default::default() });
    let mut outcomes = stream.outcomes(2).await;
    let Some(v1::live_outcome::Outcome::Rejected(status)) = outcomes.remove(0).outcome else {
        panic!("accepted")
    };
    assert_eq!(decode_error(status).kind(), annals_client::Kind::Incorrect);
    assert_eq!(stream.subscriptions[&0].rows.len(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_subscription_ends() {
    const ENDLESS: &str = "[:find ?a :where [?a :item/n] [?b :item/n] [?c :item/n] [?d :item/n] [?e :item/n]
                           [(str ?a ?b ?c ?d ?e) ?s] [(= ?s \"none\")]]";
    let cluster = Cluster::start(1, &["limits.rows=1000000000000", "live.timeout_ms=600000"]);
    create_shop(&cluster.admin, 100).await;
    let mut stream = Caller::admin(&cluster.folder, 0).open(latest(SHOP), &[point(1)]).await;
    let cancel = async {
        let find =
            async || running_reads(&cluster.admin).await.into_iter().find(|job| job.text.contains("str"));
        let job = eventually("it is evaluated", async || find().await.ok_or("it is not listed")).await;
        cluster.admin.inspect(&ServerCall::CancelQuery { id: job.id }).await.expect("reports")
    };
    let subject = query(ENDLESS);
    let (subscription, _) = tokio::join!(stream.add(&subject), cancel);
    assert_eq!(
        (subscription.error.as_ref().map(Error::code), subscription.ended),
        (Some(Code::Cancelled), true)
    );
    // Another evaluation would hold up this update.
    stream.reach(cluster.commit("[{:item/id 101 :item/n 101}]").await).await;
}
