//! Transactions whose maps replace the attributes that they name.

use annals_edn::Code;

use super::World;
use crate::datoms::id::EntityId;
use crate::datoms::value::Value;
use crate::tx::REPLACE;

fn replacing(maps: &str) -> String {
    format!("[{maps} [:{REPLACE}]]")
}

/// Replaces the phones of the person 1 with one for each character, and returns them by ascending id.
fn set_phones(world: &mut World, numbers: &str) -> Vec<(EntityId, String)> {
    let phones = String::from_iter(numbers.chars().map(|number| format!("{{:p/number \"{number}\"}}")));
    world.commit(&replacing(&format!("{{:db/id \"ann\" :p/code 1 :p/phones [{phones}]}}")));
    let values = |e, name: &str| {
        let a = world.db.schema().attribute_of(&annals_edn::Keyword::new(name)).unwrap().id;
        world.db.values(e, a).unwrap().into_iter().map(|(value, _)| value)
    };
    let phone = |value| match value {
        Value::Ref(e) => (e, values(e, "p/number").map(|it| world.value(&it).replace('"', "")).collect()),
        other => panic!("{other:?}"),
    };
    values(world.names["ann"], "p/phones").map(phone).collect()
}

#[test]
fn a_map_replaces_what_it_names_and_keeps_the_rest() {
    let mut world = World::people();
    world.commit(r#"[{:db/id "ann" :p/code 1 :p/name "Ann" :p/age 30 :p/nick [:a :b]}]"#);
    let record = replacing("{:p/code 1 :p/age nil :p/nick [:b :c]} {:p/code 2 :p/age nil :p/nick []}");
    assert_eq!(
        world.commit(&record),
        ["+? :p/code 2", "+ann :p/nick :c", "-ann :p/age 30", "-ann :p/nick :a"]
    );
    assert_eq!(world.commit(&record), [""; 0]);
    assert_eq!(world.refuse("[{:p/code 1 :p/age nil}]").code(), Code::NilValue);
}

#[test]
fn components_have_the_order_and_the_repetitions_of_their_maps() {
    let lists = ["", "a", "aa", "ab", "ba", "abc", "cab", "aba", "xbc", "ac", "abab"];
    for (before, numbers) in lists.iter().flat_map(|before| lists.map(|after| (before, after))) {
        let mut world = World::people();
        set_phones(&mut world, before);
        let phones = set_phones(&mut world, numbers);
        assert_eq!(String::from_iter(phones.iter().map(|(_, number)| &**number)), numbers, "after {before}");
        assert_eq!(set_phones(&mut world, numbers), phones, "after {before}");
    }
}

#[test]
fn an_unchanged_component_keeps_its_id_next_to_changed_ones() {
    let mut world = World::people();
    let before = set_phones(&mut world, "abcd");
    let after = set_phones(&mut world, "xbd");
    assert_eq!(after[1..], [before[1].clone(), before[3].clone()]);
    world.commit(&format!("[{{:p/code 2 :p/friend {}}}]", after[2].0));
    assert!(set_phones(&mut world, "yxbd").contains(&after[2]), "a reference would be lost");
}

#[test]
fn a_nested_map_is_the_whole_component_at_any_depth() {
    let mut world = World::people();
    let record = |inner: &str| replacing(&format!("{{:p/code 1 :p/phones [{{:p/name \"n\" {inner}}}]}}"));
    let deep = record(":p/age 1 :p/phones [{:p/nick [:a :b]} {:p/nick [:a :b]}]");
    world.commit(&deep);
    assert_eq!(world.commit(&deep), [""; 0]);
    let changed = world.commit(&record(":p/phones [{:p/nick [:a :b]} {:p/nick [:a]}]"));
    assert_eq!(changed, ["-? :p/age 1", "-? :p/nick :b"]);
    world.commit(&record(""));
    assert_eq!(world.commit(&replacing("{:p/code 1 :p/phones nil}")), ["-? :p/name \"n\"", "-? :p/phones ?"]);
}

#[test]
fn two_maps_for_one_entity_must_agree() {
    let mut world = World::people();
    let map = r#"{:p/code 1 :p/phones [{:p/number "1" :p/phones [{:p/number "2"}]}]}"#;
    assert_eq!(world.commit(&replacing(&map.repeat(2))).len(), 5);
    assert_eq!(world.commit(&replacing(&map.repeat(2))), [""; 0]);
    let error = world.refuse(&replacing("{:p/code 1 :p/nick [:a]} {:p/code 1 :p/nick [:b]}"));
    assert_eq!(error.code(), Code::DatomsConflict);
}
