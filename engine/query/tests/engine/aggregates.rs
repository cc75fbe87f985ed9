//! An aggregate gives the result of SQL, or is rejected with a hint for each reading.

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Dialect, Edn, Error, read_one};
use annals_query::check::reject_ignored_warning;
use annals_query::{Prepared, QueryCtx, answer};

use crate::support::{apply, arguments, by_every_plan};

const RULES: &str = "[[(owns ?c ?o) [?o :order/customer ?c]]
                      [(total ?o ?t) [?o :order/total ?t]]
                      [(spent ?c ?t) [?o :order/customer ?c] [?o :order/total ?t]]
                      [(price ?l ?x) [?l :line/product ?p] [?p :product/price ?x]]
                      [(doubled ?x ?y) [(* 2 ?x) ?y]]]";
const ORDERS: &str = "[?o :order/customer ?c] [?o :order/total ?t]";
const LINES: &str = "[?l :line/product ?p] [?p :product/price ?x] [?l :line/quantity ?q]";

/// Ann has orders of 10 and 10, Bob one of 4, and Cid none. Two lines have 2 of tea at 3, and one has 1 mug at 8.
pub(crate) fn shop() -> Db {
    let attributes = [
        ("customer/name", "string", "one :db/unique :db.unique/identity"),
        ("order/number", "long", "one :db/unique :db.unique/identity"),
        ("order/total", "long", "one"),
        ("order/tip", "long", "one"),
        ("order/tags", "string", "many"),
        ("order/customer", "ref", "one"),
        ("order/lines", "ref", "many :db/isComponent true"),
        ("line/quantity", "long", "one"),
        ("line/product", "ref", "one"),
        ("product/price", "long", "one"),
        ("product/weight", "double", "one"),
    ];
    let attribute = |(name, ty, rest)| {
        format!("{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/{rest}}}")
    };
    let schema = format!("[{}]", attributes.map(attribute).join(" "));
    apply(
        &apply(&Db::empty(Incarnation(7), Options::default()), &schema),
        r#"[{:db/id "ann" :customer/name "Ann"} {:db/id "bob" :customer/name "Bob"} {:customer/name "Cid"}
            {:db/id "tea" :product/price 3 :product/weight 0.5} {:db/id "mug" :product/price 8}
            {:order/number 1 :order/customer "ann" :order/total 10 :order/tip 2 :order/tags ["a" "b"]
             :order/lines [{:line/product "tea" :line/quantity 2} {:line/product "tea" :line/quantity 2}]}
            {:order/number 2 :order/customer "ann" :order/total 10 :order/tip 2 :order/tags ["a"]
             :order/lines [{:line/product "mug" :line/quantity 1}]}
            {:order/number 3 :order/customer "bob" :order/total 4 :order/tip 4}]"#,
    )
}

/// The printed result of `query`, which every plan must give.
pub(crate) fn printed(db: &Db, query: &str, inputs: &str, dialect: Dialect) -> Result<String, Error> {
    let args = arguments(db, inputs);
    let prepared = Prepared::with_dialect(&read_one(query).expect("it reads"), &args, dialect)?;
    let result = answer(&prepared, &args, QueryCtx::default())?;
    by_every_plan(query, &prepared, &args);
    Ok(result.to_string())
}

fn with_rules(find: &str, clauses: &str) -> String {
    format!("[:find {find} :in $ % :where {clauses}]")
}

/// Each case has what follows `:find`, the clauses, and the result.
fn assert_results(cases: &[(&str, &str, &str)]) {
    let db = shop();
    for (find, clauses, expected) in cases {
        let query = with_rules(find, clauses);
        let found = printed(&db, &query, RULES, Dialect::Native).unwrap_or_else(|error| format!("{error:?}"));
        assert_eq!(found, *expected, "{query}");
    }
}

fn hint(db: &Db, query: &str) -> String {
    let error = printed(db, query, RULES, Dialect::Native).expect_err(query);
    assert_eq!(error.code(), Code::AmbiguousAggregate, "{query}: {error:?}");
    assert!(error.span().is_some(), "{query}: {error:?}");
    error.hint_text().expect("it has a hint").to_owned()
}

#[test]
fn a_value_counts_once_for_each_entity_that_holds_it() {
    assert_results(&[
        ("(sum ?t) .", "[?o :order/total ?t]", "24"),
        ("(avg ?t) .", "[_ :order/total ?t]", "8.0"),
        ("(max 2 ?t) .", "[_ :order/total ?t]", "[10 10]"),
        ("(percentile 0.5 ?t) .", "[_ :order/total ?t]", "10.0"),
        ("?n (sum ?t)", &format!("{ORDERS} [?c :customer/name ?n]"), r#"#{["Ann" 20] ["Bob" 4]}"#),
        ("?g (sum ?t)", "[?o :order/tags ?g] [?o :order/total ?t]", r#"#{["a" 20] ["b" 10]}"#),
        ("(sum ?t) .", r#"[?o :order/total ?t] (or [?o :order/tags "a"] [?o :order/tags "b"])"#, "20"),
        ("(sum ?q) .", "[?o :order/lines ?l] [?l :line/quantity ?q]", "5"),
        ("(sum ?y) .", &format!("{LINES} [(* ?q ?x) ?y]"), "20"),
        ("(sum ?one) .", "[?o :order/total] [(ground 1) ?one]", "3"),
        ("(sum ?t) .", "[?o :order/number] [(get-else $ ?o :order/total 0) ?t]", "24"),
        (
            "[(sum ?t) (sum ?x) (count ?o) (count ?t)]",
            "[?o :order/total ?t] [?o :order/tip ?x]",
            "[24 8 3 3]",
        ),
    ]);
}

#[test]
fn a_value_is_traced_through_optionals_rules_and_subqueries() {
    let optional = format!("[?c :customer/name] (optional {ORDERS})");
    assert_results(&[
        ("(sum ?t) .", &optional, "24"),
        ("(avg ?v) .", &format!("{optional} [(or ?t 0) ?v]"), "6.0"),
        ("(sum ?v) .", "[?c :customer/name] (optional [_ :order/customer ?c] [(ground 1) ?v])", "3"),
        ("(sum ?t) .", "(total _ ?t)", "24"),
        ("(sum ?t) .", "(owns ?c ?o) [?o :order/total ?t]", "24"),
        ("(sum ?x) .", "(price ?l ?x)", "14"),
        ("(sum ?y) .", "[_ :order/total ?t] (doubled ?t ?y)", "48"),
        ("(sum ?n) .", "(or [?e :order/total ?n] [?e :line/quantity ?n])", "29"),
        ("(sum ?t) .", "[(q [:find ?o ?t :where [?o :order/total ?t]] $) [[_ ?t]]]", "24"),
        ("(sum ?t) .", "[(q [:find ?t ?o :where [?o :order/total ?t]] $) [[?t]]]", "24"),
        ("(sum ?t) .", "[(q [:find [?t ...] :with ?o :where [?o :order/total ?t]] $) [?t ...]]", "24"),
        ("(sum ?n) .", "[(q [:find ?o (count ?l) :where [?o :order/lines ?l]] $) [[_ ?n]]]", "3"),
        ("?s .", r#"[(q "[:find (sum ?t) . :where [_ :order/total ?t]]" $) ?s]"#, "24"),
    ]);
}

#[test]
fn equal_elements_of_a_list_count_separately() {
    assert_results(&[
        ("(sum ?n) .", "[(ground [10 10 4]) [?n ...]]", "24"),
        ("(sum ?n) .", "[(ground [[:a 1] [:a 1] [:b 1]]) [[_ ?n]]]", "3"),
        ("(sum ?t) .", "[(ground [10 10]) [?t ...]] [?o :order/total ?t]", "20"),
    ]);
    let (db, totals) = (shop(), "[?o :order/number ?n] [?o :order/total ?t]");
    for (query, input, expected) in [
        ("[:find [(sum ?n) (count ?n)] :in $ [?n ...]]", "[10 10 4]", "[24 3]"),
        ("[:find (sum ?n) . :with ?n :in $ [?n ...]]", "[10 10 4]", "14"),
        ("[:find (sum ?n) . :in $ [[_ ?n]]]", "[[:a 1] [:a 1] [:b 1]]", "3"),
        ("[:find ?s . :in $ [?n ...] :where [(over (sum ?n)) ?s]]", "[10 10 4]", "24"),
        (&format!("[:find (sum ?t) . :in $ [?n ...] :where {totals}]"), "[1 1 2]", "20"),
        (
            &format!("[:find (sum ?y) . :in $ [[?n ?k]] :where {totals} [(* ?k ?t) ?y]]"),
            "[[1 2] [1 2] [3 1]]",
            "44",
        ),
    ] {
        assert_eq!(printed(&db, query, input, Dialect::Native).unwrap(), expected, "{query}");
    }
}

#[test]
fn a_query_that_says_what_it_means_keeps_its_result() {
    let least =
        "[(q [:find (min ?n) . :in $ ?s :where [?o :order/total ?s] [?o :order/number ?n]] $ ?s) ?least]";
    assert_results(&[
        ("(sum ?t) . :with ?o", "[?o :order/total ?t] [?o :order/tags ?g]", "20"),
        ("(sum ?t) . :with ?t", "[?o :order/total ?t]", "14"),
        ("(sum ?t) . :with ?c ?t", ORDERS, "14"),
        ("(sum ?t) . :with ?n", "[?o :order/number ?n] [?o :order/total ?t]", "24"),
        ("(sum ?t) . :with ?n ?o", &format!("{ORDERS} [?c :customer/name ?n]"), "24"),
        ("(sum ?least) . :with ?s", &format!("[_ :order/total ?s] {least}"), "4"),
        ("(sum ?y) . :with ?o", "[?o :order/total ?t] [_ :product/weight ?w] [(* ?t ?w) ?y]", "12.0"),
        ("[(count-distinct ?t) (min ?t) (distinct ?t)]", "[_ :order/total ?t]", "[2 4 #{4 10}]"),
        ("(count ?c) .", "[_ :order/customer ?c]", "2"),
        ("(count ?c) .", "(owns ?c _)", "2"),
        ("(count ?n) .", "[_ :order/number ?n]", "3"),
        ("?n (count ?g)", "[?o :order/number ?n] [?o :order/tags ?g]", "#{[1 2] [2 1]}"),
        ("[(count ?o) (count-distinct ?c) (max ?t)]", ORDERS, "[3 2 10]"),
    ]);
}

#[test]
fn each_reading_of_an_ambiguous_aggregate_has_a_hint_that_gives_its_result() {
    let db = shop();
    let with_lines = "[?o :order/total ?t] [?o :order/lines ?l]";
    for (find, clauses, readings) in [
        ("(sum ?x) .", LINES, [(":with ?l", "14"), (":with ?p", "11")]),
        ("(sum ?t) .", with_lines, [(":with ?l", "30"), (":with ?o", "20")]),
        ("(count ?t) .", "[?o :order/total ?t]", [(":with ?o", "3"), ("(count-distinct ?t)", "2")]),
        (
            "(count ?x) .",
            "[?o :order/total] (optional [?o :order/tip ?x])",
            [(":with ?o", "3"), ("(count-distinct ?x)", "2")],
        ),
    ] {
        let hint = hint(&db, &with_rules(find, clauses));
        let positions = readings.map(|(text, _)| hint.find(text).unwrap_or_else(|| panic!("{text}: {hint}")));
        assert!(positions.is_sorted(), "{hint}");
        for (text, expected) in readings {
            let find = if text.starts_with(':') { format!("{find} {text}") } else { format!("{text} .") };
            assert_results(&[(&find, clauses, expected)]);
        }
    }
}

#[test]
fn an_aggregate_with_two_readings_is_rejected() {
    let db = shop();
    for (find, clauses, expected) in [
        (
            "(count ?t)",
            "[_ :order/total ?t]",
            "write [?row :order/total ?t] for [_ :order/total ?t], and add :with ?row",
        ),
        ("(count ?g)", "[?o :order/tags ?g]", "add :with ?o"),
        ("?c (count ?c)", "[?o :order/customer ?c]", "add :with ?o"),
        ("?n (count ?c)", "[?o :order/customer ?c] [?c :customer/name ?n]", "add :with ?o"),
        ("(count ?c) (max ?t)", ORDERS, "(count-distinct ?c)"),
        ("(count ?c) (count ?o)", ORDERS, "(count-distinct ?c)"),
        ("(sum ?q) (sum ?x)", LINES, "a query of its own, with :with ?p"),
        ("(sum ?t) :with ?c", ORDERS, "write :with ?o; to count equal values once, add ?t to :with"),
        ("(sum ?t) :with ?n", &format!("{ORDERS} [?c :customer/name ?n]"), "write :with ?o"),
        ("(count ?l) (count ?x)", LINES, "(count-distinct ?x)"),
        ("(count ?w)", "[?l :line/product ?p] (optional [?p :product/weight ?w])", "add :with ?l"),
        ("(sum ?y) :with ?p", &format!("{LINES} [(* ?q ?x) ?y]"), "write :with ?l"),
        (
            "(sum ?t)",
            "(spent ?c ?t)",
            "return ?o from the rule spent too, and bind it; to count them once, add :with ?c ?t",
        ),
        ("(sum ?t) :with ?c", "(spent ?c ?t)", "return ?o from the rule spent"),
        ("(sum ?t)", &format!("(or-join [?c ?t] (and {ORDERS}))"), "return ?o from the or-join"),
        ("(sum ?v)", "(or [?o :order/total ?v] [?o :order/tip ?v])", "differs by branch"),
        ("(sum ?t)", "[(q [:find [?t ...] :where [?o :order/total ?t]] $) [?t ...]]", "?o from the subquery"),
        ("?n", "[(q [:find (count ?t) . :where [?o :order/total ?t]] $) ?n]", "add :with ?o"),
        ("?n", r#"[(q "[:find (count ?t) . :where [?o :order/total ?t]]" $) ?n]"#, "add :with ?o"),
        ("?s", "(spent ?c ?t) [(over (sum ?t)) ?s]", "return ?o from the rule spent"),
        ("?s", "[_ :order/total ?t] [(over (count ?t)) ?s]", "write [?row :order/total ?t] for"),
        ("?s", "[_ :order/customer ?c] [(over (count ?c)) ?s]", "write [?row :order/customer ?c] for"),
        ("?s", "[_ :order/total ?t] [(over (rank) :order-by ?t) ?s]", "(or [_ :order/total ?t]) for"),
        (
            "?s",
            "[_ :line/product ?p] [?p :product/price ?x] [(over (sum ?x)) ?s]",
            "(or [_ :line/product ?p]) for",
        ),
    ] {
        let hint = hint(&db, &with_rules(find, clauses));
        assert!(hint.contains(expected), "{find} {clauses}: {hint}");
    }
}

#[test]
fn a_window_counts_every_row() {
    let distinct = "[(q [:find [?t ...] :with ?t :where [_ :order/total ?t]] $) [?t ...]]";
    assert_results(&[
        ("?s .", "[_ :order/total ?t] [(over (sum ?t)) ?s]", "24"),
        ("?s .", "[?row :order/customer ?c] [(over (count ?c)) ?s]", "3"),
        ("?s .", "(or [_ :order/customer ?c]) [(over (count ?c)) ?s]", "2"),
        ("?s .", "[?o :order/customer _] [(over (count ?o)) ?s]", "3"),
        ("?s .", "(total _ ?t) [(over (avg ?t)) ?s]", "8.0"),
        ("?s .", "[?row :line/product ?p] [?p :product/price ?x] [(over (sum ?x)) ?s]", "14"),
        ("?s .", "(or [_ :line/product ?p]) [?p :product/price ?x] [(over (sum ?x)) ?s]", "11"),
        ("?s .", &format!("{distinct} [(over (sum ?t)) ?s]"), "14"),
        ("(max ?s) .", "(or [_ :order/total ?t]) [(over (row-number) :order-by ?t) ?s]", "2"),
        ("(max ?s) .", "[_ :order/total ?t] [(over (dense-rank) :order-by ?t) ?s]", "2"),
    ]);
}

#[test]
fn each_event_of_a_history_counts() {
    let set_total = |db: &Db, total: i64| apply(db, &format!("[{{:order/number 3 :order/total {total}}}]"));
    let history = set_total(&set_total(&shop(), 5), 4).history();
    let sum = "[:find (sum ?t) . :where [_ :order/total ?t _ true]]";
    assert_eq!(printed(&history, sum, "", Dialect::Native).unwrap(), "33");
    let total = "[:find ?t . :where [[:order/number 3] :order/total ?t]]";
    assert_eq!(printed(&history, total, "", Dialect::Native).unwrap_err().code(), Code::TooManyRows);
}

#[test]
fn a_hint_in_a_history_keeps_the_events_of_every_aggregate() {
    let history = apply(&shop(), "[{:order/number 3 :order/total 5}]").history();
    let hint = hint(&history, &with_rules("(count ?o) (sum ?t)", "[?o :order/total ?t]"));
    let correction = "write [?o :order/total ?t ?row] for [?o :order/total ?t], and add :with ?o ?row ?t;";
    assert!(hint.contains(correction), "{hint}");
    let corrected = "[:find (count ?o) (sum ?t) :with ?o ?row ?t :where [?o :order/total ?t ?row]]";
    assert_eq!(printed(&history, corrected, "", Dialect::Native).unwrap(), "#{[5 33]}");
}

#[test]
fn an_unknown_attribute_in_a_history_is_not_reported_as_an_ambiguity() {
    let history = shop().history();
    let code = |find: &str| {
        let query = format!("[:find {find} :where [?o :order/totl ?t]]");
        printed(&history, &query, "", Dialect::Native).expect_err(&query).code()
    };
    assert_eq!(code("(count ?o) (sum ?t)"), code("?o ?t"));
}

#[test]
fn an_optional_value_beside_the_count_of_the_rows_counts_their_matches() {
    let weights = "[?l :line/product ?p] [?l :line/quantity ?q] (optional [?p :product/weight ?w])";
    assert_results(&[
        ("[(count ?l) (count ?w)]", weights, "[3 2]"),
        ("?q (count ?l) (count ?w)", weights, "#{[1 1 0] [2 2 2]}"),
    ]);
}

#[test]
fn a_subquery_counts_no_matches_of_a_missing_value() {
    // The mug has no weight.
    let products = "[?p :product/price ?x] (optional [?p :product/weight ?w])";
    let call = |find: &str, clauses: &str| format!("(q [:find {find} :in $ ?w :where {clauses}] $ ?w)");
    let same = "[?e :product/weight ?w] [?e :product/price ?y]";
    let count = call("(count ?e) .", same);
    let lighter = call("(count ?e) .", "[?e :product/weight ?v] [(< ?v (* 2 ?w))]");
    let either = call(
        "(count ?e) .",
        "(or [?e :product/weight ?w] (and [?e :product/weight ?w] [?e :product/price 8]))",
    );
    let bounded =
        "(q [:find (count ?e) . :in $ ?w ?z :where [?e :product/weight ?w] (not [(< ?z 0)])] $ ?w ?z)";
    for (find, clauses, expected) in [
        ("?x ?n", format!("[{count} ?n]"), "#{[3 1] [8 0]}"),
        ("?x", format!("[{count} ?n] [(< ?n 1)]"), "#{[8]}"),
        ("?x", format!("[(< {count} 1)]"), "#{[8]}"),
        ("?x", format!("(not [(< {count} 1)])"), "#{[3]}"),
        ("?x ?n", format!("(optional [{count} ?n])"), "#{[3 1] [8 0]}"),
        ("(avg ?n) . :with ?p", format!("[{count} ?n]"), "0.5"),
        ("?x ?n", format!("[{lighter} ?n]"), "#{[3 1] [8 0]}"),
        ("?x ?n", format!("[{either} ?n]"), "#{[3 1] [8 0]}"),
        ("?x ?n", format!("[(* 2 ?w) ?z] [{bounded} ?n]"), "#{[3 1] [8 0]}"),
        ("?x ?n", format!("[{} [?n ...]]", call("[(count ?e) ...]", same)), "#{[3 1] [8 0]}"),
        ("?x ?n ?s", format!("[{} [?n ?s]]", call("[(count ?e) (sum ?y)]", same)), "#{[3 1 3] [8 0 nil]}"),
        ("?x ?n ?s", format!("[{} [[?n ?s]]]", call("(count ?e) (sum ?y)", same)), "#{[3 1 3] [8 0 nil]}"),
        ("?x ?s", format!("[{} ?s]", call("(sum ?y) .", same)), "#{[3 3] [8 nil]}"),
    ] {
        assert_results(&[(find, &format!("{products} {clauses}"), expected)]);
    }
    let query = read_one(&format!("[:find ?x ?n :where {products} [{count} ?n]]")).unwrap();
    let prepared = Prepared::new(&query, &arguments(&shop(), "")).unwrap();
    assert!(prepared.checked().departures.iter().any(|it| it.message.contains("missing value")));
}

#[test]
fn the_median_of_integers_keeps_its_fraction() {
    assert_results(&[
        ("(median ?x) .", "[_ :product/price ?x]", "5.5"),
        ("?m .", "[_ :product/price ?x] [(over (median ?x)) ?m]", "5.5"),
        ("(median ?x) .", "[(ground [2 8]) [?x ...]]", "5"),
        ("(median ?x) .", "[(ground [-3 -8]) [?x ...]]", "-5.5"),
        ("(median ?x) .", "[(ground [3N 8]) [?x ...]]", "5.5"),
        ("(median ?x) .", "[(ground [3M 8M]) [?x ...]]", "5.5M"),
    ]);
}

#[test]
fn the_compatible_dialect_keeps_the_results_of_datomic() {
    let db = shop();
    for (query, expected) in [
        ("[:find [(sum ?t) (count ?t)] :where [_ :order/total ?t]]", "[14 2]"),
        ("[:find ?s . :where [(q [:find (sum ?t) . :where [_ :order/total ?t]] $) ?s]]", "14"),
        ("[:find (median ?x) . :where [_ :product/price ?x]]", "5"),
        ("[:find (count ?o) . :where [?o :order/total 0]]", "nil"),
        ("[:find ?t . :where [_ :order/total ?t]]", "4"),
    ] {
        assert_eq!(printed(&db, query, "", Dialect::Compatible).unwrap(), expected, "{query}");
    }
}

#[test]
fn a_query_departs_only_if_its_result_can_differ() {
    let args = arguments(&shop(), "");
    for (find, clauses, departs) in [
        ("(sum ?t) .", "[?o :order/total ?t]", true),
        ("(sum ?t) . :with ?o", "[?o :order/total ?t]", false),
        ("?c (sum ?t) (count ?o)", &*format!("[?c :customer/name] (optional {ORDERS})"), false),
        ("(count ?o) .", "[?o :order/total]", true),
        ("?t .", "[_ :order/total ?t]", true),
        ("?t . :limit 1", "[_ :order/total ?t]", false),
        ("?t .", "[?o :order/number 1] [?o :order/total ?t]", false),
        ("(median ?x) . :with ?p", "[?p :product/price ?x]", true),
        ("(median ?x) . :with ?p", "[?p :product/weight ?x]", false),
        ("?s", "[_ :order/total ?t] [(over (sum ?t)) ?s]", true),
        ("?s", "[?o :order/total ?t] [(over (sum ?t)) ?s]", false),
        ("?n", "[(ground \"[:find ?o :where [?o :order/total]]\") ?query] [(q ?query $) ?n]", true),
        ("(pull ?o [:order/tags])", "[?o :order/total]", true),
        ("(pull ?o [:order/total [:order/tags :limit 5]])", "[?o :order/total]", false),
        ("(pull ?c [:order/_customer])", "[?c :customer/name]", true),
        ("(pull ?c [*])", "[?c :customer/name]", true),
    ] {
        let text = format!("[:find {find} ; ignore-warning COLLAPSED_DUPLICATES\n :where {clauses}]");
        let prepared = Prepared::new(&read_one(&text).unwrap(), &args).expect(&text);
        let departures = &prepared.checked().departures;
        assert_eq!(!departures.is_empty(), departs, "{text}");
        assert_eq!(reject_ignored_warning(&text, departures).is_err(), departs, "{text}");
        assert!(
            reject_ignored_warning("[:find \"; ignore-warning\"] ; no ignore-warning", departures).is_ok()
        );
        let nested = format!("[:find ?x :where [(q {} $) ?x]]", Edn::string(&*text));
        assert_eq!(reject_ignored_warning(&nested, departures).is_err(), departs, "{nested}");
    }
}

#[test]
fn a_large_query_is_checked_too() {
    let clauses = String::from_iter((0..300).map(|at| format!("[?o :order/tip ?tip{at}]")));
    let query = read_one(&format!("[:find (count ?t) :where [?o :order/total ?t] {clauses}]")).unwrap();
    let error = Prepared::new(&query, &arguments(&shop(), "")).err().expect("it is rejected");
    assert_eq!(error.code(), Code::AmbiguousAggregate);
}
