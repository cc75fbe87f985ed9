//! Exact numbers compared with doubles: one result in predicates, kernels, scan bounds and index ranges.

use annals_db::components::select_values;
use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Edn, read_one};

use crate::random::Random;
use crate::support::{answer, apply, arguments, by_every_plan, index, prepared};

const COMPARISONS: [&str; 5] = ["<", "<=", ">", ">=", "=="];

/// A literal of type `ty`. Few are distinct, so that limits fall on values.
fn literal(random: &mut Random, ty: &str, long_decimals: bool) -> String {
    let amount =
        format!("{}{}.{:02}", random.pick(&["", "", "-"]), random.below(3), 1 + random.below(12) * 7);
    match ty {
        "long" => ((1 << 54) + random.below(12)).to_string(),
        "bigdec" if long_decimals => {
            format!("{amount}{}M", random.pick(&["", "0", "0000000000000000000001"]))
        }
        "bigdec" => format!("{amount}M"),
        "float" => format!("#float {amount}"),
        _ => amount,
    }
}

/// The reference conversion: the standard library's parser rounds correctly.
fn nearest(literal: &str) -> f64 {
    match literal.strip_prefix("#float ") {
        Some(digits) => f64::from(digits.parse::<f32>().expect("a float")),
        None => literal.trim_end_matches('M').parse().expect("a number"),
    }
}

fn holds(comparison: &str, x: f64, y: f64) -> bool {
    comparison.contains('<') && x < y
        || comparison.contains('>') && x > y
        || comparison.contains('=') && x == y
}

/// Each value under `:indexed` and `:plain`.
fn database(ty: &str, values: &[String]) -> Db {
    let attribute = |name: &str, indexed: bool| {
        format!(
            "{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one :db/index {indexed}}}"
        )
    };
    let schema = format!("[{} {}]", attribute("indexed", true), attribute("plain", false));
    let rows: Vec<String> =
        values.iter().map(|value| format!("{{:indexed {value} :plain {value}}}")).collect();
    apply(&apply(&Db::empty(Incarnation(7), Options::default()), &schema), &format!("[{}]", rows.join(" ")))
}

fn check_limit(db: &Db, values: &[String], limit: &str) {
    let count = |test: &dyn Fn(f64) -> bool| values.iter().filter(|value| test(nearest(value))).count();
    for (attribute, comparison) in ["indexed", "plain"].iter().flat_map(|a| COMPARISONS.map(|c| (a, c))) {
        let written = format!("[:find ?e :where [?e :{attribute} ?v] [({comparison} ?v {limit})]]");
        let found = answer(db, &written, "").expect("it runs").len();
        assert_eq!(found, count(&|value| holds(comparison, value, nearest(limit))), "{written}");
        let given = format!("[:find ?e :in $ ?limit :where [?e :{attribute} ?v] [({comparison} ?limit ?v)]]");
        let found = answer(db, &given, limit).expect("it runs").len();
        assert_eq!(found, count(&|value| holds(comparison, nearest(limit), value)), "{given} {limit}");
    }
    let in_range = |start: &Edn, end: &Edn| {
        let selection = select_values(db, &Edn::keyword("indexed"), start, end).expect("it is indexed");
        selection.collect(db, usize::MAX).expect("it reads").len()
    };
    let form = read_one(limit).expect("it reads");
    assert_eq!(in_range(&form, &Edn::nil()), count(&|value| value >= nearest(limit)), "from {limit}");
    assert_eq!(in_range(&Edn::nil(), &form), count(&|value| value < nearest(limit)), "below {limit}");
}

#[test]
fn a_number_compared_with_a_double_counts_as_its_nearest_double() {
    let pairs = [
        ("bigdec", "double"),
        ("bigdec", "float"),
        ("double", "bigdec"),
        ("float", "bigdec"),
        ("long", "double"),
    ];
    for (seed, (stored, given)) in (0..10).zip(pairs.iter().cycle()) {
        // Short decimals are packed into words and go through kernels; long ones are compared row by row.
        let (mut random, long_decimals) = (Random(seed), seed % 2 == 1);
        let values: Vec<String> = (0..200).map(|_| literal(&mut random, stored, long_decimals)).collect();
        let novelty = database(stored, &values);
        for db in [index(&novelty), novelty] {
            for _ in 0..8 {
                let limit = match *stored {
                    "long" => format!("{}.0", literal(&mut random, "long", false)),
                    _ => literal(&mut random, given, long_decimals),
                };
                check_limit(&db, &values, &limit);
            }
        }
    }
}

#[test]
fn zone_maps_keep_a_leaf_whose_edge_rounds_to_the_limit() {
    for price in ["0.05", "4.35", "1.10"] {
        let db = index(&database("bigdec", &vec![format!("{price}M"); 50]));
        // The first scan records the zones, and later ones use them.
        for comparison in [">=", "<=", ">=", "<="] {
            let query = format!("[:find ?e :where [?e :plain ?v] [({comparison} ?v {price})]]");
            assert_eq!(answer(&db, &query, "").expect("it runs").len(), 50, "{query}");
        }
    }
}

#[test]
fn sorting_stays_exact() {
    let db = database("long", &[]);
    let query = "[:find ?x :in $ [?x ...] :order-by ?x]";
    let rows = answer(&db, query, "[0.05 4.35M 0.05M 4.35 0.050000000000000000001M]").expect("it runs");
    let sorted: Vec<String> = rows.iter().map(|row| row[0].to_edn().to_string()).collect();
    assert_eq!(sorted, ["0.05M", "0.050000000000000000001M", "0.05", "4.35", "4.35M"]);
}

#[test]
fn a_double_does_not_hide_a_greater_decimal_from_not_join() {
    let schema = "[{:db/ident :a :db/valueType :db.type/double :db/cardinality :db.cardinality/one}
                   {:db/ident :b :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}]";
    let db = apply(&database("long", &[]), schema);
    let db = apply(&db, "[{:plain 1 :a 0.05 :b 0.050000000000000000001M}]");
    let query = "[:find ?x :in $ [?x ...]
                  :where (not-join [?x] [?e :plain 1] [?e ?a ?v] [(!= ?v 1)] [(> ?v ?x)])]";
    let args = arguments(&db, "[0.05M 0.06M]");
    let rows = by_every_plan(query, &prepared(query, &args), &args);
    assert_eq!(rows.iter().map(|row| row[0].to_edn().to_string()).collect::<Vec<_>>(), ["0.06M"]);
}

#[test]
fn sizes_are_checked_before_they_are_allocated() {
    let db = database("long", &[]);
    for call in [
        "(.setScale 1M 2000000000)",
        "(.divide 1M 3M -2000000000 4)",
        "(.movePointRight 1M 2000000000)",
        "(.pow 7M 999999999)",
        "(.pow 0.1M 999999999)",
        "(.pow 7M 999999999 java.math.MathContext/DECIMAL32)",
        "(.divide 1M 3M (java.math.MathContext. 2000000000))",
        "(bigdec \"1e2000000000\")",
        "(format \"%2000000000d\" 1)",
        "(format \"%.99999999999999999999f\" 1.0)",
    ] {
        let error = answer(&db, &format!("[:find ?y :where [{call} ?y]]"), "").expect_err(call);
        assert_eq!(error.code(), Code::FunctionFailed, "{call}");
    }
}
