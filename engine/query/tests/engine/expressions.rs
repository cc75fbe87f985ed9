//! Nested calls: their results, their plans, and their use in stored functions and policies.

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Dialect, Edn, Error, read_all, read_one};
use annals_query::policy::Policies;
use annals_query::{Argument, Datum, Operator, Prepared, QueryCtx, answer};
use annals_seeds::seeds;

use crate::policies::{actor, commit, outcome, try_commit};
use crate::random::Random;
use crate::support::{arguments, by_every_plan, prepared};

const SCHEMA: &str = "[
 {:db/ident :i/no :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :i/count :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :i/price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
 {:db/ident :i/rate :db/valueType :db.type/double :db/cardinality :db.cardinality/one}
 {:db/ident :i/open :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}
 {:db/ident :f/double :db/fn {:params [?x] :find [?y .] :where [[(* (+ ?x 0) 2) ?y]]}}]";

const DATA: &str = "[
 {:i/no 1 :i/count 0 :i/price 2.50M :i/rate 0.5 :i/open false}
 {:i/no 2 :i/count 4 :i/price 1.00M}
 {:i/no 3 :i/count 5}]";

const ITEMS: &str = "[?e :i/no ?n] [?e :i/count ?c]";

fn items() -> Db {
    commit(&commit(&Db::empty(Incarnation(7), Options::default()), SCHEMA), DATA)
}

/// The printed rows, which every plan must give.
pub(crate) fn rows(db: &Db, query: &str, args: &str) -> String {
    let args = arguments(db, args);
    let prepared =
        Prepared::new(&Edn::string(query), &args).unwrap_or_else(|error| panic!("{query}: {error}"));
    let row = |row: &Vec<Datum>| Vec::from_iter(row.iter().map(|cell| cell.to_edn().to_string())).join(" ");
    Vec::from_iter(by_every_plan(query, &prepared, &args).iter().map(row)).join(", ")
}

/// The error of preparing or running a query.
pub(crate) fn error(db: &Db, query: &str, args: &str) -> Error {
    crate::support::answer(db, query, args).expect_err(query)
}

fn check_values(clauses: &str, cases: &[(&str, &str)]) {
    let db = items();
    for (expression, expected) in cases {
        let query = format!("[:find ?n ?x :where {clauses} [{expression} ?x] :order-by ?n]");
        assert_eq!(rows(&db, &query, ""), *expected, "{expression}");
    }
}

#[test]
fn nested_calls_are_evaluated() {
    check_values(
        ITEMS,
        &[
            ("(* (+ ?n ?c) 2)", "1 2, 2 12, 3 16"),
            ("(+ ?n (inc 1))", "1 3, 2 4, 3 5"),
            ("[* [+ ?n ?c] 2]", "1 2, 2 12, 3 16"),
            ("(inc (:k (hash-map :k ?c)))", "1 1, 2 5, 3 6"),
            ("(first (map (partial + ?c) [10]))", "1 10, 2 14, 3 15"),
            ("(not (> ?c 4))", "1 true, 2 true, 3 false"),
            ("(:i/count (pull $ [:i/count] ?e))", "1 0, 2 4, 3 5"),
            ("(inc (f/double (f/double (inc ?c))))", "1 5, 2 21, 3 25"),
            ("(inc (q [:find ?c . :in $ ?n :where [?e :i/no ?n] [?e :i/count ?c]] $ (inc ?n)))", "1 5, 2 6"),
        ],
    );
}

#[test]
fn nil_reaches_only_the_functions_that_accept_it() {
    check_values(
        ITEMS,
        &[
            ("(inc (get {1 10} ?n))", "1 11"),
            ("(coalesce (get {1 10} ?n) 0)", "1 10, 2 0, 3 0"),
            ("(coalesce (inc (get {1 10} ?n)) (get {2 false} ?n))", "1 11, 2 false"),
            ("(nil? (get {1 10} ?n))", "1 false, 2 true, 3 true"),
            ("(when (> ?c 0) (inc ?c))", "2 5, 3 6"),
            ("(coalesce (q [:find ?p . :in $ ?e :where [?e :i/price ?p]] $ ?e) 0)", "1 2.50M, 2 1.00M, 3 0M"),
        ],
    );
    let query = "[:find ?x :where [(ground [nil 1]) [?a ?b]] [(coalesce (if ?b ?a 2) 3) ?x]]";
    assert_eq!(rows(&items(), query, ""), "3");
}

#[test]
fn an_argument_that_a_conditional_skips_cannot_fail() {
    check_values(
        ITEMS,
        &[
            ("(if (> ?c 0) (/ 20 ?c) -1)", "1 -1, 2 5, 3 4"),
            ("(if-not (> ?c 0) -1 (inc (/ 20 ?c)))", "1 -1, 2 6, 3 5"),
            ("(cond (= ?c 0) 0 (> (/ 20 ?c) 4) 1 :else (/ 20 ?c))", "1 0, 2 1, 3 4"),
            ("(and (> ?c 0) (= (/ 20 ?c) 5))", "1 false, 2 true, 3 false"),
            ("(or (= ?c 0) (/ 20 ?c))", "1 true, 2 5, 3 4"),
            ("(coalesce (get {0 7} ?c) (/ 20 ?c))", "1 7, 2 5, 3 4"),
            ("(if false (/ 1 0) ?c)", "1 0, 2 4, 3 5"),
        ],
    );
    let query = format!("[:find ?x :where {ITEMS} [(if (< ?c 5) (inc (/ 20 ?c)) 0) ?x]]");
    let error = error(&items(), &query, "");
    let span = error.span().expect("it has a position");
    assert_eq!(error.code(), Code::DivisionByZero);
    assert_eq!(&query[span.start as usize..span.end as usize], "(/ 20 ?c)");
}

#[test]
fn optional_values_keep_their_rows() {
    check_values(
        "[?e :i/no ?n] (optional [?e :i/price ?p]) (optional [?e :i/rate ?r]) (optional [?e :i/open ?o])",
        &[
            ("(inc (* ?p 2))", "1 6.00M, 2 3.00M, 3 nil"),
            ("(if (> ?n 1) (inc ?p) 0M)", "1 0M, 2 2.00M, 3 nil"),
            ("(coalesce ?o true)", "1 false, 2 true, 3 true"),
            ("(coalesce ?p 0)", "1 2.50M, 2 1.00M, 3 0M"),
            ("(coalesce ?p 0.5)", "1 2.50M, 2 1.00M, 3 0.5M"),
            ("(coalesce (* ?r 2) 0)", "1 1.0, 2 0.0, 3 0.0"),
            ("(coalesce (get {1 1} ?n) 0.5)", "1 1.0, 2 0.5, 3 0.5"),
        ],
    );
}

/// An expression on `?n` and `?c`, and its value for them: `None` for a failure, and `Some(None)` for nil.
fn random_expression(random: &mut Random, depth: usize, (n, c): (i64, i64)) -> (String, Option<Option<i64>>) {
    let choice = random.below(if depth == 0 { 3 } else { 8 });
    let mut operand = || random_expression(random, depth - 1, (n, c));
    match choice {
        0 => ("?c".to_owned(), Some(Some(c))),
        1 => ("(get {1 10 2 0} ?n)".to_owned(), Some([Some(10), Some(0), None][n as usize - 1])),
        2 => ("(/ 20 ?c)".to_owned(), 20_i64.checked_div(c).map(Some)),
        3 => {
            let (text, x) = operand();
            (format!("(inc {text})"), x.map(|x| x.map(|x| x + 1)))
        }
        4 | 5 => {
            let [(a, x), (b, y)] = [operand(), operand()];
            (format!("(coalesce {a} {b})"), x.and_then(|x| if x.is_some() { Some(x) } else { y }))
        }
        _ => {
            let [(a, test), (b, x), (c, y)] = [operand(), operand(), operand()];
            (format!("(if (> {a} 4) {b} {c})"), test.and_then(|test| if test > Some(4) { x } else { y }))
        }
    }
}

#[test]
fn random_expressions_have_the_value_of_their_evaluation() {
    let db = items();
    for seed in seeds(0..150) {
        for (n, c) in [(1, 0), (2, 4), (3, 5)] {
            let (expression, expected) = random_expression(&mut Random(seed), 3, (n, c));
            let query =
                format!("[:find ?x :where {ITEMS} [(<= {n} ?n)] [(<= ?n {n})] [(identity {expression}) ?x]]");
            match expected {
                Some(value) => {
                    let found = crate::support::answer(&db, &query, "").expect(&query);
                    assert_eq!(found, Vec::from_iter(value.map(|x| vec![Datum::long(x)])), "{query}");
                }
                None => assert_eq!(error(&db, &query, "").code(), Code::DivisionByZero, "{query}"),
            }
        }
    }
}

#[test]
fn generated_variables_are_local_to_every_construct() {
    let db = items();
    let rules = "[[(share ?c ?x) [(if (> ?c 0) (/ 20 ?c) 0) ?x]]]";
    for (clauses, expected) in [
        ("(not [(> (inc ?c) 1)])", "1"),
        ("(or [(= (inc ?c) 1)] [(= ?c 5)])", "1, 3"),
        ("(or (not [(nil? (get {1 1} ?n))]) [(= (* 2 (inc ?n)) 6)])", "1, 2"),
        ("(optional [?e :i/price ?p] [(> (* ?p 2) 3M)]) [(nil? ?p)]", "2, 3"),
        ("(given ?least [(>= (coalesce (get {2 9} ?n) ?c) (inc ?least))])", "2, 3"),
        ("(share ?c 5)", "2"),
    ] {
        let query =
            format!("[:find ?n :in $ % ?least :where {ITEMS} {clauses} [(some? ?least)] :order-by ?n]");
        assert_eq!(rows(&db, &query, &format!("{rules} 4")), expected, "{clauses}");
    }
}

#[test]
fn aggregates_and_windows_take_expressions() {
    let db = items();
    for (query, expected) in [
        ("(sum (* ?p ?c)) :with ?e :where [?e :i/price ?p] ITEMS", "4.00M"),
        ("(count ?e) (sum (when (> ?c 4) ?c)) (count (get {1 1 2 1} ?n)) :where ITEMS", "3 5 2"),
        ("?n (max (- ?c)) :where ITEMS :order-by (max (- ?c))", "3 -5, 2 -4, 1 0"),
        ("?n (max (f/double ?c)) :where ITEMS :order-by ?n :desc (max (f/double ?c))", "3 10, 2 8, 1 0"),
        ("(sum (quot ?c 4)) :with (quot ?c 4) :where ITEMS", "1"),
        ("?n ?t :where ITEMS [(over (sum (* ?n ?c)) :order-by (- ?n)) ?t] :order-by ?n", "1 23, 2 23, 3 15"),
        ("?n ?t :where ITEMS [(over (count (get {1 1} ?n))) ?t] :order-by ?n", "1 1, 2 1, 3 1"),
        ("?n :where [(q [:find ?n (max (when (> ?c 4) ?c)) :where ITEMS] $) [[?n ?m]]] [(!= ?m 0)]", "3"),
    ] {
        let query = format!("[:find {}]", query.replace("ITEMS", ITEMS));
        assert_eq!(rows(&db, &query, ""), expected, "{query}");
    }
}

#[test]
fn an_expression_has_the_plan_of_its_flat_form() {
    let args = arguments(&items(), "");
    let plan = |query: &str| {
        let query = format!("[:find {}]", query.replace("ITEMS", ITEMS));
        let plan = prepared(&query, &args).explain(&args, None).expect("it has a plan");
        assert!(!plan.to_string().contains("?_"), "{plan}");
        let step = |step: &Operator| format!("{} {:?}", step.text, step.expected);
        Vec::from_iter(plan.operators.iter().chain(&plan.result).map(step)).join("\n")
    };
    for (nested, flat, inner) in [
        ("?e :where ITEMS [(> (- ?c ?n) 0)]", "?e :where ITEMS [(- ?c ?n) ?t] [(> ?t 0)]", "(- ?c ?n)"),
        ("?x :where ITEMS [(* (+ ?c ?n) 2) ?x]", "?x :where ITEMS [(+ ?c ?n) ?t] [(* ?t 2) ?x]", "(+ ?c ?n)"),
        (
            "(sum (* ?c ?n)) :with ?e :where ITEMS",
            "(sum ?t) :with ?e :where ITEMS [(* ?c ?n) ?t]",
            "(* ?c ?n)",
        ),
        (
            "?x :where ITEMS [(if (> ?c 0) 1 2) ?x]",
            "?x :where ITEMS [(> ?c 0) ?t] [(if ?t 1 2) ?x]",
            "(> ?c 0)",
        ),
        (
            "?x :where ITEMS [(over (sum (* ?c ?n))) ?x]",
            "?x :where ITEMS [(* ?c ?n) ?t] [(over (sum ?t)) ?x]",
            "(* ?c ?n)",
        ),
    ] {
        assert_eq!(plan(nested), plan(flat).replace("?t", inner));
    }
}

#[test]
fn a_literal_list_stays_one() {
    let db = items();
    for (call, expected) in [
        ("(count (1 2 3))", "3"),
        ("(identity (:a :b))", "[:a :b]"),
        ("(identity [inc 1])", "[inc 1]"),
        ("(identity (quote (inc ?x)))", "[inc ?x]"),
        ("(map (partial + 1) (1 2))", "[2 3]"),
        ("(q [:find ?y . :in ?y] (inc 1))", "[inc 1]"),
    ] {
        assert_eq!(rows(&db, &format!("[:find ?x :where [{call} ?x]]"), ""), expected);
    }
}

#[test]
fn a_query_that_is_passed_as_a_value_can_nest() {
    let args = arguments(&items(), "");
    let query = read_one(&format!("[:find (max (* (inc ?c) 2)) . :where {ITEMS} [(< (f/double ?n) 5)]]"));
    let value = Datum::from_edn(&query.expect("it is EDN")).expect("it is a value").to_edn();
    let prepared = Prepared::new(&value, &args).expect("it is valid");
    assert_eq!(answer(&prepared, &args, QueryCtx::default()).expect("it runs"), Edn::long(10));
}

#[test]
fn invalid_expressions_are_rejected() {
    let db = items();
    let deep = |depth: usize| format!("[(pos? {}?c{})]", "(inc ".repeat(depth), ")".repeat(depth));
    assert_eq!(rows(&db, &format!("[:find (count ?e) :where {ITEMS} {}]", deep(32)), ""), "3");
    for (clause, code, part) in [
        (deep(33).as_str(), Code::QueryTooComplex, "depth of 32"),
        ("[(= ?c (max ?c))]", Code::InvalidClause, "only in :find"),
        ("[(> (over (rank) :order-by ?c) 1)]", Code::InvalidClause, "bind it first"),
        ("[(count [(inc ?c)]) ?x]", Code::InvalidClause, "(vector"),
        ("[(> (inc ?z) 1)]", Code::InsufficientBinding, "?z is not bound in the call to inc"),
        ("[(> (incc ?c) 1)]", Code::UnknownFunction, "did you mean inc?"),
    ] {
        let error = error(&db, &format!("[:find ?e :where {ITEMS} {clause}]"), "");
        let text = format!("{} {}", error.message(), error.hint_text().unwrap_or_default());
        assert!(error.code() == code && text.contains(part) && error.span().is_some(), "{clause}: {text}");
    }
}

#[test]
fn the_compatible_dialect_has_no_nested_calls() {
    let args = [Argument::Db(items())];
    for query in ["?e :where ITEMS [(> (inc ?c) 1)]", "(sum (inc ?c)) :where ITEMS"] {
        let query = Edn::string(format!("[:find {}]", query.replace("ITEMS", ITEMS)));
        let error = Prepared::with_dialect(&query, &args, Dialect::Compatible).err().expect("it is rejected");
        assert_eq!(error.hint_text(), Some("bind the inner result first: [(inc ?c) ?y]"));
    }
}

#[test]
fn a_computed_input_of_a_subquery_is_a_departure() {
    let args = arguments(&items(), "");
    for (call, departures) in [("(f/double (inc ?c))", 1), ("(inc (f/double ?c))", 0)] {
        let prepared = prepared(&format!("[:find ?x :where {ITEMS} [{call} ?x]]"), &args);
        assert_eq!(prepared.checked().departures.len(), departures, "{call}");
    }
}

#[test]
fn an_update_is_recognized_through_nested_calls() {
    for (params, clauses, args) in [
        ("[[?n ?by]]", "[?e :i/no ?n] [?e :i/count ?c] [(* (+ ?c ?by) 1) ?new]", "[[1 2] [N 2]]"),
        ("[[?n ?by]]", "[?e :i/no ?n] [(+ (get-else $ ?e :i/count 0) ?by) ?new]", "[[1 2] [N 2]]"),
        (
            "[[?n ?by]]",
            "[?e :i/no ?n] [(if (> ?by 0) (+ (get-else $ ?e :i/count 0) ?by) 0) ?new]",
            "[[1 2] [N 2]]",
        ),
        (
            "?m",
            "[(first (vals ?m)) [[?n ?by]]] [?e :i/no ?n] [?e :i/count ?c] [(+ ?c ?by) ?new]",
            "{:a [[1 2] [N 2]]}",
        ),
    ] {
        let body = format!("{{:params [{params}] :where [{clauses}] :tx [[:db/add ?e :i/count ?new]]}}");
        let db = commit(&items(), &format!("[{{:db/ident :f/add :db/fn {body}}}]"));
        let call = |other: &str| try_commit(&db, &format!("[[:f/add {}]]", args.replace('N', other)));
        let after = call("2").expect(clauses);
        assert_eq!(rows(&after, &format!("[:find ?n ?c :where {ITEMS} :order-by ?n]"), ""), "1 2, 2 6, 3 5");
        assert_eq!(call("1").err().map(|error| error.code()), Some(Code::CallConflict), "{clauses}");
    }
}

/// The numbers that a caller with the claim `claim` can read under a policy with `clauses`, or the code of its error.
fn visible(clauses: &str, claim: &str) -> String {
    let body = format!("{{:params [?e ?claim] :where [[?e :i/count ?c] {clauses}]}}");
    let db = commit(&items(), &format!("[{{:db/ident :p/read? :db/fn {body}}}]"));
    let policy = read_all("(p/read? ?e ?claim/c)").expect("it is EDN");
    match Policies::default().restrict(&db, &db, &policy, &actor(&format!("{{:c {claim}}}"))) {
        Ok(db) => outcome(&db, "[:find [?n ...] :where [_ :i/no ?n] :order-by ?n]"),
        Err(error) => error.code().as_str().to_owned(),
    }
}

#[test]
fn a_policy_checks_the_types_of_claims_in_nested_calls() {
    for clauses in [
        "[(<= (inc ?c) ?claim)]",
        "(not [(> (inc ?c) ?claim)])",
        "[(not (> (* (inc ?c) 1) ?claim))]",
        "(or [(<= (inc ?c) ?claim)] [(< (+ ?c 9) ?claim)])",
        "[(<= (f/double ?c) (identity ?claim))]",
        "[(q [:find ?c . :in ?c ?claim :where [(<= (inc ?c) ?claim)]] (identity ?c) ?claim)]",
    ] {
        assert_eq!(visible(clauses, "3"), "[1]", "{clauses}");
        assert_eq!(visible(clauses, "\"3\""), "[]", "{clauses}");
    }
    for clauses in
        ["[(nil? (get ?claim ?c))]", "[(q [:find (max (inc ?c)) . :in ?c] ?c) ?m] [(<= ?m ?claim)]"]
    {
        assert_eq!(visible(clauses, "3"), Code::PolicyDenied.as_str(), "{clauses}");
    }
}
