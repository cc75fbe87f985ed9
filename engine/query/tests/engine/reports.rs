//! Conditions and aggregates over many rows, compared with the same computation in Rust.

use std::collections::BTreeMap;

use annals_db::{Db, Incarnation, Options, Value};
use annals_edn::Code;
use annals_query::Datum;

use crate::random::Random;
use crate::support::{answer, apply};

const KINDS: [&str; 3] = [":a", ":b", ":c"];

struct Sale {
    number: i64,
    quantity: i64,
    kind: usize,
    cents: i64,
}

type Test = Box<dyn Fn(&Sale) -> bool>;

/// Enough sales for several batches. The price is the number of cents divided by 4, which is exact as a double.
fn sales() -> (Db, Vec<Sale>) {
    let mut random = Random(9);
    let mut sale = |number| {
        let (quantity, kind) = (random.below(10) as i64, random.below(KINDS.len()));
        Sale { number, quantity, kind, cents: random.below(20_000) as i64 - 5000 }
    };
    let sales: Vec<Sale> = (0..5000).map(&mut sale).collect();
    let attribute = |(name, ty): (&str, &str)| {
        format!("{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one}}")
    };
    let types = [
        ("number", "long"),
        ("quantity", "long"),
        ("kind", "keyword"),
        ("amount", "bigdec"),
        ("price", "double"),
    ];
    let schema = format!("[{}]", types.map(attribute).join(" "));
    let entity = |Sale { number, quantity, kind, cents }: &Sale| {
        let (kind, amount, price) = (KINDS[*kind], amount(*cents), *cents as f64 / 4.0);
        format!("{{:number {number} :quantity {quantity} :kind {kind} :amount {amount} :price {price:?}}}")
    };
    let data = format!("[{}]", sales.iter().map(entity).collect::<String>());
    (apply(&apply(&Db::empty(Incarnation(7), Options::default()), &schema), &data), sales)
}

fn amount(cents: i64) -> String {
    format!("{}{}.{:02}M", if cents < 0 { "-" } else { "" }, cents.abs() / 100, cents.abs() % 100)
}

/// Clauses on `?q`, `?k` and `?a`, and their meaning.
fn condition(random: &mut Random, depth: usize) -> (String, Test) {
    let (n, kind, local) = (random.below(10) as i64, random.below(KINDS.len()), random.below(1 << 30));
    match random.below(if depth == 0 { 6 } else { 10 }) {
        0 => (format!("[(< ?q {n})]"), Box::new(move |sale| sale.quantity < n)),
        1 => (format!("[(= ?k {})]", KINDS[kind]), Box::new(move |sale| sale.kind == kind)),
        2 => (format!("[(>= ?a {})]", amount(n * 1500)), Box::new(move |sale| sale.cents >= n * 1500)),
        3 => (format!("[(contains? #{{{n} 11}} ?q)]"), Box::new(move |sale| sale.quantity == n)),
        4 => (format!("[(ground {}) ?k]", KINDS[kind]), Box::new(move |sale| sale.kind == kind)),
        5 => (
            format!("[(!= ?q 0)] [(quot 20 ?q) ?x{local}] [(> ?x{local} {n})]"),
            Box::new(move |sale| sale.quantity != 0 && 20 / sale.quantity > n),
        ),
        form => {
            let ((x, first), (y, second)) = (condition(random, depth - 1), condition(random, depth - 1));
            // Every body must mention all the variables that it joins on.
            let all = "[(>= ?q 0)] [(!= ?k :z)] [(> ?a -100)]";
            match form {
                6 => (format!("{x} {y}"), Box::new(move |sale| first(sale) && second(sale))),
                7 => (format!("(not-join [?q ?k ?a] {x} {all})"), Box::new(move |sale| !first(sale))),
                _ => (
                    format!("(or-join [[?q ?k ?a]] (and {x} {all}) (and {y} {all}))"),
                    Box::new(move |sale| first(sale) || second(sale)),
                ),
            }
        }
    }
}

#[test]
fn nested_conditions_select_the_rows_that_satisfy_them() {
    let ((db, sales), mut random) = (sales(), Random(annals_seeds::first_seed(1)));
    for _ in 0..120 {
        let (clauses, test) = condition(&mut random, 3);
        let query = format!(
            "[:find ?n :where [?e :number ?n] [?e :quantity ?q] [?e :kind ?k] [?e :amount ?a] {clauses}]"
        );
        let expected: Vec<_> =
            sales.iter().filter(|sale| test(sale)).map(|sale| [Datum::long(sale.number)]).collect();
        assert!(answer(&db, &query, "").expect(&query) == expected, "{query}");
    }
}

#[test]
fn a_condition_that_fails_is_reported_even_if_another_branch_holds() {
    let query = "[:find (count ?e) . :where [?e :quantity ?q]
                  (or-join [?q] [(>= ?q 0)] (and [(quot 20 ?q) ?x] [(> ?x 3)]))]";
    assert_eq!(answer(&sales().0, query, "").map_err(|error| error.code()), Err(Code::DivisionByZero));
}

#[test]
fn sums_and_medians_are_exact_for_few_and_many_groups() {
    let (db, sales) = sales();
    for count in [1, 3, 100, 1500] {
        let mut groups: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
        sales.iter().for_each(|sale| groups.entry(sale.number % count).or_default().push(sale.cents));
        let row = |(group, mut cents): (i64, Vec<i64>)| {
            cents.sort_unstable();
            let (sum, len) = (cents.iter().sum::<i64>(), cents.len());
            let median = (cents[(len - 1) / 2] + cents[len / 2]) as f64 / 8.0;
            let [price, median] = [sum as f64 / 4.0, median].map(|x| Datum::from(Value::Double(x)).to_edn());
            format!("[{group} {len} {} {price} {median} {}]", amount(sum), group * len as i64)
        };
        let query = format!(
            "[:find ?g (count ?e) (sum ?a) (sum ?p) (median ?p) (sum ?h)
              :where [?e :number ?n] [(mod ?n {count}) ?g] [(+ ?g 0) ?h] [?e :amount ?a] [?e :price ?p]]"
        );
        let rows = answer(&db, &query, "").expect("it runs");
        let found: Vec<String> =
            rows.into_iter().map(|row| Datum::vector(row).to_edn().to_string()).collect();
        assert_eq!(found, groups.into_iter().map(row).collect::<Vec<_>>(), "{count} groups");
    }
}

#[test]
fn groups_of_entities_are_found_again_after_their_order_ends() {
    let schema = "[{:db/ident :first :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";
    let (db, sales) = sales();
    let ids = answer(&db, "[:find ?n ?e :where [?e :number ?n]]", "").expect("it runs");
    // The referenced entities ascend for more than a batch, and then start over.
    let first = |number: usize| number % 4500 / 7 * 7;
    let link = |number: usize| {
        format!("[:db/add {} :first {}]", ids[number][1].to_edn(), ids[first(number)][1].to_edn())
    };
    let db = apply(&apply(&db, schema), &format!("[{}]", (0..sales.len()).map(link).collect::<String>()));
    let mut counts: BTreeMap<usize, i64> = BTreeMap::new();
    (0..sales.len()).for_each(|number| *counts.entry(first(number)).or_default() += 1);
    let mut expected: Vec<_> =
        counts.iter().map(|(first, count)| vec![ids[*first][1].clone(), Datum::long(*count)]).collect();
    expected.sort_by(|x, y| x[0].cmp_index(&y[0]));
    assert!(answer(&db, "[:find ?f (count ?e) :where [?e :first ?f]]", "").expect("it runs") == expected);
    let distinct = answer(&db, "[:find (count-distinct ?f) (count ?e) :where [?e :first ?f]]", "");
    assert_eq!(distinct.expect("it runs"), [[Datum::long(counts.len() as i64), Datum::long(5000)]]);
}

#[test]
fn defaults_fill_in_for_missing_values() {
    let (db, sales) = sales();
    let db = apply(&db, "[{:number -1} {:number -2 :price 1.0}]");
    let total: i64 = sales.iter().map(|sale| sale.cents).sum();
    for (clauses, expected) in [
        ("[(get-else $ ?e :amount 1M) ?x]", amount(total + 200)),
        ("[(get-else $ ?e :amount 1) ?x]", amount(total + 200)),
        (
            "[(get-some $ ?e :quantity :number) [_ ?x]]",
            (sales.iter().map(|it| it.quantity).sum::<i64>() - 3).to_string(),
        ),
        ("[(missing? $ ?e :price)] [?e :number ?x]", "-1".to_owned()),
    ] {
        let query = format!("[:find (sum ?x) . :with ?e :where [?e :number] {clauses}]");
        assert_eq!(answer(&db, &query, "").expect("it runs")[0][0].to_edn().to_string(), expected, "{query}");
    }
}

#[test]
fn a_sum_of_longs_may_overflow_on_the_way() {
    let query = "[:find (sum ?x) . :with ?e :where [?e :number ?n] [(quot ?n 2500) ?half] [(* ?half 2) ?two]
                  [(- 1 ?two) ?sign] [(* ?sign 4000000000000000000) ?x]]";
    assert_eq!(answer(&sales().0, query, "").expect("it runs"), [[Datum::long(0)]]);
}
