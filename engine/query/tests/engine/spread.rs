//! Selective clauses run first, even without a value index to show that they are selective.

use annals_db::Db;

use crate::orders::permutations;
use crate::support::{apply, arguments, counted, prepared};

const SCHEMA: &str = "[
 {:db/ident :m/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :m/born :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :w/by :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :w/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :w/label :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :w/style :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

/// 1,000 makers with four works each. Half of the works have label and style 0, the others one that few share.
fn works() -> Db {
    let mut db = apply(&crate::support::people(1), SCHEMA);
    for first in (0..1000).step_by(250) {
        let maker = |m: i32| format!("{{:db/id \"m{m}\" :m/name \"m{m}\" :m/born {}}}", 1000 + m);
        let label = |w: i32| if w % 2 == 0 { 0 } else { 1 + w / 2 % 900 };
        let work = |w: i32| {
            let (m, label) = (w / 4, label(w));
            format!("{{:w/by \"m{m}\" :w/title \"w{w}\" :w/label {label} :w/style {label}}}")
        };
        let makers: Vec<String> = (first..first + 250).map(maker).collect();
        let works: Vec<String> = (first * 4..(first + 250) * 4).map(work).collect();
        db = apply(&db, &format!("[{} {}]", makers.join(" "), works.join(" ")));
    }
    db
}

/// The most rows that any order of the clauses makes.
fn made(db: &Db, find: &str, clauses: &[&str]) -> u64 {
    let orders = permutations(clauses.len());
    let made = orders.iter().map(|order| {
        let clauses: Vec<&str> = order.iter().map(|at| clauses[*at]).collect();
        let args = arguments(db, "");
        let prepared = prepared(&format!("[:find {find} :where {}]", clauses.join(" ")), &args);
        counted(&prepared, &args).produced
    });
    made.max().expect("there is an order")
}

#[test]
fn a_value_without_an_index_is_selective() {
    let made = made(
        &works(),
        "?t ?l",
        &["[?w :w/label ?l]", "[?w :w/title ?t]", "[?w :w/by ?m]", "[?m :m/name \"m77\"]"],
    );
    assert!(made < 50, "{made} rows for four works of one maker");
}

#[test]
fn bounds_without_an_index_are_selective() {
    let clauses = ["[?w :w/label ?l]", "[(> ?l 600)]", "[?w :w/by ?m]", "[?m :m/born ?y]", "[(< ?y 1010)]"];
    let made = made(&works(), "?w ?y", &clauses);
    assert!(made < 1500, "{made} rows for the works of ten of 1,000 makers");
}

#[test]
fn bounds_within_an_or_are_selective() {
    let born = "(or-join [?m] [?m :m/name \"m77\"] (and [?m :m/born ?y] [(< ?y 1005)]))";
    let made = made(&works(), "?t ?l", &["[?w :w/label ?l]", "[?w :w/title ?t]", "[?w :w/by ?m]", born]);
    assert!(made < 1500, "{made} rows for the works of six makers");
}

#[test]
fn popular_values_come_more_often() {
    for attribute in [":w/label", ":w/style"] {
        let (x, y) = (format!("[?x {attribute} ?l]"), format!("[?y {attribute} ?l]"));
        let clauses = ["[?x :w/title \"w8\"]", &x, &y, "[?y :w/by ?m]", "[?m :m/name \"m9\"]"];
        let made = made(&works(), "?x ?y", &clauses);
        assert!(made < 100, "{made} rows for the works of one maker with the {attribute} of one work");
    }
}

#[test]
fn few_rows_that_repeat_a_popular_value_find_its_others_once() {
    let made = made(
        &works(),
        "?y",
        &["[?m :m/name \"m9\"]", "[?x :w/by ?m]", "[?x :w/label ?l]", "[?y :w/label ?l]"],
    );
    assert!(made < 2500, "{made} rows for the 2,000 works of the label of two works");
}

#[test]
fn what_was_known_of_few_values_is_forgotten_when_there_are_many() {
    let few = apply(
        &apply(&crate::support::people(1), SCHEMA),
        r#"[{:db/id "m" :m/name "m0"} {:w/by "m" :w/title "w" :w/style 1}]"#,
    );
    let query = "[:find ?w :in $ ?s ?n :where [?w :w/style ?s] [?w :w/by ?m] [?m :m/name ?n]]";
    let prepared = prepared(query, &arguments(&few, "1 \"m0\""));
    let made = |db: &Db, args: &str| counted(&prepared, &arguments(db, args)).produced;
    made(&few, "1 \"m0\"");
    let many = works();
    assert!(made(&many, "7 \"m77\"") < 50, "few works have style 7");
    assert!(made(&many, "0 \"m77\"") < 50, "half of the works have style 0, four are by m77");
}
