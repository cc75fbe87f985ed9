//! `ntile`, `first-value` and `last-value`, the inputs of windows and percentiles, and local times.

use annals_db::{Db, Incarnation, Options};
use annals_edn::Code;

use crate::expressions::{error, rows};
use crate::support::{arguments, prepared};

fn empty() -> Db {
    Db::empty(Incarnation(7), Options::default())
}

/// A query for `window` on the numbers 1 to 5, which has the input `?p`.
fn numbered(window: &str) -> String {
    format!(
        "[:find ?w :with ?x :in $ ?p :where [(range 1 6) [?x ...]] [(some? ?p)] [(over {window}) ?w] :order-by ?x]"
    )
}

#[test]
fn windows_have_the_results_of_sql() {
    for (window, input, expected) in [
        ("(ntile 2) :order-by ?x", "0", "1, 1, 1, 2, 2"),
        ("(ntile ?p) :order-by ?x :desc", "3", "3, 2, 2, 1, 1"),
        ("(ntile 9) :partition-by (odd? ?x) :order-by ?x", "0", "1, 1, 2, 2, 3"),
        ("(first-value ?x) :order-by ?x :desc", "0", "5, 5, 5, 5, 5"),
        ("(last-value ?x) :order-by ?x", "0", "1, 2, 3, 4, 5"),
        ("(last-value ?x) :order-by (quot ?x 2)", "0", "1, 3, 3, 5, 5"),
        ("(last-value ?x) :order-by ?x :rows [nil nil]", "0", "5, 5, 5, 5, 5"),
        ("(first-value (get {1 7 3 8} ?x)) :order-by ?x :rows [-2 -1]", "0", "nil, 7, 7, nil, 8"),
        ("(sum ?x) :order-by ?x :rows [?p 0]", "-1", "1, 3, 5, 7, 9"),
        ("(sum ?x) :order-by ?x :rows [(- ?p) ?p]", "1", "3, 6, 9, 12, 9"),
        ("(sum ?x) :order-by ?x :rows [?p nil]", "4", "5, nil, nil, nil, nil"),
        ("(lag ?x ?p) :order-by ?x", "2", "nil, nil, 1, 2, 3"),
        ("(lead ?x ?p ?p) :order-by ?x", "3", "4, 5, 3, 3, 3"),
        ("(percentile ?p ?x)", "0.25", "2.0, 2.0, 2.0, 2.0, 2.0"),
    ] {
        assert_eq!(rows(&empty(), &numbered(window), input), expected, "{window}");
    }
}

#[test]
fn invalid_parameters_are_rejected() {
    for (window, input, code) in [
        ("(ntile 0)", "0", Code::InvalidClause),
        ("(ntile ?x)", "0", Code::InvalidClause),
        ("(lag ?x 1 (inc ?x))", "0", Code::InvalidClause),
        ("(ntile ?p)", "0", Code::InvalidArgument),
        ("(lag ?x ?p)", "-1", Code::InvalidArgument),
        ("(percentile ?p ?x)", "95", Code::InvalidArgument),
        ("(sum ?x) :order-by ?x :rows [?p 0]", "6", Code::InvalidArgument),
        ("(sum ?x) :order-by ?x :rows [?p 0]", "\"a\"", Code::InvalidArgument),
    ] {
        assert_eq!(error(&empty(), &numbered(window), input).code(), code, "{window} with {input}");
    }
}

#[test]
fn the_fraction_of_an_aggregate_can_be_an_input() {
    let db = empty();
    for query in [
        "[:find (percentile ?p ?x) :in $ ?p :where [(range 1 6) [?x ...]] :order-by (percentile ?p ?x) :desc]",
        "{:find [(percentile ?p ?x)] :in [$ ?p] :where [[(range 1 6) [?x ...]]]}",
        "[:find ?y :in $ ?p :where [(q [:find (percentile ?p ?x) . :in ?p :where [(range 1 6) [?x ...]]] ?p) ?y]]",
    ] {
        assert_eq!(["0.25", "1"].map(|fraction| rows(&db, query, fraction)), ["2.0", "5.0"], "{query}");
        assert_eq!(error(&db, query, "95").code(), Code::ArgsMismatch, "{query}");
    }
    let query = "[:find (percentile ?p ?x) :in $ ?p :where [(range 1 6) [?x ...]]]";
    let prepared = prepared(query, &arguments(&db, "0.25"));
    assert_eq!(["0.25", "0.5"].map(|fraction| prepared.fits(&arguments(&db, fraction))), [true, false]);
}

#[test]
fn local_times_are_formatted_and_reach_the_end_of_9999() {
    for (call, expected) in [
        (
            r#"(date-format "%F %T %z" #inst "2026-07-01T01:02:03Z" "America/St_Johns")"#,
            r#""2026-06-30 22:32:03 -0230""#,
        ),
        (r#"(date-format "%a %e %b, 100%%" #inst "2026-07-01")"#, r#""Wed 1 Jul, 100%""#),
        (r#"(date-format "%Q" #inst "1970-01-01" "Asia/Tokyo")"#, r#""0""#),
        (r#"(date-format "%F %R" #inst "9999-12-31" "Australia/Sydney")"#, r#""9999-12-31 11:00""#),
        (r#"(date-part :year #inst "9999-12-31" "Europe/Berlin")"#, "9999"),
        (r#"(date-part :year #inst "9999-12-31T23:59:59.999Z" "Europe/Berlin")"#, "10000"),
        (
            r#"(date-trunc :month #inst "9999-12-31" "America/New_York")"#,
            r#"#inst "9999-12-01T05:00:00.000-00:00""#,
        ),
        (
            r#"(date-trunc :day #inst "9999-12-31T23:30Z" "Europe/Berlin")"#,
            r#"#inst "9999-12-31T23:00:00.000-00:00""#,
        ),
        (r#"(date-add #inst "9999-12-30" 1 :day "Asia/Tokyo")"#, r#"#inst "9999-12-31T00:00:00.000-00:00""#),
    ] {
        assert_eq!(rows(&empty(), &format!("[:find ?x :where [{call} ?x]]"), ""), expected);
    }
    for call in [
        r#"(date-format "%" #inst "2026")"#,
        r#"(date-format "%Z" #inst "2026")"#,
        r#"(date-add #inst "9999-12-31" 1 :day "Asia/Tokyo")"#,
        r#"(date-add #inst "2026" 106751900000 :day "Asia/Tokyo")"#,
    ] {
        assert_eq!(
            error(&empty(), &format!("[:find ?x :where [{call} ?x]]"), "").code(),
            Code::FunctionFailed
        );
    }
}
