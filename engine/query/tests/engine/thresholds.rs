//! The datoms that a query reads just below and just above each count at which the planner changes its method.

use annals_db::Db;

use crate::optimizations::shop::Shop;
use crate::support::{arguments, counted, prepared};

const ORDERS: usize = 6_000;

fn datoms_read(db: &Db, query: &str, args: &str) -> u64 {
    let args = arguments(db, args);
    counted(&prepared(query, &args), &args).datoms
}

/// `clause` for each number below `count`, which replaces its `#`.
fn repeated(clause: &str, count: usize) -> String {
    (0..count).map(|number| clause.replace('#', &number.to_string()) + " ").collect()
}

#[test]
fn limited_subqueries_read_only_their_pages_whatever_their_number() {
    let (shop, attributes) =
        (Shop::new(ORDERS), "id customer product state at total quantity city tenant note");
    for count in 1..=10 {
        let list = String::from_iter(attributes.split(' ').take(count).map(|name| format!(" :order/{name}")));
        let query = format!(
            "[:find ?e :where [(ground [{list}]) [?a ...]]
              [(q [:find [?e ...] :in $ ?a :where [?e ?a] :order-by ?e :limit 51] $ ?a) [?e ...]] :order-by ?e :limit 51]"
        );
        let read = datoms_read(&shop.0, &query, "");
        assert!(read < 200 * count as u64, "{read} datoms for {count} attributes");
    }
}

/// Each query has `CLAUSES`, which are repeated so that it has just under and just over the limit of nodes.
#[test]
fn one_more_clause_never_multiplies_the_datoms_read() {
    let (shop, mut cliffs) = (Shop::new(ORDERS), Vec::new());
    let (column, filter) = ("[?o :order/quantity ?v#]", "[(!= ?o #)]");
    for (what, limits, clause, query) in [
        ("page", &[24, 64][..], column, "[:find ?o ?t :where [?o :order/total ?t] CLAUSES :order-by ?t :limit 5]"),
        ("beam", &[24, 64], column, "[:find ?o :where [?o :order/customer ?c] [?c :customer/id 7] CLAUSES]"),
        (
            "semi-join",
            &[16],
            "[(!= ?c -#)]",
            "[:find ?c :where [?c :customer/country \"country 3\"] [?c :customer/follows ?hub] [?fan :customer/follows ?hub]
              [?o :order/customer ?fan] [?o :order/quantity 3] CLAUSES]",
        ),
        (
            "range join",
            &[64],
            filter,
            "[:find ?o :where [?p :product/brand \"brand 3\"] [?p :product/price ?price] [(+ ?price 50) ?end]
              [?o :order/total ?t] [(>= ?t ?price)] [(< ?t ?end)] CLAUSES]",
        ),
        (
            "extremum",
            &[64],
            filter,
            "[:find ?o :where [?o :order/customer ?c] [?o :order/at ?at] [?p :order/customer ?c] [?p :order/at ?later]
              [(< ?at ?later)] CLAUSES]",
        ),
        (
            "constants",
            &[64],
            "[(+ 1 #) ?n#] [(!= ?o ?n#)]",
            "[:find ?o :where CLAUSES [(* 5 100) ?end] [?o :order/total ?t] [(< ?t ?end)]]",
        ),
        (
            "implied bounds",
            &[128],
            filter,
            "[:find ?o ?t :where [?o :order/total ?t] (or-join [?o ?t] [(> ?t 99000)] (and [(= ?t 99000)] [(> ?o 5)])) CLAUSES]",
        ),
        (
            "lists",
            &[128],
            filter,
            "[:find ?o :where [(ground 500) ?end] [?o :order/total ?t] [(< ?t ?end)] CLAUSES]",
        ),
    ] {
        for limit in limits {
            let read = |count| datoms_read(&shop.0, &query.replace("CLAUSES", &repeated(clause, count)), "");
            let counts = Vec::from_iter((limit - 8..limit + 2).map(read));
            if counts.windows(2).any(|pair| pair[1] > 2 * pair[0]) {
                cliffs.push(format!("{what}, around {limit} nodes: {counts:?}"));
            }
        }
    }
    assert!(cliffs.is_empty(), "{cliffs:#?}");
}
