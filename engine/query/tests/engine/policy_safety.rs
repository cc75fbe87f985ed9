//! Policies fail closed: with claims of the wrong type, after renames, and in the recipes of the manual.

use annals_db::{Context, Db, Incarnation, Options, T};
use annals_edn::{Code, Edn, Error, read_all, read_one};
use annals_query::Datalog;
use annals_query::policy::{Policies, Policy};

use crate::policies::{actor, commit, outcome, try_commit};
use crate::support::index;

const SCHEMA: &str = "[
 {:db/ident :doc/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :doc/level :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :doc/due :db/valueType :db.type/instant :db/cardinality :db.cardinality/one}
 {:db/ident :doc/kind :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :doc/open :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}
 {:db/ident :doc/state :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :doc/parent :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :secret/pay :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :role/hides :db/valueType :db.type/keyword :db/cardinality :db.cardinality/many}
 {:db/ident :ban/key :db/valueType :db.type/tuple :db/tupleTypes [:db.type/string :db.type/long] :db/cardinality :db.cardinality/one}
 {:db/ident :ban/name :db/valueType :db.type/tuple :db/tupleTypes [:db.type/long :db.type/keyword] :db/cardinality :db.cardinality/one}
 {:db/ident :state/draft} {:db/ident :state/final}
 {:db/ident :doc/level-of :db/fn {:params [?e] :find [?l .] :where [[?e :doc/level ?l]]}}
 {:db/ident :doc/above? :db/fn {:params [?e ?n] :where [[?e :doc/level ?l] [(> ?l ?n)]]}}
 {:db/ident :doc/at? :db/fn {:params [?e ?n] :where [[?e :doc/level ?n]]}}
 {:db/ident :doc/also-at? :db/fn {:params [?e ?n] :where [[(doc/at? ?e ?n)]]}}
 {:db/ident :doc/clearance :db/fn {:find [?c .] :where [[(annals/claim \"c\") ?c]]}}]";

const DATA: &str = r#"[
 {:ban/key ["top" 7] :ban/name [1 :secret/pay]}
 {:doc/name "low" :doc/level 1 :doc/due #inst "2020-01-01" :doc/kind :a :doc/open true :doc/state :state/final :secret/pay 70}
 {:doc/name "top" :doc/level 9 :doc/due #inst "2030-01-01" :doc/kind :b :doc/open false :doc/state :state/draft}]"#;

const NAMES: &str = "[:find [?n ...] :where [_ :doc/name ?n]]";
const LOW: &str = "[\"low\"]";

fn docs(options: Options) -> Db {
    commit(&commit(&Db::empty(Incarnation(5), options), SCHEMA), DATA)
}

/// `db` with the predicate `:p/read?`.
fn define(db: &Db, params: &str, body: &str) -> Db {
    let text = format!("[{{:db/ident :p/read? :db/fn {{:params [{params}] {body}}}}}]");
    try_commit(db, &text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn read(db: &Db, call: &str, claims: &str, query: &str) -> String {
    let restricted =
        Policies::default().restrict(db, db, &read_all(call).expect("it is EDN"), &actor(claims));
    restricted.map_or_else(|error| error.code().as_str().to_owned(), |db| outcome(&db, query))
}

fn warnings(db: &Db, call: &str, claims: &str) -> Vec<String> {
    Policies::default().warnings(&read_one(call).expect("it is EDN"), db, &actor(claims))
}

#[test]
fn a_claim_of_the_wrong_type_grants_nothing() {
    let docs = docs(Options::default());
    let level = "[?e :doc/level ?l]";
    let cases: Vec<(&str, String, &str, &[&str])> = vec![
        ("?c", format!("{level} (not [(identity ?c) [?l ...]])"), "[9]", &["[\"9\"]"]),
        ("?c", "[(identity ?c) [?l ...]] [?e :doc/level ?l]".into(), "[1]", &["[\"001\"]", "[1.0]"]),
        ("?c", "[?e :doc/level 1] (not [(ground [8 9]) [?c ...]])".into(), "1", &["\"9\"", "[9]"]),
        ("?c", "[?e :doc/kind ?k] (not [(name ?k) ?c])".into(), "\"b\"", &["[\"b\"]", ":b"]),
        ("?c", "[?e :doc/name ?n] [(tuple ?n ?c) ?k] (not [_ :ban/key ?k])".into(), "7", &["\"7\""]),
        ("?c", "[?e :doc/level 1] (not [_ :ban/key ?c])".into(), "[\"a\" 7]", &["[\"top\" \"7\"]", "7"]),
        ("?c", format!("{level} [(get {{:free 1}} ?c 100) ?m] [(<= ?l ?m)]"), ":free", &["\"free\""]),
        ("?c", "(not [(doc/level-of ?e) ?c])".into(), "9", &["\"9\""]),
        ("?c", "(not [(get-else $ ?e :doc/level 0) ?c])".into(), "9", &["\"9\""]),
        ("?c", format!("{level} [(hash-set ?l) ?s] (not [(contains? ?s ?c)])"), "9", &["\"9\""]),
        ("?c", format!("{level} (not-join [?l ?c] [(parse-long ?c) ?n] [(> ?l ?n)])"), "\"2\"", &["\"two\""]),
        ("?c", format!("{level} [(<= ?l ?c)]"), "2", &["\"2\"", ":two", "[2]", "{:a 2}"]),
        ("?c", format!("{level} [(>= ?c ?l)]"), "2.5", &["\"2\""]),
        ("?c", format!("{level} (not [(> ?l ?c)])"), "2", &["\"2\""]),
        ("?c", format!("{level} [(not= ?l ?c)]"), "9", &["\"9\"", "9.0", "true"]),
        ("?c", format!("{level} [(compare ?l ?c) ?r] [(neg? ?r)]"), "2", &["\"2\""]),
        ("?c", format!("{level} [(= ?l ?c) ?same] [(false? ?same)]"), "9", &["\"9\""]),
        ("?c", format!("{level} [(inc ?l) ?m] [(<= ?m ?c)]"), "2", &["\"2\""]),
        ("?c", "(not [?e :doc/level ?c])".into(), "9", &["\"9\"", "[9]", "9M"]),
        ("?c", "(not [?e :doc/name ?c])".into(), "\"top\"", &[":top", "[\"top\"]", "7"]),
        ("?c", "(not [?e :doc/kind ?c])".into(), ":b", &["\"b\""]),
        ("?c", "(not [?e :doc/open ?c])".into(), "false", &["\"false\"", "0"]),
        ("?c", "(not [?e :doc/state ?c])".into(), ":state/draft", &["\"draft\"", "[:doc/name 7]"]),
        ("?c", "[?e :doc/due ?d] [(< ?d ?c)]".into(), "#inst \"2025-01-01\"", &["\"2025-01-01\""]),
        ("[?c ...]", "(not [?e :doc/level ?c])".into(), "[9]", &["[9 \"9\"]", "\"9\""]),
        ("[?c _]", format!("{level} [(<= ?l ?c)]"), "[2 0]", &["[\"2\" 0]"]),
        ("?c", format!("{level} (not [(contains? ?c ?l)])"), "#{9}", &["#{\"9\"}", "[9]", "\"9\""]),
        ("?c", format!("{level} [(set ?c) ?s] (not [(contains? ?s ?l)])"), "[9]", &["[\"9\"]", "\"9\""]),
        ("?c", "[?e :doc/level 1] (not [(#{3 4} ?c)])".into(), "2", &["\"3\""]),
        ("?c", format!("{level} [(get ?c :max) ?m] [(<= ?l ?m)]"), "{:max 2}", &["{:max \"2\"}"]),
        ("?c", "[?e :doc/level 1] (not [(true? ?c)])".into(), "false", &["\"true\""]),
        ("?c", "(or-join [?e ?c] [?e :doc/open true] [(identity ?c)])".into(), "false", &["\"false\""]),
        ("?c", "[(get-else $ ?e :doc/level 0) ?l] [(<= ?l ?c)]".into(), "2", &["\"2\""]),
        ("?c", "(not [(doc/above? ?e ?c)])".into(), "2", &["\"2\""]),
        ("?c", "(not [(doc/also-at? ?e ?c)])".into(), "9", &["\"9\""]),
        ("_", "[(doc/level-of ?e) ?l] [(doc/clearance) ?c] [(<= ?l ?c)]".into(), "2", &["\"2\""]),
    ];
    for (param, clauses, right, wrong) in cases {
        let db = define(&docs, &format!("?e {param}"), &format!(":where [{clauses}]"));
        let (call, claims) = ("(p/read? ?e (claim \"c\"))", |claim| format!("{{:c {claim}}}"));
        assert_eq!(read(&db, call, &claims(right), NAMES), LOW, "{clauses} with {right}");
        assert_eq!(warnings(&db, call, &claims(right)), [""; 0], "{clauses} with {right}");
        for claim in wrong {
            assert_eq!(read(&db, call, &claims(claim), NAMES), "[]", "{clauses} with {claim}");
        }
    }
}

#[test]
fn claims_are_checked_in_rules_built_in_predicates_and_untyped_values() {
    let docs = docs(Options::default());
    let rules =
        ":rules [[(banned ?e ?n) [?e :doc/level ?n]] [(banned ?e ?n) [?e :doc/parent ?p] (banned ?p ?n)]]";
    let db = define(&docs, "?e ?c", &format!("{rules} :where [(not (banned ?e ?c))]"));
    let call = "(p/read? ?e ?claim/c)";
    assert_eq!([read(&db, call, "{:c 9}", NAMES), read(&db, call, "{:c \"9\"}", NAMES)], [LOW, "[]"]);
    assert!(warnings(&db, call, "{:c \"9\"}")[0].contains("?c must be of the type long"));
    assert_eq!(read(&db, "(> (claim \"c\") 5)", "{:c 6}", NAMES), "[\"low\" \"top\"]");
    assert_eq!(read(&db, "(> ?claim/c 5)", "{:c \"1\"}", NAMES), "[]");

    let db = define(&docs, "?e", ":where [(not-join [?e] [(annals/claim \"c\") ?c] [?e :doc/level ?c])]");
    assert_eq!(
        ["{:c 9}", "{:c \"9\"}", "{}"].map(|claims| read(&db, "p/read?", claims, NAMES)),
        [LOW, "[]", "[\"low\" \"top\"]"]
    );

    let levels = "[:find [?l ...] :where [_ :doc/level ?l]]";
    for clauses in [
        "[?a :db/ident :doc/level] [(<= ?v ?c)]",
        "(not [?a :db/ident :doc/level] [(= ?v ?c)])",
        "(not (or [?a :db/ident :doc/level] [?a :db/ident :secret/pay]) [(= ?v ?c)])",
        "[(hash-set ?c) ?s] (not [?a :db/ident :doc/level] [(contains? ?s ?v)])",
        "(or-join [?a ?v ?c] (not [?a :db/ident :doc/level]) [(not= ?v ?c)])",
        "[?a :db/ident ?n] (not [(contains? #{:doc/level} ?n)] [(= ?v ?c)])",
        "[?a :db/ident ?n] (not [(= ?n :doc/level)] [(= ?v ?c)])",
    ] {
        let db = define(&docs, "?a ?v ?c", &format!(":where [{clauses}]"));
        let right = if clauses.contains("<=") { "{:c 2}" } else { "{:c 9}" };
        let found = [right, "{:c \"9\"}"].map(|claims| read(&db, "(p/read? ?a ?v ?claim/c)", claims, levels));
        assert_eq!(found, ["[1]", "[]"], "{clauses}");
    }

    let untyped = Db::empty(Incarnation(6), Options { schema_on_write: false, ..Options::default() });
    let untyped = commit(&untyped, r#"[{:doc/name "low" :doc/level 1} {:doc/name "top" :doc/level 9}]"#);
    for (clauses, right) in
        [("[?e :doc/level ?l] [(< ?l ?c)]", "{:c 2}"), ("(not [?e :doc/level ?c])", "{:c 9}")]
    {
        let db = define(&untyped, "?e ?c", &format!(":where [{clauses}]"));
        assert_eq!(
            [right, "{:c \"9\"}"].map(|claims| read(&db, call, claims, NAMES)),
            [LOW, "[]"],
            "{clauses}"
        );
    }
}

#[test]
fn a_claim_may_have_another_type_where_that_cannot_grant_access() {
    let docs = docs(Options::default());
    for (clauses, claim) in [
        ("(or [?e :doc/level ?c] [?e :doc/name ?c])", "\"low\""),
        ("[?e :doc/open true] (not-join [?c] [(get ?c :plan) ?p] [(= ?p \"suspended\")])", "{:a 1}"),
        (
            "(or-join [?c ?m] (and [(string? ?c)] [(parse-long ?c) ?m]) (and [(int? ?c)] [(identity ?c) ?m]))
             [?e :doc/level ?l] [(<= ?l ?m)]",
            "\"2\"",
        ),
        ("[(parse-long ?c) ?n] [?e :doc/level ?l] [(<= ?l ?n)]", "\"2\""),
        ("[?e :doc/level ?l] (or (and [(number? ?c)] [(< ?l ?c)]) (and [(string? ?c)] [(= ?l 1)]))", "\"x\""),
        ("(or-join [?e] [?e :doc/open true] (and [(annals/claim \"no\") ?n] (not [?e :doc/level ?n])))", "1"),
        ("[?e :doc/open true] (not-join [?e] [?e :doc/name] [(annals/claim \"no\") ?n] [(true? ?n)])", "1"),
    ] {
        let db = define(&docs, "?e ?c", &format!(":where [{clauses}]"));
        assert_eq!(read(&db, "(p/read? ?e ?claim/c)", &format!("{{:c {claim}}}"), NAMES), LOW, "{clauses}");
    }
}

#[test]
fn a_limit_on_one_attribute_leaves_the_values_of_others_visible() {
    for limit in ["[(<= ?v ?c)]", "(not [(> ?v ?c)])"] {
        let clauses = format!(":where [(or-join [?a ?v ?c] (not [?a :db/ident :doc/level]) {limit})]");
        let db = define(&docs(Options::default()), "?a ?v ?c", &clauses);
        let values = "[:find [?v ...] :where (or [_ :doc/level ?v] [_ :doc/name ?v])]";
        let found =
            ["{:c 2}", "{:c \"2\"}"].map(|claims| read(&db, "(p/read? ?a ?v ?claim/c)", claims, values));
        assert_eq!(found, ["[1 \"low\" \"top\"]", "[\"low\" \"top\"]"], "{limit}");
    }
}

/// Each of these hides the pay and shows the names, given `:secret/pay` as `?x`.
const HIDING: &[&str] = &[
    "[?a :db/ident ?n] (not [_ :role/hides ?n])",
    "[?a :db/ident ?n] [(tuple 1 ?n) ?k] (not [_ :ban/name ?k])",
    "[?a :db/ident ?n] (not [(ground [:secret/pay :doc/due]) [?n ...]])",
    "[?a :db/ident ?n] (not [(identity ?x) ?n])",
    "(is ?a ?n) [(not= ?n :doc/due)] (not (is ?a :secret/pay))",
    "[?a :db/ident ?n] [(get {:secret/pay 5} ?n 0) ?l] [(< ?l 5)]",
    "[(pull $ [:db/ident] ?a) ?m] [(:db/ident ?m) ?n] [(not= ?n :secret/pay)]",
    "[(entity $ ?a) ?m] (not-join [?m] [(:db/ident ?m) ?n] [(= ?n :secret/pay)])",
    "(not [?a :db/ident :secret/pay])",
    "(not [?a :db/ident ?x])",
    "(not-join [?a] [(ground :secret/pay) ?p] [?a :db/ident ?p])",
    "(not-join [?a] [_ :role/hides ?n] [?a :db/ident ?n])",
    "(not (is ?a :secret/pay))",
    "[?a :db/ident ?n] [(not= ?n :secret/pay)]",
    "[?a :db/ident ?n] [(!= ?x ?n)]",
    "[(ident $ ?a) ?n] (not [(contains? #{:secret/pay} ?n)])",
    "[(get-else $ ?a :db/ident :none) ?n] (not [(#{:secret/pay} ?n)])",
    "[?a :db/ident ?n] [(namespace ?n) ?ns] [(not= ?ns \"secret\")]",
    "[?a :db/ident ?n] [(namespace ?n) ?ns] [(= ?ns \"doc\")]",
    "[(entid $ ?x) ?hidden] [(not= ?a ?hidden)]",
    "[?a :db/ident :doc/name]",
    "[?a :db/ident ?n] [(contains? #{:doc/name} ?n)]",
    "[(ground [:doc/name]) [?n ...]] [?a :db/ident ?n]",
];

#[test]
fn a_rename_neither_widens_nor_narrows_a_policy() {
    let (call, pay) = ("(p/read? ?a :secret/pay)", "[:find [?p ...] :where [_ :secret/pay ?p]]");
    for (clauses, keep_history) in HIDING.iter().flat_map(|clauses| [(clauses, true), (clauses, false)]) {
        let db = commit(&docs(Options { keep_history, ..Options::default() }), "[{:role/hides :secret/pay}]");
        let mut db =
            define(&db, "?a ?x", &format!(":rules [[(is ?a ?n) [?a :db/ident ?n]]] :where [{clauses}]"));
        for rename in [
            "[]",
            "[{:db/id :secret/pay :db/ident :doc/pay} {:db/id :doc/name :db/ident :doc/title}]",
            "[{:db/id :secret/pay :db/ident :doc/wage}]",
            "[{:db/id :p/read? :db/ident :p/visible?}]",
        ] {
            db = index(&commit(&db, rename));
            let found = [read(&db, call, "{}", pay), read(&db, call, "{}", NAMES)];
            assert_eq!(found, ["[]", "[\"low\" \"top\"]"], "{clauses} after {rename}");
        }
    }
}

#[test]
fn a_rename_into_a_hidden_namespace_hides_and_a_new_function_accepts_the_current_names() {
    let body = ":where [[?a :db/ident ?n] [(namespace ?n) ?ns] [(not= ?ns \"secret\")]]";
    let db = define(&docs(Options::default()), "?a", body);
    let db =
        commit(&db, "[{:db/id :doc/name :db/ident :secret/name} {:db/id :secret/pay :db/ident :doc/pay}]");
    let pay = "[:find [?p ...] :where [_ :doc/pay ?p]]";
    assert_eq!([NAMES, pay].map(|query| read(&db, "(p/read? ?a)", "{}", query)), ["[]", "[]"]);
    let db = define(&db, "?a", &format!(":doc \"reviewed\" {body}"));
    assert_eq!([NAMES, pay].map(|query| read(&db, "(p/read? ?a)", "{}", query)), ["[]", "[70]"]);
}

#[test]
fn the_weighted_attributes_of_a_search_follow_a_rename() {
    let db = commit(&docs(Options::default()), "[[:db/add :doc/name :db/fulltext true]]");
    let search = r#"(not [(fulltext $ {:doc/name 2} "top") [[?e]]])"#;
    // A predicate that reads names is evaluated under each former naming too.
    for clauses in ["[?e :doc/level]", "[?e :doc/state ?s] [?s :db/ident ?name] [(keyword? ?name)]"] {
        let db = define(&db, "?e", &format!(":where [{clauses} {search}]"));
        let renamed = commit(&db, "[{:db/id :doc/name :db/ident :doc/title}]");
        let levels = "[:find [?l ...] :where [_ :doc/level ?l]]";
        assert_eq!([&db, &renamed].map(|db| read(db, "p/read?", "{}", levels)), ["[1]"; 2], "{clauses}");
        let reuse =
            "[{:db/ident :doc/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
        assert_eq!(
            try_commit(&renamed, reuse).err().map(|error| error.code()),
            Some(Code::InvalidAlterAttribute)
        );
    }
}

#[test]
fn functions_follow_a_renamed_enum() {
    let db = define(
        &docs(Options::default()),
        "?e",
        ":where [[?e :doc/state ?s] (not [?s :db/ident :state/draft])]",
    );
    let db = commit(
        &db,
        "[{:db/ident :doc/close :db/fn {:where [[?e :doc/state ?s] [?s :db/ident :state/draft]]
                                        :tx [[:db/add ?e :doc/level 0]]}}]",
    );
    let db = commit(&db, "[{:db/id :state/draft :db/ident :state/open}]");
    assert_eq!(read(&db, "p/read?", "{}", NAMES), LOW);
    assert_eq!(outcome(&db, "[:find [?n ...] :where [?e :doc/name ?n] [(p/read? ?e)]]"), LOW);
    assert_eq!(outcome(&commit(&db, "[[:doc/close]]"), "[:find [?l ...] :where [_ :doc/level ?l]]"), "[0 1]");
}

#[test]
fn names_that_are_read_as_data_follow_a_rename() {
    let rename = "[{:db/id :state/draft :db/ident :state/open} {:db/id :secret/pay :db/ident :doc/pay}]";
    for clauses in [
        "[(entity $ ?e) ?m] [(:doc/state ?m) ?s] [(not= ?s :state/draft)]",
        "(not [?e :doc/state [:db/ident :state/draft]])",
        "[(pull $ [*] ?e) ?m] [(:secret/pay ?m)]",
        "[(pull $ [:secret/pay] ?e) ?m] [(:secret/pay ?m)]",
    ] {
        let db = define(&docs(Options::default()), "?e", &format!(":where [{clauses}]"));
        assert_eq!(
            [&db, &commit(&db, rename)].map(|db| read(db, "p/read?", "{}", NAMES)),
            [LOW; 2],
            "{clauses}"
        );
    }
    let db = commit(&docs(Options::default()), "[{:role/hides :secret/pay}]");
    let db = define(&db, "?a", ":where [(not-join [?a] [_ :role/hides ?n] [?a :db/ident ?n])]");
    let reuse = "[{:db/ident :secret/pay :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
                  [:db/reuse-name :secret/pay]]";
    let db = commit(&commit(&db, rename), reuse);
    assert_eq!(read(&db, "(p/read? ?a)", "{}", "[:find [?p ...] :where [_ :doc/pay ?p]]"), "[]");
    assert_eq!(read(&db, "(p/read? ?a)", "{}", NAMES), "[\"low\" \"top\"]");

    let db = define(&docs(Options::default()), "?e", ":where [(not [?e :doc/state :state/draft])]");
    let db = commit(&commit(&db, rename), "[[:db/retract :state/open :db/ident :state/open]]");
    assert!(try_commit(&db, "[{:db/ident :state/draft}]").is_err());
}

#[test]
fn a_policy_keeps_reading_an_attribute_whose_former_name_is_reused() {
    let db = commit(&docs(Options::default()), "[{:db/id :doc/kind :db/ident :doc/old-kind}]");
    let db = define(&db, "?e ?a", ":where [[?e :doc/old-kind :a] [?a :db/ident ?n] [(not= ?n :secret/pay)]]");
    let db = commit(
        &db,
        "[{:db/ident :doc/kind :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
          [:db/reuse-name :doc/kind]]",
    );
    assert_eq!(read(&db, "p/read?", "{}", NAMES), LOW);
}

#[test]
fn a_claim_that_is_compared_with_all_values_hides_no_other_type_and_gets_a_warning() {
    let db = define(
        &docs(Options::default()),
        "?e ?v ?c",
        ":where [[?e :doc/kind ?k] [(= ?k :a)] [(not= ?v ?c)]]",
    );
    let call = "(p/read? ?e ?v ?claim/c)";
    assert_eq!(read(&db, call, "{:c \"x\"}", "[:find [?l ...] :where [_ :doc/level ?l]]"), "[1]");
    assert!(warnings(&db, call, "{}")[0].contains("the type of ?c cannot be checked"));
}

#[test]
fn a_name_that_is_in_use_does_not_pass_to_another_attribute() {
    let rename = "[{:db/id :secret/pay :db/ident :doc/wage}]";
    let reuse = "{:db/ident :secret/pay :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
                 [:db/reuse-name :secret/pay]";
    let swap = "[{:db/id :secret/pay :db/ident :doc/due} {:db/id :doc/due :db/ident :secret/pay}]";
    let docs = docs(Options::default());
    let with_function = define(&docs, "?a", ":where [(not [?a :db/ident :secret/pay])]");
    let with_spec = commit(&docs, "[{:db/ident :doc/paid :db.entity/attrs [:secret/pay]}]");
    for (db, user) in [(&with_function, ":p/read?"), (&with_spec, ":doc/paid")] {
        for error in [try_commit(&commit(db, rename), &format!("[{reuse}]")), try_commit(db, swap)] {
            let error = error.err().expect("it is rejected");
            assert!(error.code() == Code::InvalidAlterAttribute && error.message().contains(user), "{error}");
        }
    }
    assert!(try_commit(&with_function, "[[:db/retract :secret/pay :db/ident :secret/pay]]").is_err());
    let updated = "{:db/ident :p/read? :db/fn {:params [?a] :where [(not [?a :db/ident :doc/wage])]}}";
    commit(&commit(&with_function, rename), &format!("[{reuse} {updated}]"));

    // The database does not know the arguments in grants.
    for keep_history in [true, false] {
        let db = self::docs(Options { keep_history, ..Options::default() });
        let db = define(&db, "?a ?x", ":where [(not [?a :db/ident ?x])]");
        let db = index(&commit(&commit(&db, rename), &format!("[{reuse}]")));
        let call = "(p/read? ?a :secret/pay)";
        assert_eq!(read(&db, call, "{}", "[:find [?p ...] :where [_ :doc/wage ?p]]"), "[]");
        assert!(warnings(&db, call, "{}")[0].contains("has passed to another entity"));
        assert_eq!(read(&db, "(p/read? ?a :doc/wage)", "{}", NAMES), "[\"low\" \"top\"]");
    }
}

#[test]
fn an_earlier_basis_has_its_renamed_attributes_without_history() {
    let db = commit(
        &docs(Options { keep_history: false, ..Options::default() }),
        "[{:db/ident :doc/key :db/valueType :db.type/tuple :db/tupleAttrs [:doc/name :doc/level]
           :db/cardinality :db.cardinality/one}]",
    );
    let db = commit(&db, "[{:db/id :doc/name :db/ident :doc/title}]");
    let db = index(&commit(&commit(&db, "[{:doc/name \"new\"}]"), "[{:db/ident :state/later}]"));
    let reopened = Db::open(db.base().expect("it is indexed").clone());
    assert_eq!(outcome(&reopened.at(T(5)).unwrap(), NAMES), "[\"low\" \"new\" \"top\"]");
}

#[test]
fn a_composite_is_hidden_with_its_member() {
    let composite = |name: &str, member: &str| {
        format!(
            "{{:db/ident :doc/{name} :db/valueType :db.type/tuple :db/tupleAttrs [:doc/name {member}]
               :db/cardinality :db.cardinality/one :db/index true}}"
        )
    };
    let composites = format!("[{} {}]", composite("paid", ":secret/pay"), composite("ranked", ":doc/level"));
    let db = commit(&commit(&docs(Options::default()), &composites), DATA);
    let db = define(&db, "?a", ":where [(not [?a :db/ident :secret/pay])]");
    for (query, expected) in [
        ("[:find [?k ...] :where [_ :doc/paid ?k]]", "[]"),
        ("[:find ?e :where [?e :doc/paid [\"low\" 70]]]", "#{}"),
        (
            "[:find (pull ?e [:doc/paid :doc/ranked]) . :where [?e :doc/name \"low\"]]",
            "{:doc/ranked [\"low\" 1]}",
        ),
    ] {
        assert_eq!(read(&db, "(p/read? ?a)", "{}", query), expected);
    }
}

#[test]
fn likely_mistakes_get_a_warning() {
    let docs = docs(Options::default());
    for (clauses, expected) in [
        ("[?e :doc/name ?title] [?a :db/ident]", "the parameter ?name is not used"),
        ("[?e :doc/name ?title] [?a :db/ident]", "the variable ?title is not connected"),
        ("[?e :doc/name ?name]", "the parameter ?a is not used"),
        ("[?e :doc/name ?name] (not [?a :db/ident :secret/pai])", "nothing has the ident :secret/pai"),
        (
            "[?e :doc/level] [?a :db/ident] [?d :doc/name ?name] [?d :doc/open true]",
            "?name is not connected to the datom",
        ),
        ("[?e :doc/name ?name] [(= ?a ?a)]", "(= ?a ?a) always has the same result"),
    ] {
        let db = define(&docs, "?e ?a ?name", &format!(":where [{clauses}]"));
        let found = warnings(&db, "(p/read? ?e ?a ?claim/name)", "{}");
        assert!(found.iter().any(|warning| warning.contains(expected)), "{clauses}: {found:?}");
    }
    let clauses = "[?e :doc/level ?_any] (or-join [?e ?name] [?e :doc/open true] (and [?d :doc/name ?name] [?d :doc/open true]))";
    let db = define(&docs, "?e _ ?name", &format!(":where [{clauses}]"));
    assert_eq!(warnings(&db, "(p/read? ?e ?a ?claim/name)", "{}"), [""; 0]);
}

const MANUAL: &str = include_str!("../../../../docs/policies.md");

/// The database with every transaction of the manual's page.
fn manual() -> Db {
    let transactions =
        MANUAL.split("```clojure tx\n").skip(1).map(|rest| rest.split("```").next().expect("a block ends"));
    transactions.fold(Db::empty(Incarnation(7), Options::default()), |db, text| commit(&db, text))
}

fn write(db: &Db, (read, write): (&str, &str), claims: &str, text: &str) -> Result<Db, Error> {
    let (read, write): (Vec<Edn>, Vec<Edn>) = (read_all(read)?, read_all(write)?);
    let functions = &Datalog::default();
    let context = Context { functions, ..Context::default() };
    let policy = Policy { read: Some(&read), write: &write, functions: &[] };
    let body = Policies::default().transact(
        db,
        db,
        &read_one(text)?,
        &context,
        &actor(claims),
        Some(policy),
        false,
    )?;
    db.fork().apply(&body)
}

#[test]
fn the_policies_of_the_manual_have_no_warnings() {
    let calls: Vec<&str> =
        MANUAL.split("-policy '").skip(1).map(|rest| rest.split('\'').next().unwrap()).collect();
    let (db, claims) = (manual(), r#"{:tenant "acme" :sub "ana"}"#);
    assert!(calls.len() >= 8, "{calls:?}");
    for call in calls {
        assert_eq!(
            (read(&db, call, claims, "[:find ?x . :where [(ground 1) ?x]]"), warnings(&db, call, claims)),
            ("1".into(), vec![])
        );
    }
}

#[test]
fn the_recipe_for_components_keeps_tenants_apart() {
    let (db, call) = (manual(), "(doc/or-part-of-tenant? ?e ?claim/tenant)");
    let id = |db: &Db, title: &str| outcome(db, &format!("[:find ?e . :where [?e :doc/title {title:?}]]"));
    let as_acme = |db: &Db, text: String| write(db, (call, call), "{:tenant \"acme\"}", &text);
    let own = id(&db, "Anvils");
    let db = as_acme(&db, format!("[{{:db/id {own} :doc/part [{{:doc/title \"Horn\"}}]}}]")).unwrap();
    let titles = "[:find [?t ...] :where [_ :doc/title ?t]]";
    assert_eq!(read(&db, call, "{:tenant \"acme\"}", titles), "[\"Anvils\" \"Horn\"]");
    assert_eq!(read(&db, call, "{:tenant \"globex\"}", titles), "[\"Domination\"]");
    let (part, other) = (id(&db, "Horn"), id(&db, "Domination"));
    for text in [
        format!("[{{:db/id {own} :doc/part [{{:doc/title \"x\" :doc/tenant \"globex\"}}]}}]"),
        format!("[[:db/add {part} :doc/tenant \"globex\"]]"),
        format!("[[:db/add {own} :doc/part {other}]]"),
        format!("[[:db/add {other} :doc/part {part}]]"),
    ] {
        assert_eq!(
            as_acme(&db, text.clone()).err().map(|error| error.code()),
            Some(Code::PolicyDenied),
            "{text}"
        );
    }
    let db = as_acme(&db, format!("[[:db/retractEntity {own}]]")).unwrap();
    assert_eq!(outcome(&db, titles), "[\"Domination\"]");
}

#[test]
fn the_recipe_for_membership_rows_lets_only_admins_add_members() {
    let policy = ("(org/read? ?e ?claim/sub)", "(org/write? ?e ?a ?claim/sub)");
    let db = commit(
        &manual(),
        r#"[{:db/id "a" :org/name "a"} {:db/id "b" :org/name "b"} {:note/org "b" :note/text "private"}
            {:member/org "a" :member/user "ana" :member/admin true} {:member/org "a" :member/user "bob"}]"#,
    );
    let id = |pattern: &str| outcome(&db, &format!("[:find ?e . :where [?e {pattern}]]"));
    let (a, b, bob) = (id(":org/name \"a\""), id(":org/name \"b\""), id(":member/user \"bob\""));
    for (user, text, is_allowed) in [
        ("bob", format!("{{:note/org {a} :note/text \"hi\"}}"), true),
        ("ana", format!("{{:member/org {a} :member/user \"cid\"}}"), true),
        ("ana", format!("[:db/retractEntity {bob}]"), true),
        ("bob", format!("{{:note/org {b} :note/text \"hi\"}}"), false),
        ("bob", format!("{{:member/org {a} :member/user \"cid\"}}"), false),
        ("bob", format!("[:db/add {bob} :member/admin true]"), false),
        ("bob", format!("{{:note/org {a} :member/org {b} :member/user \"bob\"}}"), false),
        ("ana", format!("{{:member/org {b} :member/user \"ana\" :member/admin true}}"), false),
        ("ana", format!("[:db/add {bob} :member/org {b}]"), false),
        ("eve", format!("{{:member/org {a} :member/user \"eve\" :member/admin true}}"), false),
    ] {
        let denied = write(&db, policy, &format!("{{:sub {user:?}}}"), &format!("[{text}]"))
            .err()
            .map(|error| error.code());
        assert_eq!(denied, (!is_allowed).then_some(Code::PolicyDenied), "{user}: {text}");
    }
    let readable = "[:find [?v ...] :where (or [_ :org/name ?v] [_ :note/text ?v] [_ :member/user ?v])]";
    assert_eq!(read(&db, policy.0, "{:sub \"bob\"}", readable), "[\"a\" \"ana\" \"bob\"]");
}
