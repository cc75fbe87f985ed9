//! Reverts where conformance cases cannot reach: policies, limits, serializable transactions and the texts of errors.

mod model;

use std::cell::RefCell;
use std::sync::atomic::AtomicBool;

use annals_edn::Code;

use super::excisions::{indexed, indexed_in};
use super::sequences::combined;
use super::*;
use crate::database::{Actor, Restriction};
use crate::datoms::range::{Batch, Columns};
use crate::tx::Guard;
use crate::tx::{LogScans, Supervisor};

/// A policy that permits reading and writing the facts that satisfy a predicate.
#[derive(Clone)]
struct Only(Arc<dyn Fn(&Datom) -> bool + Send + Sync>);

impl Restriction for Only {
    fn columns(&self) -> Columns {
        Columns::ALL
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>, Error> {
        Ok(crate::tests::datoms_of(rows).map(|datom| self.0(&datom)).collect())
    }

    fn keep_entities(&self, _: &[u64]) -> Result<Vec<bool>, Error> {
        unreachable!("the policy reads all columns")
    }

    fn keep_entity(&self, _: u64) -> Result<bool, Error> {
        unreachable!("the policy reads all columns")
    }
}

fn only(is_visible: impl Fn(&Datom) -> bool + Send + Sync + 'static) -> Only {
    Only(Arc::new(is_visible))
}

fn decide_under(world: &World, policy: (&Only, &Only), text: &str) -> Result<Arc<TxBody>, Error> {
    decide_guarded(world, policy, text, Context::default())
}

fn decide_guarded(
    world: &World,
    (read, write): (&Only, &Only),
    text: &str,
    context: Context<'_>,
) -> Result<Arc<TxBody>, Error> {
    let readable = world.db.restricted(Arc::new(read.clone()));
    let permits = |_: &Db, _: (&Db, &Db), datoms: &[Datom]| Ok(datoms.iter().map(&*write.0).collect());
    let guard = Guard { readable: &readable, functions: &[], permits: &permits, explain: false };
    let actor = Actor::new("key:test".into(), [].into());
    world.decide_in(text, Context { actor: Some(&actor), guard: Some(guard), ..context })
}

fn world_of(options: Options, transactions: &[&str]) -> World {
    let mut world = World { db: Db::empty(Incarnation(7), options), ..World::new("[]") };
    for text in [PEOPLE].iter().chain(transactions) {
        world.commit(text);
    }
    world
}

/// Evaluates as a writer does. Also returns the number of scans that ran outside it.
fn in_writer<R>(world: &World, evaluate: impl Fn(Context<'_>) -> R) -> (R, usize) {
    let (scans, mut runs) = (RefCell::default(), 0);
    loop {
        let outcome = evaluate(of_writer(&scans));
        if !scans.borrow().is_needed() {
            return (outcome, runs);
        }
        scans.borrow_mut().run(&world.db, || false);
        runs += 1;
    }
}

fn of_writer(scans: &RefCell<LogScans>) -> Context<'_> {
    scans.borrow_mut().begin();
    Context { log_scans: Some(scans), ..Context::default() }
}

/// The code with which an evaluation fails if it is cancelled from the start.
fn when_cancelled<R>(evaluate: impl Fn(Context<'_>) -> Result<R, Error>) -> Option<Code> {
    struct Cancelled(AtomicBool);
    impl Supervisor for Cancelled {
        fn cancellation(&self) -> &AtomicBool {
            &self.0
        }
    }
    let supervisor: Arc<dyn Supervisor> = Arc::new(Cancelled(true.into()));
    evaluate(Context { supervisor: Some(&supervisor), ..Context::default() }).err().map(|error| error.code())
}

/// The transactions have the t 2, 3 and so on.
fn people_after(transactions: &[&str]) -> World {
    world_of(Options::default(), transactions)
}

#[test]
fn a_conflict_names_each_fact_and_when_it_changed() {
    let world = people_after(&[
        "[{:db/id 1 :p/age 1 :p/nick [:a]} {:db/id 2 :p/name \"Bob\" :p/nick :b}]",
        "[{:db/id 1 :p/age 2 :p/nick :c} [:db/retract 2 :p/nick :b] {:db/id 3 :p/age 3}]",
        "[{:db/id 1 :p/age 4 :p/friend 3} [:db/retract 1 :p/nick :c]]",
        "[[:db/retractEntity 2]]",
    ]);
    let error = world.refuse("[{:p/age 1} [:db/revert 3]]");
    let expected = "cannot revert transaction 3, because of later changes: [1 :p/age 2] was replaced by 4 at t 4; \
                    [1 :p/nick :c] was retracted at t 4; entity 2 of [2 :p/nick :b] was deleted; \
                    [1 :p/friend 3] was asserted at t 4";
    assert_eq!((error.code(), error.message()), (Code::RevertConflict, expected));
    let details = ["t", "entity", "attribute", "form"].map(|name| error.detail(name));
    assert_eq!(details, ["3", "1", ":p/age", "1"].map(Some));
}

#[test]
fn a_conflict_names_a_bounded_number_of_facts() {
    let ages =
        |age: u8| format!("[{}]", String::from_iter((1..99).map(|e| format!("[:db/add {e} :p/age {age}]"))));
    let error = people_after(&[&ages(1), &ages(2)]).refuse("[[:db/revert 2]]");
    assert_eq!(error.message().matches("was replaced").count(), 8);
    assert!(error.message().ends_with("; and more"), "{error}");
}

#[test]
fn a_restored_reference_that_is_older_than_its_target_is_no_conflict() {
    let mut world =
        people_after(&["[{:db/id 1 :p/friend 2}]", "[{:db/id 2 :p/age 1}]", "[[:db/retractEntity 1]]"]);
    for t in [4, 3, 2] {
        assert_eq!(world.commit(&format!("[[:db/revert {t}]]")).len(), 1);
    }
}

#[test]
fn a_change_of_scale_is_reverted() {
    let cash = "[{:db/ident :p/cash :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}]";
    let mut world =
        people_after(&[cash, r#"[{:db/id "a" :p/cash 1.5M}]"#, r#"[{:db/id #e "a" :p/cash 1.50M}]"#]);
    assert_eq!(world.commit("[[:db/revert 4]]"), ["+a :p/cash 1.5M", "-a :p/cash 1.50M"]);
}

#[test]
fn a_policy_gives_one_error_for_all_that_it_hides() {
    let policy = only(|datom| datom.e.0 == 1);
    let errors = [
        "[]",
        "[{:db/id 2 :p/age 1}]",
        "[{:db/id 2 :p/age 1} {:db/id 3 :p/age 1} {:db/id 1 :p/age 1}]",
        "[{:db/id 2 :db/fn #db/fn {}}]",
        "[{:db/excise 2}]",
    ]
    .map(|text| {
        let mut world = people_after(&[text]);
        // A limit must not reveal the size either.
        (world.limits.datoms, world.limits.fuel) = (1, 1);
        decide_under(&world, (&policy, &policy), "[[:db/revert 2]]").unwrap_err()
    });
    assert_eq!(errors[0].code(), Code::PolicyDenied);
    assert!(errors.iter().all(|error| format!("{error:?}") == format!("{:?}", errors[0])), "{errors:?}");
}

#[test]
fn a_revert_needs_the_right_to_write() {
    let (world, all) = (people_after(&["[{:db/id 1 :p/age 1}]", "[{:db/id 1 :p/age 2}]"]), only(|_| true));
    let not_one = only(|datom| datom.v != Value::Long(1));
    assert!(decide_under(&world, (&all, &all), "[[:db/revert 3]]").is_ok());
    let error = decide_under(&world, (&all, &not_one), "[[:db/revert 3]]").unwrap_err();
    assert_eq!((error.code(), error.detail("attribute")), (Code::PolicyDenied, Some(":p/age")));
}

#[test]
fn a_hidden_value_is_neither_replaced_nor_named() {
    let (read, write) = (only(|datom| datom.v != Value::Long(777)), only(|_| true));
    let mut world = people_after(&["[{:db/id 1 :p/age 1 :p/nick :a}]", "[[:db/retract 1 :p/age]]"]);
    assert!(decide_under(&world, (&read, &write), "[[:db/revert 3]]").is_ok());
    world.commit("[{:db/id 1 :p/age 777}]");
    for (t, code) in [(2, "REVERT_CONFLICT"), (3, "POLICY_DENIED")] {
        let error = decide_under(&world, (&read, &write), &format!("[[:db/revert {t}]]")).unwrap_err();
        assert_eq!(error.code().as_str(), code);
        assert!(!format!("{error:?}").contains("777"), "{error:?}");
    }
}

#[test]
fn the_largest_revert_does_not_count_against_the_limits() {
    let mut world = people_after(&[
        "[{:db/id 1 :p/nick [:a :b]}]",
        "[{:db/id 2 :p/nick [:a :b :c :d]}]",
        "[{:db/id 3 :p/nick [:a :b :c]}]",
        &format!("[{{:db/id 4 :p/name \"{}\"}}]", "x".repeat(999)),
        "[{:db/id 4 :p/name \"\"}]",
    ]);
    world.limits = Limits { datoms: 2, bytes: 60, fuel: 0, ..world.limits };
    for text in
        ["[[:db/revert 3] [:db/revert 3] {:p/age 1}]", "[[:db/revert 2] [:db/revert 3]]", "[[:db/revert 6]]"]
    {
        world.decide(text).expect(text);
        let writes = [text, "[{:p/age 2}]"];
        combined(&world, &writes, |sequence| sequence.finish()).expect(text);
    }
    refused(&world, "[[:db/revert 3] [:db/revert 4]]", Code::TransactionTooLarge);
    let error = combined(&world, &["[[:db/revert 3]]", "[[:db/revert 4]]"], |sequence| sequence.finish());
    assert_eq!(error.unwrap_err().code(), Code::TransactionTooLarge);
}

/// Entities 1 and 2 are deleted at t 4 and 5, and many unrelated transactions follow. `declarations` are at t 2 and 6.
fn long_after_deletions(keep_history: bool, declarations: [&str; 2]) -> World {
    let created = "[{:db/id 1 :p/age 1} {:db/id 2 :p/age 1}]";
    let transactions =
        [declarations[0], created, "[[:db/retractEntity 1]]", "[[:db/retractEntity 2]]", declarations[1]];
    let mut world = world_of(Options { keep_history, ..Options::default() }, &transactions);
    (0..50).for_each(|age| drop(world.commit(&format!("[{{:db/id 3 :p/age {age}}}]"))));
    (world.db, world.limits.fuel) = (indexed(&world), 2);
    world
}

#[test]
fn only_data_without_history_needs_the_later_log_which_is_scanned_outside_the_writer() {
    let seen = "[{:db/ident :p/seen :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/noHistory true}]";
    for (keep_history, declarations, expected_runs) in
        [(true, ["[]", "[]"], 0), (true, ["[]", seen], 0), (true, [seen, "[]"], 1), (false, ["[]", "[]"], 1)]
    {
        let world = long_after_deletions(keep_history, declarations);
        let decide = |context: Context<'_>| world.decide_in("[[:db/revert 4] [:db/revert 5]]", context);
        let (body, runs) = in_writer(&world, decide);
        assert_eq!((body.unwrap().datoms.len(), runs), (2, expected_runs));
        assert_eq!(when_cancelled(decide), (expected_runs > 0).then_some(Code::Cancelled));
    }
}

#[test]
fn the_log_is_searched_for_a_deletion_once_and_outside_the_writer() {
    let world = long_after_deletions(false, ["[]", "[]"]);
    let decide =
        |e: u64, context: Context<'_>| world.decide_in(&format!("[{{:db/id {e} :p/age 1}}]"), context);
    assert_eq!(when_cancelled(|context| decide(1, context)), Some(Code::Cancelled));
    let (deleted, runs) = in_writer(&world, |context| decide(1, context));
    assert_eq!((deleted.unwrap_err().code(), runs), (Code::EntityNotFound, 1));
    let (unused, runs) = in_writer(&world, |context| decide(4, context));
    assert_eq!((unused.is_ok(), runs), (true, 0));
}

#[test]
fn a_writer_reads_what_was_committed_after_the_scan() {
    let options = Options { keep_history: false, ..Options::default() };
    let mut world = world_of(options, &["[{:db/id 1 :p/age 1 :p/nick :a}]", "[[:db/retract 1 :p/nick]]"]);
    (0..50).for_each(|age| drop(world.commit(&format!("[{{:db/id 3 :p/age {age}}}]"))));
    let scanned = world.db.clone();
    world.commit("[[:db/retractEntity 1]]");
    world.db = indexed(&world);
    let scans = RefCell::default();
    let reject = || world.decide_in("[[:db/revert 3]]", of_writer(&scans)).unwrap_err();
    assert_eq!(reject().code(), Code::Overloaded);
    scans.borrow_mut().run(&scanned, || false);
    let error = reject();
    assert_eq!((error.code(), scans.borrow().is_needed()), (Code::RevertConflict, false));
}

#[test]
fn a_deleted_enum_value_returns_with_its_references_unless_its_name_is_taken() {
    let mut world = people_after(&[
        r#"[{:db/ident :color/red :p/name "Red"}]"#,
        "[{:db/id 1 :p/age 1 :p/friend :color/red}]",
        "[[:db/retractEntity :color/red]]",
    ]);
    let all = only(|_| true);
    assert_eq!(
        decide_under(&world, (&all, &all), "[[:db/revert 4]]").unwrap_err().code(),
        Code::PolicyDenied
    );
    let mut taken = World { db: world.db.fork(), ..world.clone() };
    taken.commit("[{:db/ident :color/red}]");
    refused(&taken, "[[:db/revert 4]]", Code::UniqueConflict);
    let expected =
        ["+:color/red :db/ident :color/red", "+:color/red :p/name \"Red\"", "+? :p/friend :color/red"];
    assert_eq!(world.commit("[[:db/revert 4]]"), expected);
}

#[test]
fn the_name_of_a_definition_is_not_restored() {
    let world = people_after(&[
        "[{:db/ident :p/spec :db.entity/attrs :p/age} {:db/ident :p/other :db.entity/attrs :p/age}]",
        "[[:db/retract :p/spec :db/ident]]",
        "[[:db/retractEntity :p/other]]",
        "[[:db/retract :p/number :db/ident]]",
    ]);
    for t in 3..=5 {
        assert_eq!(world.refuse(&format!("[[:db/revert {t}]]")).code(), Code::NotRevertible);
    }
}

#[test]
fn keep_schema_reverts_only_the_data() {
    let mut world = people_after(&[
        r#"[{:db/ident :p/x :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
            {:db/id "off" :db/ident :st/off :p/name "Off" :p/phones {:p/number "1"}}
            {:db/id "a" :p/age 1 :p/friend "off"}]"#,
        "[{:db/excise 9}]",
    ]);
    for text in
        ["[[:db/revert 2]]", "[[:db/revert 2 :keep-schema] [:db/revert 2]]", "[[:db/revert 3 :keep-schema]]"]
    {
        assert_eq!(world.refuse(text).code(), Code::NotRevertible, "{text}");
    }
    refused(&world, "[[:db/revert 2 :keep]]", Code::NotTransactionData);
    assert_eq!(world.commit("[[:db/revert 2 :keep-schema]]"), ["-a :p/age 1", "-a :p/friend :st/off"]);
    assert_eq!(world.commit("[[:db/revert 1 :keep-schema]]"), [""; 0]);
}

#[test]
fn an_excised_annotation_does_not_prevent_a_revert_but_an_excised_change_does() {
    let mut world = people_after(&[
        r#"[{:db/id "ann" :p/email "ann"} {:db/id 1 :p/age 1}]"#,
        r#"[{:db/id "ann" :p/email "ann"} [:db/add "annals.tx" :p/friend "ann"] {:db/id 1 :p/age 2 :p/nick :a}]"#,
        r#"[[:db/add "annals.tx" :p/friend #e "ann"] [:db/add "annals.tx" :db/doc "why"] {:db/id 1 :p/friend #e "ann" :p/code 1}]"#,
    ]);
    let port = Arc::default();
    for (excision, revertible) in [
        (r#"[{:db/excise #e "ann"}]"#, true),
        ("[{:db/excise #tx 4 :db.excise/attrs [:db/doc]}]", true),
        ("[{:db/excise 1 :db.excise/attrs [:p/nick]}]", false),
    ] {
        world.commit(excision);
        for db in [world.db.clone(), indexed_in(&world, &port)] {
            world.db = db;
            let inverse = world.decide("[[:db/revert 3]]").map(|body| body.datoms.len());
            let expected = if revertible { Ok(3) } else { Err(Code::NotRevertible) };
            assert_eq!(inverse.map_err(|error| error.code()), expected, "{excision}");
            assert_eq!(world.refuse("[[:db/revert 4]]").code(), Code::NotRevertible);
            let logged = world.db.log(T(3), T(4), 1).unwrap();
            assert!(logged[0].tempids.iter().all(|(name, _)| &**name == "annals.tx"), "{logged:?}");
        }
    }
}

#[test]
fn a_remainder_that_an_earlier_release_has_excised_further_is_not_intact() {
    let body = World::people().decide("[{:p/age 1 :p/nick :a}]").unwrap();
    assert!(!TxBody::may_have_lost_changes(&(*body).clone().encode_intact_rest()).unwrap());
    let tempids = vec![("annals.changes/2".into(), EntityId::of_tx(body.t))];
    let further = TxBody { tempids, datoms: body.datoms[..1].to_vec(), ..(*body).clone() };
    let mut bytes = further.encode();
    bytes[0] = further.encode_rest()[0];
    assert!(TxBody::may_have_lost_changes(&bytes).unwrap());
}

#[test]
fn a_tempid_of_the_request_is_not_taken_for_the_count_of_changes() {
    let body = World::people().decide("[{:p/age 1}]").unwrap();
    for e in [body.datoms[0].e, EntityId::of_tx(body.t)] {
        let rest = TxBody { tempids: vec![("annals.changes/1".into(), e)], ..(*body).clone() };
        assert!(TxBody::may_have_lost_changes(&rest.encode_rest()).unwrap());
    }
}

#[test]
fn writes_of_one_transaction_revert_in_turn_but_not_each_other() {
    let world = people_after(&["[{:db/id 1 :p/age 1}]", "[{:db/id 1 :p/age 2}]", "[{:db/id 1 :p/age 3}]"]);
    let commit = |writes: &[&str]| combined(&world, writes, |sequence| sequence.finish());
    let body = commit(&["[[:db/revert 4]]", "[[:db/revert 3]]"]).unwrap();
    let values = Vec::from_iter(body.datoms.iter().map(|datom| (datom.v.clone(), datom.added)));
    assert_eq!(values, [(Value::Long(3), false), (Value::Long(1), true)]);
    for first in ["[{:db/id 1 :p/age 9}]", "[{:p/age 9}]"] {
        let error = commit(&[first, "[[:db/revert 5]]"]).unwrap_err();
        assert_eq!(error.code(), Code::EntityNotFound);
    }
}

#[test]
fn a_fact_that_is_asserted_again_after_its_excision_is_only_retracted() {
    let fact = r#"[{:db/id #e "a" :p/age 1}]"#;
    let mut world = people_after(&[r#"[{:db/id "a" :p/age 1}]"#, r#"[{:db/excise #e "a"}]"#, fact]);
    for db in [world.db.clone(), indexed(&world)] {
        world.db = db;
        assert_eq!(world.refuse("[[:db/revert 2]]").code(), Code::NotRevertible);
        assert_eq!(world.commit("[[:db/revert 4]]"), ["-a :p/age 1"]);
    }
}

#[test]
fn an_excision_counts_after_its_record_is_gone() {
    let transactions = [
        "[{:db/excise 9}]",
        "[{:db/id 1 :p/age 1} {:db/id 2 :p/age 1}]",
        "[{:db/excise 1 :db.excise/attrs [:p/age]}]",
        "[[:db/retractEntity 1]]",
    ];
    let mut world = world_of(Options { keep_history: false, ..Options::default() }, &transactions);
    world.db = indexed(&world);
    assert_eq!(world.db.last_excision().unwrap(), T(2));
    assert_eq!(world.refuse("[[:db/revert 3]]").code(), Code::NotRevertible);
}

#[test]
fn an_entity_that_kept_only_facts_without_history_is_not_revived() {
    let mut world = people_after(&[
        "[{:db/id :p/age :db/noHistory true}]",
        "[{:db/id 1 :p/nick :a :p/age 1} {:db/id 2 :p/nick :b :p/age 1}]",
        "[[:db/retract 1 :p/nick :a]]",
        "[[:db/retractEntity 1] [:db/retractEntity 2]]",
    ]);
    for db in [world.db.clone(), indexed(&world)] {
        world.db = db;
        assert_eq!(world.refuse("[[:db/revert 4]]").code(), Code::RevertConflict);
        assert!(world.decide("[[:db/revert 5]]").is_ok());
    }
}
