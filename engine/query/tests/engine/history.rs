//! Questions about time: plans that read the log give the rows of a scan, and read little more than those rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use annals_db::reads::Recorder;
use annals_db::{Actor, Context, Db, EntityId, Incarnation, Options, T, transact};
use annals_edn::{Code, Edn, Node, read_all, read_one};
use annals_query::policy::Policies;
use annals_query::without_optimizations;
use annals_query::{Datalog, Datum, QueryCtx};
use annals_seeds::seeds;

use crate::compatible::{answer, prepared};
use crate::random::Random;
use crate::support::{all, arguments, context, counted, index, index_remotely, rest};

const SCHEMA: &str = "[
 {:db/ident :row/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :row/org :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :row/value :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :row/price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
 {:db/ident :row/tag :db/valueType :db.type/string :db/cardinality :db.cardinality/many :db/index true}
 {:db/ident :row/lease :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/noHistory true}
 {:db/ident :audit/user :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}]";
const PREDICATE: &str = "[{:db/ident :row/visible? :db/fn {:params [?e]
  :where [(or-join [?e] [?e :row/org 0] [?e :audit/user])]}}]";

const OPTIMIZATIONS: [&str; 9] = [
    "log-scan",
    "log-lookups",
    "key-choice",
    "time-order",
    "latest-versions",
    "unordered-history",
    "unretracted-facts",
    "compound-keys",
    "constant-folding",
];

/// `ATTR` is an attribute or a variable, `TX` a transaction, `TIME` an instant, and `N` a small number.
const QUESTIONS: [&str; 17] = [
    "[:find ?e ?v ?added :where [?e ATTR ?v TX ?added]]",
    "[:find ?e ?tx :where [?e ATTR N ?tx] [(>= ?tx TX)]]",
    "[:find ?e ?v :where [?e ATTR ?v _ true]]",
    "[:find ?tx ?e ?v :where [?e ATTR ?v ?tx false] [(< ?tx TX)]]",
    "[:find ?e ?v ?added :where [?tx :audit/user N] [?e ATTR ?v ?tx ?added]]",
    "[:find ?e ?v ?at :where [?e ATTR ?v ?tx true] [?tx :db/txInstant ?at] [(>= ?at TIME)]]",
    "[:find ?tx ?e ?v :where [?e ATTR ?v ?tx] :order-by ?tx :desc :limit 1N]",
    "[:find ?at ?e ?v :where [?e ATTR ?v ?tx true] [?tx :db/txInstant ?at] :order-by ?at :limit N]",
    "[:find ?at ?v ?u :where [?e :row/id N] [?e ATTR ?v ?tx] [?tx :db/txInstant ?at] [?tx :audit/user ?u]
      :order-by ?at :desc :limit 3]",
    "[:find ?at ?e ?v :where [?tx :audit/user N] [?tx :db/txInstant ?at] [?e ATTR ?v ?tx] :order-by ?at :desc :limit 4]",
    "[:find ?e ?old ?new ?tx :where [?e ATTR ?old ?tx false] [?e ATTR ?new ?tx true]]",
    "[:find ?id ?v ?tx :where [?e :row/org _ ?tx] [?e ATTR ?v ?tx] [?e :row/id ?id]]",
    "[:find ?tx :where [?tx :audit/user] (not-join [?tx] [_ ATTR _ ?tx])]",
    "[:find ?tx ?n :where [?tx :audit/user ?n] [_ ATTR ?n ?tx]]",
    "[:find ?at . :where [_ ATTR _ ?tx] [?tx :db/txInstant ?at] :limit 1]",
    "[:find (count ?v) ?tx :with ?e :where [?e ATTR ?v ?tx true]]",
    "[:find ?x ?at :where [?x :db/txInstant ?at] [?x :row/id] :order-by ?at :limit 2]",
];

/// Applies a transaction, unless it is rejected. Pairs of transactions have the same instant.
fn commit(db: &Db, text: &str) -> Db {
    let functions = Datalog::default();
    let context = Context { now: db.basis().0 as i64 / 2, ..context(db, &functions) };
    transact(db, &read_one(text).expect("it is valid"), &context)
        .map_or_else(|_| db.clone(), |body| db.apply(&body).expect("it is valid"))
}

fn empty(keep_history: bool) -> Db {
    let db = commit(
        &commit(&Db::empty(Incarnation(3), Options { keep_history, ..Options::default() }), SCHEMA),
        PREDICATE,
    );
    assert_eq!(db.basis(), T(2));
    db
}

fn transaction(random: &mut Random) -> String {
    let user = random.below(4);
    let forms = String::from_iter((0..1 + random.below(4)).map(|_| {
        let (id, n) = (random.below(6), random.below(5));
        match random.below(40) {
            0..2 => format!("[:db/retractEntity [:row/id {id}]]"),
            2 => format!("{{:db/excise [:row/id {id}] :db.excise/attrs [:row/value :row/tag]}}"),
            3 => format!("{{:db/id :row/{} :db/noHistory {}}}", ["value", "lease"][n % 2], id % 2 == 0),
            4 => format!("{{:row/id {id} :db/txInstant #inst \"200{n}\"}}"),
            5..10 => format!("[:db/retract [:row/id {id}] :row/tag \"{n}\"]"),
            10..16 => {
                format!("{{:row/id {id} :row/tag \"{n}\" :row/price {}.{}M}}", n / 2, "0".repeat(1 + id % 2))
            }
            _ => {
                format!("{{:row/id {id} :row/org {} :row/value {n} :row/lease {}}}", id % 2, random.below(5))
            }
        }
    }));
    format!("[{{:db/id \"annals.tx\" :audit/user {user}}} {forms}]")
}

/// A history with index jobs at random points, which sometimes ends with speculative transactions.
fn history(random: &mut Random) -> Db {
    let mut db = empty(random.chance(85));
    for _ in 0..60 {
        db = commit(&db, &transaction(random));
        if random.chance(4) {
            db = if db.basis().0.is_multiple_of(2) { index(&db) } else { index_remotely(&db) };
        }
    }
    let speculative = if random.chance(30) { 3 } else { 0 };
    (0..speculative).fold(db, |db, _| commit(&db.fork(), &transaction(random)))
}

fn restricted(db: &Db) -> Db {
    let actor = Actor::new("key:auditor".into(), [].into());
    Policies::default()
        .restrict(db, db, &read_all("(row/visible? ?e)").expect("it is valid"), &actor)
        .expect("it is valid")
}

/// A random view and policy, and a question.
fn ask(basis: T, random: &mut Random) -> (impl Fn(&Db) -> Db + use<>, String) {
    let mut point = |percent| random.chance(percent).then(|| T(random.below(basis.0 as usize + 2) as u64));
    let (since, as_of, tx) = (point(30), point(30), point(100).map_or(0, |t| EntityId::of_tx(t).0));
    let (is_history, is_restricted) = (random.chance(70), random.chance(30));
    let view = move |db: &Db| {
        let db = if is_restricted { restricted(db) } else { db.clone() };
        let db = since.map_or(db.clone(), |t| db.since(t));
        let db = as_of.map_or(db.clone(), |t| db.as_of(t));
        if is_history { db.history() } else { db }
    };
    let attribute = [":row/value", ":row/lease", ":row/tag", ":row/price", ":db/txInstant", "?a", "?a", "_"]
        [random.below(8)];
    let time = Edn::from(Node::Instant(random.below(30) as i64));
    let question = QUESTIONS[random.below(QUESTIONS.len())].replace("ATTR", attribute);
    let question = question.replace("TX", &tx.to_string()).replace("TIME", &time.to_string());
    (view, question.replace('N', &(1 + random.below(3)).to_string()))
}

/// The rows without the log.
fn scanned(db: &Db, question: &str) -> Vec<Vec<Datum>> {
    without_optimizations(&OPTIMIZATIONS, || answer(db, question, ""))
        .0
        .unwrap_or_else(|error| panic!("{question}: {error:?}"))
}

const HISTORIES: u64 = 12;

#[test]
fn every_plan_of_a_question_about_time_gives_the_rows_of_a_scan() {
    let (mut used, mut rows) = (BTreeSet::new(), 0);
    for seed in seeds(0..HISTORIES) {
        let random = &mut Random(seed);
        let db = history(random);
        for _ in 0..40 {
            let (view, question) = ask(db.basis(), random);
            let (args, expected) = (arguments(&view(&db), ""), scanned(&view(&db), &question));
            rows += expected.len();
            let ((), applied) = without_optimizations(&[], || {
                let (prepared, ctx) = (prepared(&question, &args), QueryCtx::default());
                let others = (0..4).map(|plan| prepared.run_any_plan(&args, ctx, seed * 4 + plan));
                for (plan, run) in [prepared.run(&args, ctx)].into_iter().chain(others).enumerate() {
                    let found = all(run.unwrap()).unwrap();
                    assert_eq!(
                        found,
                        expected,
                        "seed {seed}, plan {plan}: {question} in {:?}",
                        view(&db).view()
                    );
                }
            });
            used.extend(applied.into_iter().map(|(name, _)| name));
        }
    }
    assert!(OPTIMIZATIONS.iter().all(|name| used.contains(name)) && rows > 1000, "{rows} rows with {used:?}");
}

/// Subscriptions and serializable transactions depend on this.
#[test]
fn a_transaction_that_changes_an_answer_is_in_its_read_set() {
    let (mut changed, mut spared) = (0, 0);
    for seed in seeds(0..HISTORIES) {
        let random = &mut Random(1000 + seed);
        let db = history(random);
        for plan in 0..40 {
            let (view, question) = ask(db.basis(), random);
            let (after, recorder) =
                (commit(&db.fork(), &transaction(random)), Arc::new(Recorder::new(1 << 20)));
            let args = arguments(&view(&db.recorded(recorder.clone())), "");
            let prepared = prepared(&question, &args);
            let before = all(prepared.run_any_plan(&args, QueryCtx::default(), plan).unwrap()).unwrap();
            let Some(body) = after.log(T(db.basis().0 + 1), T(u64::MAX), 1).unwrap().pop() else { continue };
            // These run every subscription again.
            if body.excises() || after.schema().revision() != db.schema().revision() {
                continue;
            }
            let reads = recorder.finish().0;
            let is_hit = after.log_datoms(&body).unwrap().iter().any(|datom| reads.contains(&datom.as_ref()));
            let differs = before != scanned(&view(&after), &question);
            assert!(
                is_hit || !differs,
                "seed {seed}: {question} in {:?} missed {:?}",
                view(&db).view(),
                body.datoms
            );
            (changed, spared) = (changed + usize::from(differs), spared + usize::from(!is_hit));
        }
    }
    assert!(changed > 20 && spared > 20, "{changed} answers changed, and {spared} could not");
}

/// 1,000 transactions of 11 rows. Row 0 is in all of them, and row 1 in those of the first half.
#[test]
fn a_selective_question_reads_little_more_than_its_transactions_or_versions() {
    let mut db = empty(true);
    for n in 0..1000 {
        let ids = (2..12).map(|at| at + n % 100 * 10).chain([0]).chain((n < 500).then_some(1));
        let rows = String::from_iter(ids.map(|id| format!("{{:row/id {id} :row/org 0 :row/value {n}}}")));
        db = commit(&db, &format!("[{{:db/id \"annals.tx\" :audit/user {}}} {rows}]", n % 10));
        db = if n == 900 { index(&db) } else { db };
    }
    let (tx, instants) = (EntityId::of_tx(T(600)), "[?tx :db/txInstant ?at]");
    let range = "[(>= ?at #inst \"1970-01-01T00:00:00.300Z\")] [(< ?at #inst \"1970-01-01T00:00:00.302Z\")]";
    let versions =
        format!("[?e :row/value ?v ?tx true] {instants} [?tx :audit/user ?u] :order-by ?at :desc :limit 20");
    for db in [db.clone(), restricted(&db)] {
        let (history, between) = (db.history(), db.since(T(990)).as_of(T(992)));
        for (db, most, clauses) in [
            (&history, 30, format!("[?e ?a ?v {tx}]")),
            (&history, 30, format!("[?e :row/value ?v ?tx] [(= ?tx {tx})]")),
            (&history, 60, format!("[?e :row/value ?v ?tx] [(>= ?tx {tx})] [(< ?tx {})]", tx.0 + 2)),
            (&history, 150, format!("[?e _ ?v ?tx] {instants} {range}")),
            (
                &history,
                150,
                format!("[?e :row/value _ ?tx false] [?e :row/value ?v ?tx true] {instants} {range}"),
            ),
            (&between, 30, "[?e :row/value ?v]".to_owned()),
            (&between.history(), 60, "[?e ?a ?v]".to_owned()),
            (&history, 400, versions.clone()),
            (&history, 800, format!("[?tx :audit/user 3] {versions}")),
            (&history, 900, format!("[?e :row/id 1] {versions}")),
        ] {
            let with = if clauses.contains("order-by") { "?at" } else { "" };
            let (query, args) = (format!("[:find ?e ?v {with} :where {clauses}]"), arguments(db, ""));
            let mut rows = prepared(&query, &args).run(&args, QueryCtx::default()).unwrap();
            rest(&mut rows).unwrap();
            let (read, plan) = (rows.counters().datoms, rows.explanation());
            assert!(read > 0 && read <= most, "{read} datoms, restricted: {}\n{plan}", db.is_restricted());
        }
    }
}

#[test]
fn a_pattern_without_constants_needs_a_selection_of_transactions() {
    let db = commit(&empty(true), "[{:row/id 1}]");
    let (everything, since) = ("[:find ?e ?v :where [?e ?a ?v]]", arguments(&db.since(T(2)), ""));
    assert_eq!(answer(&db.since(T(2)), everything, "").unwrap().len(), 2);
    assert!(
        prepared(everything, &since).fits(&since) && !prepared(everything, &since).fits(&arguments(&db, ""))
    );
    let rule = "[[(any ?e ?v) [?e ?a ?v]]]";
    assert_eq!(answer(&db.since(T(2)), "[:find ?e ?v :in $ % :where (any ?e ?v)]", rule).unwrap().len(), 2);
    for query in [everything, "[:find ?tx :where [?e ?a ?v ?tx] :order-by ?tx]"] {
        assert_eq!(answer(&db, query, "").unwrap_err().code(), Code::InsufficientBinding, "{query}");
    }
}

#[test]
fn a_bulk_transaction_is_not_read_again_for_each_batch_of_its_rows() {
    const ROWS: u64 = 20_000;
    let rows = String::from_iter((1..=ROWS).map(|id| format!("{{:db/id {id} :row/org 0 :row/value 0}}")));
    let db = (1..700).fold(commit(&empty(true), &format!("[{rows}]")), |db, id| {
        commit(&db, &format!("[[:db/add {id} :row/value 1]]"))
    });
    for db in [db.history(), restricted(&db).history()] {
        for clause in ["[?e :row/value ?v ?tx]", "[?e _ 0 ?tx]", "(not [?e :row/value _ ?tx])"] {
            let (query, args) =
                (format!("[:find (count ?e) :where [?e :row/org _ ?tx] {clause}]"), arguments(&db, ""));
            let read = counted(&prepared(&query, &args), &args).datoms;
            assert!(read <= 7 * ROWS, "{read} datoms for {query}, restricted: {}", db.is_restricted());
        }
    }
}

/// One prepared query must not keep the plan of a narrow view for a wide one, or the other way round.
#[test]
fn a_cached_plan_follows_the_view() {
    let row = |n: usize| String::from_iter((0..20).map(|id| format!("{{:row/id {id} :row/value {n}}}")));
    let db = index(&(0..200).fold(empty(true), |db, n| commit(&db, &format!("[{}]", row(n))))).history();
    let query = prepared("[:find ?e ?v :where [?e :row/value ?v]]", &arguments(&db, ""));
    for (db, uses_log) in
        [(db.clone(), false), (db.since(T(200)), true), (db.since(T(1)), false), (db.clone(), false)]
    {
        let plan = query.run(&arguments(&db, ""), QueryCtx::default()).unwrap().explanation().to_string();
        assert_eq!(plan.contains("scan log"), uses_log, "{plan}");
    }
}
