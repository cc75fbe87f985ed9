//! One example for each rule of a write policy.

use annals_db::Options;

use super::support::{ANY, APPEND, OPEN, OWN, PAIR, Writer, documents, empty, with};

const DENIED: &str = "POLICY_DENIED";

#[track_caller]
fn check(writer: &Writer, db: &annals_db::Db, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let response = writer.response(db, text);
        assert_eq!(writer.outcome(db, text), *expected, "{text}: {response}");
        let leaks = ["4711", "4712"].iter().any(|hidden| response.contains(hidden) && !text.contains(hidden));
        assert!(!leaks, "{text}: {response}");
    }
}

#[test]
fn the_predicate_must_hold_before_and_after() {
    let cases = [
        ("[[:db/add 1 :d/n 11]]", "OK"),
        (r#"[{:d/tenant "a" :d/n 1}]"#, "OK"),
        ("[[:db/retractEntity 1]]", "OK"),
        (r#"[{:d/tenant "b"}]"#, DENIED),
        ("[{:d/n 1}]", DENIED),
        (r#"[[:db/add 1 :d/tenant "b"]]"#, DENIED),
        (r#"[[:db/add 2 :d/tenant "a"]]"#, DENIED),
        ("[[:db/retract 1 :d/tenant]]", DENIED),
        ("[[:db/add 2 :d/n 4712]]", DENIED),
        ("[[:db/retract 2 :d/n 5]]", DENIED),
        ("[[:db/retract 9 :d/n 5]]", DENIED),
        ("[[:db/retract 2 :d/n]]", DENIED),
        ("[[:db/retractEntity 2]]", DENIED),
        (r#"[{:db/id "annals.tx" :d/tenant "a" :db/doc "why"}]"#, "OK"),
        (r#"[{:db/id "annals.tx" :d/tenant "b"}]"#, DENIED),
    ];
    check(&Writer::new(&[OPEN], &[OWN]), &documents(), &cases);
    check(&Writer::new(&[OPEN], &[]), &documents(), &[("[[:db/add 1 :d/n 11]]", DENIED)]);
}

#[test]
fn a_deleted_entity_cannot_be_claimed() {
    let (writer, db) = (Writer::new(&[OWN], &[OWN]), documents());
    let e = Writer::unrestricted().transact(&db, r#"[{:db/id "x" :d/tenant "b"}]"#).unwrap().tempids[0].1;
    let delete = format!("[[:db/retractEntity 2] [:db/retractEntity {e}]]");
    let db = with(&db, &[r#"[{:d/tenant "b"}]"#, &delete]);
    let claim = format!(r#"[[:db/add {e} :d/tenant "a"]]"#);
    check(&writer, &db, &[(&claim, DENIED), (r#"[[:db/add 2 :d/tenant "a"]]"#, DENIED)]);
}

#[test]
fn an_unused_explicit_id_is_rejected_like_a_foreign_one() {
    let (writer, claim) = (Writer::new(&[OWN], &[OWN]), r#"[{:db/id 9 :d/tenant "a"}]"#);
    let [unused, referred, foreign] = ["[]", "[[:db/add 2 :d/link 9]]", r#"[{:db/id 9 :d/tenant "b"}]"#]
        .map(|text| writer.response(&with(&documents(), &[text]), claim));
    assert_eq!([&unused, &referred], [&foreign; 2]);
    check(&writer, &documents(), &[(claim, DENIED)]);
}

#[test]
fn a_writer_can_describe_only_its_own_transaction() {
    let db = with(&documents(), &["[{:db/ident :d/spec :db.entity/attrs [:db/doc]}]"]);
    let earlier = format!(r#"[[:db/add {} :db/doc "why"]]"#, annals_db::EntityId::of_tx(db.basis()));
    let cases = [
        (r#"[[:db/add "annals.tx" :db/doc "why"]]"#, "OK"),
        (r#"[[:db/add "annals.tx" :db/doc "why"] [:db/add 1 :d/n 11]]"#, "OK"),
        (r#"[[:db/add "annals.tx" :db/doc "why"] [:db/add 2 :d/n 11]]"#, DENIED),
        (r#"[[:db/add "annals.tx" :db/doc "why"] [:db/add 1 :d/part "annals.tx"]]"#, DENIED),
        (r#"[{:db/id "annals.tx" :db/doc "why" :d/n 1}]"#, DENIED),
        (r#"[{:db/id "annals.tx" :db/doc "why" :db/ensure :d/spec}]"#, DENIED),
        (r#"[{:db/doc "why"}]"#, DENIED),
        (&earlier, DENIED),
    ];
    check(&Writer::new(&[OWN], &[OWN]), &db, &cases);
}

/// The example in docs/policies.md.
#[test]
fn a_write_once_predicate_keeps_tenants_apart() {
    let keeps = "[{:db/ident :d/keeps? :db/fn {:params [?e ?tenant]
      :where [[?e :d/tenant ?tenant] (not-join [?e] [$before ?e :d/n ?n] (not [$after ?e :d/n ?n]))]}}]";
    let cases = [
        (r#"[{:d/tenant "a" :d/n 1}]"#, "OK"),
        ("[[:db/add 1 :d/tag 1]]", "OK"),
        ("[[:db/add 1 :d/n 11]]", DENIED),
        ("[[:db/retract 1 :d/n]]", DENIED),
        ("[[:db/retractEntity 1]]", DENIED),
        ("[[:db/retract 1 :d/tenant]]", DENIED),
        (r#"[[:db/add 1 :d/tenant "b"]]"#, DENIED),
        (r#"[{:d/tenant "b"}]"#, DENIED),
        ("[[:db/add 2 :d/tag 1]]", DENIED),
    ];
    check(&Writer::new(&[OWN], &["(d/keeps? ?e ?claim/tenant)"]), &with(&documents(), &[keeps]), &cases);
}

#[test]
fn one_predicate_can_hold_before_and_another_after() {
    let writer = Writer::new(&[OPEN], &[OWN, r#"(d/own? ?e "c")"#]);
    let cases = [(r#"[[:db/add 1 :d/tenant "c"]]"#, "OK"), (r#"[[:db/add 1 :d/tenant "b"]]"#, DENIED)];
    check(&writer, &documents(), &cases);
}

#[test]
fn replaced_values_and_composites_are_checked() {
    let cases = [
        ("[[:db/add 1 :d/tag 1] [:db/add 1 :d/n 10]]", "OK"),
        ("[[:db/add 1 :d/n 11]]", DENIED),
        ("[[:db/add 1 :d/secret 5]]", DENIED),
        ("[[:db/add 1 :d/secret 4711]]", DENIED),
    ];
    check(&Writer::new(&[OPEN], &[APPEND]), &documents(), &cases);
    let db = with(&documents(), &[PAIR, "[[:db/add 1 :d/n 10]]"]);
    let cases = [("[[:db/add 1 :d/n 11]]", DENIED), ("[[:db/add 1 :d/n 10]]", DENIED)];
    check(&Writer::new(&[OPEN], &[OPEN]), &db, &cases);
}

#[test]
fn a_cascade_is_checked_and_leaves_hidden_facts() {
    for reference in ["[[:db/add 2 :d/link 1]]", "[[:db/add 1 :d/part 2]]"] {
        let db = with(&documents(), &[reference]);
        assert_eq!(Writer::new(&[ANY], &[OWN]).outcome(&db, "[[:db/retractEntity 1]]"), DENIED);
        let body = Writer::new(&[OPEN], &[OWN]).transact(&db, "[[:db/retractEntity 1]]").unwrap();
        assert!(body.datoms.iter().all(|datom| datom.e.0 == 1), "{body:?}");
    }
}

#[test]
fn hidden_values_cannot_be_found_or_compared() {
    let cases = [
        (r#"[[:db/add [:d/key "mine"] :d/n 1]]"#, "OK"),
        (r#"[[:db/add 1 :d/link [:d/key "theirs"]]]"#, "NOT_AN_ENTITY"),
        (r#"[{:db/id "x" :d/key "theirs" :d/tenant "a"}]"#, "UNIQUE_CONFLICT"),
        (r#"[{:db/id "x" :d/key "theirs"}]"#, DENIED),
        ("[[:db/cas 1 :d/n 10 11]]", "OK"),
        ("[[:db/cas 1 :d/n 9 11]]", "CAS_FAILED"),
        ("[[:db/cas 1 :d/secret 4711 1]]", DENIED),
        ("[[:db/cas 1 :d/secret 5 1]]", DENIED),
        ("[[:db/cas 1 :d/secret nil 1]]", DENIED),
        ("[[:db/cas 2 :d/n 5 1]]", DENIED),
        ("[[:db/retract 1 :d/secret] [:db/add 1 :d/secret 4711]]", "OK"),
    ];
    let (writer, db) = (Writer::new(&[OPEN], &[OWN]), documents());
    check(&writer, &db, &cases);
    let conflict = writer.transact(&db, cases[2].0).unwrap_err();
    assert_eq!(conflict.message(), "unique conflict: this :d/key value already belongs to another entity");
    assert!(conflict.details().iter().all(|(name, _)| name != "holder"));
    assert_eq!(writer.transact(&db, "[[:db/retract 1 :d/secret 4711]]").unwrap().datoms, []);
    assert_eq!(writer.transact(&db, "[[:db/add 1 :d/secret 1]]").unwrap().datoms.len(), 2);
}

#[test]
fn constraints_see_everything_and_name_nothing_hidden() {
    let rules = r#"[{:db/ident :d/peek :db/fn {:params [?x] :find [?n .] :where [[2 :d/n ?n] [(some? ?x)]]}}
      {:db/ident :d/crash :db/fn {:params [?x] :where [[2 :d/n ?n] [(subs ?n ?x)]]}}
      {:db/ident :d/sees? :db/fn {:params [?x] :where [[2 :d/n _] [(some? ?x)]]}}
      {:db/ident :d/peeking :db.entity/preds [d/peek]} {:db/ident :d/crashing :db.entity/preds [d/crash]}
      {:db/ident :d/seeing :db.entity/preds [d/sees?]} [:db/add :d/tag :db.attr/preds d/peek]]"#;
    let cases = [
        ("[[:db/add 1 :db/ensure :d/seeing]]", "OK"),
        ("[[:db/add 1 :db/ensure :d/peeking]]", "ENTITY_PRED"),
        ("[[:db/add 1 :db/ensure :d/crashing]]", "ENTITY_PRED"),
        ("[[:db/add 2 :db/ensure :d/seeing]]", DENIED),
        ("[[:db/add 1 :d/tag 1]]", "ATTR_PRED"),
        ("[[:db/add 2 :d/tag 1]]", DENIED),
    ];
    let writer = Writer::new(&[OPEN], &[OWN]);
    check(&writer, &with(&documents(), &[rules]), &cases);
    let db = with(
        &documents(),
        &[PAIR, r#"[[:db/add :d/pair :db.attr/preds string?] [:db/checked "annals.tx"]]"#],
    );
    check(&writer, &db, &[("[[:db/add 1 :d/n 11]]", "ATTR_PRED")]);
    let unique = PAIR.replace("}]", r#" :db/unique :db.unique/value} [:db/checked "annals.tx"]]"#);
    let db = with(&documents(), &[&unique, "[{:d/n 11 :d/secret 4711}]"]);
    check(&writer, &db, &[("[[:db/add 1 :d/n 11]]", "UNIQUE_CONFLICT")]);
}

#[test]
fn only_listed_functions_run_and_with_the_callers_rights() {
    let (writer, db) = (Writer::new(&[OPEN], &[OWN]), documents());
    let db = with(&db, &[r#"[{:d/tenant "a" :d/n 5}]"#]);
    assert_eq!(writer.response(&db, "[[:d/sum 1]]"), "[] -1 :d/n 10, +1 :d/n 15");
    let cases = [
        ("[[:d/set 1 2]]", DENIED),
        ("[[:d/sum 1] [d/set 1 15]]", DENIED),
        ("[[:d/missing]]", DENIED),
        ("[[:d/sum 2]]", DENIED),
    ];
    check(&writer, &db, &cases);
}

#[test]
fn definitions_and_counters_cannot_be_changed() {
    let denied = [
        "[{:db/ident :x/y :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]",
        "[[:db/add 1 :db/ident :x/y]]",
        r#"[[:db/add :d/n :db/doc "x"]]"#,
        "[[:db/add :d/own? :db/fn {:params [?e ?t] :where [[?e]]}]]",
        "[[:db/retractEntity :d/own?]]",
        "[{:db.entity/always [:d/n]}]",
        "[{:db/excise 1}]",
        "[{:db/id #db/id[:db.part/db] :d/n 1}]",
        r#"[[:db/add "annals.tx" :db/txInstant #inst "2023-11-14T22:13:20Z"]]"#,
    ];
    let writer = Writer::new(&[ANY], &[ANY]);
    check(&writer, &documents(), &denied.map(|text| (text, DENIED)));
    let free = empty(Options { schema_on_write: false, ..Options::default() });
    let cases = [
        ("[{:d/n 1}]", "OK"),
        ("[{:x/new 1}]", DENIED),
        ("[[:db/add 4398046511103 :d/n 1]]", DENIED),
        ("[{:d/link [4398046511103]}]", DENIED),
    ];
    check(&writer, &free, &cases);
}

#[test]
fn only_an_entity_that_the_caller_can_delete_becomes_a_component() {
    let db = with(&documents(), &[r#"[{:db/id 3 :d/tenant "a"}]"#]);
    let cases = [
        ("[[:db/add 1 :d/part 3]]", "OK"),
        (r#"[{:db/id 1 :d/part [{:d/tenant "a"}]}]"#, "OK"),
        ("[[:db/add 1 :d/link 2]]", "OK"),
        ("[[:db/add 1 :d/part 2]]", DENIED),
        ("[[:db/add 1 :d/part 9]]", DENIED),
        ("[[:db/add 1 :d/link 13194139600000]]", "INVALID_ENTITY_ID"),
    ];
    check(&Writer::new(&[OPEN], &[OWN]), &db, &cases);
    assert_eq!(Writer::new(&[ANY], &[OWN]).outcome(&db, "[[:db/add 1 :d/part 2]]"), DENIED);
}

#[test]
fn a_report_has_what_the_caller_can_read_now_and_what_it_deleted() {
    let (writer, db) = (Writer::new(&[OPEN], &[OWN]), documents());
    let deleted = r#"[] -1 :d/tenant "a", -1 :d/key "mine", -1 :d/n 10"#;
    assert_eq!(writer.response(&db, "[[:db/retractEntity 1]]"), deleted);
    let body = writer.transact(&db, "[{:db/id 1 :d/n 11 :d/secret 1}]").unwrap();
    let after = db.fork().apply(&body).unwrap();
    assert_eq!(writer.report(&after, &body), ["-1 :d/n 10", "+1 :d/n 11"]);
    assert_eq!(writer.report(&with(&after, &[r#"[[:db/add 1 :d/tenant "b"]]"#]), &body), [""; 0]);
    assert_eq!(Writer::new(&["(d/missing ?e)"], &[]).report(&after, &body), [""; 0]);
}

#[test]
fn only_an_explained_rejection_has_the_cause() {
    let (mut writer, db) = (Writer::new(&[OPEN], &[APPEND]), documents());
    let message =
        |writer: &Writer| writer.transact(&db, "[[:db/add 1 :d/secret 5]]").unwrap_err().to_string();
    let plain = "POLICY_DENIED: the policy does not permit this change to :d/secret of entity 1";
    assert_eq!(message(&writer), plain);
    writer.explain = true;
    let cause =
        "no write predicate permits retracting [1 :d/secret 4711] in the database before the transaction";
    assert_eq!(message(&writer), format!("{plain}: {cause}"));
    for (read, write) in [(OPEN, "(d/missing ?e)"), ("(d/missing ?e)", OWN)] {
        let mut writer = Writer::new(&[read], &[write]);
        assert!(message(&writer).starts_with(DENIED) && !message(&writer).contains("d/missing"));
        writer.explain = true;
        assert!(message(&writer).contains("(d/missing ?e) cannot be evaluated"));
    }
}

#[test]
fn a_predicate_can_compare_before_and_after() {
    let grows = "[{:db/ident :d/grows? :db/fn {:params [?e]
      :where [[$before ?e :d/n ?x] [$after ?e :d/n ?y] [(< ?x ?y)]]}}]";
    let cases = [("[[:db/add 1 :d/n 11]]", "OK"), ("[[:db/add 1 :d/n 9]]", DENIED)];
    check(&Writer::new(&[OPEN], &["(d/grows? ?e)"]), &with(&documents(), &[grows]), &cases);
}
