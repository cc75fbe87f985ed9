//! Likely mistakes get a warning with a position, and their corrections get none.

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Error, read_one};
use annals_edn::{WARNING, WarningCode};
use annals_query::query_warnings;
use annals_query::{Argument, Prepared};

use crate::support::apply;

fn shop() -> Db {
    let attributes = [
        ("customer/name", "string", "one"),
        ("customer/active", "boolean", "one"),
        ("customer/city", "string", "one"),
        ("customer/email", "string", "one :db/unique :db.unique/identity"),
        ("order/number", "long", "one :db/unique :db.unique/identity"),
        ("order/total", "long", "one"),
        ("order/tags", "string", "many"),
        ("order/customer", "ref", "one"),
        ("line/order", "ref", "one"),
        ("line/number", "long", "one"),
        ("line/quantity", "long", "one"),
        ("line/product", "ref", "one"),
        ("product/price", "long", "one"),
        ("line/key", "tuple", "one :db/tupleAttrs [:line/order :line/number] :db/unique :db.unique/identity"),
    ];
    let attribute = |(name, ty, rest)| {
        format!("{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/{rest}}}")
    };
    apply(
        &Db::empty(Incarnation(7), Options::default()),
        &format!("[{}]", attributes.map(attribute).join(" ")),
    )
}

fn arguments(db: &Db, inputs: &[&str]) -> Vec<Argument> {
    let inputs = inputs.iter().map(|text| Argument::Form(read_one(text).expect("an input")));
    std::iter::once(Argument::Db(db.clone())).chain(inputs).collect()
}

fn warnings(db: &Db, query: &str, inputs: &[&str]) -> Vec<Error> {
    let args = arguments(db, inputs);
    let prepared = Prepared::new(&read_one(query).expect("a query"), &args).expect(query);
    query_warnings(&prepared, &args)
}

/// Each query has one warning, whose position starts at `«`, and whose hint contains the text that follows the query.
fn assert_warned(code: WarningCode, cases: &[(&str, &[&str], &str)]) {
    let db = shop();
    for (marked, inputs, hint) in cases {
        let found = warnings(&db, &marked.replace('«', ""), inputs);
        let [warning] = &found[..] else { panic!("{marked}: {found:?}") };
        assert_eq!(warning.detail(WARNING), Some(code.name()), "{marked}: {warning:?}");
        assert!(warning.hint_text().is_some_and(|text| text.contains(hint)), "{marked}: {warning:?}");
        if let Some(start) = marked.find('«') {
            assert_eq!(warning.span().map(|span| span.start as usize), Some(start), "{marked}");
        }
    }
}

fn assert_correct(cases: &[(&str, &[&str])]) {
    let db = shop();
    for (query, inputs) in cases {
        let found = warnings(&db, query, inputs);
        assert!(found.is_empty(), "{query}: {found:?}");
    }
}

#[test]
fn a_variable_that_joins_nothing_gets_a_warning_only_with_further_evidence() {
    let bob = r#"[?customer :customer/name "Bob"]"#;
    assert_warned(
        WarningCode::UnjoinedVariable,
        &[
            (&format!("[:find ?o :where {bob} «[?o :order/customer ?custmer]]"), &[], "mean ?customer?"),
            (&format!("[:find ?o :where {bob} «[?o :order/customer ?Customer]]"), &[], "mean ?customer?"),
            (&format!("[:find ?o :where {bob} «[?o :order/customer ?c]]"), &[], "same variable"),
            (&format!("[:find ?o :where «{bob} [?o :order/number]]"), &[], "same variable"),
            ("[:find ?n ?y :where «[?a :customer/name ?n] [?b :customer/city ?y]]", &[], "same variable"),
            ("[:find ?c :in $ ?name :where «[?c :customer/name ?n]]", &["\"Bob\""], "mean ?name?"),
            (
                "[:find ?c :in $ ?t :where [?c :customer/name] (not-join [?c] [?o :order/customer ?c] «[?o :order/total ?t])]",
                &["5"],
                "add ?t to",
            ),
            (
                "[:find ?o :in $ % :where (of ?o _)]",
                &["[[(of ?order ?c) [?order :order/customer ?c] [?ordr :order/total 5]]]"],
                "mean ?order?",
            ),
        ],
    );
    assert_correct(&[
        ("[:find ?t :where [?o :order/total ?t ?tx] [?o :order/customer ?c]]", &[]),
        ("[:find ?n ?t :where [_ :customer/name ?n] [_ :order/total ?t]]", &[]),
        ("[:find ?x ?y :where [?a :customer/name ?x] [?b :customer/name ?y]]", &[]),
        ("[:find ?name1 :where [?c :customer/name ?name1] [?c :customer/city ?name2]]", &[]),
        ("[:find ?aname :where [?c :customer/name ?aname] [?c :customer/city ?bname]]", &[]),
        ("[:find ?name :where [?c :customer/name ?name] [?c :customer/city ?_name]]", &[]),
        ("[:find ?c :where [?c :customer/email ?email] [?c :customer/city ?emails]]", &[]),
        ("[:find ?o :where [?o :order/total] [?c :customer/active true]]", &[]),
        ("[:find ?c :in $ ?unused :where [?c :customer/name]]", &["1"]),
        ("[:find ?c :where [?c :customer/name] (not-join [?c] [?o :order/customer ?c])]", &[]),
        (
            "[:find ?o :in $ ?e :where [?c :customer/email ?e] [?c :customer/city] [?o :order/total]]",
            &["\"a\""],
        ),
    ]);
}

#[test]
fn a_clause_that_cannot_do_what_it_seems_to_gets_a_warning() {
    let numbers = |clause: &str| format!("[:find ?n :in $ ?x :where [?o :order/number ?n] {clause}]");
    assert_warned(
        WarningCode::ContainsOnVector,
        &[
            (&numbers("«[(contains? [2 3] ?n)]"), &["0"], "#{"),
            (&numbers("«[(contains? ?x ?n)]"), &["[2]"], "#{"),
        ],
    );
    assert_warned(
        WarningCode::IncomparableTypes,
        &[
            (&numbers("«[(#{\"2\"} ?n)]"), &["0"], "write 2"),
            (&numbers("«[(contains? ?x ?n)]"), &["#{\"2\"}"], "type long"),
        ],
    );
    let totals = |rest: &str| format!("[:find ?o :in $ {rest} [?o :order/total ?t]]");
    assert_warned(
        WarningCode::IncomparableTypes,
        &[
            (&totals("[?from ?to] :where [(< ?from ?t)] «[(< ?t ?to)]"), &["[1 \"2\"]"], "type long"),
            (&totals("[?x ...] :where «[(= ?t ?x)]"), &["[\"2\"]"], "type long"),
            (&totals(":where [(ground \"2\") ?x] «[(< ?t ?x)]"), &[], "write 2"),
            (
                &totals("% ?x :where (below ?o ?x)"),
                &["[[(below ?o ?x) [?o :order/total ?t] [(< ?t ?x)]]]", "\"2\""],
                "type long",
            ),
            (&totals(":where [?o :order/customer ?c] [?c :db/ident] «[(= ?c :db/doc)]"), &[], "in a pattern"),
            (&totals(&format!("?x :where {}", "[(< ?t ?x)]".repeat(50))), &["\"2\""], "type long"),
        ],
    );
    let outer_join = |clause: &str| numbers(&format!("(or-join [?o ?t] [?o :order/total ?t] {clause})"));
    assert_warned(WarningCode::NilBinding, &[(&outer_join("«[(ground nil) ?t]"), &["0"], "(ground [nil])")]);
    assert_warned(WarningCode::VariableInLiteral, &[(&numbers("[_ :line/key [«?o 1]]"), &["0"], "(tuple")]);
    assert_warned(
        WarningCode::UnknownAttribute,
        &[(&numbers("[(missing? $ ?o «:order/totl)]"), &["0"], "mean :order/total?")],
    );
    assert_correct(&[
        (&numbers("[(contains? #{2 3} ?n)] [(contains? ?x ?n)] [(#{2} ?n)] [(contains? [7] 0)]"), &["#{2}"]),
        (&numbers("[(missing? $ ?o :order/total)] [(missing? $ ?o :line/_order)]"), &["0"]),
        (&numbers("[(contains? ?x ?n)] [(nth ?x ?n) _]"), &["[2]"]),
        (&outer_join("[(ground [nil]) [?t]]"), &["0"]),
    ]);
}

#[test]
fn a_single_row_and_the_names_of_one_clause_need_no_join() {
    let orders = "[?o :order/number ?n] [?o :order/customer ?c]";
    assert_correct(&[
        (&format!("[:find ?n ?price :where {orders} [:db/doc :product/price ?price]]"), &[]),
        (
            &format!("[:find ?n ?city :where {orders} [?u :customer/email \"a\"] [?u :customer/city ?city]]"),
            &[],
        ),
        ("[:find ?o :where [?u :customer/email \"a\"] [?u :customer/city \"X\"] [?o :order/total]]", &[]),
        ("[:find ?l :where [?l :line/order ?order] [?order :order/customer ?orders]]", &[]),
    ]);
    let unjoined = "[:find ?o :where [?customer :customer/email \"a\"] «[?o :order/customer ?c]]";
    assert_warned(WarningCode::UnjoinedVariable, &[(unjoined, &[], "same variable")]);
}

#[test]
fn a_variable_keeps_its_type_where_it_is_only_an_argument() {
    let orders = |rest: &str| format!("[:find ?o :in $ % :where [?o :order/customer ?c ?tx] {rest}]");
    let rules = ["[[(other ?c) [(!= ?c :db/doc)]] [(named ?c) [(ground :db/doc) ?c]]
                   [(blank? ?x) (or [(= ?x 0)] [(= ?x \"\")])]]"];
    assert_warned(
        WarningCode::IncomparableTypes,
        &[
            (&orders("(or «[(= ?c :db/doc)] [(= ?c 1)])"), &rules, "in a pattern"),
            (&orders("«[(!= ?c :db/doc)] [(str ?c) ?name]"), &rules, "in a pattern"),
            (&orders("«[(= ?c :db/doc) ?is]"), &rules, "in a pattern"),
            (&orders("(other ?c)"), &rules, "in a pattern"),
            (&orders("[(get-else $ ?o :order/total 0) ?t] «[(> ?t \"7\")]"), &rules, "write 7"),
            (&orders("«[(> ?tx #inst \"2020\")]"), &rules, ":db/txInstant"),
        ],
    );
    assert_correct(&[
        (&orders("(named ?c) [(= ?c :db/doc)]"), &rules),
        (&orders("(blank? ?c)"), &rules),
        (&orders("[(get-else $ ?o :order/total \"none\") ?t] [(= ?t \"none\")] [(> ?tx 5)]"), &rules),
        ("[:find ?c :in $ [?n ...] :where [?c :customer/name ?n]]", &["[nil \"a\"]"]),
    ]);
    let listed = "[:find ?o :in $ ?xs :where [?o :order/total] «[(contains? ?xs \"a\")]]";
    assert_warned(WarningCode::ContainsOnVector, &[(listed, &["[\"a\"]"], "#{")]);
}

#[test]
fn a_warning_does_not_quote_an_argument() {
    for (clause, input) in [
        ("[?o :order/total ?v] [(= ?v ?x)]", "\"4711\""),
        ("[?o :order/total ?v] [(contains? ?x ?v)]", "#{\"4711\"}"),
        ("[?o :order/customer ?v] [(= ?v ?x)]", "[:order/number 4711]"),
    ] {
        let found = warnings(&shop(), &format!("[:find ?o :in $ ?x :where {clause}]"), &[input]);
        let text = format!("{} {:?}", found[0].message(), found[0].hint_text());
        assert!(text.contains("element 2 of :in (") && !text.contains("4711"), "{text}");
    }
}

#[test]
fn only_a_typo_gets_a_warning_where_attributes_are_created_on_first_use() {
    let db = Db::empty(Incarnation(7), Options { schema_on_write: false, ..Options::default() });
    let db = apply(&db, "[{:person/name \"Ann\"}]");
    for (attribute, expected) in [(":person/nmae", 1), (":person/age", 0)] {
        for query in ["[:find ?x :where [_ A ?x]]", "[:find (pull ?e [A]) :where [?e :person/name]]"] {
            assert_eq!(warnings(&db, &query.replace('A', attribute), &[]).len(), expected, "{query}");
        }
    }
}

#[test]
fn the_cached_analysis_does_not_keep_the_arguments_of_its_first_run() {
    let (db, query) = (shop(), "[:find ?o :in $ ?x :where [?o :order/total ?t] [(< ?t ?x)]]");
    let prepared = Prepared::new(&read_one(query).unwrap(), &arguments(&db, &["1"])).unwrap();
    let count = |input| query_warnings(&prepared, &arguments(&db, &[input])).len();
    assert_eq!(["\"1\"", "1", "nil", "2"].map(count), [1, 0, 1, 0]);
}
