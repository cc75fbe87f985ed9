//! Several writes in one transaction, and patches.

use annals_edn::Code;
use annals_seeds::seeds;

use super::*;
use crate::datoms::order::Index;
use crate::datoms::split_mix;
use crate::tx::Sequence;

const PAIR: &str = "[{:db/ident :p/pair :db/valueType :db.type/tuple :db/tupleAttrs [:p/age :p/boss] :db/cardinality :db.cardinality/one}
                     {:db/ident :p/cash :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/many}]";

pub(super) fn combined<R>(
    world: &World,
    writes: &[impl AsRef<str>],
    end: impl FnOnce(Sequence<'_>) -> Result<R, Error>,
) -> Result<R, Error> {
    let context = Context { now: world.now, limits: world.limits, ..Context::default() };
    let mut sequence = Sequence::new(&world.db, &context, 7)?;
    for write in writes {
        sequence.write(|db, context| transact(db, &read_one(write.as_ref())?, context))?;
    }
    end(sequence)
}

fn commit(world: &World, writes: &[impl AsRef<str>]) -> Result<Arc<TxBody>, Error> {
    combined(world, writes, |sequence| sequence.finish())
}

fn facts(db: &Db) -> Vec<String> {
    let all = rows(db, &Range::all(Index::Eavt)).into_iter().filter(|datom| datom.e.as_t().is_none());
    all.map(|datom| format!("{} {:?} {}", datom.e, datom.a, form(&datom.v))).collect()
}

fn random_write(state: &mut u64) -> String {
    let [kind, x, y] = [11, 4, 4].map(|n| split_mix::next(state) % n);
    match kind {
        0 | 1 => format!("[{{:p/code {x} :p/age {y}}}]"),
        2 => format!("[{{:p/code {x} :p/friend [{{:p/code {y}}}] :p/phones [{{:p/number \"{y}\"}}]}}]"),
        3 => format!("[[:db/retractEntity [:p/code {x}]]]"),
        4 => format!("[[:db/patch [:p/code {x}] {{:p/age nil :p/nick [:n{y} :all] :p/cash nil}}]]"),
        5 => format!("[[:db/add [:p/code {x}] :p/boss [:p/code {y}]]]"),
        6 => format!("[{{:p/code {x} :p/ssn \"{y}\"}}]"),
        7 => format!("[{{:p/code {x} :p/cash 1.0{}M}}]", "0".repeat(y as usize)),
        8 => format!("[{{:p/code {x} :free/a{y} {x}}}]"),
        9 => format!("[[:db/cas [:p/code {x}] :p/age {y} {x}]]"),
        _ => format!("[[:db/add [:p/code {x}] :p/code {y}]]"),
    }
}

#[test]
fn writes_in_one_transaction_have_the_effect_of_separate_ones() {
    for seed in seeds(0..40) {
        let options = Options { schema_on_write: seed % 2 == 0, ..Options::default() };
        let (mut together, mut state) =
            (World { db: Db::empty(Incarnation(7), options), ..World::new("[]") }, seed);
        together.commit(PEOPLE);
        together.commit(PAIR);
        let mut separate = together.clone();
        for _ in 0..6 {
            let mut writes = Vec::new();
            for _ in 0..8 {
                writes.push(random_write(&mut state));
                match separate.decide(&writes[writes.len() - 1]) {
                    Ok(body) => separate.apply(&body),
                    Err(error) => {
                        assert_eq!(
                            commit(&together, &writes).unwrap_err().code(),
                            error.code(),
                            "{writes:?}"
                        );
                        writes.pop();
                    }
                }
            }
            together.apply(&commit(&together, &writes).unwrap());
            assert_eq!(facts(&together.db), facts(&separate.db), "seed {seed}: {writes:?}");
        }
    }
}

#[test]
fn a_provisional_id_is_valid_only_in_its_transaction() {
    let (mut world, create) = (World::people(), r#"[{:db/id "ann" :p/code 1}]"#);
    let e = combined(&world, &[create], |sequence| sequence.preview()).unwrap().1.tempids[0].1;
    world.commit("[{:p/code 2}]");
    let link = format!("[{{:p/code 2 :p/boss {e}}}]");
    let body = commit(&world, &[create, &link]).unwrap();
    assert_eq!(body.datoms[0].v, Value::Ref(body.tempids[0].1));
    assert_eq!(body.next_counter, world.db.next_counter() + 1);
    let skipped = format!("[[:db/add {} :p/age 1]]", body.tempids[0].1);
    for write in [format!("[{{:p/age {e}}}]"), skipped] {
        assert_eq!(commit(&world, &[create, &write]).unwrap_err().code(), Code::InvalidEntityId);
    }
    world.apply(&body);
    for write in [link, format!("[[:db/add {e} :p/age 1]]"), format!("[[:db/retractEntity {e}]]")] {
        assert!(world.refuse(&write).message().contains("provisional"), "{write}");
    }
}

#[test]
fn the_writes_share_one_entity_and_one_size_limit() {
    let (mut world, plain, note) =
        (World::people(), "[{:p/age 1}]", r#"[{:db/id "annals.tx" :db/doc "why"}]"#);
    let body = commit(&world, &[plain, note]).unwrap();
    assert_eq!((body.datoms[0].e, body.tempids[0].1), (EntityId::of_tx(T(2)), EntityId::of_tx(T(2))));
    for writes in [[note, note], [plain, PAIR]] {
        assert_eq!(commit(&world, &writes).unwrap_err().code(), Code::InvalidArgument);
    }
    world.limits.datoms = 2;
    assert_eq!(commit(&world, &[plain; 3]).unwrap_err().code(), Code::TransactionTooLarge);
}

#[test]
fn an_excised_fact_can_be_asserted_again_among_other_writes() {
    let mut world = World::people();
    world.commit(r#"[{:db/id "ann" :p/code 1 :p/age 5}]"#);
    world.commit(r#"[{:db/excise #e "ann" :db.excise/attrs [:p/age]}]"#);
    let again = "[{:p/code 1 :p/age 5}]";
    assert_eq!(
        commit(&world, &["[{:p/code 1 :p/age 6}]", again]).unwrap().datoms,
        world.decide(again).unwrap().datoms
    );
}

#[test]
fn a_patch_replaces_sets_and_retracts_nil() {
    let mut world = World::people();
    world.commit(r#"[{:db/id "ann" :p/code 1 :p/age 5 :p/name "A" :p/nick [:a :b] :p/friend [{:db/id "bob" :p/code 2}]}]"#);
    let patch = r#"[[:db/patch [:p/code 1] {:db/id #e "ann" :p/age nil :p/ssn nil :p/nick [:b :c] :p/friend [{:p/code 2}]}]]"#;
    assert_eq!(world.commit(patch), ["+ann :p/nick :c", "-ann :p/age 5", "-ann :p/nick :a"]);
    assert_eq!(world.commit(r#"[[:db/patch #e "ann" {:p/friend []}]]"#), ["-ann :p/friend bob"]);
    for other in ["[:db/patch [:p/code 1] {:p/nick [:d]}]", "[:db/retract [:p/code 1] :p/nick :b]"] {
        assert_eq!(
            world.refuse(&format!("[[:db/patch [:p/code 1] {{:p/nick [:b]}}] {other}]")).code(),
            Code::DatomsConflict
        );
    }
    assert_eq!(world.refuse(r#"[[:db/patch #e "ann" {:db/id #e "bob"}]]"#).code(), Code::InvalidEntityId);
}

#[test]
fn a_patch_needs_an_existing_entity() {
    let mut world = World::people();
    world.commit(r#"[{:db/id "ann" :p/code 1} {:p/code 2}]"#);
    world.commit("[[:db/retractEntity [:p/code 1]]]");
    for entity in ["#e \"ann\"", "[:p/code 1]", "999", ":st/off"] {
        assert_eq!(
            world.refuse(&format!("[[:db/patch {entity} {{:p/age 1}}]]")).code(),
            Code::EntityNotFound
        );
    }
    for misspelled in ["[[:db/patch [:p/cod 2] {:p/age 1}]]", "[[:db/patch [:p/code 2] {:p/ag 1}]]"] {
        assert_eq!(world.refuse(misspelled).code(), Code::NotAnEntity);
    }
}
