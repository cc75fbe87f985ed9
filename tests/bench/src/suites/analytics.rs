//! The `analytics` suite: analytical queries over business data.

use std::sync::Arc;

use annals_edn::read_one;
use annals_query::{Argument, Prepared, QueryCtx, Resources, answer};
use anyhow::{Context, Result, ensure};

use crate::cases::{self, Bench, Case, count};
use crate::data::business::{self, SCHEMA};
use crate::measure::{Timing, measure};
use crate::places::{Place, Places};
use crate::report::Report;
use crate::store::Store;

const SUITE: &str = "analytics";
/// More datoms are never all in novelty.
const MOST_IN_NOVELTY: u64 = 12_000_000;

/// Totals, groups and joins over customers, products, orders and their lines, on one core and on all.
pub fn analytics(report: &mut Report, timing: Timing, places: &[Place], datoms: u64) -> Result<()> {
    let mut store = Store::new(SCHEMA)?;
    let places = if datoms > MOST_IN_NOVELTY {
        Places::indexed_while_loading(store, business::transactions(datoms), places)?
    } else {
        for transaction in business::transactions(datoms) {
            store.transact(&read_one(&transaction)?)?;
        }
        Places::of(&store, places)?
    };
    let bench = Bench { places: &places, nodes: &Default::default(), timing };
    for case in cases::read(cases::ANALYTICS)? {
        if report.wants(&case.row) {
            ask(report, &bench, &case).with_context(|| format!("{SUITE} {}", case.row))?;
        }
    }
    Ok(())
}

/// The whole answer must be the same in every place and on any number of cores.
fn ask(report: &mut Report, bench: &Bench<'_>, case: &Case) -> Result<()> {
    let (mut known, mut rows) = (None, 0);
    for (place, db) in bench.places.warm() {
        for (suffix, cores) in [("", 1), ("-all-cores", std::thread::available_parallelism()?.get())] {
            let args = [Argument::Db(db.clone())];
            let prepared = Prepared::new(&case.query, &args)?.using(Arc::new(Resources::new(cores)));
            let found = answer(&prepared, &args, QueryCtx::default())?.to_string();
            ensure!(*known.get_or_insert_with(|| found.clone()) == found, "another answer{place}{suffix}");
            rows = count(&prepared, &args)?;
            let figure = measure(bench.timing, rows, || count(&prepared, &args))?;
            report.figure(SUITE, &format!("{}{suffix}{place}", case.row), figure, "ms");
        }
    }
    bench.run_cold(report, SUITE, case, Some(rows))
}
