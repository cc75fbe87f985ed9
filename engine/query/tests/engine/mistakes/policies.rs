//! A mistake in a policy shows no hidden row.

use annals_db::Db;
use annals_edn::{Code, Error, read_all, read_one};
use annals_query::policy::Policies;

use super::{orders, shop};
use crate::policies::{actor, commit, outcome, try_commit};

fn define(params: &str, clauses: &str) -> Result<Db, Error> {
    try_commit(&shop(), &format!("[{{:db/ident :p/read? :db/fn {{:params [{params}] :where [{clauses}]}}}}]"))
}

fn visible(db: &Db, call: &str, claims: &str) -> Result<String, Error> {
    let restricted = Policies::default().restrict(db, db, &read_all(call)?, &actor(claims))?;
    Ok(outcome(&restricted, &orders("", "")))
}

#[test]
fn a_policy_resolves_idents_and_converts_literals() {
    for (params, clauses, args, expected) in [
        ("?e", "[?e :order/status ?s] [(!= ?s :status/cancelled)]", "?e", "[1 3]"),
        ("?e", "[?e :order/status ?s] (not [(contains? [:status/cancelled] ?s)])", "?e", "[1 3]"),
        ("?e", "[?e :order/placed ?t] [(< ?t \"2020-01-01\")]", "?e", "[1]"),
        ("?a", "[(not= ?a :order/number)]", "?a", "[]"),
        ("?v", "[(not= ?v :status/paid)]", "?v", "[1 2 3 4]"),
        ("?e ?x", "[?e :order/status ?s] [(!= ?s ?x)]", "?e :status/cancelled", "[1 3]"),
        ("?e ?x", "[?e :order/status ?s] [(= ?s ?x)]", "?e ?claim/status", "[1 3]"),
        // These are evaluated by lookups.
        ("?e", "(not [?e :order/depot \"7\"])", "?e", "[2 3 4]"),
        ("?e ?x", "[?e :order/status ?x] [(!= ?x :status/paid)]", "?e ?claim/status", "[]"),
        ("?e ?x", "[?e :order/status ?x] [(= ?x :status/paid)]", "?e ?claim/status", "[1 3]"),
        ("?e ?xs", "[?e :order/depot] [(contains? ?xs \"admin\")]", "?e [\"admin\"]", "[1]"),
    ] {
        let found = visible(
            &define(params, clauses).unwrap(),
            &format!("(p/read? {args})"),
            "{:status :status/paid}",
        );
        assert_eq!(found.unwrap_or_else(|error| panic!("{clauses}: {error:?}")), expected, "{clauses}");
    }
}

#[test]
fn a_policy_follows_the_rename_of_an_ident_that_it_compares() {
    let clauses = "[?e :order/status ?s] [?s :db/ident ?name] [(keyword? ?name)] [(!= ?s :status/cancelled)]";
    let db = commit(&define("?e", clauses).unwrap(), "[{:db/id :status/cancelled :db/ident :status/void}]");
    assert_eq!(visible(&db, "p/read?", "{}").unwrap(), "[1 3]");
}

#[test]
fn a_policy_with_a_mistake_is_rejected() {
    for (params, clauses, args, code) in [
        ("?e", "[?e :order/status ?s] [(!= ?s :status/canceled)]", "?e", Code::NotAnEntity),
        ("?a", "[(not= ?a :order/prise)]", "?a", Code::NotAnEntity),
        ("?e", "[(missing? $ ?e :order/shiped)]", "?e", Code::NotAnEntity),
        ("?e", "(not [?e :order/depot :seven])", "?e", Code::IncomparableTypes),
        ("?e ?x", "(not [?e :order/status ?x])", "?e :status/canceled", Code::NotAnEntity),
        ("?e ?x", "(not [?e :order/depot ?x])", "?e \"7\"", Code::IncomparableTypes),
        ("?e ?depot", "[?e :order/depot ?depto]", "?e ?claim/depot", Code::UnjoinedVariable),
        ("?e ?depot", "(or-join [?e] [?e :order/depot ?depot])", "?e ?claim/depot", Code::UnjoinedVariable),
    ] {
        let call = format!("(p/read? {args})");
        let error = match define(params, clauses) {
            Ok(db) => {
                assert_eq!(
                    visible(&db, &call, "{:depot 7}").unwrap_err().code(),
                    Code::PolicyDenied,
                    "{clauses}"
                );
                let (call, actor) = (read_one(&call).unwrap(), actor("{:depot 7}"));
                Policies::default().verdicts(&call, &db, &db, None, &actor, &[]).expect_err(clauses)
            }
            Err(error) => error,
        };
        assert!(error.code() == code || error.detail("error") == Some(code.as_str()), "{clauses}: {error:?}");
    }
}

#[test]
fn a_misspelt_ident_in_a_claim_grants_nothing() {
    for clauses in ["(not [?e :order/status ?x])", "[?e :order/status ?s] [(!= ?s ?x)]"] {
        let db = define("?e ?x", clauses).unwrap();
        assert_eq!(
            visible(&db, "(p/read? ?e ?claim/x)", "{:x :status/canceled}").unwrap(),
            "[]",
            "{clauses}"
        );
    }
}

#[test]
fn a_policy_hides_a_row_whose_value_has_another_type_than_the_one_that_it_excludes() {
    let db = commit(&shop(), "[{:db/ident :h/differs? :db/fn {:params [?a ?b] :where [[(!= ?a ?b)]]}}]");
    for (clauses, expected) in [
        ("[?e :order/status ?s] [(h/differs? ?s :status/cancelled)]", "[1 3]"),
        ("[?e :order/price ?p] [(h/differs? ?p 9)]", "[1 3]"),
        ("[?e :order/number] [(get-else $ ?e :order/price 0) ?p] [(!= ?p 9)]", "[1 3 4]"),
        ("[?e :order/price ?p] [(!= (max ?p 0) 9)]", "[1 3]"),
        ("[?e :order/status ?s] [(distinct? ?s :status/cancelled)]", "[1 3]"),
        ("[?e :order/status ?s] (not [(some #{:status/cancelled} (vector ?s))])", "[1 3]"),
        ("[?e :order/status ?s] [(q [:find ?x . :in ?x :where [(!= ?x :status/cancelled)]] ?s)]", "[]"),
    ] {
        let db = commit(&db, &format!("[{{:db/ident :p/read? :db/fn {{:params [?e] :where [{clauses}]}}}}]"));
        assert_eq!(visible(&db, "(p/read? ?e)", "{}").unwrap(), expected, "{clauses}");
    }
}
