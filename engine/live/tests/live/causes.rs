//! Changes that reach a result by one route only, which random transactions would rarely isolate.

use annals_db::{Options, T};
use annals_edn::Code;
use annals_live::Limits;

use crate::client::Session;
use crate::spec::{Kind, Lens, Spec};
use crate::timeline::Timeline;

const SCHEMA: &str = "[
 {:db/ident :u :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :l :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :r :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :f/even? :db/fn {:params [?e] :where [[?e :u ?u] [(even? ?u)]]}}]";
const DATA: &str = r#"[{:db/id "a" :u 1 :l 1} {:db/id "b" :u 2 :l 2 :r "a"} {:u 3 :l 3 :r "b"}
 {:u 4 :l 4 :r "a"} {:u 5 :l 5 :r "b"} {:u 6 :l 6 :r "a"}]"#;
const UNRELATED: &str = "[{:u 100}]";

fn sample() -> Timeline {
    Timeline::of(Options::default(), &[SCHEMA, DATA])
}

/// Asserts that each of `transactions` changes the result of `spec`, and that a subscription follows.
fn assert_follows(mut timeline: Timeline, spec: Spec, transactions: &[&str]) -> Session {
    let mut session = Session::new(&timeline.db, Limits { slice_rows: 1, ..Limits::default() });
    session.subscribe(spec);
    session.follow(&timeline.db);
    session.assert_fresh();
    for text in transactions {
        let before = session.subscriptions[0].outcome();
        timeline.commit(text);
        session.follow(&timeline.db);
        session.assert_fresh();
        assert_ne!(session.subscriptions[0].outcome(), before, "{text}");
    }
    session
}

#[test]
fn a_new_ident_is_seen() {
    let query = Spec::query("[:find ?name :where [?e :u 1] [(ident $ ?e) ?name]]");
    assert_follows(sample(), query, &["[{:u 1 :db/ident :first}]"]);
}

#[test]
fn a_new_attribute_ends_an_error() {
    let declare = "[{:db/ident :late :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
    assert_follows(sample(), Spec::query("[:find ?v :where [_ :late ?v]]"), &[declare, "[{:u 1 :late 1}]"]);
}

#[test]
fn a_redefined_function_is_seen_by_queries_filters_and_policies() {
    let redefine = "[{:db/ident :f/even? :db/fn {:params [?e] :where [[?e :u 2]]}}]";
    assert_follows(sample(), Spec::query("[:find ?e :where [?e :l] [(f/even? ?e)]]"), &[redefine]);
    let (all, even) = (Spec::query("[:find ?e :where [?e :l]]"), Some("f/even?"));
    assert_follows(sample(), all.clone().through(Lens { filter: even, ..Lens::default() }), &[redefine]);
    assert_follows(sample(), all.through(Lens { policy: even, ..Lens::default() }), &[redefine]);
}

#[test]
fn an_excision_changes_the_past() {
    let mut timeline = sample();
    timeline.commit("[[:db/retract [:u 3] :l]]");
    let past = Lens { as_of: Some(T(2)), ..Lens::default() };
    let query = Spec::query("[:find ?v :where [_ :l ?v]]").through(past);
    assert_follows(timeline, query, &["[{:db/excise [:u 3]}]"]);
}

#[test]
fn the_transaction_table_and_the_log_are_watched() {
    for query in [
        "[:find ?tx :where [?tx :db/txInstant]]",
        "[:find ?id :where [_ :annals.tx/id ?id]]",
        "[:find ?tx :where [?tx :annals.tx/id #uuid \"00000000-0000-0000-0000-000000000003\"]]",
        "[:find ?tx :where [(tx-ids $ 1 nil) [?tx ...]]]",
        "[:find ?tx :where [(tx-ids $ 1 #inst \"2000\") [?tx ...]]]",
        "[:find ?v :where [(tx-data $ 3) [[_ _ ?v]]]]",
    ] {
        assert_follows(sample(), Spec::query(query), &[UNRELATED]);
    }
}

#[test]
fn the_basis_is_watched_where_a_nested_query_depends_on_it() {
    let basis = "[:find ?t :where [(q [:find ?t . :where [(basis-t $) ?t]] $) ?t]]";
    assert_follows(sample(), Spec::query(basis), &[UNRELATED]);
    let random = "[:find ?x :where [(q [:find (rand 20 ?v) . :where [_ :l ?v]] $) ?x]]";
    assert_follows(sample(), Spec::query(random), &[UNRELATED]);
}

#[test]
fn the_basis_and_random_choices_cannot_be_subscribed_to() {
    let timeline = sample();
    let mut session = Session::new(&timeline.db, Limits::default());
    session.subscribe(Spec::query("[:find ?t :where [(basis-t $) ?t]]"));
    session.subscribe(Spec::query("[:find (sample 2 ?v) :where [_ :l ?v]]"));
    session.subscribe(Spec::new(Kind::Scope(None), "[:find ?e ?v :where [?e :l ?v]]", ""));
    session.follow(&timeline.db);
    assert!(session.subscriptions.iter().all(|it| it.outcome() == Err(Code::Unsupported)));
}

#[test]
fn a_view_of_the_present_fails_when_it_becomes_a_past_that_is_not_kept() {
    let timeline = Timeline::of(Options { keep_history: false, ..Options::default() }, &[SCHEMA, DATA]);
    let present = Lens { as_of: Some(T(2)), ..Lens::default() };
    let query = Spec::query("[:find ?v :where [_ :l ?v]]").through(present);
    let session = assert_follows(timeline, query, &[UNRELATED]);
    assert_eq!(session.subscriptions[0].outcome(), Err(Code::BasisCollected));
}

#[test]
fn an_entity_that_several_slices_reach_leaves_a_failed_scope_once() {
    let query = "[:find ?e :where [?e :l ?n] [(quot 12 ?n) ?q]]";
    let scope = Spec::new(Kind::Scope(Some("[:db/id {:r [:db/id :l]}]")), query, "");
    let session = assert_follows(sample(), scope, &["[{:u 6 :l 0}]", "[{:u 6 :l 7}]"]);
    assert!(session.subscriptions[0].answer.slices() > 1);
}
