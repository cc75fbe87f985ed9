//! Each optimization is triggered by a generated query, and no subset of them changes its rows.

#![allow(clippy::print_stdout)]

pub mod shop;

use std::collections::{BTreeMap, BTreeSet};

use annals_edn::{Code, Error};
use annals_query::{Datum, Prepared};
use annals_query::{OPTIMIZATIONS, without_optimizations};
use annals_seeds::seeds;

use crate::random::Random;
use crate::support::{all, row_budget};
use shop::{Example, Shop};

type Answer = Result<Vec<Vec<Datum>>, Error>;

const ORDERS: usize = 6_000;
/// Without their optimizations, some queries are quadratic.
const MAX_ROWS: u64 = 1_000_000;

/// A random tenth, half or nine tenths of the optimizations.
pub fn random_subset(random: &mut Random) -> Vec<&'static str> {
    let percent = [10, 50, 90][random.below(3)];
    OPTIMIZATIONS.iter().copied().filter(|_| random.chance(percent)).collect()
}

/// Names the optimizations without which `run` returns the `expected` rows.
pub fn culprits(expected: &[Vec<Datum>], run: impl Fn() -> Answer) -> String {
    let is_culprit = |name: &&&str| without_optimizations(&[name], &run).0.is_ok_and(|rows| rows == expected);
    format!("correct without any one of {:?}", Vec::from_iter(OPTIMIZATIONS.iter().filter(is_culprit)))
}

/// The rows by the chosen plan, or by a random one. Some optimizations are chosen only for much more data.
fn run(example: &Example, plan: Option<u64>) -> Answer {
    let (args, ctx) = (&example.args, row_budget(MAX_ROWS));
    let prepared = Prepared::new(&example.query, args)?;
    all(plan.map_or_else(|| prepared.run(args, ctx), |seed| prepared.run_any_plan(args, ctx, seed))?)
}

#[test]
fn each_optimization_is_triggered_and_none_changes_the_rows() {
    let (shop, mut untriggered) =
        (Shop::with_history(ORDERS, ORDERS / 20), BTreeSet::from_iter(OPTIMIZATIONS.iter().copied()));
    let (mut compared, mut over_limit) = (0, BTreeMap::<String, usize>::new());
    for seed in seeds(0..4) {
        let random = &mut Random(seed);
        for example in shop.examples(random) {
            let (name, query) = (example.optimization.as_str(), &example.query);
            for plan in [None, Some(seed)] {
                let (optimized, applied) = without_optimizations(&[], || run(&example, plan));
                if applied.iter().any(|(applied, _)| *applied == name) {
                    untriggered.remove(name);
                }
                let is_over_limit = |error: &Error| error.code() == Code::RowsBudgetExceeded;
                if plan.is_some() && optimized.as_ref().is_err_and(is_over_limit) {
                    continue;
                }
                let optimized = optimized.unwrap_or_else(|error| panic!("{query}: {error:?}"));
                for off in [vec![name], random_subset(random)] {
                    compared += 1;
                    match without_optimizations(&off, || run(&example, plan)).0 {
                        Ok(rows) => assert!(
                            rows == optimized,
                            "seed {seed}: {query} has other rows without {off:?}, and is {}",
                            culprits(&rows, || run(&example, plan))
                        ),
                        // The only permitted difference: more work can exceed the limit.
                        Err(error) if is_over_limit(&error) => {
                            *over_limit.entry(name.to_owned()).or_default() += 1
                        }
                        Err(error) => panic!("seed {seed}: {query} fails without {off:?}: {error:?}"),
                    }
                }
            }
        }
    }
    println!("{compared} runs, of which these exceeded the row limit: {over_limit:?}");
    assert!(untriggered.is_empty(), "no query in queries.edn triggers {untriggered:?}");
    assert!(over_limit.values().sum::<usize>() * 10 < compared, "{over_limit:?} of {compared} runs");
}
