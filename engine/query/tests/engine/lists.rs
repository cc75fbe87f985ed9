//! Joins with rows that the query supplies: the lists of `ground`, and the arguments of a subquery.

use annals_db::Db;
use annals_query::QueryCtx;
use annals_seeds::{first_seed, scaled};

use crate::compatible::{answer, prepared};
use crate::random::Random;
use crate::support::{all, apply, arguments, counted, people};

/// Attributes, each with values for a list.
const VALUES: [(&str, [&str; 6]); 5] = [
    ("name", ["\"Ann\"", "\"Bob\"", "\"Cid\"", "\"Eve\"", "7", "nil"]),
    ("age", ["0", "31", "62", "3", "34N", "65.0"]),
    ("size", ["0", "17", "34", "11", "28", ":a"]),
    ("nick", [":a", ":b", ":c", ":d", "\":a\"", "[1]"]),
    ("role", [":role/r0", ":role/r1", ":role/r2", ":role/former", ":role/none", ":p/age"]),
];

/// People with an ident as their role.
fn staff(count: usize) -> Db {
    let schema = "[{:db/ident :p/role :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
                   {:db/ident :role/former} {:db/ident :role/r1} {:db/ident :role/r2}]";
    let db = apply(&apply(&people(count), schema), "[{:db/id :role/former :db/ident :role/r0}]");
    let roles: String =
        (1..count).map(|i| format!("{{:p/email \"{i}@x\" :p/role :role/r{}}}", i % 3)).collect();
    apply(&db, &format!("[{roles}]"))
}

/// A condition on one attribute of `entity`.
fn condition(random: &mut Random, entity: &str, attribute: usize) -> String {
    let ((name, values), v) = (VALUES[attribute], format!("{entity}{attribute}"));
    let [x, y, z] = [(); 3].map(|()| random.pick(&values));
    let test = match random.below(8) {
        0 => format!("[(ground #{{{x}}}) {v}s] [(contains? {v}s {v})]"),
        1 => format!("[(ground [[{x} 1] [{y} 2] [{z} 2]]) [[{v} {v}n]]] [(> {v}n 1)]"),
        2 => format!("[(> {v} 20)]"),
        3 => format!("[(ground [{x} {y} {z}]) [{v} ...]]"),
        _ => format!("[(ground [{x} {y}]) [{v} ...]]"),
    };
    format!("[{entity} :p/{name} {v}] {test}")
}

#[test]
fn literal_lists_agree_with_computed_ones() {
    let (db, random, mut with_rows) = (staff(40), &mut Random(first_seed(54)), 0);
    let args = arguments(&db, "");
    for seed in 0..scaled(200) {
        let (own, other) = (random.below(5), random.below(5));
        let [x, y] = [(); 2].map(|()| condition(random, "?e", own) + &condition(random, "?b", other));
        let pattern = format!("[?e :p/{} ?e{own}]", VALUES[own].0);
        let either = |more: &str| format!("(or-join [?e ?b {more}] (and {x}) (and {y}))");
        let (find, clauses) = match random.below(6) {
            0 => (format!("?e{own} (count ?e)"), x),
            1 => ("?e".to_owned(), format!("(not-join [?e ?b] {x})")),
            2 => ("?e".to_owned(), either(&format!("?e{own}")).replace(&pattern, "") + &pattern),
            3 => (format!("?e ?e{own}"), either(&format!("?e{own}"))),
            _ => ("?b (count ?e)".to_owned(), either("")),
        };
        let query = format!("[:find {find} :where [?e :p/boss ?b] {clauses}]");
        let expected = answer(&db, &query.replace("ground", "identity"), "").map_err(|error| error.code());
        assert_eq!(answer(&db, &query, "").map_err(|error| error.code()), expected, "{query}");
        let Ok(expected) = expected else { continue };
        let found = prepared(&query, &args).run_any_plan(&args, QueryCtx::default(), seed).and_then(all);
        assert_eq!(found.expect("it runs"), expected, "seed {seed}: {query}");
        with_rows += usize::from(!expected.is_empty());
    }
    assert!(with_rows > 80, "{with_rows} results have rows");
}

#[test]
fn lists_and_unselective_arguments_do_not_multiply_rows() {
    const PEOPLE: u64 = 1000;
    let db = staff(PEOPLE as usize);
    let args = arguments(&db, "");
    let ages = format!("(ground {:?})", Vec::from_iter(0..45));
    for clauses in [
        format!("[{ages} [?a ...]] [?e :p/age ?a] [{ages} [?c ...]] [?b :p/age ?c]"),
        format!(
            "(or-join [?e ?b] (and [{ages} [?a ...]] [?e :p/age ?a]
                                   [(ground [:role/r0 :role/r1]) [?r ...]] [?b :p/role ?r])
                              (and [?e :p/age ?a] [(> ?a 80)] [?b :p/role :role/r2]))"
        ),
        "[?e :p/name ?n] [?e :p/age ?a]
         [(q [:find (max ?c) . :in $ ?b ?n :where [?f :p/boss ?b] [?f :p/name ?n] [?f :p/age ?c]] $ ?b ?n) ?a]".to_owned(),
    ] {
        let query = format!("[:find (count ?e) :where [?e :p/boss ?b] {clauses}]");
        let produced = counted(&prepared(&query, &args), &args).produced;
        assert!(produced < 14 * PEOPLE, "{produced} rows for {query}");
    }
}
