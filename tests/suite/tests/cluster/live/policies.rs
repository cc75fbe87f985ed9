//! Under a policy, responses have no hidden value, and do not depend on one.

use std::collections::BTreeSet;

use annals_client::{Client, Code, Read, Subject};
use annals_seeds::scaled;
use annals_suite::harness::PATIENCE;
use annals_transport::auth::keys;
use annals_wire::v1::access_change::Change;
use annals_wire::{Message, v1};
use tonic::Streaming;

use super::stream::{Caller, Stream};
use super::{Cluster, query, random};
use crate::messages::{history, latest};
use crate::policies::grant;

const DOCS: &str = "docs";
const SCHEMA: &str = r#"
 {:db/ident :doc/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :doc/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :doc/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true :db/fulltext true}
 {:db/ident :doc/note :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :doc/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :doc/member :db/valueType :db.type/string :db/cardinality :db.cardinality/many}
 {:db/ident :doc/link :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :doc/of? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}
 {:db/ident :doc/not-of? :db/fn {:params [?e ?tenant] :where [[?e :doc/id] (not [?e :doc/tenant ?tenant])]}}
 {:db/ident :doc/member?
  :db/fn {:params [?e ?who] :where [(or-join [?e ?who] [?e :doc/member ?who] (and [?e :doc/link ?l] [?l :doc/member ?who]))]}}
 {:db/ident :doc/public? :db/fn {:params [?e ?a ?tenant]
                                 :where [[?a :db/ident ?ident] (or-join [?e ?ident ?tenant] [(not= ?ident :doc/note)] [?e :doc/tenant ?tenant])]}}
 {:db/ident :doc/odd? :db/fn {:params [?e] :where [[?e :doc/n ?n] [(odd? ?n)]]}}
 {:db/ident :doc/mine? :db/fn {:params [?e] :where [[(annals/principal) ?who] [?e :doc/member ?who]]}}
 {:db/ident :doc/claimed? :db/fn {:params [?e] :where [[(annals/claim "tenant") ?tenant] [?e :doc/tenant ?tenant]]}}"#;
const POLICIES: [&str; 7] = [
    "(doc/of? ?e ?claim/tenant)",
    "(doc/not-of? ?e ?claim/tenant)",
    "(doc/member? ?e ?principal)",
    "(doc/public? ?e ?a ?claim/tenant)",
    "(doc/odd? ?e)",
    "(doc/mine? ?e)",
    "(doc/claimed? ?e)",
];
const TITLES: &str = "[:find ?title :where [_ :doc/title ?title]]";
/// Each title and note is this prefix and a unique number of five digits.
const MARK: &str = "mark-";

fn subjects() -> Vec<Subject> {
    vec![
        query(TITLES),
        query("[:find ?e ?note :where [?e :doc/note ?note]]"),
        query("[:find ?e ?title :where [?e :doc/link ?to] [?to :doc/title ?title]]"),
        query("[:find (max ?title) (count ?e) :where [?e :doc/title ?title]]"),
        query("[:find ?e :where [?e :doc/id] (not [_ :doc/link ?e])]"),
        query("[:find ?e :where [?e :doc/n 0]]"),
        query("[:find ?x :where [?e :doc/n 1] [?e :doc/title ?title] [(inc ?title) ?x]]"),
        query(
            r#"[:find ?title ?score :where [(fulltext $ :doc/title {:search "mark 0*" :limit 3}) [[_ ?title _ ?score]]]]"#,
        ),
        query(r#"[:find ?e ?note :where [(fulltext $ :doc/note "mark") [[?e ?note]]]]"#),
        Subject::pull(
            "[* {:doc/link [*]} {:doc/_link [*]}]",
            &["[:doc/id 0]".to_owned(), "[:doc/id 1]".to_owned()],
        ),
        Subject::scope(
            "[:find ?e :where [?e :doc/n]]",
            &[],
            Some("[:db/id {:doc/link [:db/id {:doc/link [:db/id]}]}]"),
        ),
    ]
}

/// Creates the access key `name` with the claim `tenant`, and connects with it.
async fn user(cluster: &Cluster, name: &str, tenant: &str, policy: &str) -> Caller {
    let (secret, mut key) = keys::generate(name, &format!("key:{name}"), 0);
    key.claims = vec![v1::Claim { name: "tenant".to_owned(), edn: format!("{tenant:?}") }];
    let changes = vec![Change::CreateKey(key), Change::CreateGrant(grant(name, &[], policy))];
    cluster.admin.update_access(changes).await.expect("a key");
    Caller::with_bearer(&cluster.folder, 0, &secret)
}

async fn create_docs(admin: &Client, name: &str) {
    admin.create_database(name, v1::DatabaseOptions::default(), false).await.expect("a new database");
    commit_at(admin, name, 0, SCHEMA).await;
}

/// Commits `forms` with an instant that depends only on `step`. Returns the t.
async fn commit_at(admin: &Client, name: &str, step: u64, forms: &str) -> u64 {
    let tx_data = format!(
        r#"[{{:db/id "datomic.tx" :db/txInstant {}}} {forms}]"#,
        annals_client::Edn::instant(1_600_000_000_000 + step as i64)
    );
    admin.transact(name, &tx_data).await.unwrap_or_else(|error| panic!("{forms}: {error:?}")).t
}

fn marks(bytes: &[u8]) -> BTreeSet<String> {
    let found = bytes.windows(MARK.len() + 5).filter(|window| window.starts_with(MARK.as_bytes()));
    found.map(|window| String::from_utf8_lossy(window).into_owned()).collect()
}

/// A user with a stream of the present, one of the history, and the log.
struct Observer {
    name: String,
    caller: Caller,
    streams: [Stream; 2],
    log: Streaming<v1::FollowResponse>,
    /// The marks that the user could read in the present at the last step.
    visible: BTreeSet<String>,
}

impl Observer {
    async fn new(name: String, caller: Caller) -> Observer {
        let history = history(latest(DOCS));
        let streams =
            [caller.open(latest(DOCS), &subjects()).await, caller.open(history, &subjects()[..2]).await];
        let request = caller.request(v1::FollowRequest {
            database: Some(latest(DOCS)),
            after_t: Some(0),
            row_format: 3,
            seen: None,
        });
        let log = caller.service().follow(request).await.expect("the log").into_inner();
        Observer { name, caller, streams, log, visible: BTreeSet::new() }
    }

    async fn readable(&self, history: bool) -> BTreeSet<String> {
        let read = Read { view: v1::View { history, ..Default::default() }, ..Read::default() };
        let all = "[:find ?v :where (or [_ :doc/title ?v] [_ :doc/note ?v])]";
        let answer = self.caller.client.query(DOCS, all, &[], &read).await.expect("a query").answer().await;
        marks(answer.expect("its rows").to_string().as_bytes())
    }

    /// Checks everything that arrives up to `t`, which is the current basis. Returns the number of marks in it.
    async fn check(&mut self, t: u64) -> usize {
        let (mut sent, mut logged) = ([Vec::new(), Vec::new()], Vec::new());
        for (stream, sent) in self.streams.iter_mut().zip(&mut sent) {
            stream.reach(t).await;
            stream.assert_fresh().await;
            stream.frames.drain(..).for_each(|frame| sent.extend(frame.encode_to_vec()));
        }
        loop {
            let response = self.log.message().await.expect("the log continues").expect("a response");
            logged.extend(response.encode_to_vec());
            if response.through_t >= t {
                break;
            }
        }
        let ([present, past], now) = (sent.map(|bytes| marks(&bytes)), self.readable(false).await);
        // A scope retracts a datom by its value, which the user has received before.
        let hidden: Vec<_> =
            present.iter().filter(|mark| !now.contains(*mark) && !self.visible.contains(*mark)).collect();
        assert!(hidden.is_empty(), "{} received {hidden:?} at t {t}", self.name);
        let history = self.readable(true).await;
        assert!(past.is_subset(&history), "{} received {past:?} at t {t}", self.name);
        // So does the log.
        let logged = marks(&logged);
        assert!(logged.is_subset(&(&history | &self.visible)), "{} received {logged:?} at t {t}", self.name);
        self.visible = now;
        present.len() + past.len() + logged.len()
    }
}

/// Changes three of eight documents. `serial` makes the marks unique.
fn changes(random: &mut fastrand::Rng, serial: u64) -> String {
    let mut forms = String::new();
    for (id, at) in random.choose_multiple(0..8, 3).into_iter().zip(0..) {
        let mark = format!("\"{MARK}{:05}\"", serial * 3 + at);
        let (member, text) =
            (format!("\"key:u{}\"", random.u8(..6)), [":doc/title", ":doc/note"][random.usize(..2)]);
        let other = match random.u8(..6) {
            0 | 1 => format!("[:db/add \"{id}\" :doc/tenant \"{}\"]", ["a", "b"][random.usize(..2)]),
            2 => format!("[:db/add \"{id}\" :doc/member {member}]"),
            3 => format!("[:db/retract [:doc/id {id}] :doc/member]"),
            4 => format!("[:db/add \"{id}\" :doc/link [:doc/id {}]]", random.u8(..8)),
            _ => format!("[:db/add \"{id}\" :doc/n {}]", random.u8(..4)),
        };
        forms += &format!("{{:db/id \"{id}\" :doc/id {id} {text} {mark}}} {other}");
    }
    forms
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_response_has_a_hidden_value_under_random_policies() {
    let (cluster, mut random) = (Cluster::start(1, &[]), random());
    let (admin, mut callers) = (&cluster.admin, Vec::new());
    // Two users have each policy, with different claims.
    for (pair, policy) in random.choose_multiple(&POLICIES[..5], 3).into_iter().enumerate() {
        for (at, tenant) in ["a", "b"].into_iter().enumerate() {
            let name = format!("u{}", 2 * pair + at);
            callers.push((format!("{name} {policy}"), user(&cluster, &name, tenant, policy).await));
        }
    }
    create_docs(admin, DOCS).await;
    let doc = |id: usize| {
        format!(
            r#"{{:doc/id {id} :doc/n {} :doc/tenant "{}" :doc/member "key:u{id}"}}"#,
            id % 4,
            ["a", "b"][id % 2]
        )
    };
    commit_at(admin, DOCS, 1, &(0..8).map(doc).collect::<String>()).await;
    let (mut observers, mut seen) = (Vec::new(), 0);
    for (name, caller) in callers {
        observers.push(Observer::new(name, caller).await);
    }
    for step in 0..scaled(2) * 2 {
        let t = commit_at(admin, DOCS, step + 2, &changes(&mut random, step)).await;
        for observer in &mut observers {
            seen += observer.check(t).await;
        }
    }
    assert!(seen > 20, "only {seen} marks were sent");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_gets_the_deletions_of_its_tenant_or_is_told_to_resynchronize() {
    let cluster = Cluster::start(1, &[]);
    let (admin, tenant) = (&cluster.admin, user(&cluster, "u", "a", POLICIES[0]).await);
    create_docs(admin, DOCS).await;
    let docs = r#"{:doc/id 0 :doc/tenant "a" :doc/title "mark-00000"} {:doc/id 1 :doc/tenant "a"}"#;
    let start = commit_at(admin, DOCS, 1, docs).await;
    tenant.client.sync(DOCS, Some(start), PATIENCE).await.expect("the basis");
    let mut live = tenant.client.follow(DOCS, Some(start), &Read::default()).await.expect("a feed");
    commit_at(admin, DOCS, 2, "[:db/retractEntity [:doc/id 0]]").await;
    commit_at(admin, DOCS, 3, r#"{:doc/id 1 :doc/tenant "b"}"#).await;
    let mut replay = tenant.client.follow(DOCS, Some(start), &Read::default()).await.expect("a feed");
    let summary = |transaction: Result<annals_client::Transaction, _>| {
        let transaction = transaction.expect("a transaction");
        (marks(format!("{transaction:?}").as_bytes()).len(), transaction.needs_resync())
    };
    assert_eq!([summary(live.next().await), summary(live.next().await)], [(1, false), (0, true)]);
    assert_eq!([summary(replay.next().await), summary(replay.next().await)], [(0, true), (0, false)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_with_the_same_predicate_do_not_share_a_result() {
    let cluster = Cluster::start(1, &[]);
    let (admin, mut users) = (&cluster.admin, Vec::new());
    for (at, policy) in [0, 2, 5, 6].map(|at| (at, POLICIES[at])) {
        for tenant in ["a", "b"] {
            users.push((at, tenant, user(&cluster, &format!("{tenant}{at}"), tenant, policy).await));
        }
    }
    create_docs(admin, DOCS).await;
    let docs = |version: u64| {
        let doc = |(id, tenant)| {
            let members = format!(r#"["key:{tenant}2" "key:{tenant}5"]"#);
            format!(
                r#"{{:doc/id {id} :doc/tenant "{tenant}" :doc/member {members} :doc/title "{tenant}{version}"}}"#
            )
        };
        [(0, "a"), (1, "b")].map(doc).concat()
    };
    commit_at(admin, DOCS, 1, &docs(1)).await;
    // The administrator's result is the first that could be shared.
    let mut all = Caller::admin(&cluster.folder, 0).open(latest(DOCS), &[query(TITLES)]).await;
    let mut streams = Vec::new();
    for (_, _, caller) in &users {
        streams.push(caller.open(latest(DOCS), &[query(TITLES)]).await);
    }
    for version in 2..4 {
        let t = commit_at(admin, DOCS, version, &docs(version)).await;
        all.reach(t).await;
        assert_eq!(all.subscriptions[&0].rows.len(), 2);
        for ((policy, tenant, _), stream) in users.iter().zip(&mut streams) {
            stream.reach(t).await;
            stream.assert_fresh().await;
            let (rows, own) = (&stream.subscriptions[&0].rows, format!("\"{tenant}{version}\""));
            assert!(*rows == [own] || *policy >= 5 && rows.is_empty(), "{tenant}{policy}: {rows:?}");
        }
    }

    // A new definition of the predicate applies to open streams.
    let swapped =
        "{:db/ident :doc/of? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?t] [(not= ?t ?tenant)]]}}";
    commit_at(admin, DOCS, 9, swapped).await;
    streams[0].update().await;
    assert_eq!(streams[0].subscriptions[&0].rows, [r#""b3""#]);
    // If it starts to read the caller, no result may remain shared.
    let personal = "{:db/ident :doc/of? :db/fn {:params [?e ?tenant] :where [[(annals/principal) ?who] [?e :doc/member ?who]]}}";
    let t = commit_at(admin, DOCS, 10, personal).await;
    assert_eq!(streams[0].end().await.code(), Code::AccessStale);
    let (resumed, _) = users[0].2.resume(latest(DOCS), &streams[0].subscriptions).await;
    assert_eq!((resumed.subscriptions[&0].rows.len(), resumed.basis.basis_t), (0, t));
    let explained = users[0].2.client.explain_subscription(DOCS, &query(TITLES), &Read::default()).await;
    assert_eq!(explained.expect_err("a plan reveals statistics").code(), Code::PolicyDenied);
}

/// What a stream receives from a database whose hidden documents, the odd ones, depend on `twin`.
async fn transcript(cluster: &Cluster, caller: &Caller, twin: u64) -> Vec<String> {
    const COUNT: usize = 700;
    let (admin, name) = (&cluster.admin, format!("twin-{twin}"));
    create_docs(admin, &name).await;
    let doc = |id: usize| format!(r#"{{:doc/id {id} :doc/tenant "{}"}}"#, ["a", "b"][id % 2]);
    commit_at(admin, &name, 1, &(0..COUNT).map(doc).collect::<String>()).await;
    let mut random = [random(), fastrand::Rng::with_seed(100 + twin)];
    let mut edit = |id: usize| {
        let random = &mut random[id % 2];
        // In one twin, the hidden numbers are those that the subscriptions look up.
        let n = if id % 2 == 1 && twin == 0 { random.u8(..2) } else { random.u8(2..9) };
        let note = if random.bool() || id % 2 == 1 && twin == 1 {
            format!(":doc/note \"{}\"", random.u64(..))
        } else {
            String::new()
        };
        format!(
            r#"{{:doc/id {id} :doc/n {n} :doc/title "{}" {note} :doc/link [:doc/id {}]}}"#,
            random.u64(..),
            random.usize(..COUNT)
        )
    };
    commit_at(admin, &name, 2, &(0..COUNT).map(&mut edit).collect::<String>()).await;
    let mut stream = caller.open(latest(&name), &subjects()).await;
    let mut witness = Caller::admin(&cluster.folder, 0).open(latest(&name), &subjects()[..1]).await;
    let mut lines: Vec<String> =
        stream.frames.iter().flat_map(|frame| &frame.changes).map(without_identity).collect();
    for step in 0..scaled(6) as usize {
        // Two of three transactions change only hidden documents.
        let ids = [1, 2 * step % 600 + 3, if step % 3 == 2 { 2 * step % 600 } else { COUNT - 1 }];
        let t = commit_at(admin, &name, step as u64 + 3, &ids.map(&mut edit).concat()).await;
        // By now, an update that only a hidden change causes would be on its way.
        witness.reach(t).await;
        let updates = stream.reach(t).await;
        let (_, earlier) = updates.split_last().expect("an update");
        assert!(
            earlier.iter().all(|update| !update.changes.is_empty()),
            "an empty update reveals a hidden change"
        );
        lines.extend(updates.iter().flat_map(|update| &update.changes).map(without_identity));
        lines.push(format!("{} {}", stream.basis.basis_t, stream.basis.instant_ms));
    }
    stream.assert_fresh().await;
    lines
}

/// A change without what identifies its database or its request.
fn without_identity(change: &v1::LiveChange) -> String {
    let mut change = change.clone();
    change.resume_token = change.resume_token.len().to_string().into();
    if let Some(header) = &mut change.header {
        (header.incarnation, header.cursor_id) = Default::default();
    }
    let error =
        (!change.error.is_empty()).then(|| annals_wire::decode_error(std::mem::take(&mut change.error)));
    format!("{change:?} {:?}", error.map(|error| error.to_string()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn databases_that_differ_only_in_hidden_values_give_equal_changes() {
    let cluster = Cluster::start(1, &[]);
    let ann = user(&cluster, "ann", "a", POLICIES[0]).await;
    let (first, second) = tokio::join!(transcript(&cluster, &ann, 0), transcript(&cluster, &ann, 1));
    for (at, (first, second)) in first.iter().zip(&second).enumerate() {
        assert!(first == second, "line {at} differs:\n{first:.1500}\n{second:.1500}");
    }
    assert_eq!(first.len(), second.len());
    assert!(first.len() > subjects().len() + 10, "{} lines", first.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watched_search_shows_a_new_document_of_its_tenant_at_once_and_the_past_does_not() {
    const SEARCH: &str =
        r#"[:find ?title ?score :where [(fulltext $ :doc/title "fox") [[_ ?title _ ?score]]]]"#;
    let cluster = Cluster::start(1, &[]);
    create_docs(&cluster.admin, DOCS).await;
    let before = commit_at(&cluster.admin, DOCS, 1, r#"{:doc/tenant "a" :doc/title "old fox"}"#).await;
    let client = user(&cluster, "ann", "a", POLICIES[0]).await.client;
    let mut subscription = client.subscribe(DOCS, SEARCH, &[]);
    let mut next = async || {
        let snapshot = tokio::time::timeout(PATIENCE, subscription.next())
            .await
            .expect("an update")
            .expect("it is open");
        Vec::from_iter(snapshot.result.iter().map(|row| format!("{} {}", row[0], row[1])))
    };
    assert_eq!(next().await, [r#""old fox" 1.0"#]);

    commit_at(&cluster.admin, DOCS, 2, r#"{:doc/tenant "b" :doc/title "fox fox"}"#).await;
    commit_at(&cluster.admin, DOCS, 3, r#"{:doc/tenant "a" :doc/title "new fox"}"#).await;
    assert_eq!(next().await, [r#""new fox" 1.0"#, r#""old fox" 1.0"#]);
    let past = client.db(DOCS).await.expect("the database").as_of(before);
    let rows = crate::load::rows(past.rows(SEARCH, &[]).await.expect("a query")).await;
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row[0].to_string())), [r#""old fox""#]);
}
