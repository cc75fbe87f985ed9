//! Full-text search and vectors in queries: plans, policies and limits.

use std::sync::atomic::AtomicBool;

use annals_db::{Db, Incarnation, Options, Value};
use annals_edn::{Code, read_all};
use annals_query::policy::Policies;
use annals_query::{Datum, QueryCtx, QueryLimits};

use crate::policies::{actor, commit, outcome};
use crate::support::{all, answer, arguments, by_every_plan, counted, index, memory_budget, prepared};

const SCHEMA: &str = "[
 {:db/ident :doc/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/fulltext true}
 {:db/ident :doc/group :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :doc/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
const OWN: &str = "[{:db/ident :app/own? :db/fn {:params [?e ?t] :where [[?e :doc/tenant ?t]]}}]";

/// 3,000 documents in groups of three, of which the last 200 are novelty. Those of the tenant "b" end with `hidden`.
fn documents(hidden: &str) -> Db {
    let document = |i: usize| {
        let (tenant, end) = if i.is_multiple_of(2) { ("a", "") } else { ("b", hidden) };
        let text = format!("common w{} {}{end}", i % 500, "red fox ".repeat(i % 5));
        format!("{{:doc/text {text:?} :doc/group {} :doc/tenant {tenant:?}}}", i / 3)
    };
    let add = |db: &Db, numbers: std::ops::Range<usize>| {
        commit(db, &format!("[{}]", String::from_iter(numbers.map(document))))
    };
    let db = commit(&commit(&Db::empty(Incarnation(5), Options::default()), SCHEMA), OWN);
    add(&index(&add(&db, 0..2800)), 2800..3000)
}

fn plan(db: &Db, query: &str, args: &str) -> String {
    let args = arguments(db, args);
    prepared(query, &args).explain(&args, None).expect("it is valid").to_string()
}

#[test]
fn every_plan_has_the_same_matches_and_scores() {
    let db = documents("");
    for (clauses, rows) in [
        (r#"[?e :doc/group 7] [(fulltext $ :doc/text "fox") [[?e ?x]]]"#, 3),
        (r#"[?e :doc/group 7] [(fulltext $ :doc/text "fox w21") [[?e _ _ ?x]]]"#, 3),
        (r#"[?e :doc/group ?x] [(fulltext $ :doc/text {:search "fox" :limit 4}) [[?e]]]"#, 4),
        (r#"[?e :doc/group ?x] [(< ?x 5)] (not [(fulltext $ :doc/text "\"fox red\"") [[?e]]])"#, 6),
        (r#"[?e :doc/text ?x] [(fulltext $ :doc/text "w7") [[_ ?x]]]"#, 6),
        (r#"[?e :doc/group ?x] (or [(fulltext $ :doc/text "w1") [[?e]]] [?e :doc/group 9])"#, 9),
        (r#"[(ground ["w1" "w2"]) [?x ...]] [(fulltext $ :doc/text ?x) [[?e]]] [?e :doc/tenant "a"]"#, 6),
        (
            r#"[(ground ["w1" "w2"]) [?x ...]] [(fulltext $ :doc/text ?x) [[?e]]] [(fulltext $ :doc/text ?x) [[?e _ _ ?s]]]"#,
            12,
        ),
        (r#"[?e :doc/group ?g] [(quot 9 ?g) ?x] [(fulltext $ :doc/text "w7") [[?e]]]"#, 6),
        (r#"[(fulltext $ :doc/text "w1") [[?e _ ?tx]]] [?tx :db/txInstant ?x]"#, 6),
        (r#"[?e :doc/group ?x] [(< ?x 9)] [(fulltext $ [:doc/text :doc/tenant] "+fox -b") [[?e]]]"#, 11),
        (r#"[?e :doc/group 7] [(fulltext $ [:doc/text :doc/tenant] "+fox +b") [[?e ?x]]]"#, 2),
        (r#"[(fulltext $ {:doc/text 1 :doc/tenant 2.5} "+w7 a b") [[?e _ _ ?x]]]"#, 6),
        (
            r#"[(ground [:doc/text :doc/tenant]) [?a ...]] [(fulltext $ ?a "w7 b") [[?e ?x]]] [?e :doc/group 2]"#,
            2,
        ),
    ] {
        let (query, args) = (format!("[:find ?e ?x :where {clauses}]"), arguments(&db, ""));
        assert_eq!(by_every_plan(&query, &prepared(&query, &args), &args).len(), rows, "{query}");
    }
}

#[test]
fn a_plan_starts_from_a_rare_word_and_tests_a_common_one_unless_it_needs_scores() {
    let db = documents("");
    let query = |find| {
        format!(
            "[:find {find} :in $ ?search :where [?e :doc/group 7] [(fulltext $ :doc/text ?search) [[?e _ _ ?score]]]]"
        )
    };
    assert!(plan(&db, &query("?e"), r#""common fox""#).contains("search by entity [?e ?score]"));
    assert!(plan(&db, &query("?e ?score"), r#""common fox""#).contains("search [?e ?score]"));
    assert!(plan(&db, &query("?e"), r#"{:search "common fox" :limit 900}"#).contains("search [?e ?score]"));

    let query =
        r#"[:find ?g :where [?e :doc/tenant "a"] [?e :doc/group ?g] [(fulltext $ :doc/text "w8") [[?e]]]]"#;
    let args = arguments(&db, "");
    assert_eq!(counted(&prepared(query, &args), &args).datoms, 3 * 6);
}

#[test]
fn only_the_texts_of_the_result_are_read() {
    let query = r#"[:find ?text ?score :where [(fulltext $ :doc/text "w7 w8 w9") [[?e ?text _ ?score]]] [?e :doc/group 2]]"#;
    let (db, args) = (documents(""), arguments(&documents(""), ""));
    assert_eq!(by_every_plan(query, &prepared(query, &args), &args).len(), 2);
    assert!(plan(&db, query, "").contains("read the text [?text] of the match ?e"));
    let query =
        r#"[:find ?text :in $ ?search :where [(fulltext $ :doc/text ?search) [[?e ?text]]] [(> ?text "z")]]"#;
    assert!(plan(&db, query, r#"{:search "w7" :syntax :plain}"#).contains("read the text [?text]"));
    assert_eq!(answer(&db, query, r#""(w7""#).expect_err("it is invalid").code(), Code::InvalidArgument);
}

#[test]
fn only_the_first_page_is_read_and_highlighted() {
    let db = documents("");
    for (clause, attributes, search) in [
        ("", ":doc/text", r#"{:search "comm" :syntax :plain}"#),
        ("", "[:doc/text :doc/tenant]", r#"{:search "fox comm" :syntax :plain}"#),
        ("[(ground [:doc/text :doc/tenant]) [?a ...]]", "?a", r#""common""#),
    ] {
        let query = format!(
            r#"[:find ?e ?score ?positions :in $ ?search
                :where {clause} [(fulltext $ {attributes} ?search) [[?e ?text _ ?score]]] [?e :doc/tenant "a"]
                       [(fulltext-positions ?text ?search) ?positions]
                :order-by ?score :desc :limit 20]"#
        );
        let (plan, args) = (plan(&db, &query, search), arguments(&db, search));
        let steps =
            ["search [", "order by", "read the text", "fulltext-positions"].map(|step| plan.find(step));
        assert!(steps[0].is_some() && steps.is_sorted(), "{plan}");
        assert_eq!(by_every_plan(&query, &prepared(&query, &args), &args).len(), 20);
    }
}

#[test]
fn the_texts_of_one_entity_are_read_in_linear_time() {
    let schema = "[{:db/ident :doc/tags :db/valueType :db.type/string :db/cardinality :db.cardinality/many}]";
    let tags = String::from_iter((0..5000).map(|n| format!("\"tag {n}\" ")));
    let db = commit(&Db::empty(Incarnation(5), Options::default()), schema);
    let args = arguments(&commit(&db, &format!("[{{:doc/tags [{tags}]}}]")), "");
    for (search, rows) in [("tag", 5000), ("7 8", 2)] {
        let query = format!("[:find ?tag :where [(fulltext $ :doc/tags {search:?}) [[_ ?tag]]]]");
        assert_eq!(by_every_plan(&query, &prepared(&query, &args), &args).len(), rows);
        assert!(counted(&prepared(&query, &args), &args).datoms <= 2 * 5000);
    }
}

#[test]
fn hidden_texts_change_no_row_score_plan_or_error() {
    let policy = read_all("(app/own? ?e ?claim/t)").expect("it is valid");
    let restrict =
        |db: Db| Policies::default().restrict(&db, &db, &policy, &actor(r#"{:t "a"}"#)).expect("it is valid");
    let [plain, other] = ["", "w8 w8 fox foxes secret and many more words"].map(documents).map(restrict);
    let searches =
        [r#""w8 fox""#, r#""secret""#, r#""fo*""#, r#"{:search "fox~ w2" :limit 3}"#, r#""fox b -w8""#];
    for (attributes, search) in
        [":doc/text", "[:doc/text :doc/tenant]"].iter().flat_map(|it| searches.map(|search| (it, search)))
    {
        let query = format!(
            "[:find ?e ?text ?score :where [(fulltext $ {attributes} {search}) [[?e ?text _ ?score]]]]"
        );
        assert_eq!(outcome(&plain, &query), outcome(&other, &query));
        assert_eq!(plan(&plain, &query, ""), plan(&other, &query, ""));
        let within_little_memory = |db: &Db| {
            let args = arguments(db, "");
            prepared(&query, &args)
                .run(&args, memory_budget(20_000))
                .and_then(all)
                .map_err(|error| error.code())
        };
        assert_eq!(within_little_memory(&plain), within_little_memory(&other));
    }
}

#[test]
fn a_search_obeys_the_limits_and_cancellation() {
    let args = arguments(&documents(""), "");
    let search =
        prepared(r#"[:find ?e :where [(fulltext $ :doc/text {:search "common" :limit 1}) [[?e]]]]"#, &args);
    let code = |ctx| search.run(&args, ctx).and_then(all).expect_err("it fails").code();
    assert_eq!(code(memory_budget(50_000)), Code::MemoryBudgetExceeded);
    let each = prepared(
        r#"[:find ?e :where [(range 200) [?n ...]] [(str "common x" ?n) ?s] [(fulltext $ :doc/text ?s) [[?e ?v]]] [(count ?v) ?n]]"#,
        &args,
    );
    assert_eq!(
        each.run(&args, memory_budget(2 << 20)).and_then(all).map(drop).map_err(|error| error.code()),
        Err(Code::MemoryBudgetExceeded)
    );
    let limits = QueryLimits { datoms: 2000, ..QueryLimits::default() };
    assert_eq!(code(QueryCtx { limits, ..QueryCtx::default() }), Code::RowsBudgetExceeded);
    let cancel = AtomicBool::new(true);
    assert_eq!(code(QueryCtx { cancel: &cancel, ..QueryCtx::default() }), Code::Cancelled);
}

#[test]
fn vector_functions_agree_with_exact_arithmetic_in_any_dimension() {
    let db = Db::empty(Incarnation(5), Options::default());
    for dimensions in [1, 15, 16, 17, 384] {
        let [x, y] =
            [3, 7].map(|step| Vec::from_iter((1..=dimensions).map(|at| f64::from(at * step % 11) - 5.5)));
        let dot = |x: &[f64], y: &[f64]| x.iter().zip(y).map(|(x, y)| x * y).sum::<f64>();
        let (xx, xy, yy) = (dot(&x, &x), dot(&x, &y), dot(&y, &y));
        let query = "[:find ?dot ?l2 ?cosine :in $ ?x ?y :where [(dot ?x ?y) ?dot] [(l2 ?x ?y) ?l2] [(cosine ?x ?y) ?cosine]]";
        let expected =
            [xy, (xx - 2.0 * xy + yy).sqrt(), xy / (xx * yy).sqrt()].map(|it| Datum::from(Value::Double(it)));
        assert_eq!(answer(&db, query, &format!("{x:?} {y:?}")).expect("it runs"), [expected]);
    }
}
