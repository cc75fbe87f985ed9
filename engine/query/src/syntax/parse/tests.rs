//! Parser tests for valid and invalid queries.

use annals_edn::Code;

use super::parse_text;
use crate::syntax::ast::{Binding, Clause, FindShape, Input, OrderKey, Query, Term};

fn query(text: &str) -> Query {
    parse_text(text).unwrap_or_else(|error| panic!("{text}: {error:?}"))
}

#[test]
fn list_map_and_text_are_one_query() {
    let list = query("[:find ?e :in $ ?n :where [?e :name ?n]]");
    assert_eq!(list, query("{:find [?e] :in [$ ?n] :where [[?e :name ?n]]}"));
    assert_eq!(list.find.shape, FindShape::Relation);
    assert!(matches!(list.inputs[..], [Input::Source(..), Input::Binding(Binding::Scalar(_), _)]));
}

#[test]
fn the_shapes_of_find() {
    for (find, shape) in [
        ("?e ?n", FindShape::Relation),
        ("[?e ...]", FindShape::Collection),
        ("[?e ?n]", FindShape::Tuple),
        ("?e .", FindShape::Scalar),
    ] {
        assert_eq!(query(&format!("[:find {find} :where [?e :name ?n]]")).find.shape, shape, "{find}");
    }
}

#[test]
fn queries_that_differ_in_values_are_one_shape_and_in_attributes_two() {
    let one = query("[:find ?e :where [?e :age 1]]");
    assert_eq!(one, query("[:find ?e :where   [?e :age 2]]"));
    assert_ne!(one, query("[:find ?e :where [?e :size 1]]"));
}

#[test]
fn a_name_that_is_not_joined_is_another_variable() {
    let query = query("[:find ?e :where [?e :a ?x] (not-join [?e] [?e :b ?x])]");
    let (Clause::Pattern(outer), Clause::Not(not)) = (&query.clauses[0], &query.clauses[1]) else {
        panic!("a pattern and a not");
    };
    let Clause::Pattern(inner) = &not.clauses[0] else { panic!("a pattern") };
    assert_eq!(outer.e(), inner.e());
    assert_ne!(outer.v(), inner.v());
    assert_eq!(outer.tx(), Term::Blank);
}

#[test]
fn brackets_are_round_or_square() {
    for (round, square) in [
        ("(r ?e)", "[r ?e]"),
        ("($ r ?e)", "[$ r ?e]"),
        ("[?e :a] (not [?e :b])", "(?e :a) [not [?e :b]]"),
        ("(or [?e :a] (and [?e :b] [?e :c]))", "[or [?e :a] [and [?e :b] [?e :c]]]"),
        ("(or-join [[?f] ?e] [?e :a ?f])", "(or-join ((?f) ?e) [?e :a ?f])"),
        ("[?e :a ?v] [(= ?v 1)]", "[?e :a ?v] ([= ?v 1])"),
    ] {
        let whole = |clauses: &str| query(&format!("[:find ?e :in $ % ?f :where {clauses}]"));
        assert_eq!(whole(round), whole(square), "{square}");
    }
    assert_eq!(query("[:find (max ?v) . :where [_ :a ?v]]"), query("[:find [max ?v] . :where [_ :a ?v]]"));
    // Without rules it is a relation's pattern.
    let relation = query("[:find ?x :in $r :where [$r red ?x]]");
    assert!(matches!(relation.clauses[..], [Clause::Pattern(_)]));
}

#[test]
fn a_section_without_anything_in_it_is_none() {
    let plain = query("[:find ?e :where [?e :name]]");
    for text in [
        "{:find [?e] :with [] :where [[?e :name]]}",
        "{:find [?e] :with nil :keys nil :order-by [] :where [[?e :name]]}",
        "[:find ?e :with :where [?e :name]]",
    ] {
        assert_eq!(query(text), plain, "{text}");
    }
    assert!(query("{:find [?x] :in [?x] :where []}").clauses.is_empty());
    let code = |text: &str| parse_text(text).expect_err(text).code();
    assert_eq!(code("{:find [?e] :in [] :where [[?e :name]]}"), Code::InvalidDataSource);
    assert_eq!(code("{:find [?e] :where []}"), Code::InvalidQuery);
}

#[test]
fn order_by_takes_columns_with_directions_in_any_brackets() {
    let keys = |text: &str| query(text).order_by;
    let wanted = [
        OrderKey { column: 1, descending: true, nil_is_greatest: false },
        OrderKey { column: 0, descending: false, nil_is_greatest: false },
    ];
    assert_eq!(keys("[:find ?a (sum ?b) :in [[?a ?b]] :order-by (sum ?b) :desc ?a]"), wanted);
    assert_eq!(keys("[:find ?a (sum ?b) :in [[?a ?b]] :order-by [[(sum ?b) :desc] [?a :asc]]]"), wanted);
    assert_eq!(query("[:find ?a :in [?a ...] :limit 5 :offset 2]").limit, Some(5));
}

#[test]
fn what_is_malformed_is_refused_where_it_stands() {
    for (text, code, at) in [
        ("[:find ?e :whre [?e :a]]", Code::InvalidQuery, ":whre"),
        ("[:find 1 :where [?e :a]]", Code::InvalidQuery, "1"),
        ("[:find ?x :where [?e :a]]", Code::UnboundQueryVariables, "?x"),
        ("[:find ?e :where [?e :a nil]]", Code::InvalidClause, "nil"),
        ("[:find ?e :where [?e :a ?v] [(grond 1) ?e]]", Code::UnknownFunction, "grond"),
        ("[:find ?e :where [?e :a ?v] [(< 1 ?v 3)]]", Code::ArgsMismatch, "(< 1 ?v 3)"),
        ("[:find (smu ?e) :where [?e :a]]", Code::InvalidAggregate, "(smu ?e)"),
        ("[:find ?e :where (or [?e :a] [?x :b])]", Code::InvalidClause, "[?x :b]"),
        ("[:find ?e :where (and [?e :a])]", Code::InvalidClause, "(and [?e :a])"),
        ("[:find ?e :in $ [] :where [?e :a]]", Code::NotABindingForm, "[]"),
        ("[:find ?e :where [$x ?e :a]]", Code::InvalidDataSource, "$x"),
        ("[:find ?e ?f :keys a a :where [?e :a ?f]]", Code::InvalidQuery, "a"),
        ("[:find (pull ?e ?p) :in $ ?p :where [?e :a]]", Code::InvalidPull, "?p"),
    ] {
        let error = parse_text(text).expect_err(text);
        assert_eq!(error.code(), code, "{text}");
        let span = error.span().unwrap_or_else(|| panic!("{text} has a span"));
        assert_eq!(&text[span.start as usize..span.end as usize], at, "{text}");
    }
    let hint = |text: &str| parse_text(text).expect_err(text).hint_text().map(str::to_owned);
    assert_eq!(hint("[:find ?e :where [(strr 1) ?e]]").as_deref(), Some("did you mean str?"));
    assert_eq!(hint("[:find ?e :whre [?e :a]]").as_deref(), Some("did you mean :where?"));
    let near = hint("[:find ?e :where [(str/upper-case \"a\") ?e]]");
    assert_eq!(near.as_deref(), Some("did you mean clojure.string/upper-case?"));
    assert_eq!(
        hint("[:find ?e :where [(.toUperCase \"a\") ?e]]").as_deref(),
        Some("did you mean .toUpperCase?")
    );
    let rule = hint("[:find ?e :in $ % :where [(grandparents-of ?e)]]").expect("a hint");
    assert!(rule.contains("(rule ?x)"), "{rule}");
}

#[test]
fn a_query_without_a_form_is_empty() {
    for text in ["", "  \n", "; only a comment", "#_[:find ?e]"] {
        assert_eq!(parse_text(text).expect_err(text).code(), Code::QueryEmpty, "{text:?}");
    }
    assert_eq!(parse_text("[:find").expect_err("cut").code(), Code::EdnUnexpectedEof);
}
