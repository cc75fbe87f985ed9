//! Likely mistakes get a warning with a position, and their corrections get none.

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Error, read_one};
use annals_edn::{WARNING, WarningCode};
use annals_query::query_warnings;
use annals_query::{Argument, Prepared, QueryCtx, answer};

use crate::support::apply;

const OWNS: &str = "[[(owns ?c ?o) [?o :order/customer ?c]]]";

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
fn an_aggregate_that_merges_equal_values_names_the_missing_variable() {
    let revenue = "[?l :line/quantity ?q] [?l :line/product ?p] [?p :product/price ?x] [(* ?q ?x) ?y]";
    let totals = "[(q [:find ?o ?t :where [?o :order/total ?t]] $) [[?o ?t]]]";
    assert_warned(
        WarningCode::CollapsedDuplicates,
        &[
            ("[:find «(sum ?t) . :where [?o :order/total ?t]]", &[], "add :with ?o"),
            ("[:find «(avg ?t) . :where [_ :order/total ?t]]", &[], "replace _"),
            ("[:find ?c «(median ?t) :where [?o :order/customer ?c] [?o :order/total ?t]]", &[], ":with ?o"),
            (
                "[:find «(sum ?t) :with ?c :where [?o :order/customer ?c] [?o :order/total ?t]]",
                &[],
                "add ?o to",
            ),
            ("[:find «(count ?n) :where [?c :customer/name ?n]]", &[], "(count-distinct ?n)"),
            (
                "[:find «(sum ?t) :where [?o :order/number] [(get-else $ ?o :order/total 0) ?t]]",
                &[],
                ":with ?o",
            ),
            (&format!("[:find «(sum ?y) :with ?p :where {revenue}]"), &[], "add ?l to"),
            (&format!("[:find «(avg ?t) :where {totals}]"), &[], ":with ?o"),
            (
                "[:find «(sum ?t) :with ?tag :where [?o :order/tags ?tag] [?o :order/total ?t]]",
                &[],
                "add ?o to",
            ),
            ("[:find ?c «(sum ?t) :in $ % :where (owns ?c ?o) [?o :order/total ?t]]", &[OWNS], ":with ?o"),
            (
                "[:find «(sum ?t) :in $ % :where [?c :customer/email \"a\"] (owns ?c ?o) [?o :order/total ?t]]",
                &[OWNS],
                ":with ?o",
            ),
            ("[:find «(sum ?n) :in $ [[?name ?n]]]", &["[[:a 1] [:b 1]]"], ":with ?name"),
            ("[:find «(sum ?n) :where (or [?e :order/total ?n] [?e :line/quantity ?n])]", &[], ":with ?e"),
            ("[:find ?s :where [(q [:find «(sum ?t) . :where [?o :order/total ?t]] $) ?s]]", &[], ":with ?o"),
        ],
    );
    let line = "[?l :line/order ?o] [?l :line/number ?n] [?l :line/quantity ?q]";
    assert_correct(&[
        ("[:find (sum ?t) :with ?o :where [?o :order/total ?t]]", &[]),
        ("[:find (sum ?t) (count ?o) :where [?o :order/total ?t]]", &[]),
        ("[:find (min ?t) (max ?t) (count-distinct ?t) (distinct ?t) :where [_ :order/total ?t]]", &[]),
        ("[:find ?n (sum ?t) :where [?o :order/number ?n] [?o :order/total ?t]]", &[]),
        ("[:find (sum ?t) :in $ ?n :where [?o :order/number ?n] [?o :order/total ?t]]", &["1"]),
        ("[:find (sum ?n) (count ?n) :where [_ :order/number ?n]]", &[]),
        ("[:find (count ?c) :where [_ :order/customer ?c]]", &[]),
        ("[:find ?c (sum ?t) :with ?o :in $ % :where (owns ?c ?o) [?o :order/total ?t]]", &[OWNS]),
        ("[:find (sum ?x) :with ?o :where [?o :order/total ?t] [_ :product/price ?r] [(* ?t ?r) ?x]]", &[]),
        ("[:find (count ?tag) :where [_ :order/tags ?tag]]", &[]),
        ("[:find (sum ?n) :in $ [?n ...]]", &["[1 2]"]),
        (&format!("[:find (sum ?y) :with ?l :where {revenue}]"), &[]),
        (&format!("[:find (avg ?t) :with ?o :where {totals}]"), &[]),
        (&format!("[:find ?o ?n (sum ?q) :where {line}]"), &[]),
    ]);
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
            (
                "[:find (count ?c) (count ?o) :where [?c :customer/name] «[?o :order/total]]",
                &[],
                "same variable",
            ),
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
fn a_value_is_traced_through_settings_rules_and_constants() {
    let scaled =
        |call: &str| format!("[:find «(sum ?x) :in $ ?rate :where [?o :order/total ?t] [{call} ?x]]");
    let spent = "[[(spent ?c ?t) [?o :order/customer ?c] [?o :order/total ?t]]]";
    let or_zero = "(or-join [?c ?t] (and [?o :order/customer ?c] [?o :order/total ?t]) [(ground 0) ?t])";
    assert_warned(
        WarningCode::CollapsedDuplicates,
        &[
            (&scaled("(* ?t ?rate)"), &["2"], ":with ?o"),
            (&scaled("(- ?rate ?t)"), &["2"], ":with ?o"),
            (&scaled("(* ?t ?t ?rate)"), &["2"], ":with ?o"),
            ("[:find ?c «(count ?c) :where [?o :order/customer ?c]]", &[], ":with ?o"),
            ("[:find «(sum ?one) :where [?o :order/total] [(ground 1) ?one]]", &[], ":with ?o"),
            ("[:find «(sum ?t) :with ?t :where [?o :order/total ?t]]", &[], "add ?o to"),
            ("[:find «(sum ?t) :with ?c :in $ % :where (spent ?c ?t)]", &[spent], "?o to the variables"),
            (
                &format!("[:find ?c «(sum ?t) :where [?c :customer/name] {or_zero}]"),
                &[],
                "?o to the variables",
            ),
        ],
    );
    let mean = "[(q [:find (avg ?t) :with ?e :where [?e :order/total ?t]] $) [[?mean]]]";
    let price = "[[(price ?l ?x) [?l :line/product ?p] [?p :product/price ?x]]]";
    assert_correct(&[
        (&format!("[:find (avg ?x) :with ?o :where [?o :order/total ?t] {mean} [(- ?t ?mean) ?x]]"), &[]),
        ("[:find (sum ?x) :with ?o :where [?o :order/total ?t] [?p :product/price ?r] [(* ?r ?t) ?x]]", &[]),
        ("[:find ?c (count ?c) :with ?o :where [?o :order/customer ?c]]", &[]),
        ("[:find (sum ?one) :with ?o :where [?o :order/total] [(ground 1) ?one]]", &[]),
        ("[:find (sum ?x) :with ?l :in $ % :where (price ?l ?x)]", &[price]),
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
fn a_part_of_a_pull_that_selects_nothing_gets_a_warning() {
    let pull = |pattern: &str| format!("[:find (pull ?o {pattern}) :where [?o :order/number]]");
    assert_warned(
        WarningCode::UnknownAttribute,
        &[
            (&pull("[«:order/totl]"), &[], "mean :order/total?"),
            (&pull("[{:order/customer [[«:customer/nmae :as :n]]}]"), &[], "mean :customer/name?"),
            (&pull("[(limit «:line/_ordr 5)]"), &[], "mean :line/order?"),
            (&pull("[«:order/_total]"), &[], "[?e :order/total"),
            (&pull("«\"[:order/totl]\""), &[], "mean :order/total?"),
            (&pull("[«:db/ID]"), &[], "mean :db/id?"),
            ("{:find [[(pull ?o [«:nothing]) ...]] :where [[?o :order/number]]}", &[], "install"),
            ("[:find ?m :where [?o :order/number] [(pull $ [«:order/totl] ?o) ?m]]", &[], ":order/total"),
            ("[:find (pull ?o p) :in $ p :where [?o :order/number]]", &["[:order/totl]"], ":order/total"),
        ],
    );
    assert_warned(
        WarningCode::IgnoredPullSyntax,
        &[
            (&pull("[{[:line/_order «:where :line/number :limit 1] [*]}]"), &[], "use a query"),
            (&pull("[[:order/tags «:limt 5]]"), &[], "mean :limit?"),
            (&pull("«{:order/customer [*]}"), &[], "in a vector"),
        ],
    );
    let pattern = r#"[* :db/id ":order/number" :db.ref/target (default :order/total 0) {:line/_order ...}
                      [:order/tags :limit nil :as :tags :default [] :xform str]]"#;
    assert_correct(&[(&pull(pattern), &[])]);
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

/// The model is the result itself: a sum is right if it equals the one that keeps every line apart.
#[test]
fn a_sum_has_a_warning_exactly_if_it_is_wrong() {
    // Two lines agree in all values except one of each key.
    let lines =
        "[{:db/id \"a\" :order/number 1} {:db/id \"b\" :order/number 2} {:db/id \"p\" :product/price 1}
                  {:line/order \"a\" :line/number 1 :line/product \"p\" :line/quantity 3}
                  {:line/order \"a\" :line/number 2 :line/product \"p\" :line/quantity 3}
                  {:line/order \"b\" :line/number 1 :line/product \"p\" :line/quantity 3}]";
    let (db, variables) = (apply(&shop(), lines), ["?l", "?o", "?id", "?n", "?p", "?x"]);
    for chosen in 0..1 << variables.len() {
        let groups =
            Vec::from_iter((0..variables.len()).filter(|at| chosen >> at & 1 == 1).map(|at| variables[at]));
        let query = format!(
            "[:find (sum ?q) {} :where [?l :line/order ?o] [?o :order/number ?id] [?l :line/number ?n]
              [?l :line/product ?p] [?p :product/price ?x] [?l :line/quantity ?q]]",
            groups.join(" ")
        );
        let args = arguments(&db, &[]);
        let prepared = Prepared::new(&read_one(&query).unwrap(), &args).unwrap();
        let rows = answer(&prepared, &args, QueryCtx::default()).unwrap();
        let sum: i64 =
            rows.as_set().unwrap().iter().map(|row| row.as_seq().unwrap()[0].as_long().unwrap()).sum();
        assert_eq!(warnings(&db, &query, &[]).is_empty(), sum == 9, "{query}");
    }
}
