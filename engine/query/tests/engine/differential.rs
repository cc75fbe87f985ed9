//! Differential tests of the engine against a naive evaluator, on random schemas, data, views and queries. Results must
//! be equal and in the same order for random plans, for reordered clauses, with and without indexes, from novelty and
//! from segments, when read in two parts, with random optimizations turned off, and between an as-of view and the database
//! as it was at that time.
//!
//! No clause order may take much more work than another. One query in a hundred is exempt, to allow for several
//! recursive rules at once.
//!
//! One test asks arbitrary queries of tiny databases, and the other asks the typical queries of applications of larger,
//! skewed ones. Both check that the operators that they are meant for have run.
//!
//! `ANNALS_ENTITIES=n` sets the size of the larger databases. To minimize a failure,
//! `ANNALS_QUERY='[:find ..] [] ARGUMENT..'` replaces the generated queries.

#![allow(clippy::print_stdout)]

mod application;
mod coverage;
mod data;
mod naive;
mod queries;

use annals_db::{Db, Value};
use annals_edn::{Code, Error, Forms, read_one};
use annals_query::functions::compare::equal;
use annals_query::without_optimizations;
use annals_query::{Argument, Datum, Position, Prepared, QueryCtx, Resources, Rows};
use annals_seeds::{first_seed, seeds};

use coverage::Coverage;
use data::{Domain, Seen, is_no_identifier};

use crate::optimizations::{culprits, random_subset};
use crate::orders::shuffled;
use crate::random::Random;
use crate::support::{memory_budget, rest, row_budget};

/// The rows of a query.
type Answer = Result<Vec<Vec<Datum>>, Error>;

/// Queries asked of each view.
const QUERIES: usize = 18;

/// Plans picked at random for each query.
const PLANS: u64 = 2;

/// Orders of clauses tried of a query, and of so many queries in a hundred.
const ORDERS: usize = 24;
const ORDERED: usize = 15;

/// How many times the least work of any order another may take, and rows that nobody counts.
const FACTOR: u64 = 3;
const SMALL: u64 = 64;

/// What became of the queries.
#[derive(Default)]
struct Counts {
    asked: usize,
    legal: usize,
    /// asked in other orders of their clauses
    ordered: usize,
    /// of which some order took much more work than another
    uneven: usize,
    /// failed only with some optimizations turned off: over the row limit, or with a text in place of an entity
    failed_unoptimized: usize,
    operators: Coverage,
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// The query and the arguments in `ANNALS_QUERY`.
fn given_query() -> Option<queries::Asked> {
    let text = std::env::var("ANNALS_QUERY").ok()?;
    let mut forms = Forms::new(&text).map(|form| form.expect("ANNALS_QUERY is EDN").to_string());
    let query = forms.next()?;
    let (head, clauses) = query.strip_suffix(']')?.split_once(":where")?;
    let (head, clauses, args) = (head.to_owned(), vec![clauses.to_owned()], forms.collect());
    Some(queries::Asked { head, limit: None, ordered: true, clauses, args, asks_attributes: false })
}

/// The most rows that a plan picked at random may produce before it is given up.
const MAX_PRODUCED: u64 = 300_000;

fn taken(rows: Result<Rows<'_>, Error>) -> Answer {
    rest(&mut rows?)
}

/// As [`taken`], and records the operators that ran.
fn covered(rows: Result<Rows<'_>, Error>, operators: &mut Coverage) -> Answer {
    let mut rows = rows?;
    let found = rest(&mut rows)?;
    operators.add(&rows);
    Ok(found)
}

fn arguments(db: &Db, asked: &queries::Asked) -> Vec<Argument> {
    let form = |arg: &String| Argument::Form(read_one(arg).expect("generated arguments are EDN"));
    std::iter::once(Argument::Db(db.clone())).chain(asked.args.iter().map(form)).collect()
}

/// The answer to a query that is legal.
fn answer(db: &Db, asked: &queries::Asked, text: &str) -> Answer {
    Ok(worked(db, asked, text)?.0)
}

/// The answer, and the rows that were read and produced for it.
fn worked(db: &Db, asked: &queries::Asked, text: &str) -> Result<(Vec<Vec<Datum>>, u64), Error> {
    let args = arguments(db, asked);
    let prepared = crate::compatible::prepare(&read_one(text).expect("generated queries are EDN"), &args)?;
    let mut rows = prepared.run(&args, QueryCtx::default())?;
    let found = rest(&mut rows)?;
    let counters = rows.counters();
    Ok((found, counters.datoms + counters.produced))
}

/// The rows of a run that stops after the `first`, by any plan if there is a seed, and of one that goes on from there.
fn resumed(
    prepared: &Prepared,
    asked: &queries::Asked,
    args: &[Argument],
    (first, seed): (usize, Option<u64>),
) -> Answer {
    let text = asked.limited(Some(first));
    let part = crate::compatible::prepare(&read_one(&text).expect("generated queries are EDN"), args)?;
    let mut rows = match seed {
        Some(seed) => part.run_any_plan(args, QueryCtx::default(), seed)?,
        None => part.run(args, QueryCtx::default())?,
    };
    let mut found = rest(&mut rows)?;
    let position: Position = rows.position().clone();
    found.extend(taken(prepared.run_from(args, QueryCtx::default(), &position))?);
    Ok(found)
}

/// Answers in morsels of a row or so, with all memory and with so little as will do.
fn on_threads_and_disk(form: &annals_edn::Edn, args: &[Argument]) -> Vec<Answer> {
    let resources = Resources::new(3).with_part_rows(1).with_spill(crate::disk::Disk::default());
    let prepared = crate::compatible::prepare(form, args).expect("it was before").using(resources.into());
    let within = |bytes| taken(prepared.run(args, memory_budget(bytes)));
    let fits =
        |answer: &Answer| !answer.as_ref().is_err_and(|error| error.code() == Code::MemoryBudgetExceeded);
    (8..16).map(|bits| within(1 << bits)).find(fits).into_iter().chain([within(1 << 30)]).collect()
}

/// For a query that the naive evaluator cannot answer, compares the runs that succeed, divide by zero or have too many
/// rows.
fn check_plans(seen: &Seen, prepared: &Prepared, asked: &queries::Asked) {
    let (ctx, args) = (row_budget(MAX_PRODUCED), arguments(&seen.db, asked));
    let outcome = |answer: Answer| match answer.map_err(|error| error.code()) {
        Err(Code::Internal) => panic!("an internal error: {}", describe(seen, asked)),
        Err(code) if !matches!(code, Code::DivisionByZero | Code::TooManyRows) => None,
        outcome => Some(outcome),
    };
    let Some(expected) = outcome(taken(prepared.run(&args, ctx))) else { return };
    let same = |answer: Answer, how: &str| {
        if let Some(found) = outcome(answer) {
            assert_eq!(found, expected, "{how}: {}", describe(seen, asked));
        }
    };
    for seed in 0..PLANS {
        same(taken(prepared.run_any_plan(&args, ctx, seed)), &format!("plan {seed}"));
    }
    for (how, other) in seen.others.iter().filter(|_| !asked.asks_attributes) {
        same(answer(other, asked, &asked.text()), how);
    }
}

fn describe(seen: &Seen, asked: &queries::Asked) -> String {
    let filter = seen.filtered.as_ref().map_or("all", |(text, _)| text);
    format!("{} with {:?} on {:?}, {filter}", asked.text(), &asked.args[1..], seen.db.view())
}

/// Asks one query in every way; true if it was a legal one that is not too large.
fn ask(
    seen: &Seen,
    known: &mut naive::Known,
    asked: &queries::Asked,
    random: &mut Random,
    counts: &mut Counts,
) -> bool {
    let (db, args) = (&seen.db, arguments(&seen.db, asked));
    let form = read_one(&asked.text()).expect("generated queries are EDN");
    let Ok(prepared) = crate::compatible::prepare(&form, &args) else { return false };
    let Some(wanted) = naive::answer(prepared.checked(), db, known, &args) else {
        check_plans(seen, &prepared, asked);
        return false;
    };
    let what = || describe(seen, asked);
    let found = covered(prepared.run(&args, QueryCtx::default()), &mut counts.operators);
    let found = match found {
        Ok(found) => found,
        // What identifies no entity, such as text, is refused where an entity is asked for.
        Err(error) if is_no_identifier(error.code()) => return false,
        Err(error) => panic!("{error:?}: {}", what()),
    };
    let run = || answer(db, asked, &asked.text());
    assert_eq!(found, wanted, "{}: {}", culprits(&wanted, run), what());
    let ctx = row_budget(MAX_PRODUCED);
    let same = |other: Answer, how: &str| match other {
        Ok(other) => assert_eq!(other, found, "{how}: {}", what()),
        // A computed text that meets an entity is refused by some plans and matches nothing in others.
        Err(error) => assert!(
            is_no_identifier(error.code()) || error.code() == Code::RowsBudgetExceeded,
            "{error:?}: {how}: {}",
            what()
        ),
    };
    let first_plan = random.below(1000) as u64;
    for seed in first_plan..first_plan + PLANS {
        same(
            covered(prepared.run_any_plan(&args, ctx, seed), &mut counts.operators),
            &format!("plan {seed}"),
        );
    }
    let off = random_subset(&mut Random(first_plan));
    let (other, _) =
        without_optimizations(&off, || taken(crate::compatible::prepare(&form, &args)?.run(&args, ctx)));
    counts.failed_unoptimized += usize::from(other.is_err());
    same(other, &format!("without {off:?}"));
    for answer in on_threads_and_disk(&form, &args) {
        same(answer, "on threads and a disk");
    }
    if !found.is_empty() && (asked.limit.is_some() || !asked.ordered) {
        let first = random.below(found.len() + 1);
        let seed = random.chance(50).then(|| random.below(100) as u64);
        same(resumed(&prepared, asked, &args, (first, seed)), &format!("resumed after {first}, {seed:?}"));
    }
    for (how, other) in &seen.others {
        if *how == data::FLIPPED && asked.asks_attributes {
            continue;
        }
        same(answer(other, asked, &asked.text()), how);
    }
    if random.chance(ORDERED) {
        counts.ordered += 1;
        let (least, most) = work_in_orders(db, asked, random, &same);
        if most > least.saturating_mul(FACTOR).saturating_add(SMALL) {
            counts.uneven += 1;
            println!("{least} to {most} rows of work, as the clauses are ordered: {}", what());
        }
    }
    true
}

/// The least and the most rows of work with the clauses in other orders, whose answers are given to `check`.
fn work_in_orders(
    db: &Db,
    asked: &queries::Asked,
    random: &mut Random,
    check: &dyn Fn(Answer, &str),
) -> (u64, u64) {
    let (mut least, mut most) = (u64::MAX, 0);
    for _ in 0..ORDERS.min(factorial(asked.clauses.len())) {
        let order = asked.ordered(&shuffled(asked.clauses.len(), random));
        let found = worked(db, asked, &order).map(|(rows, work)| {
            (least, most) = (least.min(work), most.max(work));
            rows
        });
        check(found, "another order");
    }
    (least, most)
}

fn factorial(n: usize) -> usize {
    (1..=n).product()
}

/// What a filter hides is what its predicate says, datom by datom.
fn check_filter(seen: &Seen) {
    let Some((text, whole)) = &seen.filtered else { return };
    let long = |n| Datum::Value(Value::Long(n));
    let all = naive::datoms(whole);
    let l = whole.schema().attribute_of(&annals_db::Keyword::new("l")).expect("it is there").id.entity();
    let loud = |e: &Datum| {
        let said = [e.clone(), Datum::Value(Value::Ref(l)), long(1)];
        all.iter().any(|datom| datom[..3] == said)
    };
    // The type of `?v` varies, so numbers are compared by value.
    let is_two = |v: &Datum| match v.value() {
        Some(Value::Double(x)) => *x == 2.0,
        Some(Value::Float(x)) => *x == 2.0,
        Some(Value::BigDec(x)) => **x == 2,
        _ => equal(v, &long(2)),
    };
    let keeps = |datom: &[Datum; 5]| match *text {
        "(not= ?v 2)" => !is_two(&datom[2]),
        "f/added?" | "(= ?added true)" => datom[4] == Datum::bool(true),
        "f/quiet?" if whole.view().since.is_none() => !loud(&datom[0]),
        _ => true,
    };
    let wanted: Vec<_> = all.iter().filter(|datom| keeps(datom)).cloned().collect();
    let shown = naive::datoms(&seen.db);
    // These see more than the datoms here: what came before `since`, and what follows from several.
    let sees_more = *text == "(f/near? ?e [:u 3])" || (*text == "f/quiet?" && whole.view().since.is_some());
    match sees_more {
        true => assert!(shown.iter().all(|datom| wanted.contains(datom)), "{text} on {:?}", whole.view()),
        false => assert_eq!(shown, wanted, "{text} on {:?}", whole.view()),
    }
}

/// Asks generated queries of `rounds` databases. With the default seeds, each of `operators` must produce a row.
fn ask_all(
    entities: usize,
    rounds: u64,
    generate: fn(Domain, &mut Random) -> queries::Asked,
    operators: &[&'static str],
) {
    let mut counts = Counts::default();
    for seed in seeds(1..1 + rounds) {
        let mut random = Random(seed);
        let world = data::world(entities, &mut random);
        for seen in data::views(&world, &mut random) {
            check_filter(&seen);
            let mut known = naive::Known::new(&seen.db);
            for _ in 0..QUERIES {
                let query = given_query().unwrap_or_else(|| generate(world.domain, &mut random));
                counts.legal += usize::from(ask(&seen, &mut known, &query, &mut random, &mut counts));
                counts.asked += 1;
            }
        }
    }
    let Counts { asked, legal, ordered, uneven, failed_unoptimized, operators: coverage } = counts;
    assert!(failed_unoptimized * 50 <= legal, "{failed_unoptimized} of {legal} queries need an optimization");
    println!("{legal} of {asked} queries were compared, {ordered} in other clause orders: {coverage:?}");
    assert!(legal * 3 > asked, "only {legal} of {asked} generated queries are legal");
    assert!(
        uneven <= ordered.div_ceil(100),
        "of {ordered} queries {uneven} depend on the order of their clauses"
    );
    let missing = coverage.missing(operators);
    assert!(first_seed(1) != 1 || missing.is_empty(), "no query has run {missing:?}");
}

#[test]
fn random_queries_are_answered_as_by_nested_loops() {
    let operators = [
        "scan",
        "look-up",
        "input",
        "hash-join",
        "same",
        "filter",
        "function",
        "distinct",
        "not",
        "exists",
        "or",
        "fixpoint",
        "closure",
        "table",
    ];
    ask_all(data::ENTITIES, 20, |_, random| queries::query(random), &operators);
}

#[test]
fn application_queries_match_the_naive_evaluator() {
    let operators =
        ["intersect [", "test edge", "range-join", "order", "backward", "sort-by-entity", "compared with"];
    ask_all(setting("ANNALS_ENTITIES", 48) as usize, 8, application::query, &operators);
}
