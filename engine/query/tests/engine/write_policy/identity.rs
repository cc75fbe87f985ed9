//! Stored functions see who is writing, and the principal is recorded.

use annals_db::tx::recorded_principal;
use annals_db::{Code, EntityId};
use annals_edn::read_one;
use annals_query::Datalog;

use super::support::{OPEN, OWN, Writer, context, documents, with};

const RECORD: &str =
    "[{:db/ident :annals/principal :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";

#[test]
fn functions_see_the_principal_and_its_claims() {
    let functions = r#"[
      {:db/ident :f/who :db/fn {:find [?who .] :where [[(annals/principal) ?who]]}}
      {:db/ident :f/sign :db/fn {:params [?name] :rules [[(claim ?name ?v) [(annals/claim ?name) ?v]]]
        :where [[(f/who) ?who] (claim ?name ?v) [(str ?who " " ?v) ?text]]
        :tx [[:db/add 1 :db/doc ?text]] :else {:message "the writer is known"}}}
      {:db/ident :f/tenant? :db/fn {:params [?v] :where [[(annals/claim "tenant") ?v]]}}
      {:db/ident :f/mine? :db/fn {:params [?e] :where [[(annals/claim "tenant") ?t] [?e :d/tenant ?t]]}}
      {:db/ident :f/spec :db.entity/preds [f/mine?]} [:db/add :d/key :db.attr/preds f/tenant?]]"#;
    let (writer, db) = (Writer::unrestricted(), with(&documents(), &[functions]));
    assert_eq!(writer.response(&db, r#"[[:f/sign "tenant"]]"#), r#"[] +1 :db/doc "key:ann a""#);
    for (text, expected) in [
        (r#"[[:f/sign "missing"]]"#, "FUNCTION_REFUSED"),
        (r#"[{:d/key "a"}]"#, "OK"),
        (r#"[{:d/key "b"}]"#, "ATTR_PRED"),
        ("[[:db/add 1 :db/ensure :f/spec]]", "OK"),
        ("[[:db/add 2 :db/ensure :f/spec]]", "ENTITY_PRED"),
    ] {
        assert_eq!(writer.outcome(&db, text), expected, "{text}");
    }
    let sign = read_one(r#"[[:f/sign "tenant"]]"#).unwrap();
    let without_actor = annals_db::transact(&db, &sign, &context(&Datalog::default()));
    assert_eq!(without_actor.unwrap_err().code(), Code::FunctionRefused);
}

#[test]
fn existing_names_keep_their_meaning() {
    let functions =
        "[{:db/ident :clojure.core/claim :db/fn {:params [?x] :find [?y .] :where [[(inc ?x) ?y]]}}
      {:db/ident :f/next :db/fn {:params [?claim/n] :where [[(clojure.core/claim ?claim/n) ?principal]]
        :tx [[:db/add 1 :d/tag ?principal]]}}]";
    let db = with(&documents(), &[functions]);
    assert_eq!(Writer::unrestricted().response(&db, "[[:f/next 1]]"), "[] +1 :d/tag 2");
}

#[test]
fn the_principal_is_recorded_and_cannot_be_forged() {
    let db = with(&documents(), &[RECORD]);
    assert_eq!(recorded_principal(&db, db.basis()).unwrap(), None);
    let db = Writer::new(&[OPEN], &[OWN]).commit(&db, "[[:db/add 1 :d/n 11]]");
    assert_eq!(recorded_principal(&db, db.basis()).unwrap().as_deref(), Some("key:ann"));
    let tx = EntityId::of_tx(db.basis());
    let db = with(&db, &[RECORD, "[[:db/add :annals/principal :db/ident :x/renamed]]", "[]"]);
    assert_eq!(recorded_principal(&db, db.basis()).unwrap().as_deref(), Some("key:ann"));
    for text in [
        r#"[[:db/add "annals.tx" :annals/principal "key:bob"]]"#.to_owned(),
        format!(r#"[[:db/add {tx} :x/renamed "key:bob"]]"#),
        format!("[[:db/retract {tx} :annals/principal]]"),
    ] {
        assert_eq!(Writer::unrestricted().outcome(&db, &text), "POLICY_DENIED", "{text}");
    }
}

#[test]
fn only_a_new_string_attribute_can_record_principals() {
    let (writer, db) = (Writer::unrestricted(), documents());
    assert_eq!(writer.outcome(&db, &RECORD.replace("string", "long")), "INVALID_INSTALL_ATTRIBUTE");
    assert_eq!(
        writer.outcome(&db, "[[:db/add :d/tenant :db/ident :annals/principal]]"),
        "RESERVED_NAMESPACE"
    );
    assert_eq!(writer.outcome(&db, &RECORD.replace("principal", "other")), "RESERVED_NAMESPACE");
    let unique = "[[:db/add :annals/principal :db/unique :db.unique/value]]";
    assert_ne!(writer.outcome(&with(&db, &[RECORD]), unique), "OK");
}
