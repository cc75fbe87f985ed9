//! Stored functions that 0.3.0 has installed keep their results or fail, and never change silently.

use std::sync::Arc;

use annals_db::bootstrap::attr;
use annals_db::{Db, Function, Incarnation, Keyword, Options, RuleChange, Upgrade, Value, transact};
use annals_edn::{Code, Dialect, Edn, Error, body_mark};
use annals_query::{Datalog, Prepared, QueryCtx, outdated_functions};

use crate::support::{all, answer, apply, arguments, context, try_apply};

const SCHEMA: &str = "[
 {:db/ident :order/total :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :order/tag :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";

/// Under the rules of 0.3.0, its requirement fails if no order is large.
const COUNTING: &str = "{:require [{:where [[(q [:find (count ?o) . :where [?o :order/total ?t] [(> ?t 99)]] $) ?n] \
                        [(>= ?n 0)]]}] :tx [{:order/total 1}]}";
/// Under the rules of 0.3.0, it adds the distinct totals.
const SUMMING: &str = "{:find [(sum ?total) .] :where [[?o :order/total ?total]]}";
/// The current rules reject it.
const AMBIGUOUS: &str = "{:find [(count ?total) .] :where [[_ :order/total ?total]]}";
const UNAFFECTED: &str = "{:params [?e] :where [[?e :order/total ?total] [(pos? ?total)]]}";

/// A database of a cluster that is not finalized, with bodies as 0.3.0 has stored them.
fn upgrading(functions: &[(&str, &str)]) -> (Db, Upgrade) {
    let upgrade = Upgrade::default();
    upgrade.set_cluster_version(5);
    let db = apply(&Db::empty(Incarnation(7), Options::default()).following(&upgrade), SCHEMA);
    let mut db = apply(&db, "[{:order/total 10} {:order/total 10} {:order/total 4}]");
    for (name, body) in functions {
        let tx = format!("[{{:db/ident {name} :db/fn {}}}]", Edn::string(body_mark::exported(body)));
        let runtime = Datalog::default();
        let context = context(&db, &runtime);
        let mut tx = Arc::unwrap_or_clone(
            transact(&db, &annals_edn::read_one(&tx).expect("it is valid"), &context).expect("it is valid"),
        );
        let stored = tx.datoms.iter_mut().find(|datom| datom.a == attr::FN).expect("it is valid");
        stored.v = Value::String((*body).into());
        db = db.apply(&Arc::new(tx)).expect("it is valid");
    }
    (db, upgrade)
}

fn install(db: &Db, name: &str, body: &str) -> Result<Db, Error> {
    try_apply(db, &format!("[{{:db/ident {name} :db/fn {}}}]", Edn::string(body)), &Datalog::default())
}

fn outdated(db: &Db) -> Vec<String> {
    outdated_functions(db).expect("it is valid").iter().map(|(name, _)| name.to_string()).collect()
}

fn result_of(db: &Db, function: &str) -> Result<String, Code> {
    let rows =
        answer(db, &format!("[:find ?x :where [({function}) ?x]]"), "").map_err(|error| error.code())?;
    Ok(rows[0][0].to_edn().to_string())
}

#[test]
fn only_affected_bodies_are_listed() {
    let functions =
        [(":f/count", COUNTING), (":f/sum", SUMMING), (":f/values", AMBIGUOUS), (":f/ok?", UNAFFECTED)];
    let (db, _) = upgrading(&functions);
    assert_eq!(outdated(&db), [":f/count", ":f/sum", ":f/values"]);
    let found = outdated_functions(&db).unwrap();
    assert!(matches!(found[1].1, RuleChange::Differs(_)) && matches!(found[2].1, RuleChange::Rejected(_)));
}

#[test]
fn an_affected_body_keeps_its_result_until_the_finalization_and_then_fails() {
    let (db, upgrade) = upgrading(&[(":f/count", COUNTING), (":f/sum", SUMMING), (":f/ok?", UNAFFECTED)]);
    // One runtime, so that what it has prepared before the finalization must not be used afterwards.
    let runtime = Datalog::default();
    let call = || try_apply(&db, "[[:f/count]]", &runtime).map(drop).map_err(|error| error.code());
    assert_eq!(call(), Err(Code::FunctionRefused));
    assert_eq!(result_of(&db, "f/sum").as_deref(), Ok("14"));

    upgrade.set_cluster_version(6);
    assert_eq!(call(), Err(Code::OutdatedFunction));
    assert_eq!(result_of(&db, "f/sum"), Err(Code::OutdatedFunction));
    assert_eq!(answer(&db, "[:find ?e :where [?e :order/total] [(f/ok? ?e)]]", "").unwrap().len(), 3);
}

#[test]
fn installing_a_body_again_gives_it_the_current_rules_but_not_its_past() {
    let (before, upgrade) = upgrading(&[(":f/sum", SUMMING)]);
    let db = install(&before, ":f/sum", SUMMING).unwrap();
    assert_eq!(outdated(&db), [""; 0]);
    assert_eq!(result_of(&db, "f/sum").as_deref(), Ok("24"));

    upgrade.set_cluster_version(6);
    assert_eq!(result_of(&db, "f/sum").as_deref(), Ok("24"));
    assert_eq!(result_of(&db.as_of(before.basis()), "f/sum"), Err(Code::OutdatedFunction));
}

#[test]
fn asserting_an_unaffected_body_again_changes_nothing() {
    let (db, _) = upgrading(&[(":f/ok?", UNAFFECTED)]);
    let db = install(&db, ":f/ok?", UNAFFECTED).unwrap();
    assert_eq!(&*Function::find(&db, &Keyword::new("f/ok?")).unwrap().unwrap().body, UNAFFECTED);
}

#[test]
fn a_rejected_body_can_be_asserted_again_only_during_the_upgrade() {
    let (db, upgrade) = upgrading(&[(":f/values", AMBIGUOUS)]);
    let again = install(&db, ":f/values", AMBIGUOUS).unwrap();
    assert_eq!((outdated(&again).len(), result_of(&again, "f/values").as_deref()), (1, Ok("2")));

    upgrade.set_cluster_version(6);
    let error = install(&db, ":f/values", AMBIGUOUS).map(drop).unwrap_err();
    assert_eq!(error.code(), Code::InvalidFunction);
    assert!(error.hint_text().unwrap().contains("count-distinct"), "{error}");
}

#[test]
fn a_body_is_checked_against_the_attributes_of_its_own_transaction() {
    let tx = format!("[{} {{:db/ident :f/values :db/fn {AMBIGUOUS}}}]", SCHEMA.trim_matches(['[', ']']));
    let error = try_apply(&Db::empty(Incarnation(7), Options::default()), &tx, &Datalog::default())
        .map(drop)
        .unwrap_err();
    assert_eq!(error.code(), Code::InvalidFunction, "{error}");
}

#[test]
fn a_body_is_retracted_and_compared_as_it_was_written() {
    let (db, _) = upgrading(&[(":f/old", SUMMING)]);
    let db = install(&db, ":f/new", UNAFFECTED).unwrap();
    let (old, new) = (Edn::string(SUMMING), Edn::string(UNAFFECTED));
    let tx = format!("[[:db/retract :f/old :db/fn {old}] [:db/retract :f/new :db/fn {new}]]");
    assert!(Function::all(&try_apply(&db, &tx, &Datalog::default()).unwrap()).unwrap().is_empty());
    try_apply(&db, &format!("[[:db/cas :f/new :db/fn {new} {old}]]"), &Datalog::default()).unwrap();
}

#[test]
fn a_stored_body_is_native_in_a_compatible_query() {
    let db = install(&upgrading(&[]).0, ":f/sum", SUMMING).unwrap();
    let query = "[:find ?own ?stored :where [(q [:find (sum ?t) . :where [_ :order/total ?t]] $) ?own] [(f/sum) ?stored]]";
    let args = arguments(&db, "");
    let prepared = Prepared::with_dialect(&Edn::string(query), &args, Dialect::Compatible).unwrap();
    let rows = all(prepared.run(&args, QueryCtx::default()).unwrap()).unwrap();
    assert_eq!(Vec::from_iter(rows[0].iter().map(|value| value.to_edn().to_string())), ["14", "24"]);
}

#[test]
fn functions_that_call_each_other_are_reviewed_separately() {
    let even =
        "{:params [?n] :where [(or-join [?n] [(zero? ?n)] (and [(pos? ?n)] [(dec ?n) ?m] [(f/odd? ?m)]))]}";
    let odd = "{:params [?n] :where [[(pos? ?n)] [(dec ?n) ?m] [(f/even? ?m)]]}";
    let caller = "{:find [?x .] :where [[(f/sum) ?x]]}";
    let (db, upgrade) =
        upgrading(&[(":f/even?", even), (":f/odd?", odd), (":f/sum", SUMMING), (":f/caller", caller)]);
    upgrade.set_cluster_version(6);
    assert!(outdated(&db).contains(&":f/sum".to_owned()));
    assert!(outdated(&db).iter().all(|name| !name.ends_with('?')), "{:?}", outdated(&db));
    assert_eq!(result_of(&db, "f/caller"), Err(Code::OutdatedFunction));
}

#[test]
fn an_old_body_skips_str_for_a_missing_value_during_the_upgrade() {
    let body = "{:find [(count ?o) .] :where [[?o :order/total] (optional [?o :order/tag ?t]) [(str ?t) ?s] [(nil? ?s)]]}";
    let (db, _) = upgrading(&[(":f/untagged", body)]);
    assert_eq!(outdated(&db), [":f/untagged"]);
    assert_eq!(result_of(&db, "f/untagged").as_deref(), Ok("3"));
    assert_eq!(result_of(&install(&db, ":f/untagged", body).unwrap(), "f/untagged").as_deref(), Ok("0"));
}
