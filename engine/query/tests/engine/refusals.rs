//! Invalid queries are rejected before execution, with a code, a position and a hint.

use annals_edn::{Code, Edn, Error};
use annals_query::{Prepared, QueryCtx};

use crate::support::{arguments, people};

/// A query, its arguments after the database, the code, the text that the error points at, and a part of message or
/// hint.
type Case = (&'static str, &'static str, Code, &'static str, &'static str);

const CASES: &[Case] = &[
    (
        "[:find ?n :in $ % :where (r ?n)]",
        "[[(r (sum ?a)) [_ :p/age ?a]]]",
        Code::InvalidRule,
        "",
        "aggregate",
    ),
    ("[:find (sum (avg 2 ?a)) :where [_ :p/age ?a]]", "", Code::InvalidClause, "(avg 2 ?a)", "only in :find"),
    (
        "[:find (max (count ?a)) :where [_ :p/age ?a]]",
        "",
        Code::InvalidQuery,
        "(count ?a)",
        "cannot be nested",
    ),
    ("[:find (inc ?a) :where [_ :p/age ?a]]", "", Code::InvalidAggregate, "(inc ?a)", "is a function"),
    ("[:find ?s :where [_ :p/age ?a] [(sum ?a) ?s]]", "", Code::UnknownFunction, "sum", "only in :find"),
    (
        "[:find ?a :where [_ :p/age ?a] [(> ?a (avg ?a))]]",
        "",
        Code::InvalidClause,
        "(avg ?a)",
        "only in :find",
    ),
    ("[:find ?e :where [?e :p/age (max ?a)]]", "", Code::InvalidClause, "(max ?a)", "only in :find"),
    (
        "[:find ?n :in $ % :where [(q [:find ?e :in $ % :where (r ?e)] $ %) ?n]]",
        "[]",
        Code::InvalidClause,
        "%",
        "?rules",
    ),
    (
        "[:find (pull ?e [(:p/nick :limit -1)]) :where [?e :p/age]]",
        "",
        Code::InvalidAttrSpec,
        "-1",
        ":limit nil",
    ),
    ("[:find ?now :where [(java.util.Date.) ?now]]", "", Code::UnknownFunction, "java.util.Date.", "input"),
    ("[:find ?x :where [?e :p/name]]", "", Code::UnboundQueryVariables, "?x", "?x"),
    (
        "[:find ?e :where [?e :p/name ?n] [(< ?z 3)]]",
        "",
        Code::InsufficientBinding,
        "[(< ?z 3)]",
        "?z is not bound",
    ),
    (
        "[:find ?e :where [?e :p/name ?n] (not [?e :p/size ?s] [(< ?z 3)])]",
        "",
        Code::InsufficientBinding,
        "(not [?e :p/size ?s] [(< ?z 3)])",
        "?z",
    ),
    (
        "[:find ?e :where [?e :p/name ?n] (not-join [?q] [?q :p/size 3])]",
        "",
        Code::InsufficientBinding,
        "(not-join [?q] [?q :p/size 3])",
        "?q is not bound outside the not",
    ),
    (
        "[:find ?y :in $ % :where [?y :p/name] (r ?x ?y)]",
        "[[(r [?x] ?y) [?x :p/boss ?y]]]",
        Code::InsufficientBinding,
        "(r ?x ?y)",
        "?x is not bound in the call to rule r",
    ),
    (
        "[:find ?e :where (or [?e :p/age ?v] (and [?e :p/boss ?b] [?b :p/size ?v]))]",
        "",
        Code::InvalidClause,
        "(and [?e :p/boss ?b] [?b :p/size ?v])",
        "?b",
    ),
    ("[:find ?e ?x :where [?e :p/name ?n] [(coutn ?n) ?x]]", "", Code::UnknownFunction, "coutn", "count"),
    ("[:find ?e :where [?e :p/age ?n] [(< ?n)]]", "", Code::ArgsMismatch, "(< ?n)", "<"),
    ("[:find ?r :where [(map incc [1]) ?r]]", "", Code::UnknownFunction, "incc", "did you mean inc?"),
    ("[:find ?r :where [(map my/f [1]) ?r]]", "", Code::UnknownFunction, "my/f", "[(my/f ?x) ?y]"),
    ("[:find ?r :where [(map entity [1]) ?r]]", "", Code::UnknownFunction, "entity", "reads a database"),
    ("[:find ?r :where [(map 5 [1]) ?r]]", "", Code::FunctionFailed, "5", "is not a function"),
    ("[:find ?r :where [(map (partial) [1]) ?r]]", "", Code::ArgsMismatch, "(partial)", "at least 1"),
    (
        "[:find ?r :where [(map (fn [x] x) [1]) ?r]]",
        "",
        Code::InvalidClause,
        "(fn [x] x)",
        "for each element",
    ),
    (
        "[:find ?r :where [?e :p/age ?n] [(map (partial conj [?n]) [1]) ?r]]",
        "",
        Code::InvalidClause,
        "?n",
        "build the collection",
    ),
    (
        "[:find ?e :in $ % :where (r ?e 1)]",
        "[[(r ?x) [?x :p/boss]]]",
        Code::ArgsMismatch,
        "(r ?e 1)",
        "takes 1 argument",
    ),
    ("[:find ?e :in $ % :where (rr ?e)]", "[[(r ?x) [?x :p/boss]]]", Code::UnknownRule, "(rr ?e)", "mean r?"),
    (
        "[:find ?e :in $ % :where (r ?e)]",
        "[[(r ?x) [?x :p/boss] (not (s ?x))] [(s ?x) [?x :p/size] (not (r ?x))]]",
        Code::Unstratifiable,
        "",
        "not",
    ),
    ("[:find ?e :where [?e :p/nmae \"Ann\"]]", "", Code::NotAnEntity, ":p/nmae", "did you mean :p/name?"),
    ("[:find ?e :where [?e :p/name ?n] (not [?e :p/aeg 3])]", "", Code::NotAnEntity, ":p/aeg", ":p/age"),
    ("[:find ?e :in $ % :where (r ?e)]", "[[(r ?x) [?x :p/bos]]]", Code::NotAnEntity, "", ":p/boss"),
    ("[:find ?e :where [[:p/naem 3] :p/boss ?e]]", "", Code::NotAnEntity, "[:p/naem 3]", ":p/name"),
    ("[:find ?e :where [?e :p/boss :who/ever]]", "", Code::NotAnEntity, ":who/ever", "does not identify"),
    (
        "[:find ?n :where [:p/email \"e@x\" :p/name ?n]]",
        "",
        Code::NotAKeyword,
        "\"e@x\"",
        "[:p/email \"e@x\"]",
    ),
    (
        "[:find ?e :in $ % :where (r ?e)]",
        "[(r ?x) [?x :p/boss]]",
        Code::InvalidRule,
        "",
        "even a single one: [[(name",
    ),
];

fn refused(query: &str, args: &str) -> Error {
    let db = people(10);
    let args = arguments(&db, args);
    match Prepared::new(&Edn::string(query.to_owned()), &args) {
        Err(error) => error,
        Ok(prepared) => match prepared.run(&args, QueryCtx::default()) {
            Err(error) => error,
            Ok(_) => panic!("{query} is accepted"),
        },
    }
}

#[test]
fn every_refusal_has_code_place_and_hint() {
    let mut wrong = Vec::new();
    for (query, args, code, at, says) in CASES {
        let error = refused(query, args);
        let place = error.span().map_or("", |span| &query[span.start as usize..span.end as usize]);
        let text = format!("{} {}", error.message(), error.hint_text().unwrap_or_default());
        if error.code() != *code || place != *at || !text.contains(says) || error.hint_text().is_none() {
            wrong.push(format!("{query}\n  {error}\n  {:?}, at {place:?}", error.code()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
