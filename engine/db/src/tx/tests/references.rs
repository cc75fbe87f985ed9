//! Checked references.

use std::collections::{BTreeMap, BTreeSet};

use annals_seeds::seeds;

use super::*;
use crate::datoms::split_mix;

const SCHEMA: &str = "[
  {:db/ident :n/remove :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db.ref/target :n/id}
  {:db/ident :n/reject :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db.ref/target :n/id
   :db.ref/onDelete :reject}
  {:db/ident :n/cascade :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db.ref/target :n/id
   :db.ref/onDelete :cascade}
  {:db/ident :n/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
  {:db/ident :n/any :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db.ref/onDelete :reject}
  {:db/ident :n/part :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db/isComponent true}
  {:db/ident :n/plain :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
  {:db/ident :n/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
const ATTRIBUTES: [&str; 4] = [":n/id", ":n/remove", ":n/reject", ":n/cascade"];

fn outcome(world: &World, text: &str) -> &'static str {
    world.decide(text).map_or_else(|error| error.code().as_str(), |_| "ok")
}

/// The value of each entity for each of [`ATTRIBUTES`]. The id of an entity is its number.
type Model = BTreeMap<(u64, usize), u64>;

#[derive(Clone, Copy)]
enum Form {
    Delete(u64),
    Set(u64, usize, u64),
    Unset(u64, usize),
}

impl Form {
    fn text(self) -> String {
        match self {
            Form::Delete(e) => format!("[:db/retractEntity {e}]"),
            Form::Set(e, a, v) => format!("[:db/add {e} {} {v}]", ATTRIBUTES[a]),
            Form::Unset(e, a) => format!("[:db/retract {e} {}]", ATTRIBUTES[a]),
        }
    }
}

/// The state after `forms`, unless they contradict each other, write a row that a cascade deletes, or leave a reference
/// without its target.
fn evaluate(before: &Model, forms: &[Form]) -> Option<Model> {
    let (mut set, mut unset, mut deleted) = (Model::new(), BTreeSet::new(), BTreeSet::new());
    for form in forms {
        match *form {
            Form::Delete(e) => _ = deleted.insert(e),
            Form::Set(e, a, v) => (*set.entry((e, a)).or_insert(v) == v).then_some(())?,
            Form::Unset(e, a) => _ = unset.insert((e, a)),
        }
    }
    let is_kept = |key, v| !unset.contains(key) && set.get(key).is_none_or(|new| new == v);
    while let Some((key, _)) = before
        .iter()
        .find(|(key, v)| key.1 == 3 && deleted.contains(v) && !deleted.contains(&key.0) && is_kept(*key, *v))
    {
        deleted.insert(key.0);
    }
    let mut after = before.clone();
    for (key, v) in before {
        let is_cascaded = key.1 == 3 && deleted.contains(v) && set.get(key).is_none_or(|new| new == v);
        if is_cascaded && deleted.contains(&key.0) && set.keys().any(|(e, _)| *e == key.0) {
            return None;
        }
        if unset.contains(key) || deleted.contains(&key.0) || (key.1 == 1 && deleted.contains(v)) {
            (set.get(key) != Some(v)).then_some(())?;
            after.remove(key);
        }
    }
    after.extend(set);
    after.iter().all(|((_, a), v)| *a == 0 || after.contains_key(&(*v, 0))).then_some(after)
}

#[test]
fn random_transactions_agree_with_a_model_in_any_order() {
    let (mut accepted, mut rejected) = (0, 0);
    for seed in seeds(0..60) {
        let (mut random, mut world, mut model) = (seed, World::new(SCHEMA), Model::new());
        for _ in 0..80 {
            let mut below = |count: u64| split_mix::next(&mut random) % count;
            let mut forms = Vec::from_iter((0..=below(4)).map(|_| match (1 + below(7), below(10)) {
                (e, 0 | 1) => Form::Delete(e),
                (e, 2) => Form::Unset(e, below(4) as usize),
                (e, 3..=5) => Form::Set(e, 0, e),
                (e, _) => Form::Set(e, 1 + below(3) as usize, 1 + below(7)),
            }));
            // The model uses the ids of deleted entities again.
            let revivals = String::from_iter((1..=7).map(|e| format!("[:db/revive {e}]")));
            let text = |forms: &[Form]| {
                format!("[{}{revivals}]", String::from_iter(forms.iter().map(|form| form.text())))
            };
            let (expected, forward) = (evaluate(&model, &forms), world.decide(&text(&forms)));
            forms.reverse();
            let code = |error: Error| error.code().as_str();
            assert_eq!(
                forward.clone().map_err(code),
                world.decide(&text(&forms)).map_err(code),
                "seed {seed}"
            );
            assert_eq!(forward.is_ok(), expected.is_some(), "seed {seed}: {} on {model:?}", text(&forms));
            let (Ok(body), Some(expected)) = (forward, expected) else {
                rejected += 1;
                continue;
            };
            world.apply(&body);
            let number = |datom: &Datom| ATTRIBUTES.iter().position(|it| world.show(datom).contains(it));
            let stored = (1..=7).flat_map(|e| rows(&world.db, &Range::entity(EntityId(e))));
            let stored =
                stored.map(|it| ((it.e.0, number(&it).unwrap()), it.v.as_ref().as_integer().unwrap() as u64));
            assert_eq!(Model::from_iter(stored), expected, "seed {seed}: {} on {model:?}", text(&forms));
            (model, accepted) = (expected, accepted + 1);
        }
    }
    assert!(accepted > 1000 && rejected > 1000, "{accepted} accepted, {rejected} rejected");
}

#[test]
fn targets_of_any_kind_components_upserts_and_excisions_follow_the_rules() {
    let mut world = World::new(SCHEMA);
    world.commit(
        r#"[{:db/id "a" :n/id 1 :n/part {:db/id "part" :n/id 2}} {:db/id "b" :n/id 3 :n/cascade "part"}
            {:db/id "text" :n/text "x"} {:db/id "c" :n/id 4 :n/any ["text" "annals.tx"]}]"#,
    );
    for (text, expected) in [
        (r#"[{:n/cascade #e "text"}]"#, "REFERENCE_NOT_FOUND"),
        ("[{:n/any 77}]", "REFERENCE_NOT_FOUND"),
        ("[{:n/plain 77}]", "ok"),
        (r#"[{:db/id "x" :n/id 8 :n/reject "y"} {:db/id "y" :n/id 9 :n/reject "x"}]"#, "ok"),
        (r#"[[:db/retract #e "text" :n/text]]"#, "ENTITY_REFERENCED"),
        (r#"[[:db/retract #e "text" :n/text] [:db/add #e "text" :n/id 7]]"#, "ok"),
        (r#"[[:db/retract #e "part" :n/id]]"#, "ENTITY_REFERENCED"),
        (r#"[[:db/add #e "part" :n/id 20]]"#, "ok"),
        (r#"[{:db/excise #e "text"}]"#, "ok"),
        (r#"[{:db/excise #e "part" :db.excise/attrs [:n/id]}]"#, "ok"),
    ] {
        assert_eq!(outcome(&world, text), expected, "{text}");
    }
    let error = world.refuse(r#"[{:n/id 9} [:db/retractEntity #e "text"]]"#);
    let referrer = world.names["c"].to_string();
    assert_eq!(
        ["attribute", "referrer", "form"].map(|it| error.detail(it)),
        [":n/any", &referrer, "1"].map(Some)
    );

    let mut moved = world.clone();
    moved.commit(r#"[[:db/retractEntity #e "a"] {:n/id 3 :n/cascade #e "c"}]"#);
    assert_eq!(moved.facts("b"), ["+b :n/cascade c", "+b :n/id 3"]);
    let mut excised = world.clone();
    excised.commit(r#"[{:db/excise #e "part"}]"#);
    assert_eq!(excised.facts("b"), ["+b :n/id 3"]);
    world.commit(r#"[[:db/retractEntity #e "a"]]"#);
    assert!(world.facts("b").is_empty());
}

#[test]
fn a_cascade_leaves_no_part_of_a_row() {
    let mut world = World::new(SCHEMA);
    world.commit(
        "[{:db/id 1 :n/id 1} {:db/id 2 :n/id 2} {:db/id 3 :n/id 3 :n/cascade 1 :n/part 4} {:db/id 4 :n/text \"part\"}
          {:db/id 5 :n/id 5 :n/cascade 3}]",
    );
    for (write, expected) in [
        (r#"[:db/patch 3 {:n/text "x"}]"#, "DATOMS_CONFLICT"),
        (r#"[:db/cas 3 :n/text nil "x"]"#, "DATOMS_CONFLICT"),
        (r#"{:n/id 3 :n/text "x"}"#, "DATOMS_CONFLICT"),
        (r#"[:db/add 4 :n/text "x"]"#, "DATOMS_CONFLICT"),
        (r#"[:db/add 5 :n/text "x"]"#, "DATOMS_CONFLICT"),
        (r#"{:db/id 3 :n/part {:n/text "x"}}"#, "DATOMS_CONFLICT"),
        (r#"[:db/add 4 :n/text "x"] [:db/retractEntity 3]"#, "DATOMS_CONFLICT"),
        ("{:n/plain 3}", "ok"),
        ("{:db/excise 1} {:db/excise 3}", "ok"),
        ("{:n/cascade 3}", "REFERENCE_NOT_FOUND"),
        ("{:n/id 6 :n/cascade 1}", "REFERENCE_NOT_FOUND"),
        ("[:db/retract 4 :n/text]", "ok"),
        (r#"{:db/id "annals.tx" :n/plain 3}"#, "ok"),
        (r#"{:db/id 3 :n/cascade 2 :n/text "x"} [:db/add 4 :n/text "x"] {:n/plain 5}"#, "ok"),
        (r#"[:db/add 1 :n/text "x"] {:n/plain 1}"#, "DATOMS_CONFLICT"),
        (r#"[:db/revive 1] [:db/add 1 :n/text "x"] {:n/plain 1}"#, "ok"),
    ] {
        for text in [format!("[{write} [:db/retractEntity 1]]"), format!("[[:db/retractEntity 1] {write}]")] {
            assert_eq!(outcome(&world, &text), expected, "{text}");
        }
    }
    let error = world.refuse(r#"[[:db/retractEntity 1] [:db/add 4 :n/text "x"]]"#);
    assert_eq!(
        ["form", "d1", "d2"].map(|it| error.detail(it)),
        ["1", r#"[4 :n/text "x" true]"#, "[3 :n/cascade 1 false]"].map(Some)
    );
}

#[test]
fn a_deletion_that_is_too_large_names_its_cause() {
    for (link, attribute, hint) in [
        (":n/cascade 1", ":n/cascade", "first delete the entities whose :n/cascade refers"),
        (":n/plain 1", ":n/plain", "first retract the values of :n/plain"),
        (":n/part NEXT", ":n/part", "first delete the components in :n/part"),
    ] {
        let mut world = World::new(SCHEMA);
        let row = |e: u64| format!("{{:db/id {e} :n/id {e} {}}}", link.replace("NEXT", &(e + 1).to_string()));
        world.commit(&format!("[{} {{:db/id 99 :n/remove 1}}]", String::from_iter((1..=40).map(row))));
        world.limits.datoms = 30;
        let error = world.refuse("[[:db/retractEntity 1]]");
        assert_eq!(
            (error.code(), error.detail("attribute"), error.detail("limit")),
            (Code::TransactionTooLarge, Some(attribute), Some("30 datoms"))
        );
        assert!(
            error.message().ends_with(attribute) && error.hint_text().unwrap().starts_with(hint),
            "{error:?}"
        );
    }
}

#[test]
fn a_cascade_never_deletes_a_transaction() {
    let mut world = World::new(SCHEMA);
    world.commit(r#"[{:db/id "u" :n/id 1} {:db/id "datomic.tx" :n/cascade "u" :n/text "audit"}]"#);
    let t = world.db.basis();
    let deleted = world.decide("[[:db/retractEntity [:n/id 1]]]").expect("a deletion");
    assert_eq!(deleted.datoms.iter().filter(|datom| datom.e == EntityId::of_tx(t)).count(), 1);
    world.commit(r#"[{:db/id "u" :n/id 2} {:n/cascade "u" :n/part "datomic.tx"}]"#);
    assert_eq!(outcome(&world, "[[:db/retractEntity [:n/id 2]]]"), "RESET_TX_INSTANT");
}

#[test]
fn a_cascade_has_no_maximum_depth_but_the_limits_of_its_transaction() {
    let mut world = World::new(SCHEMA);
    let chain = (1..=20_000).map(|e| format!("{{:db/id {e} :n/id {e} :n/cascade {}}}", e % 20_000 + 1));
    world.apply(&world.decide(&format!("[{}]", String::from_iter(chain))).unwrap());
    assert_eq!(world.decide("[[:db/retractEntity 1]]").unwrap().datoms.len(), 40_000);
    world.limits.datoms = 1000;
    refused(&world, "[[:db/retractEntity 1]]", Code::TransactionTooLarge);
}

#[test]
fn a_declaration_is_checked_against_the_schema_and_the_data() {
    let mut world = World::new(SCHEMA);
    world.commit(r#"[{:db/id "a" :n/plain {:db/id "text" :n/text "x"}} [:db/add :n/id :db/ident :n/key]]"#);
    let declare = |more: &str| format!("[[:db/declare {{:db/ident :n/reject {more}}}]]");
    for (text, expected) in [
        ("[{:db/id :n/plain :db.ref/target :n/key}]", "INVALID_ALTER_ATTRIBUTE"),
        (r#"[{:db/id :n/plain :db.ref/target :n/key} {:db/id #e "text" :n/key 1}]"#, "ok"),
        (r#"[{:db/id :n/plain :db.ref/target :n/key} [:db/retract #e "a" :n/plain]]"#, "ok"),
        ("[{:db/id :n/plain :db.ref/target :n/text} {:n/plain 77}]", "REFERENCE_NOT_FOUND"),
        ("[{:db/id :n/plain :db.ref/target :db/id}]", "ok"),
        ("[{:db/id :n/plain :db.ref/target :n/nothing}]", "INVALID_ALTER_ATTRIBUTE"),
        ("[{:db/id :n/plain :db.ref/onDelete :restrict}]", "INVALID_ALTER_ATTRIBUTE"),
        ("[{:db/id :n/text :db.ref/target :n/key}]", "INVALID_ALTER_ATTRIBUTE"),
        ("[{:db/id :db/valueType :db.ref/target :n/key}]", "INVALID_ALTER_ATTRIBUTE"),
        (r#"[{:db/id #e "a" :db.ref/target :n/key}]"#, "INVALID_INSTALL_ATTRIBUTE"),
        ("[{:db/id :db.ref/target :db/ident :my/target}]", "INVALID_ALTER_ATTRIBUTE"),
        ("[{:db/excise :db.ref/target}]", "INVALID_EXCISION"),
        ("[{:db/id :n/text :db/ident :n/id} [:db/reuse-name :n/id]]", "INVALID_ALTER_ATTRIBUTE"),
        ("[[:db/retract :n/remove :db.ref/target] {:n/remove 77}]", "ok"),
        (&declare(":db.ref/target :n/key :db.ref/onDelete :reject"), "ok"),
        (&declare(":db.ref/target :n/text"), "INVALID_ALTER_ATTRIBUTE"),
        (&declare(":db.ref/onDelete :remove"), "INVALID_ALTER_ATTRIBUTE"),
    ] {
        assert_eq!(outcome(&world, text), expected, "{text}");
    }
    let own =
        "[{:db/ident :db.ref/target :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
    assert_eq!(outcome(&World::people(), own), "INVALID_INSTALL_ATTRIBUTE");
}

#[test]
fn only_the_transaction_that_introduces_rules_has_the_new_format() {
    let mut world = World::people();
    for (text, format) in [
        ("[{:p/age 1}]", 1),
        ("[[:db/retract :p/boss :db.ref/target]]", 1),
        ("[{:db/id :p/boss :db.ref/target :p/code}]", 8),
        ("[{:db/id :p/friend :db.ref/target :p/code}]", 1),
    ] {
        let body = world.decide(text).unwrap();
        assert_eq!((body.encode()[0], &TxBody::decode(&body.encode()).unwrap()), (format, &*body), "{text}");
        world.apply(&body);
    }
}
