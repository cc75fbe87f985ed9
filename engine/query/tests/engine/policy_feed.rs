//! The change feed under a policy, applied to a copy and compared with what a query shows.

use std::collections::{BTreeSet, HashSet};

use annals_db::database::is_public;
use annals_db::{AttrId, Datom, Db, EntityId, Incarnation, Index, Options, Partition, Range, T, Value};
use annals_edn::read_all;
use annals_query::policy::{FeedReader, Policies};
use annals_seeds::{scaled, seeds};

use crate::policies::{actor, commit, datoms, try_commit};
use crate::random::Random;
use crate::support::{index, index_remotely};

const SCHEMA: &str = r#"[
 {:db/ident :x/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :x/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :x/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :x/note :db/valueType :db.type/string :db/cardinality :db.cardinality/many :db/noHistory true}
 {:db/ident :x/list :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :x/member :db/valueType :db.type/string :db/cardinality :db.cardinality/many}
 {:db/ident :p/tenant? :db/fn {:params [?e] :where [[?e :x/tenant "a"]]}}
 {:db/ident :p/text? :db/fn {:params [?e ?a] :where [(or-join [?e ?a] [?e :x/tenant "a"] [?a :db/ident :x/id])]}}
 {:db/ident :p/added? :db/fn {:params [?e ?added] :where [[?e :x/tenant "a"] [(true? ?added)]]}}
 {:db/ident :p/member?
  :db/fn {:params [?e] :where [(or-join [?e] [?e :x/member "a"] (and [?e :x/list ?l] [?l :x/member "a"]))]}}
 {:db/ident :p/named? :db/fn {:params [?a] :where [[?a :db/ident ?n] [(namespace ?n) ?ns] [(= ?ns "x")]]}}
 {:db/ident :p/by-entity?
  :db/fn {:params [?e] :where [[(entity $ ?e) ?m] [(get-in ?m [:x/list :x/member]) [?who ...]] [(= ?who "a")]]}}
 {:db/ident :p/same-tenant?
  :db/fn {:params [?e] :where [[?l :x/id 10] [?l :x/member ?who] [?e :x/tenant ?who]]}}
 {:db/ident :p/or-admin?
  :db/fn {:params [?e] :where [[?l :x/id 11] (or-join [?e ?l] [?e :x/list ?l] (and [?l :x/member "a"] [?e :x/id]))]}}
 {:db/ident :p/nested?
  :db/fn {:params [?e] :rules [[(in ?e) [?e :x/member "a"]] [(in ?e) [?e :x/list ?l] (in ?l)]] :where [(in ?e)]}}
 {:db/ident :p/has-row? :db/fn {:params [?e] :where [[?row :x/list ?e] [?row :x/tenant "a"]]}}
 {:db/ident :p/default? :db/fn {:params [?e] :where [[?l :x/id 10] [(get-else $ ?e :x/list ?l) ?in] [?in :x/member "a"]]}}
 {:db/ident :p/user? :db/fn {:params [?e ?user] :where [[?user :x/tenant "a"] [?e :x/id]]}}
 {:db/ident :p/target? :db/fn {:params [?v] :where [[?v :x/member "a"]]}}
 {:db/ident :p/unlisted? :db/fn {:params [?e] :where [[?e :x/list ?l] [?l :x/member "a"]]}}]"#;

const POLICIES: [&str; 13] = [
    "p/default?",
    "(p/user? ?e [:x/id 1])",
    "p/unlisted?",
    "p/tenant?",
    "p/text?",
    "(p/added? ?e ?added)",
    "p/member?",
    "p/by-entity?",
    "p/same-tenant?",
    "p/or-admin?",
    "p/nested?",
    "p/has-row?",
    "(p/target? ?v)",
];

type Fact = (EntityId, AttrId, Value);

/// A consumer of the feed.
struct Consumer {
    policy: &'static str,
    copy: HashSet<Fact>,
    start: T,
    synced: T,
    through: T,
    /// the basis of its last query
    loaded: T,
    resyncs: usize,
}

fn is_data(datom: &Datom) -> bool {
    !is_public(datom.e, datom.a) && datom.e.partition() != Partition::TX
}

fn restricted(db: &Db, policy: &str) -> Db {
    Policies::default()
        .restrict(db, db, &read_all(policy).expect("it is EDN"), &actor("{}"))
        .expect("it reads")
}

fn facts(db: &Db) -> HashSet<Fact> {
    let all = datoms(db, &Range::all(Index::Eavt));
    all.into_iter().filter(is_data).map(|datom| (datom.e, datom.a, datom.v)).collect()
}

impl Consumer {
    /// Queries `db`, and follows it from there.
    fn new(policy: &'static str, db: &Db) -> Consumer {
        let (copy, t) = (facts(&restricted(db, policy)), db.basis());
        Consumer { policy, copy, start: t, synced: t, through: t, loaded: t, resyncs: 0 }
    }

    fn reconnect(&mut self, db: &Db) {
        (self.start, self.synced) = (db.basis(), self.through);
    }

    /// Applies the transactions up to the basis of `db`, and returns what was sent.
    fn catch_up(&mut self, db: &Db) -> Vec<Datom> {
        let (policies, read, mut sent) =
            (Policies::default(), read_all(self.policy).expect("it is EDN"), Vec::new());
        let mut reader = FeedReader::new(&policies, db.clone(), read, actor("{}"), (self.start, self.synced))
            .expect("it reads");
        for body in db.log(T(self.through.0 + 1), T(u64::MAX), usize::MAX).expect("it reads") {
            let (datoms, needs_resync) = reader.transaction(&policies, &body).expect("it reads");
            sent.extend(datoms.iter().filter(|datom| is_data(datom)).cloned());
            if body.t <= self.loaded {
                continue;
            }
            for Datom { e, a, v, added, .. } in datoms.into_iter().filter(is_data) {
                match added {
                    true => self.copy.insert((e, a, v)),
                    false => self.copy.remove(&(e, a, v)),
                };
            }
            if needs_resync {
                (self.copy, self.loaded) = (facts(&restricted(db, self.policy)), db.basis());
                self.resyncs += 1;
            }
        }
        (self.synced, self.through) = (reader.synced(), db.basis());
        sent
    }
}

fn change(random: &mut Random, serial: usize) -> String {
    let (id, list, tenant) = (random.below(6), 10 + random.below(2), random.pick(&["a", "b"]));
    match random.below(14) {
        0..=3 => format!("{{:x/id {id} :x/tenant {tenant:?} :x/text \"{serial}\" :x/list [:x/id {list}]}}"),
        4 | 5 => format!("[:db/add [:x/id {id}] :x/text \"{serial}\"]"),
        6 => format!("[:db/add [:x/id {id}] :x/note \"{serial}\"]"),
        7 => format!("[:db/retract [:x/id {id}] {}]", random.pick(&[":x/note", ":x/text", ":x/tenant"])),
        8..=10 => format!("[:db/retractEntity [:x/id {id}]]"),
        11 | 12 => format!("[:db/{} [:x/id {list}] :x/member \"a\"]", random.pick(&["add", "retract"])),
        _ if random.chance(30) => format!("{{:db/excise [:x/id {id}]}}"),
        _ => String::new(),
    }
}

fn lists(options: Options) -> Db {
    commit(&commit(&Db::empty(Incarnation(9), options), SCHEMA), r#"[{:x/id 10 :x/member "a"} {:x/id 11}]"#)
}

#[test]
fn a_consumer_holds_exactly_what_it_can_read() {
    const SEEDS: u64 = 104;
    let mut deletions = 0;
    for seed in seeds(0..SEEDS) {
        let (random, policy) = (&mut Random(seed), POLICIES[seed as usize % POLICIES.len()]);
        let mut db = lists(Options { keep_history: seed % 4 != 0, ..Options::default() });
        let mut consumer = Consumer::new(policy, &db);
        // What it could read while it was connected.
        let (mut readable, mut is_connected) = (consumer.copy.clone(), true);
        for step in 0..60 {
            db = try_commit(&db, &format!("[{}]", change(random, step))).unwrap_or(db);
            db = if random.chance(8) { index_remotely(&db) } else { db };
            is_connected &= !random.chance(10);
            if !is_connected && random.chance(30) {
                consumer.reconnect(&db);
                (readable, is_connected) = (HashSet::new(), true);
            }
            if is_connected {
                let log = restricted(&db, policy).log(T(1), T(u64::MAX), usize::MAX).unwrap();
                let logged = log.iter().flat_map(|body| &body.datoms);
                readable.extend(logged.map(|datom| (datom.e, datom.a, datom.v.clone())));
            }
            if is_connected && random.chance(60) {
                let sent = consumer.catch_up(&db);
                deletions += sent.iter().filter(|datom| !datom.added).count();
                let hidden =
                    sent.iter().find(|datom| !readable.contains(&(datom.e, datom.a, datom.v.clone())));
                assert_eq!(hidden, None, "seed {seed}, step {step}");
                assert_eq!(consumer.copy, facts(&restricted(&db, policy)), "seed {seed}, step {step}");
            }
        }
    }
    assert!(deletions > scaled(SEEDS) as usize, "only {deletions} retractions were sent");
}

#[test]
fn ordinary_changes_need_no_resync_and_a_replay_shows_no_deleted_row() {
    let mut db = commit(&lists(Options::default()), r#"[{:x/id 1 :x/tenant "a" :x/text "old"}]"#);
    let (mut live, mut resumed) = (Consumer::new("p/tenant?", &db), Consumer::new("p/tenant?", &db));
    for text in [
        r#"[{:x/id 2 :x/tenant "a" :x/text "new"} {:x/id 3 :x/tenant "b" :x/text "other"}]"#,
        r#"[{:x/id 2 :x/text "newer"} {:x/id 3 :x/tenant "c"}]"#,
        "[[:db/retractEntity [:x/id 1]] [:db/retractEntity [:x/id 2]] [:db/retractEntity [:x/id 3]]]",
    ] {
        db = commit(&db, text);
    }
    let texts: BTreeSet<String> = live.catch_up(&db).iter().map(|datom| format!("{:?}", datom.v)).collect();
    assert!(live.copy.is_empty() && live.resyncs == 0 && !texts.iter().any(|text| text.contains("other")));

    resumed.reconnect(&db);
    assert!(resumed.catch_up(&db).is_empty() && resumed.copy.is_empty() && resumed.resyncs == 1);

    let mut replay = Consumer { through: T(0), loaded: T(0), ..Consumer::new("p/tenant?", &db) };
    replay.reconnect(&db);
    assert!(replay.catch_up(&db).is_empty() && replay.resyncs == 0);
}

#[test]
fn one_row_among_many_that_becomes_hidden_causes_a_resync() {
    let function = r#"[{:db/ident :p/open?
      :db/fn {:params [?e] :where [[?e :x/list ?l] (or-join [?e ?l] [?e :x/tenant "a"] [?l :x/member "a"])]}}]"#;
    for count in [300, 5000] {
        let row = |id| {
            format!("{{:x/id {id} :x/list [:x/id 10] :x/tenant \"{}\"}}", if id == 250 { "b" } else { "a" })
        };
        let rows = format!("[{}]", String::from_iter((100..100 + count).map(row)));
        let db = commit(&commit(&lists(Options::default()), function), &rows);
        let mut consumer = Consumer::new("p/open?", &db);
        // Neither a new row nor the members of another list affect the existing rows.
        let db = commit(&db, r#"[{:x/id 1 :x/list [:x/id 10]} {:x/id 11 :x/member "b"}]"#);
        consumer.catch_up(&db);
        assert_eq!(consumer.resyncs, 0);
        let db = commit(&db, r#"[[:db/retract [:x/id 10] :x/member "a"] [:db/retractEntity [:x/id 1]]]"#);
        consumer.catch_up(&db);
        assert_eq!((consumer.resyncs, consumer.copy), (1, facts(&restricted(&db, "p/open?"))));
    }
}

#[test]
fn an_entity_that_a_key_selects_matters_only_if_it_changes() {
    let db = commit(&lists(Options::default()), r#"[{:x/id 1 :x/tenant "b"}]"#);
    let mut consumer = Consumer::new("p/same-tenant?", &db);
    let db = commit(&db, r#"[{:x/id 2 :x/member "b"} {:x/id 11 :x/member "b"}]"#);
    consumer.catch_up(&db);
    assert_eq!((consumer.copy.len(), consumer.resyncs), (0, 0));
    consumer.catch_up(&commit(&db, r#"[{:x/id 10 :x/member "b"}]"#));
    assert_eq!((consumer.copy.len(), consumer.resyncs), (2, 1));
}

#[test]
fn an_interrupted_replay_and_a_replaced_function_cause_a_resync() {
    let draft = commit(&lists(Options::default()), "[{:x/id 1}]");
    let db = commit(&draft, "[{:x/id 1 :x/tenant \"a\"}]");
    // It was sent the draft under the verdicts of a later t.
    let mut consumer =
        Consumer { copy: facts(&restricted(&db, "p/tenant?")), ..Consumer::new("p/tenant?", &draft) };
    let db = commit(&db, "[[:db/retractEntity [:x/id 1]]]");
    consumer.reconnect(&db);
    consumer.catch_up(&db);
    assert_eq!((consumer.copy.len(), consumer.resyncs), (0, 1));
    let db = commit(&db, "[{:db/id :p/tenant? :db/ident :p/old?} {:db/id :p/member? :db/ident :p/tenant?}]");
    consumer.catch_up(&db);
    assert_eq!((consumer.copy.len(), consumer.resyncs), (2, 2));
}

#[test]
fn a_rename_that_hides_an_attribute_causes_a_resync_and_an_index_job_does_not() {
    let db = commit(&lists(Options::default()), r#"[{:x/id 1 :x/list [:x/id 11] :x/text "a" :x/note "a"}]"#);
    let mut named = Consumer::new("(p/named? ?a)", &db);
    let (mut member, before) = (Consumer::new("p/member?", &db), named.copy.len());
    let db = commit(&db, "[{:db/id :x/text :db/ident :y/text} [:db/retract [:x/id 1] :x/note]]");
    named.catch_up(&db);
    assert_eq!((named.copy.len(), named.resyncs), (before - 2, 1));
    member.catch_up(&db);
    member.catch_up(&commit(&index(&db), r#"[{:x/id 1 :y/text "b"}]"#));
    assert_eq!(member.resyncs, 0);
}

#[test]
fn a_new_ident_that_is_a_map_key_in_the_policy_causes_a_resync() {
    let function =
        "[{:db/ident :p/weighted? :db/fn {:params [?e ?weights] :where [[?e :x/id] [(map? ?weights)]]}}]";
    let db = commit(&lists(Options::default()), function);
    let mut consumer = Consumer::new("(p/weighted? ?e {:x/title 2})", &db);
    let db = commit(&db, "[{:db/ident :x/other}]");
    consumer.catch_up(&db);
    assert_eq!(consumer.resyncs, 0);
    consumer.catch_up(&commit(&db, "[{:db/ident :x/title}]"));
    assert_eq!(consumer.resyncs, 1);
}
