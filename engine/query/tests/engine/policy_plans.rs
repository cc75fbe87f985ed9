//! Plans under a read policy: they follow the visible facts of the named tenant, and no hidden value.

use std::sync::atomic::AtomicBool;

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, read_all};
use annals_query::policy::Policies;
use annals_query::{Argument, QueryCtx};

use crate::policies::{actor, commit, outcome};
use crate::support::{counted, index, prepared};

const SCHEMA: &str = "[
 {:db/ident :org/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :org/member :db/valueType :db.type/string :db/cardinality :db.cardinality/many}
 {:db/ident :doc/org :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :doc/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :doc/state :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :doc/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}]";
const FUNCTIONS: &str = "[
 {:db/ident :app/own? :db/fn {:params [?e ?t] :where [[?e :doc/tenant ?t]]}}
 {:db/ident :app/member? :db/fn {:params [?e ?t]
   :where [(or-join [?e ?t] [?e :org/member ?t] (and [?e :doc/org ?o] [?o :org/member ?t]))]}}]";

/// Predicates, and the clauses that name the tenant `T` under them.
const POLICIES: [(&str, &str); 2] = [
    ("(app/own? ?e ?claim/t)", "[?e :doc/tenant T]"),
    ("(app/member? ?e ?claim/t)", "[?o :org/name T] [?e :doc/org ?o]"),
];
const QUERIES: [&str; 5] = [
    "[:find ?e :where TENANT [?e :doc/number 500]]",
    "[:find ?e :where [?e :doc/state 2] TENANT [?e :doc/number 500]]",
    "[:find ?n :where TENANT [?e :doc/number ?n] [(> ?n 3980)]]",
    "[:find ?n :where TENANT [?e :doc/number ?n] :order-by ?n :desc :limit 2]",
    "[:find ?n :where [?e :doc/state 1] TENANT [?e :doc/number ?n] :order-by ?n :desc :limit 2]",
];

/// A quarter of the documents are of the tenant "large" and ten of "small". `other` gives the tenant and number of the rest.
fn documents(other: fn(usize) -> (&'static str, usize)) -> Db {
    let org = |name| format!(r#"{{:db/id "{name}" :org/name "{name}" :org/member "{name}"}}"#);
    let document = |i: usize| {
        let (tenant, number) = match i {
            _ if i.is_multiple_of(4) => ("large", i),
            _ if i % 400 == 1 => ("small", i),
            _ => other(i),
        };
        format!(
            r#"{{:doc/tenant "{tenant}" :doc/org "{tenant}" :doc/number {number} :doc/state {}}}"#,
            number % 3
        )
    };
    let db = commit(&commit(&Db::empty(Incarnation(5), Options::default()), SCHEMA), FUNCTIONS);
    let orgs = ["large", "small", "x", "y"].map(org).concat();
    commit(&db, &format!("[{orgs} {}]", String::from_iter((0..4_000).map(document))))
}

fn restrict(db: &Db, read: &str, tenant: &str) -> Db {
    Policies::default()
        .restrict(db, db, &read_all(read).expect("it is valid"), &actor(&format!("{{:t {tenant:?}}}")))
        .expect("it is valid")
}

fn naming(query: &str, clauses: &str, tenant: &str) -> String {
    query.replace("TENANT", &clauses.replace('T', &format!("{tenant:?}")))
}

fn plan(db: &Db, query: &str) -> String {
    let args = [Argument::Db(db.clone())];
    prepared(query, &args).explain(&args, None).expect("it is valid").to_string()
}

#[test]
fn only_a_small_tenant_is_read_in_full() {
    let db = documents(|i| ("x", i));
    for db in [index(&db), db] {
        for ((read, clauses), query) in
            POLICIES.iter().flat_map(|policy| QUERIES.map(|query| (policy, query)))
        {
            let (large, text) = (restrict(&db, read, "large"), naming(query, clauses, "large"));
            assert_eq!(outcome(&large, &text), outcome(&db, &text));
            let args = [Argument::Db(large.clone())];
            let rows = counted(&prepared(&text, &args), &args).datoms;
            assert!(rows < 200, "{rows} rows: {}", plan(&large, &text));
            let small = plan(&restrict(&db, read, "small"), &naming(query, clauses, "small"));
            let scan = small.lines().find(|line| line.contains("scan")).unwrap();
            assert!(scan.contains(":doc/tenant") || scan.contains(":doc/org"), "{small}");
        }
    }
}

#[test]
fn hidden_values_change_no_estimate_of_a_tenant() {
    let (first, second) = (documents(|i| ("x", i)), documents(|_| ("y", 500)));
    for dbs in [[index(&first), index(&second)], [first, second]] {
        for ((read, clauses), query) in
            POLICIES.iter().flat_map(|policy| QUERIES.map(|query| (policy, query)))
        {
            for (caller, named) in [("large", "large"), ("small", "small"), ("large", "x")] {
                let query = naming(query, clauses, named);
                let [x, y] = dbs.each_ref().map(|db| restrict(db, read, caller));
                assert_eq!((plan(&x, &query), outcome(&x, &query)), (plan(&y, &query), outcome(&y, &query)));
            }
        }
    }
}

#[test]
fn sampling_a_hidden_tenant_can_be_cancelled() {
    let (read, clauses) = POLICIES[0];
    let args = [Argument::Db(restrict(&documents(|i| ("x", i)), read, "small"))];
    let (query, cancel) = (prepared(&naming(QUERIES[0], clauses, "x"), &args), AtomicBool::new(true));
    // The second round finds a cached plan.
    for _ in 0..2 {
        let started = query.run(&args, QueryCtx { cancel: &cancel, ..QueryCtx::default() });
        assert_eq!(started.err().map(|error| error.code()), Some(Code::Cancelled));
        counted(&query, &args);
    }
}
