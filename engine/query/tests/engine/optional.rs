//! `optional`, `given`, windows and ordered pulls: what they read, what they reject, and how they combine with the rest
//! of the language. `sqlite.rs` compares their results.

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Edn, read_one};

use annals_query::{Datum, Pattern, Prepared, QueryCtx, pull};

use crate::support::{all, answer, apply, arguments, by_every_plan, counted, index, memory_budget, prepared};

const SCHEMA: &str = "[
 {:db/ident :t/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :t/due :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :t/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :t/cost :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
 {:db/ident :t/kind :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :t/parent :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";

fn with(facts: &str) -> Db {
    apply(&apply(&Db::empty(Incarnation(7), Options::default()), SCHEMA), facts)
}

fn few() -> Db {
    with(
        r#"[{:db/id "a" :t/id 1 :t/name "Zoe" :t/due 5 :t/cost 1.50M :t/kind :t/id}
            {:t/id 2 :t/name "ann" :t/parent "a" :t/cost 2.25M}
            {:t/id 3 :t/name "Émile" :t/due 3 :t/parent "a" :t/kind :unknown}
            {:t/id 4 :t/due 9 :t/parent "a"}]"#,
    )
}

/// Every other task is due.
fn many(count: usize) -> Db {
    let task = |id: usize| match id % 2 {
        0 => format!("{{:t/id {id} :t/due {}}}", id * 7919 % count),
        _ => format!("{{:t/id {id}}}"),
    };
    index(&with(&format!("[{}]", String::from_iter((0..count).map(task)))))
}

fn text(db: &Db, query: &str, given: &str) -> String {
    let args = arguments(db, given);
    let rows = by_every_plan(query, &prepared(query, &args), &args);
    let row = |row: Vec<Datum>| Edn::vector(row.iter().map(Datum::to_edn).collect()).to_string();
    rows.into_iter().map(row).collect()
}

fn datoms(db: &Db, query: &str, given: &str) -> u64 {
    let args = arguments(db, given);
    counted(&prepared(query, &args), &args).datoms
}

#[test]
fn constructs_combine_with_identifiers_rules_and_subqueries() {
    let rules =
        "[[(due [?t] ?d) (optional [?t :t/due ?d])] [(child ?t ?p) [?t :t/id] (given ?p [?t :t/parent ?p])]]";
    let cases = [
        ("?i ?n :where [?t :t/id ?i] (optional [?t :t/kind ?k]) (optional [?k :db/ident ?n])", "", "[1 :t/id][2 nil][3 nil][4 nil]"),
        ("?d :in $ % ?t :where (due ?t ?d)", "% [:t/id 2]", "[nil]"),
        ("?i :in $ % :where [?t :t/id ?i] (due ?t 3)", "%", "[3]"),
        ("?i :in $ % [?d ...] :where [?t :t/id ?i] (due ?t ?d)", "% [3 9]", "[3][4]"),
        ("?i ?j :in $ % :where [?t :t/id ?i] [?u :t/id ?j] [?u :t/due ?d] (due ?t ?d) [(< ?i 3)]", "%", "[1 1]"),
        ("?i :in $ % ?p :where (child ?t ?p) [?t :t/id ?i]", "% nil", "[1][2][3][4]"),
        ("?i :in $ % ?p :where (child ?t ?p) [?t :t/id ?i]", "% [:t/id 1]", "[2][3][4]"),
        ("?i :in $ % ?p :where (child ?t ?p) [?t :t/id ?i]", "% [:t/id 77]", ""),
        ("?i :in $ [?d ...] :where [?t :t/id ?i] (given ?d [?t :t/due ?d])", "nil", "[1][2][3][4]"),
        ("?i :in $ [?d ...] :where [?t :t/id ?i] (given ?d [?t :t/due ?d])", "[3 5]", "[1][3]"),
        ("?i :in $ ?n :where [?t :t/id ?i] (not (given ?n [?t :t/name ?n]))", "nil", ""),
        ("?i :in $ ?n :where [?t :t/id ?i] (given ?n [?t :t/due]) [?t :t/name ?n]", "nil", ""),
        (
            "?i ?n :where [?t :t/id ?i] (optional [?t :t/due ?d])
             [(q [:find (count ?u) . :in $ ?max :where [?u :t/id] (given ?max [?u :t/due ?x] [(<= ?x ?max)])] $ ?d) ?n]",
            "",
            "[1 2][2 4][3 1][4 3]",
        ),
        ("(count ?d) (sum ?d) :where [(q [:find ?t ?d :where [?t :t/id] (optional [?t :t/due ?d])] $) [[_ ?d]]]", "", "[3 17]"),
        ("(sum ?c) (percentile 0.5 ?c) (count ?c) :with ?t :where [?t :t/id] (optional [?t :t/cost ?c])", "", "[3.75M 1.875 2]"),
        ("?i ?n :where [?t :t/id ?i] [(over (lag ?t) :order-by ?i) ?u] [?u :t/name ?n]", "", r#"[2 "Zoe"][3 "ann"][4 "Émile"]"#),
        ("?i ?n :in $ [?n ...] :where [?t :t/id ?i] [(over (row-number) :order-by ?i :desc) ?r] [(= ?r ?n)]", "[1 2]", "[3 2][4 1]"),
        ("?n :with ?k :where [_ :t/name ?n] [(sort-key ?n) ?k] :order-by ?k", "", r#"["ann"]["Émile"]["Zoe"]"#),
    ];
    let db = few();
    for (query, given, expected) in cases {
        let order =
            if query.contains(":order-by ?k") || !query.starts_with("?i") { "" } else { ":order-by ?i" };
        assert_eq!(
            text(&db, &format!("[:find {query} {order}]"), &given.replace('%', rules)),
            expected,
            "{query} {given}"
        );
    }
}

#[test]
fn nil_is_missing_in_every_stage_and_only_where_a_value_is() {
    let due = "[?t :t/id ?i] (optional [?t :t/due ?d])";
    let cases = [
        (format!("?k :where {due} [(!= ?d 3)] [(over (count ?t)) ?k] [_ :t/due ?d]"), "[2]"),
        (format!("?i ?m :where {due} [(format \"%d\" ?d) ?s] [(re-find #\"5\" ?s) ?m]"), "[1 \"5\"][2 nil]"),
        (format!("?i :where {due} [(format \"%d\" ?d) ?s] [(re-find #\"5\" ?s) ?m]"), "[1][2]"),
        (format!("?i :where {due} [?u :t/id 2] (optional [?u :t/due ?e]) [(inc ?d) ?k] [(inc ?e) ?k]"), ""),
        (
            "?i :where [(q [:find ?i ?d :in $ % :where [?t :t/id ?i] (due ?t ?d)] $
                           [[(due [?t] ?d) (optional [?t :t/due ?d])]]) [[?i ?d]]] [(< ?d 4)]"
                .to_owned(),
            "[3]",
        ),
    ];
    for (query, expected) in cases {
        assert_eq!(text(&few(), &format!("[:find {query}]"), ""), expected, "{query}");
    }
    for (call, given) in [
        ("?x $".to_owned(), format!("[:find ?d :where {due}]")),
        ("[:find ?d :in $ % :where (due ?d)] $ ?x".to_owned(), format!("[[(due ?d) {due}]]")),
    ] {
        let error =
            answer(&few(), &format!("[:find ?d :in $ ?x :where [(q {call}) [[?d]]]]"), &given).unwrap_err();
        assert!(error.message().contains("must be a literal"), "{error}");
    }
}

#[test]
fn nil_joins_nothing_in_any_scope() {
    let rules = "[[(due [?t] ?d) (optional [?t :t/due ?d])]
                  [(both [?t] ?d ?k) (optional [?t :t/due ?d]) (optional [?t :t/kind ?k])]
                  [(named ?t ?d) [?t :t/name] (optional [?t :t/due ?d])] [(named ?t ?d) [?t :t/id 4] [(< ?d 1)]]
                  [(late ?t ?d) [?t :t/cost] (given ?d [?t :t/due ?d])] [(late ?t ?d) [?t :t/id ?i] [(> ?i ?d)]]]";
    let cases = [
        (
            "(optional [(q [:find ?j ?e :where [?u :t/id ?j] (optional [?u :t/due ?e])] $) [[?j ?d]]]) [(nil? ?j)]",
            "[2]",
        ),
        ("(optional [?u :t/id ?j] (due ?u ?d)) [(nil? ?j)]", "[2]"),
        ("(not (due ?t ?d))", "[2]"),
        ("(not [(+ ?d 0) ?d2]) [(identity ?d) ?d2]", "[2]"),
        ("(or-join [?t ?d] [(nil? ?d)] (and [?t :t/id 1] (due ?t ?d)))", "[1][2]"),
        ("(optional [?t :t/cost ?c]) (or-join [?d ?c] [(nil? ?d)] [(+ ?c 0) ?d])", "[2]"),
        ("(both ?t ?x ?x)", ""),
        ("(optional [$pairs ?name ?d]) [(some? ?name)]", "[1]"),
        ("[(over (count ?t)) ?n] [$pairs _ ?d]", "[1]"),
        ("(not-join [?d] [(ground [nil 5]) [?d ...]])", "[2][3][4]"),
        ("[(over (count ?t)) ?n] [(ground [nil 5]) [?d ...]]", "[1]"),
        ("[(inc ?d) ?x] [(ground [[nil] [6]]) [[?x]]]", "[1]"),
        ("(or-join [?t ?x] (optional [?t :t/id ?x]) (and [?t :t/id 3] [$pairs _ ?x])) [(nil? ?x)]", "[3]"),
        ("[(+ ?d 1) _]", "[1][2][3][4]"),
        ("(late ?t ?absent)", "[1][2]"),
        ("[?u :t/id 4] (not (named ?u ?d))", "[1][2][3][4]"),
    ];
    for (clauses, expected) in cases {
        let input = if clauses.contains("?absent") { ["?absent", "nil"] } else { ["", ""] };
        let query = format!(
            "[:find ?i :in $ % $pairs {} :where [?t :t/id ?i] (optional [?t :t/due ?d]) {clauses}]",
            input[0]
        );
        let given = format!(r#"{rules} [["a" 5] ["b" nil]] {}"#, input[1]);
        assert_eq!(text(&few(), &query, &given), expected, "{clauses}");
    }
}

#[test]
fn an_optional_that_a_filter_requires_still_has_optional_outputs() {
    let query = "[:find (count ?x) (sum ?x) :with ?t :in $ $pairs
                  :where [?t :t/id ?i] (optional [$pairs ?i ?x ?y]) [(> ?y 0)]]";
    assert_eq!(text(&few(), query, "[[1 5 1] [2 nil 2]]"), "[1 5]");
}

#[test]
fn equalities_on_optional_values_and_after_a_window_are_joins() {
    let db = many(4000);
    for clauses in [
        "(optional [?t :t/due ?d]) [?u :t/id] (optional [?u :t/due ?e]) [(= ?d ?e)]",
        "[(over (row-number) :order-by ?i) ?n] [?u :t/id ?j] [(= ?j ?i)]",
    ] {
        let (query, args) = (format!("[:find ?i ?u :where [?t :t/id ?i] {clauses}]"), arguments(&db, ""));
        assert!(counted(&prepared(&query, &args), &args).produced < 10 * 4000, "{clauses}");
    }
}

#[test]
fn a_filter_on_a_rank_keeps_the_rows_that_it_keeps_of_all_ranks() {
    let db = many(600);
    for function in ["row-number", "rank", "dense-rank"] {
        for (order, filter) in [("?k :desc", "<= # 3"), ("?d :nil-last", "= # 2"), ("?d", "> 2 #")] {
            let query = |rank: &str| {
                format!(
                    "[:find ?i ?n :where [?t :t/id ?i] (optional [?t :t/due ?d]) [(mod ?i 7) ?p] [(mod ?i 31) ?k]
                     [(over ({function}) :partition-by ?p :order-by {order}) ?n] [(+ ?n 0) ?copy] [({})]]",
                    filter.replace('#', rank)
                )
            };
            assert_eq!(text(&db, &query("?n"), ""), text(&db, &query("?copy"), ""), "{function} {order}");
        }
    }
}

#[test]
fn a_rule_with_the_name_of_a_construct_remains_callable() {
    let rules = "[[(optional ?t ?d) [?t :t/due ?d]] [(given ?t ?i) [?t :t/id ?i]]]";
    assert_eq!(text(&few(), "[:find ?i :in $ % :where (optional ?t 3) (given ?t ?i)]", rules), "[3]");
}

#[test]
fn a_prepared_query_fits_only_the_same_absent_inputs() {
    let (db, query) = (few(), "[:find ?t :in $ ?d :where [?t :t/id] (given ?d [?t :t/due ?d])]");
    let [absent, present] = ["nil", "3"].map(|given| arguments(&db, given));
    for (own, other) in [(&absent, &present), (&present, &absent)] {
        let prepared = prepared(query, own);
        assert!(prepared.fits(own) && !prepared.fits(other));
        assert_eq!(
            prepared.run(other, QueryCtx::default()).err().map(|error| error.code()),
            Some(Code::ArgsMismatch)
        );
    }
}

#[test]
fn a_first_page_reads_at_most_twice_the_plain_page() {
    let db = many(20_000);
    let page = |inputs: &str, clauses: &str, order: &str| {
        format!("[:find ?i ?d :in $ {inputs} :where [?t :t/id ?i] {clauses} :order-by ?d {order} :limit 20]")
    };
    let optional = "(optional [?t :t/due ?d])";
    let filtered = "[?t :t/due ?d] (given ?from [(>= ?d ?from)]) (given ?name [?t :t/name ?name])";
    let plain = datoms(&db, &page("", "[?t :t/due ?d]", ""), "");
    for (query, given) in [
        (page("", optional, ":nil-last"), ""),
        (page("", optional, ":desc"), ""),
        (page("?from ?name", filtered, ""), "nil nil"),
        (page("?from ?name", filtered, ""), "15000 nil"),
    ] {
        let read = datoms(&db, &query, given);
        assert!(plain < 200 && read <= 2 * plain, "{read} datoms instead of {plain}: {query} {given}");
    }
}

#[test]
fn a_page_continues_with_the_missing_values() {
    let (db, query) =
        (many(2000), "[:find ?i ?d :where [?t :t/id ?i] (optional [?t :t/due ?d]) :order-by ?d :nil-last ?i");
    let whole = answer(&db, &format!("{query}]"), "").unwrap();
    for offset in [0, 990, 1000, 1995] {
        let (query, args) = (format!("{query} :offset {offset} :limit 20]"), arguments(&db, ""));
        assert_eq!(
            by_every_plan(&query, &prepared(&query, &args), &args),
            whole[offset..2000.min(offset + 20)]
        );
    }
}

#[test]
fn a_window_reads_each_datom_once_and_obeys_the_memory_budget() {
    let (db, query) =
        (many(20_000), "[:find (max ?sum) :where [?t :t/due ?d] [(over (sum ?d) :order-by ?d) ?sum]]");
    assert_eq!(datoms(&db, query, ""), 10_000);
    let args = arguments(&db, "");
    let rows = prepared(query, &args).run(&args, memory_budget(100_000)).unwrap();
    assert_eq!(all(rows).unwrap_err().code(), Code::MemoryBudgetExceeded);
}

#[test]
fn invalid_constructs_are_rejected_with_a_position_and_a_hint() {
    let cases = [
        ("[?t :t/id] (optional [?t :t/id 1])", Code::InvalidClause),
        ("[?t :t/id ?i] (not [(over (rank) :order-by ?i) ?r])", Code::InvalidClause),
        ("[?t :t/id ?i] [(< ?r 2)] [(over (rank) :order-by ?i) ?r]", Code::InvalidClause),
        ("[?t :t/id ?i] [(over (rnak) :order-by ?i) ?r]", Code::InvalidClause),
        ("[?t :t/id ?i] [(over (sum ?i) :order-by ?i :rows [1 0]) ?r]", Code::InvalidClause),
        ("[?t :t/id ?i] [(over (median ?i) :order-by ?i) ?r]", Code::InvalidClause),
        ("[?t :t/id] [(over (sum ?d)) ?r] [?t :t/due ?d]", Code::InsufficientBinding),
        ("[?t :t/id] (above ?t ?t)", Code::InvalidRule),
    ];
    let rules =
        "[[(above [?t ?p]) (given ?p [?t :t/parent ?p])] [(above [?t ?p]) [?t :t/parent ?u] (above ?u ?p)]]";
    for (clauses, code) in cases {
        let query = read_one(&format!("[:find ?t :in $ % :where {clauses}]")).unwrap();
        let error = Prepared::new(&query, &arguments(&few(), rules))
            .err()
            .unwrap_or_else(|| panic!("accepted: {clauses}"));
        assert_eq!(error.code(), code, "{clauses}: {error}");
        assert!(
            error.hint_text().is_some() && (code == Code::InvalidRule || error.span().is_some()),
            "{clauses}: {error}"
        );
    }
}

#[test]
fn a_failed_call_in_an_optional_fails_the_query() {
    let query = "[:find ?t ?x :where [?t :t/id] (optional [?t :t/name ?n] [(+ ?n 1) ?x])]";
    assert_eq!(answer(&few(), query, "").unwrap_err().code(), Code::FunctionFailed);
}

#[test]
fn a_pull_sorts_a_collection_before_its_limit() {
    let children = |options: &str| {
        let pattern =
            Pattern::parse(&read_one(&format!("[{{(:t/_parent :as :c {options}) [:t/id]}}]")).unwrap())?;
        pull(&few(), &pattern, &read_one("[:t/id 1]").unwrap())
            .map(|found| found.to_string().replace(":t/id ", ""))
    };
    assert_eq!(children(":order-by :t/due").unwrap(), "{:c [{2} {3} {4}]}");
    assert_eq!(children(":order-by [:t/due :nil-last]").unwrap(), "{:c [{3} {4} {2}]}");
    assert_eq!(children(":limit 2 :order-by [:t/due :desc]").unwrap(), "{:c [{4} {3}]}");
    assert_eq!(
        children(":order-by [:t/parent :t/cost :desc :t/id :desc] :limit 2").unwrap(),
        "{:c [{2} {4}]}"
    );
    assert_eq!(children(":order-by :t/due :desc").unwrap_err().code(), Code::InvalidAttrSpec);
}
