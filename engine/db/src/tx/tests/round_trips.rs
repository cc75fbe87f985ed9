//! A transaction on a remote store overlaps its reads, and has the same outcome as in memory.

use annals_seeds::seeds;

use super::*;
use crate::Lineage;
use crate::build::build_within;
use crate::build::levels::LevelPolicy;
use crate::build::writer::NodeLimits;
use crate::datoms::split_mix;
use crate::segment::{Base, Build, MemoryPort};
use crate::tests::PortSink;
use crate::{Attempts, SimulatedRemote};

const SCHEMA: &str = "[
  {:db/ident :n/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
  {:db/ident :n/code :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/value}
  {:db/ident :n/size :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
  {:db/ident :n/tags :db/valueType :db.type/long :db/cardinality :db.cardinality/many}
  {:db/ident :n/twin :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
  {:db/ident :n/parts :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}
  {:db/ident :n/parent :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db.ref/target :n/id
   :db.ref/onDelete :cascade}
  {:db/ident :n/links :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db.ref/target :n/id}
  {:db/ident :n/pair :db/valueType :db.type/tuple :db/cardinality :db.cardinality/one :db/tupleAttrs [:n/id :n/size]}]";
const SPEC: &str = "[{:db/ident :n/spec :db.entity/attrs [:n/code] :db.entity/always [:n/id]}]";

/// Entities whose ids and codes are in different orders. Each has a component and a twin, and all but the first tenth
/// have the parent 0, 1 or 2. The last transaction, 5, changes the size of every third.
fn world(count: u64) -> World {
    let mut world = World::new(SCHEMA);
    world.commit(SPEC);
    world.commit("[]");
    let entity = |n: u64| {
        let (id, code) = (n * 769 % count, n * 331 % count);
        let parent = if id < count / 10 { String::new() } else { format!(":n/parent \"{}\"", id % 3) };
        format!(
            "{{:db/id \"{id}\" :n/id {id} :n/code {code} :n/size 0 :n/tags [1 2] :n/parts [{{:n/tags [3]}}] {parent}}}
             {{:n/twin \"{id}\" :n/tags [4]}}"
        )
    };
    world.commit(&forms((0..count).map(entity)));
    world.commit(&forms((0..count).step_by(3).map(|id| format!("{{:n/id {id} :n/size 1}}"))));
    world
}

fn forms(forms: impl Iterator<Item = String>) -> String {
    format!("[{}]", String::from_iter(forms))
}

/// Indexes `warm`, and returns a function that opens it on a bucket with a cache of four segments.
fn bucket(warm: &World) -> impl Fn() -> (World, Arc<SimulatedRemote>) + use<> {
    let (port, limits) = (MemoryPort::default(), NodeLimits { rows: 16, ..NodeLimits::FORMAT });
    let (build, lineage) = (Build { incarnation: warm.db.incarnation(), raft_index: 1 }, Lineage::default());
    let root = build_within(limits, LevelPolicy::FORMAT, &warm.db, build, lineage, &mut PortSink::new(&port));
    let (root, now) = (root.unwrap(), warm.now);
    move || {
        let remote = SimulatedRemote::new(&port, 4);
        let db = Db::open(Base::open(root, remote.clone()).unwrap());
        remote.take_counts();
        (World { db, names: HashMap::new(), now, limits: Limits::default() }, remote)
    }
}

fn outcome(world: &World, text: &str) -> Result<Vec<u8>, String> {
    world.decide(text).map(|body| body.encode().to_vec()).map_err(|error| format!("{error:?}"))
}

#[test]
fn every_stage_overlaps_its_reads() {
    const COUNT: u64 = 2_000;
    let warm = world(COUNT);
    let open = bucket(&warm);
    let all = |form: fn(u64) -> String| forms((0..COUNT).map(|n| form(n * 1_237 % COUNT)));
    let links = String::from_iter((0..COUNT).map(|n| format!("[:n/id {}]", n * 1_237 % COUNT)));
    // With the segments that a round trip must fetch on average. An item may find a leaf that only an earlier item holds,
    // and so small a cache loses it before the item's turn.
    let cases = [
        (32, all(|id| format!("{{:n/id {id} :n/size 2}}"))),
        (32, all(|id| format!("[:db/add [:n/id {id}] :n/tags 7]"))),
        (32, "[[:db/retractEntity [:n/id 1]]]".to_owned()),
        (32, format!("[{{:n/id 0 :n/links [{links}]}}]")),
        (32, "[[:db/revert 5]]".to_owned()),
        (32, "[[:db/add :n/twin :db.ref/target :n/id]]".to_owned()),
        (32, "[[:db/add :n/parts :db/cardinality :db.cardinality/one]]".to_owned()),
        (12, all(|id| format!("[:db/cas [:n/id {id}] :n/size {} 9]", u64::from(id % 3 == 0)))),
        (12, all(|id| format!("[:db/patch [:n/id {id}] {{:n/tags [2 5]}}]"))),
        (12, all(|id| format!("{{:n/twin \"{id}\" :n/tags [5]}} {{:db/id \"{id}\" :n/id {id}}}"))),
        (12, all(|id| format!("{{:n/id {id} :n/code {}}}", (id * 7 + 1) % COUNT))),
        (10, all(|id| format!("[:db/retractEntity [:n/id {id}]]"))),
    ];
    for (per_trip, text) in cases {
        let ((cold, remote), name) = (open(), &text[..text.len().min(60)]);
        let expected = outcome(&warm, &text);
        assert!(expected.is_ok() && outcome(&cold, &text) == expected, "{name}: {:?}", expected.err());
        let (trips, segments) = remote.take_counts();
        assert!(segments >= 100 && trips <= 12 + segments / per_trip, "{name}: {trips} for {segments}");
    }
}

#[test]
fn keys_in_random_order_fetch_each_leaf_once() {
    const COUNT: u64 = 4_000;
    let open = bucket(&world(COUNT));
    let forms_of: [fn(u64) -> String; 2] =
        [|id| format!("{{:n/id {id} :n/tags [1]}}"), |id| format!("[:db/add [:n/id {id}] :n/tags 1]")];
    for form in forms_of {
        let [sorted, random] = [1, 1_237].map(|step| {
            let (cold, remote) = open();
            cold.decide(&forms((0..COUNT).map(|n| form(n * step % COUNT)))).unwrap();
            remote.take_counts().1
        });
        assert!(random <= sorted + 4, "{random} and {sorted} segments");
    }
}

fn random_form(random: &mut u64, count: u64) -> String {
    let mut below = |count: u64| split_mix::next(random) % count;
    let (id, other, small) = (below(count + 2), below(count + 2), below(3));
    match below(16) {
        0 => format!("{{:n/id {id} :n/code {}}}", other + small * count),
        1 => format!("[:db/cas [:n/id {id}] :n/size {} 7]", small / 2),
        2 => format!("[:db/retractEntity [:n/id {id}]]"),
        3 => format!("[:db/patch [:n/id {id}] {{:n/tags [{small}]}}]"),
        4 => format!("{{:n/twin \"{id}\" :n/size {small}}} {{:db/id \"{id}\" :n/id {id}}}"),
        5 => format!("{{:db/id [:n/id {id}] :n/links [[:n/id {other}] [:n/code {id}]]}}"),
        6 => format!("[:db/add [:n/id {id}] :n/parent [:n/id {other}]]"),
        7 if small == 0 => format!("[:db/retract [:n/id {id}] :n/code]"),
        8 if small == 0 => "[:db/revert 5]".to_owned(),
        9 => format!("[:db/retract [:n/id {id}] :n/tags {small}]"),
        10 => format!("{{:n/id {id} :n/parts [{{:n/size {small}}}] :db/ensure :n/spec}}"),
        _ => format!("{{:n/id {id} :n/size {small}}}"),
    }
}

#[test]
fn the_outcome_does_not_depend_on_the_cache() {
    const COUNT: u64 = 200;
    let mut warm = world(COUNT);
    let open = bucket(&warm);
    for seed in seeds(0..150) {
        let (mut random, (mut cold, _remote)) = (seed, open());
        let length = 1 + split_mix::next(&mut random) % 16;
        let text = forms((0..length).map(|_| random_form(&mut random, COUNT)));
        warm.limits.datoms = if seed % 4 == 0 { 20 } else { Limits::default().datoms };
        cold.limits = warm.limits;
        let expected = outcome(&warm, &text);
        assert_eq!(outcome(&cold, &text), expected, "seed {seed}: {text}");

        let ((mut cold, _remote), mut attempts) = (open(), Attempts::default());
        cold.limits = warm.limits;
        let attempted = loop {
            attempts.wait();
            if let Some(attempted) = attempts.attempt(|| outcome(&cold, &text)) {
                break attempted;
            }
        };
        assert_eq!(attempted, expected, "seed {seed}, in attempts: {text}");
    }
}
