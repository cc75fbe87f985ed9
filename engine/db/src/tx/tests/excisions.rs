//! Tests of valid excision requests and what they remove. Visibility in views is tested in database/tests.

use std::sync::Arc;

use annals_edn::Code;

use super::{World, refused};
use crate::build::build;
use crate::segment::port::MemoryPort;
use crate::segment::{Base, Build};
use crate::tests::{PortSink, rows};
use crate::{Db, Index, Lineage, Range, T};

/// Everything that a history and the log tell, but for the schema.
fn told(world: &World) -> Vec<String> {
    let history = rows(&world.db.history(), &Range::all(Index::Eavt));
    let mut all: Vec<String> = history.iter().map(|datom| world.show(datom)).collect();
    for body in world.db.log(T(1), T(99), 99).expect("novelty is there") {
        all.extend(body.datoms.iter().map(|datom| world.show(datom)));
        all.extend(body.tempids.iter().map(|(name, _)| name.to_string()));
    }
    all.retain(|line| !line.contains(":db"));
    all
}

fn family() -> World {
    let mut world = World::people();
    world.commit(
        r#"[{:db/id "ann" :p/name "Ann" :p/nick [:a :b] :p/phones [{:db/id "phone" :p/number "1"}]}
            {:db/id "bob" :p/name "Bob" :p/friend "ann"}]"#,
    );
    world.commit(r#"[{:db/id #e "ann" :p/name "Anna"} [:db/retract #e "ann" :p/phones]]"#);
    world
}

/// Bob has tuples of all kinds with Ann in them, and one that has only her number.
fn related() -> World {
    let mut world = family();
    world.commit(
        "[{:db/ident :p/met :db/valueType :db.type/tuple :db/cardinality :db.cardinality/many
           :db/tupleTypes [:db.type/long :db.type/ref]}
          {:db/ident :p/parents :db/valueType :db.type/tuple :db/cardinality :db.cardinality/one
           :db/tupleType :db.type/ref}
          {:db/ident :p/place :db/valueType :db.type/tuple :db/cardinality :db.cardinality/one
           :db/tupleAttrs [:p/age :p/boss]}]",
    );
    world.commit(
        r#"[[:db/add #e "bob" :p/met [1 #e "ann"]] [:db/add #e "bob" :p/met [#e "ann" #e "bob"]]
            [:db/add #e "bob" :p/parents [nil #e "ann"]] {:db/id #e "bob" :p/age 7 :p/boss #e "ann"}]"#,
    );
    world
}

/// The same value behind an index job.
pub(super) fn indexed(world: &World) -> Db {
    indexed_in(world, &Arc::default())
}

/// As [`indexed`], where `port` has the segments of earlier jobs.
pub(super) fn indexed_in(world: &World, port: &Arc<MemoryPort>) -> Db {
    let job = Build { incarnation: world.db.incarnation(), raft_index: world.db.basis().0 };
    let root = build(&world.db, job, Lineage::default(), &mut PortSink::new(port)).expect("memory");
    Db::open(Base::open(root, port.clone()).expect("it was built"))
}

#[test]
fn an_entity_goes_with_its_parts_and_every_reference_to_it() {
    let mut world = family();
    let request = world.commit(r#"[{:db/id "x" :db/excise #e "ann"}]"#);
    assert_eq!(request, ["+x :annals.excise/parts phone", "+x :db/excise ann"]);
    let left: Vec<String> = told(&world).into_iter().filter(|line| !line.starts_with("+x")).collect();
    assert_eq!(left, ["+bob :p/name \"Bob\"", "+bob :p/name \"Bob\"", "bob", "x"]);
    assert_eq!(world.db.at(T(3)).err().map(|error| error.code()), Some(Code::BasisCollected));
}

#[test]
fn a_reference_within_a_tuple_goes_with_its_tuple() {
    let mut world = related();
    let with_number = format!("+bob :p/met [{} bob]", world.names["ann"].as_long());
    world.commit(r#"[{:db/excise #e "ann"}]"#);
    let check = |world: &World| {
        assert_eq!(world.facts("bob"), ["+bob :p/name \"Bob\"", "+bob :p/age 7", with_number.as_str()]);
        assert!(!told(world).iter().any(|line| line.contains(" ann")), "{:?}", told(world));
    };
    check(&world);
    world.db = indexed(&world);
    check(&world);
    assert_eq!(world.commit(r#"[{:db/id #e "bob" :p/age 7}]"#), ["+bob :p/place [7 nil]"]);
}

#[test]
fn some_attributes_go_with_references_in_their_own_slots() {
    let mut world = related();
    let with_number = format!("+bob :p/met [{} bob]", world.names["ann"].as_long());
    world.commit(r#"[{:db/excise #e "ann" :db.excise/attrs [:p/met :p/age]}]"#);
    let facts = world.facts("bob");
    let has = |fact: &str| facts.iter().any(|other| other == fact);
    assert!(!has("+bob :p/met [1 ann]") && has(&with_number), "{facts:?}");
    assert!(has("+bob :p/place [7 ann]"), "his age stays, and so does who leads him: {facts:?}");
}

#[test]
fn what_is_old_does_not_go_alone_where_a_composite_refers_to_it() {
    let mut world = related();
    let old = r#"[{:db/excise #e "ann" :db.excise/beforeT 3}]"#;
    refused(&world, old, Code::InvalidExcision);
    world.commit(r#"[[:db/retract #e "bob" :p/boss]]"#);
    refused(&world, old, Code::InvalidExcision);
}

#[test]
fn what_is_said_again_is_new() {
    let mut world = family();
    world.commit(r#"[{:db/excise #e "ann"}]"#);
    world.commit(r#"[{:db/id #e "ann" :p/name "Anna"}]"#);
    assert_eq!(world.facts("ann"), ["+ann :p/name \"Anna\""]);
    assert_eq!(told(&world).iter().filter(|line| line.contains("Anna")).count(), 2, "history and log");
    assert!(world.commit(r#"[{:db/id #e "ann" :p/name "Anna"}]"#).is_empty());
}

#[test]
fn some_attributes_go_and_what_is_old() {
    let mut world = family();
    world.commit(r#"[{:db/excise #e "ann" :db.excise/attrs [:p/nick :p/friend]}]"#);
    assert_eq!(world.facts("ann"), ["+ann :p/name \"Anna\""]);
    assert_eq!(world.facts("bob"), ["+bob :p/name \"Bob\""]);
    let request =
        world.commit(r#"[{:db/id "x" :db/excise :p/name :db.excise/before #inst "2020-09-13T12:26:40Z"}]"#);
    assert_eq!(request.len(), 3, "the instant is a t, too: {request:?}");
    assert_eq!(world.facts("ann"), ["+ann :p/name \"Anna\""], "all were said in the same millisecond");
    world.commit(r#"[{:db/excise :p/name :db.excise/beforeT 3}]"#);
    assert_eq!((world.facts("ann").len(), world.facts("bob").len()), (1, 0));
    assert!(!told(&world).iter().any(|line| line.contains("\"Ann\"")), "it ended later, and began before");
}

#[test]
fn schema_instants_and_excisions_stay() {
    let mut world = family();
    for (text, code) in [
        ("[{:db/excise :db/ident}]", Code::InvalidExcision),
        ("[{:db/excise :db.part/db}]", Code::InvalidExcision),
        ("[{:db/excise :p/name :db.excise/attrs [:p/age :p/nick]}]", Code::InvalidExcision),
        (r#"[{:db/excise #e "ann" :db.excise/attrs [:db/excise :p/nick]}]"#, Code::InvalidExcision),
        (r#"[{:db/excise #e "ann" :db.excise/attrs [#e "bob" :p/nick]}]"#, Code::NotAnAttribute),
        (
            r#"[{:db/excise #e "ann" :db.excise/beforeT 3 :db.excise/before #inst "2020-01-01"}]"#,
            Code::InvalidExcision,
        ),
        (r#"[{:db/excise #e "ann" :db.excise/beforeT -1}]"#, Code::InvalidExcision),
        (r#"[{:db/id #e "bob" :db.excise/beforeT 3}]"#, Code::InvalidExcision),
    ] {
        refused(&world, text, code);
    }
    world.commit(r#"[{:db/id "x" :db/excise #e "bob"}]"#);
    refused(&world, r#"[{:db/id #e "x" :db/excise #e "ann"}]"#, Code::InvalidExcision);
    world.commit(r#"[{:db/excise #e "x"} {:db/excise #tx 2}]"#);
    assert_eq!(world.facts("x"), ["+x :db/excise bob"]);
    assert_eq!(world.db.transaction(T(2)).expect("novelty is there").expect("it was").t, T(2));
}

/// Between an excision and the index job that carries it out the sources have more than one value of such an attribute.
#[test]
fn a_value_that_comes_back_after_an_excision_stays_when_it_is_indexed() {
    let mut world = family();
    world.commit(r#"[{:db/id #e "ann" :p/name "B"}]"#);
    world.commit(r#"[{:db/excise #e "ann"}]"#);
    for name in ["C", "B"] {
        world.commit(&format!(r##"[{{:db/id #e "ann" :p/name "{name}"}}]"##));
        assert_eq!(world.facts("ann"), [format!("+ann :p/name \"{name}\"")]);
    }
    world.db = indexed(&world);
    assert_eq!(world.facts("ann"), ["+ann :p/name \"B\""]);
}

#[test]
fn what_is_excised_is_not_said_anew_at_once() {
    let world = family();
    refused(&world, r#"[{:db/excise #e "ann"} {:db/id #e "ann" :p/name "Anna"}]"#, Code::InvalidExcision);
    refused(&world, r#"[{:db/excise :p/name} {:p/name "Cid"}]"#, Code::InvalidExcision);
    refused(&world, r#"[{:db/excise #e "ann" :annals.excise/parts #e "bob"}]"#, Code::InvalidExcision);
    let many: String = (0..101).map(|n| format!("{{:db/excise {}}}", 13_194_139_600_000_u64 + n)).collect();
    refused(&world, &format!("[{many}]"), Code::InvalidExcision);
}
