//! Many databases that share prepared queries, plans, functions and policies.

use std::sync::Arc;

use annals_db::{Db, Incarnation, Options, transact};
use annals_edn::{Edn, Error, read_all, read_one};
use annals_query::policy::Policies;
use annals_query::{Argument, Datalog, Prepared, PreparedCell, QueryCtx, answer};

use crate::policies::{actor, commit, outcome};
use crate::support::{all, arguments, context, counted, index, prepared, rest};

/// More than have their own plans.
const TENANTS: usize = 12;
const NAMES: &str = "[:find [?n ...] :where [_ :t/name ?n]]";
const JOIN: &str = "[:find ?e ?n :where [?e :t/size 1] [?e :t/parent ?p] [?p :t/name ?n]]";

const QUERIES: &[&str] = &[
    NAMES,
    JOIN,
    "[:find ?s ?c :where [?e :t/name \"1\"] [?e :t/size ?s] [?e :t/code ?c]]",
    "[:find ?s . :where [[:t/name \"2\"] :t/size ?s]]",
    "[:find ?e :where [?e :t/code 1]]",
    "[:find ?e :where [?e :t/state :state/open]]",
    "[:find ?e ?f :where [?e :t/code ?c] [?f :t/code ?c] (not [?f :t/size 0])]",
    "[:find ?n ?s :where [?e :t/size ?s] [(> ?s 0)] [?e :t/name ?n] :order-by [[?s :desc]] :limit 3]",
    "[:find (pull ?e [:t/name {:t/parent [:t/code]}]) :where [?e :t/size 2]]",
    "[:find ?e ?k :where [?e :t/size ?s] [(q (quote [:find (count ?x) . :in $ ?s :where [?x :t/size ?s]]) $ ?s) ?k]]",
    "[:find ?e :where [?e :t/name _] [(f/big? ?e)]]",
    "[:find ?v :where [_ [:t/alias \"chosen\"] ?v]]",
];

/// A database with `rows` entities. Tenants of one `kind` have the same schema, but different facts and functions.
fn tenant(number: usize, kind: usize, rows: usize) -> Db {
    let has_text_codes = kind == 1;
    let mut attributes = [
        ("name", "string :db/unique :db.unique/identity"),
        ("alias", "string :db/unique :db.unique/value"),
        ("size", if kind == 2 { "long" } else { "long :db/index true" }),
        ("code", if has_text_codes { "string" } else { "long" }),
        ("parent", "ref"),
        ("state", "ref"),
    ];
    attributes.rotate_left(if kind == 3 { 2 } else { 0 });
    let declare = |(name, ty): (&str, &str)| {
        format!("{{:db/ident :t/{name} :db/cardinality :db.cardinality/one :db/valueType :db.type/{ty}}}")
    };
    let db = Db::empty(Incarnation((100 * kind + number) as u128), Options::default());
    let db = commit(&db, &format!("[{}]", attributes.map(declare).join(" ")));
    // The idents get different entity ids.
    let states = if number.is_multiple_of(2) { ["open", "done"] } else { ["done", "open"] };
    let db = states.iter().fold(db, |db, state| commit(&db, &format!("[{{:db/ident :state/{state}}}]")));
    let row = |i: usize| {
        let (size, state, parent) = ((i + number) % 5, states[i % 3 % 2], i / 2);
        let code = if has_text_codes { format!("\"{}\"", i % 4) } else { (i % 4).to_string() };
        format!(
            "{{:db/id \"e{i}\" :t/name \"{i}\" :t/size {size} :t/code {code} :t/state :state/{state} :t/parent \"e{parent}\"}}"
        )
    };
    let (rows, chosen) =
        ((0..rows).map(row).collect::<Vec<_>>().join(" "), ["size", "code", "name"][number % 3]);
    let functions = format!(
        "{{:db/ident :f/big? :db/fn {{:params [?e] :where [[?e :t/size ?s] [(> ?s {number})]]}}}}
         {{:db/ident :f/read? :db/fn {{:params [?e ?s] :where [[?e :t/size ?s] [?e :t/state :state/open]]}}}}
         {{:db/ident :f/grow :db/fn {{:where [[?e :t/state :state/open] [?e :t/size ?s] [(inc ?s) ?t]]
                                     :tx [[:db/add ?e :t/size ?t]]}}}}"
    );
    let db = commit(&db, &format!("[{rows} {functions} [:db/add :t/{chosen} :t/alias \"chosen\"]]"));
    if number % 4 == 3 { index(&db) } else { db }
}

fn cached(cell: &PreparedCell, query: &str, args: &[Argument]) -> Result<Arc<Prepared>, Error> {
    let prepare = || Ok((Prepared::new(&Edn::string(query), args)?, ()));
    Ok(cell.get(args, |()| true, prepare)?.prepared.clone())
}

/// The names that a policy shows.
fn shown(policies: &Policies, db: &Db, read: &str) -> String {
    let read = read_all(read).expect("it reads");
    outcome(&policies.restrict(db, db, &read, &actor("{:size 1}")).expect("the policy is valid"), NAMES)
}

#[test]
fn shared_caches_give_each_database_the_results_of_empty_ones() {
    let of_kind = |kind| (0..TENANTS).map(move |number| tenant(number, kind, 3 + number * number / 4));
    let tenants: Vec<Db> = (0..4).flat_map(of_kind).collect();
    for query in QUERIES {
        let cell = PreparedCell::default();
        for db in tenants.iter().chain(tenants.iter().rev()) {
            let args = arguments(db, "");
            let found = answer(&cached(&cell, query, &args).unwrap(), &args, QueryCtx::default()).unwrap();
            assert_eq!(found.to_string(), outcome(db, query), "{query} in {:?}", db.incarnation());
        }
    }
    let (policies, functions, call) =
        (Policies::default(), Datalog::default(), read_one("[[:f/grow]]").unwrap());
    for db in &tenants {
        for read in ["(f/big? ?e)", "(f/read? ?e ?claim/size)"] {
            assert_eq!(shown(&policies, db, read), shown(&Policies::default(), db, read), "{read}");
        }
        let datoms =
            |functions: &Datalog| transact(db, &call, &context(db, functions)).unwrap().datoms.clone();
        assert_eq!(datoms(&functions), datoms(&Datalog::default()));
    }
}

#[test]
fn further_databases_with_the_same_schema_need_no_preparation_and_no_memory() {
    let cell = PreparedCell::default();
    let run = |number: usize| {
        // These tenants have the same facts.
        let args = arguments(&tenant(number * 60, 0, 10), "");
        let prepared = cached(&cell, JOIN, &args).unwrap();
        counted(&prepared, &args);
        (prepared, cell.bytes())
    };
    let runs: Vec<_> = (0..2 * TENANTS).map(run).collect();
    assert!(runs.iter().all(|(prepared, _)| Arc::ptr_eq(prepared, &runs[0].0)));
    assert!(runs[TENANTS..].iter().all(|(_, bytes)| *bytes == runs[TENANTS].1));
}

#[test]
fn each_variant_of_a_function_is_prepared_a_bounded_number_of_times() {
    let (cell, query) = (PreparedCell::default(), "[:find ?e :where [?e :t/name _] [(f/big? ?e)]]");
    let tenants: Vec<Db> = (0..TENANTS).map(|number| tenant(number, 0, 3)).collect();
    let round =
        || tenants.iter().map(|db| cached(&cell, query, &arguments(db, "")).unwrap()).collect::<Vec<_>>();
    round();
    let second = round();
    assert!(round().iter().zip(&second).all(|(x, y)| Arc::ptr_eq(x, y)));
}

#[test]
fn a_plan_and_its_estimates_do_not_depend_on_other_databases() {
    let tenants = |rows: fn(usize) -> usize| (0..TENANTS).map(|n| tenant(n, 0, rows(n))).collect::<Vec<_>>();
    let worlds = [tenants(|_| 3), tenants(|n| 16 + 3 * n)];
    for query in &QUERIES[..10] {
        let plan_after = |others: &Vec<Db>| {
            let args = arguments(&tenant(98, 0, 30), "");
            let shared = prepared(query, &args);
            for other in others {
                counted(&shared, &arguments(other, ""));
            }
            let mut rows = shared.run(&args, QueryCtx::default()).unwrap();
            rest(&mut rows).unwrap();
            (rows.explanation().to_edn().to_string(), shared.explain(&args, None).unwrap().to_string())
        };
        assert_eq!(plan_after(&worlds[0]), plan_after(&worlds[1]), "{query}");
    }
}

#[test]
fn a_shared_plan_suits_the_size_of_its_database_and_can_be_resumed_by_another() {
    let args = arguments(&tenant(98, 0, 1500), "");
    let point = "[:find ?s ?n :where [?e :t/name \"7\"] [?e :t/size ?s] [?e :t/parent ?p] [?p :t/name ?n]]";
    let children = "[:find ?e ?s :where [?e :t/size ?s] [?e :t/parent ?p] [?p :t/name \"7\"]]";
    let others: Vec<Db> = (0..TENANTS).map(|number| tenant(number, 0, 8)).collect();
    for query in [point, children, JOIN] {
        let (shared, own) = (prepared(query, &args), prepared(query, &args));
        for other in &others {
            counted(&shared, &arguments(other, ""));
        }
        assert!(counted(&shared, &args).datoms <= 10 * counted(&own, &args).datoms.max(1), "{query}");
        let mut first = shared.run(&args, QueryCtx::default()).unwrap();
        let returned = first.next().unwrap().unwrap().rows;
        let resumed = all(own.run_from(&args, QueryCtx::default(), first.position()).unwrap()).unwrap();
        assert_eq!(resumed, all(own.run(&args, QueryCtx::default()).unwrap()).unwrap()[returned..]);
    }
}

#[test]
fn a_policy_is_not_shared_between_different_histories_of_idents() {
    let function = "{:db/ident :p/read? :db/fn {:params [?a ?x] :where [(not [?a :db/ident ?x])]}}";
    let with = |number: usize, changes: &[&str]| {
        let db = commit(&tenant(number, 0, 3), &format!("[{function}]"));
        changes.iter().fold(db, |db, change| commit(&db, change))
    };
    let plain = with(0, &["[{:db/ident :s/b}]", "[{:db/ident :s/a}]"]);
    let reused = with(
        1,
        &["[{:db/ident :s/a}]", "[{:db/id :s/a :db/ident :s/b}]", "[{:db/ident :s/a} [:db/reuse-name :s/a]]"],
    );
    assert_eq!(plain.schema().fingerprint(), reused.schema().fingerprint());
    for order in [[&plain, &reused], [&reused, &plain]] {
        let policies = Policies::default();
        for db in order {
            let is_hidden = shown(&policies, db, "(p/read? ?a :s/a)") == "[]";
            assert_eq!(is_hidden, db.incarnation() == reused.incarnation());
        }
    }
}

#[test]
fn fingerprints_follow_the_schema_and_not_the_facts() {
    let of = |db: &Db| db.schema().fingerprint();
    let db = tenant(0, 0, 3);
    assert_eq!((of(&tenant(1, 0, 9)), of(&index(&db))), (of(&db), of(&db)));
    let changes = [
        "[{:db/ident :state/new}]",
        "[{:db/id :state/open :db/ident :state/new}]",
        "[{:db/id :state/done :db/ident :state/new}]",
        "[{:db/id :t/code :db/cardinality :db.cardinality/many}]",
    ];
    let others =
        changes.iter().map(|change| commit(&db, change)).chain((0..4).map(|kind| tenant(0, kind, 3)));
    assert_eq!(others.map(|db| of(&db)).collect::<std::collections::HashSet<_>>().len(), 8);
}

#[test]
fn a_cached_query_follows_a_lookup_ref_to_another_attribute() {
    let (cell, query) = (PreparedCell::default(), "[:find ?v :where [_ [:t/alias \"chosen\"] ?v]]");
    let before = tenant(0, 0, 5);
    let after = commit(&before, "[[:db/retract :t/size :t/alias \"chosen\"]]");
    let after = commit(&after, "[[:db/add :t/name :t/alias \"chosen\"]]");
    assert_ne!(outcome(&before, query), outcome(&after, query));
    for db in [&before, &after, &before] {
        let args = arguments(db, "");
        let found = answer(&cached(&cell, query, &args).unwrap(), &args, QueryCtx::default()).unwrap();
        assert_eq!(found.to_string(), outcome(db, query));
    }
}
