//! The datoms that a query reads just below and just above each count at which the planner changes its method.

use std::ops::RangeInclusive;

use annals_db::{Actor, Db};
use annals_edn::{Edn, read_all};
use annals_query::policy::Policies;

use crate::optimizations::shop::Shop;
use crate::support::{apply, arguments, counted, index, prepared};

const ORDERS: usize = 6_000;

fn datoms_read(db: &Db, query: &str, args: &str) -> u64 {
    let args = arguments(db, args);
    counted(&prepared(query, &args), &args).datoms
}

/// `clause` for each number below `count`, which replaces its `#`.
fn repeated(clause: &str, count: usize) -> String {
    (0..count).map(|number| clause.replace('#', &number.to_string()) + " ").collect()
}

/// Checks that the query and the arguments for each count read at most twice as much as those for the previous one.
fn assert_no_cliff(db: &Db, counts: RangeInclusive<usize>, call: impl Fn(usize) -> (String, String)) {
    let read = Vec::from_iter(counts.clone().map(&call).map(|(query, args)| datoms_read(db, &query, &args)));
    let is_smooth = read.windows(2).all(|pair| pair[1] <= 2 * pair[0]);
    assert!(is_smooth, "{read:?} datoms for {counts:?}, starting with {:?}", call(*counts.start()));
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
            "range join",
            &[64],
            filter,
            "[:find ?o :where [?p :product/brand \"brand 3\"] [?p :product/price ?price] [(+ ?price 50) ?end]
              [?o :order/total ?t] [(>= ?t ?price)] [(< ?t ?end)] CLAUSES]",
        ),
        (
            "extremum",
            &[64, 1024],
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
            &[128, 1024],
            filter,
            "[:find ?o ?t :where [?o :order/total ?t] (or-join [?o ?t] [(> ?t 99000)] (and [(= ?t 99000)] [(> ?o 5)])) CLAUSES]",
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

#[test]
fn a_wide_disjunction_reads_its_attribute_once() {
    let branch = "(and [?o :order/quantity ?n] [(= ?n #)])";
    assert_no_cliff(&Shop::new(ORDERS).0, 62..=67, |count| {
        let branches = repeated(branch, count);
        (format!("[:find ?o :where [?o :order/state 0] (or-join [?o] {branches})]"), String::new())
    });
}

/// The orders of the same customer that are greater in one of `count` keys, and equal in the keys before it.
#[test]
fn a_fifth_and_a_sixth_sort_key_do_not_multiply_the_reads_of_a_tie_break() {
    const KEYS: [&str; 6] = ["state", "quantity", "tenant", "city", "total", "at"];
    let shop = Shop::new(ORDERS);
    assert_no_cliff(&shop.0, 4..=KEYS.len(), |count| {
        let keys = KEYS[..count].iter().enumerate();
        let reads =
            |e: &str| String::from_iter(keys.clone().map(|(n, key)| format!("[?{e} :order/{key} ?{e}{n}] ")));
        let branch = |n| format!("(and {} [(> ?p{n} ?o{n})]) ", repeated("[(= ?p# ?o#)]", n));
        let (own, other, branches) = (reads("o"), reads("p"), String::from_iter((0..count).map(branch)));
        let (own_keys, all_keys) = (repeated("?o#", count), repeated("?o# ?p#", count));
        let query = format!(
            "[:find ?o :where [?o :order/customer ?c] {own}
              (not-join [?c {own_keys}] [?p :order/customer ?c] {other} (or-join [{all_keys}] {branches}))]"
        );
        (query, String::new())
    });
}

/// The cursor is written with the functions `or` and `and`, nested once more for each further key.
#[test]
fn a_cursor_of_up_to_eight_keys_bounds_its_scan() {
    assert_no_cliff(&Shop::new(ORDERS).0, 1..=8, |count| {
        let key = |n: usize| {
            let (value, next) = (if n == 0 { "?t" } else { "?o" }, n + 1);
            format!(
                "[(> {value} 99000) ?above{n}] [(= {value} 99000) ?tie{n}] [(and ?tie{n} ?after{next}) ?later{n}]
                 [(or ?above{n} ?later{n}) ?after{n}] "
            )
        };
        let keys = String::from_iter((0..count).map(key));
        let query = format!(
            "[:find ?o :where [?o :order/total ?t] {keys} [(> ?o 5) ?after{count}] [(true? ?after0)]]"
        );
        (query, String::new())
    });
}

/// Only the last of the composites has a selective prefix.
#[test]
fn a_page_uses_the_best_of_any_number_of_composites() {
    const SINGLE: &str = ":db/cardinality :db.cardinality/one";
    let read = |count: usize| {
        let flags =
            repeated(&format!("{{:db/ident :row/flag# :db/valueType :db.type/long {SINGLE}}}"), count);
        let composite = format!(
            "{{:db/ident :row/flag#+at :db/valueType :db.type/tuple {SINGLE} :db/index true
               :db/tupleAttrs [:row/flag# :row/at]}}"
        );
        let at = format!("{{:db/ident :row/at :db/valueType :db.type/long {SINGLE}}}");
        let db = apply(
            &apply(&Shop::new(1_000).0, &format!("[{at} {flags}]")),
            &format!("[{}]", repeated(&composite, count)),
        );
        let common = repeated(":row/flag# 0", count - 1);
        let row = |at: usize| format!("{{:row/at {at} {common} :row/flag{} {}}}", count - 1, (at + 1) % 100);
        let db = index(&apply(&db, &format!("[{}]", String::from_iter((0..2_000).map(row)))));
        let filters = repeated("[?e :row/flag# 0]", count);
        datoms_read(
            &db,
            &format!("[:find ?e ?at :where [?e :row/at ?at] {filters} :order-by ?at :limit 5]"),
            "",
        )
    };
    for count in 7..=10 {
        let datoms = read(count);
        assert!(datoms <= 10 * count as u64, "{datoms} datoms for {count} composites");
    }
}

#[test]
fn a_long_list_of_idents_still_filters() {
    let idents = |range: std::ops::Range<usize>| String::from_iter(range.map(|n| format!(":kind/k{n} ")));
    let kinds = repeated("{:product/id # :db/ident :kind/k#}", 260);
    let db = apply(&Shop::new(ORDERS).0, &format!("[{kinds}]"));
    assert_no_cliff(&db, 254..=259, |count| {
        let query = format!(
            "[:find ?o :where [?o :order/total ?t] [(< ?t 500)] [?o :order/product ?p] [(ground [{}]) [?p ...]]]",
            idents(0..count)
        );
        (query, String::new())
    });
}

#[test]
fn a_bound_that_is_computed_after_many_constants_still_limits_its_scan() {
    assert_no_cliff(&Shop::new(ORDERS).0, 508..=514, |count| {
        let constants = repeated("[(+ 1 #) ?n#]", count);
        let query =
            format!("[:find ?o :where {constants} [(* 5 100) ?end] [?o :order/total ?t] [(< ?t ?end)]]");
        (query, String::new())
    });
}

#[test]
fn a_recursion_reads_little_more_for_one_more_level_or_start() {
    let shop = Shop::new(ORDERS);
    let rules = |depth: usize| {
        format!(
            "[[(near ?x ?y ?d) [?x :customer/referrer ?y] [(ground 1) ?d]]
              [(near ?x ?y ?d) [?x :customer/referrer ?z] (near ?z ?y ?c) [(< ?c {depth})] [(inc ?c) ?d]]]"
        )
    };
    let from_one = "[:find ?b ?depth :in $ % :where [?a :customer/id 290] (near ?a ?b ?depth)]";
    assert_no_cliff(&shop.0, 20..=140, |depth| (from_one.to_owned(), rules(depth)));
    let to_one = "[:find ?a ?depth :in $ % [?a ...] ?b :where (near ?a ?b ?depth)]";
    assert_no_cliff(&shop.0, 254..=259, |starts| {
        let starts = String::from_iter((1..=starts).map(|id| format!("{id} ")));
        (to_one.to_owned(), format!("{} [{starts}] 7", rules(3).replace("referrer", "follows")))
    });
}

/// Customer 1 refers to itself, and nobody to the last one.
#[test]
fn a_cycle_without_answers_is_not_followed_up_to_a_high_limit() {
    let query = "[:find ?depth :in $ % :where [?a :customer/id 5] [?b :customer/id 300] (near ?a ?b ?depth)]";
    let rules = "[[(near ?x ?y ?d) [?x :customer/referrer ?y] [(ground 1) ?d]]
                  [(near ?x ?y ?d) [?x :customer/referrer ?z] (near ?z ?y ?c) [(< ?c 100000)] [(inc ?c) ?d]]]";
    let read = datoms_read(&Shop::new(ORDERS).0, query, rules);
    assert!(read < 200, "{read} datoms");
}

#[test]
fn many_calls_with_a_high_limit_share_their_paths() {
    let query = "[:find ?a ?depth :in $ % :where [?a :customer/country _] (up ?a ?root ?depth)]";
    let rules = "[[(up [?x] ?r ?d) [?x :customer/id 1] [(identity ?x) ?r] [(ground 0) ?d]]
                  [(up [?x] ?r ?d) [?x :customer/referrer ?p] [(!= ?x ?p)] (up ?p ?r ?c) [(inc ?c) ?d] [(< ?d 10000)]]]";
    let read = datoms_read(&Shop::new(ORDERS).0, query, rules);
    assert!(read < 8_000, "{read} datoms for a chain of 300");
}

#[test]
fn one_more_named_tenant_does_not_multiply_the_reads_under_a_policy() {
    let db = Shop::new(ORDERS).0;
    let policy = read_all("(order/of? ?e ?claim/tenant)").unwrap();
    let actor = Actor::new("key:shop".into(), [("tenant".into(), Edn::long(1))].into());
    let db = Policies::default().restrict(&db, &db, &policy, &actor).unwrap();
    assert_no_cliff(&db, 1..=6, |count| {
        let others = repeated("[?o# :order/id 1#] [?o# :order/tenant 1]", count - 1);
        (
            format!("[:find ?o :where {others} [?o :order/tenant 1] [?o :order/total ?t] [(< ?t 500)]]"),
            String::new(),
        )
    });
}

/// Without a semi-join or the removal of duplicates, these read the same datoms, but multiply the rows.
#[test]
fn one_more_clause_never_multiplies_the_intermediate_rows() {
    let shop = Shop::new(ORDERS);
    let args = arguments(&shop.0, "");
    for query in [
        "[:find ?c :where [?c :customer/country \"country 3\"] [?c :customer/follows ?hub] [?fan :customer/follows ?hub]
          [?o :order/customer ?fan] [?o :order/quantity 3] CLAUSES]",
        "[:find ?d :where [?c :customer/id 7] [?c :customer/follows ?a] [?a :customer/follows ?b]
          [?b :customer/follows ?x] [?x :customer/follows ?d] CLAUSES]",
    ] {
        let rows = |count| {
            let query = query.replace("CLAUSES", &repeated("[(!= ?c -#)]", count));
            counted(&prepared(&query, &args), &args).produced
        };
        let rows = Vec::from_iter((8..=24).map(rows));
        assert!(rows.windows(2).all(|pair| pair[1] <= 2 * pair[0]), "{rows:?} rows for {query}");
    }
}
