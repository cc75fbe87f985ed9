//! The `analytics` suite: analytical queries over business data.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use annals_db::Db;
use annals_edn::{Edn, read_one};
use annals_query::{Argument, Prepared, Resources};
use anyhow::{Result, ensure};

use crate::cases::{self, Bench, Case, count};
use crate::data::business::{self, SCHEMA, SQL_SCHEMA, VERSION};
use crate::measure::{Figure, measure};
use crate::places::{Place, Places};
use crate::random::hash;
use crate::report::Report;
use crate::store::Store;
use crate::stored::Stored;
use crate::workload::baselines::Job;
use crate::workload::checksum::{self, Expected};
use crate::workload::query::Query;
use crate::workload::small_cache::SmallCache;
use crate::workload::summary::Group;
use crate::workload::timing::{Statement, report_timeout, run_within};
use crate::workload::{Condition, Setup};

const SUITE: &str = "analytics";
/// More datoms are never all in novelty.
const MOST_IN_NOVELTY: u64 = 12_000_000;
const ALL_CORES: &str = "-all-cores";
/// A run that takes this many times as long as a whole measurement is not repeated.
const SINGLE_RUN_FACTOR: u32 = 4;

/// Totals, groups and joins over customers, products, orders and their lines, on one core and on all.
pub fn analytics(report: &mut Report, setup: &Setup<'_>, places: &[Place]) -> Result<()> {
    let (queries, dir) = (setup.queries(report, cases::ANALYTICS)?, setup.data_dir("business", VERSION)?);
    let variants = if setup.options.one_core { vec![""] } else { vec!["", ALL_CORES] };
    let job = Job { suite: SUITE, dir: &dir, sql_schema: SQL_SCHEMA, queries: &queries, variants };
    job.run(report, setup, business::rows(setup.datoms).map(|row| (format!("{}s", row.table), row.csv())))?;
    if setup.options.baselines_only {
        return Ok(());
    }
    let mut run =
        Run { report, setup, dir: &dir, answers: vec![None; queries.len()], queries: &queries, failures: 0 };
    if setup.options.load_only {
        return run.stored().map(drop);
    }
    run.cached(places)?;
    if places.contains(&Place::SmallCache) {
        run.with_small_cache()?;
    }
    let failures = run.failures;
    for (name, suffix) in
        [("in novelty", ""), ("indexed", "-indexed"), ("with a small cache", "-small-cache")]
    {
        Group { name, kind: None, suffix, baseline_suffix: "", baseline: None }
            .summarize(report, SUITE, &queries);
    }
    ensure!(failures == 0, "{failures} queries failed or returned wrong results");
    Ok(())
}

struct Run<'a> {
    report: &'a mut Report,
    setup: &'a Setup<'a>,
    dir: &'a Path,
    queries: &'a [Query],
    /// the hash of each query's result, which must be the same in every place and on any number of cores
    answers: Vec<Option<u64>>,
    failures: usize,
}

impl Run<'_> {
    fn stored(&self) -> Result<Stored> {
        let transactions = business::transactions(self.setup.datoms).map(|text| Ok(read_one(&text)?));
        Stored::find_or_load(self.dir, SCHEMA, transactions)
    }

    fn places(&self, places: &[Place]) -> Result<Places> {
        if self.setup.options.stored || self.setup.datoms > MOST_IN_NOVELTY {
            return Places::stored(&self.stored()?, places);
        }
        let mut store = Store::new(SCHEMA)?;
        for transaction in business::transactions(self.setup.datoms) {
            store.transact(&read_one(&transaction)?)?;
        }
        Places::of(&store, places)
    }

    fn cached(&mut self, places: &[Place]) -> Result<()> {
        let places = self.places(places)?;
        let bench = Bench { places: &places, nodes: &Default::default(), timing: self.setup.timing };
        for (index, query) in self.queries.iter().enumerate() {
            let mut rows = None;
            for (place, db) in places.warm() {
                rows = self.measure(index, db, place, 1);
                if rows.is_some() && !self.setup.options.one_core {
                    let cores = std::thread::available_parallelism()?.get();
                    self.measure(index, db, &format!("{ALL_CORES}{place}"), cores);
                }
            }
            if rows.is_some() {
                let case =
                    Case { row: query.row.clone(), query: query.datalog.clone(), args: Vec::new(), rows };
                bench.run_cold(self.report, SUITE, &case, rows)?;
            }
        }
        Ok(())
    }

    /// Reports the time, and the cache misses of one more run.
    fn with_small_cache(&mut self) -> Result<()> {
        let stored = self.stored()?;
        for (index, query) in self.queries.iter().enumerate() {
            let cache = SmallCache::open(&stored)?;
            if self.measure(index, &cache.db, "-small-cache", 1).is_none() {
                continue;
            }
            let args = [Argument::Db(cache.db.clone())];
            let prepared = Prepared::new(&query.datalog, &args)?;
            cache.take_misses();
            count(&prepared, &args)?;
            let misses = cache.take_misses();
            for (name, number) in
                [("reads", misses.reads), ("distinct", misses.distinct), ("most", misses.most)]
            {
                let row = format!("{}-small-cache-{name}", query.row);
                self.report.value(SUITE, &row, number as f64, "segments");
            }
        }
        Ok(())
    }

    /// Checks and times a query, and returns its number of rows; `None` if it was explained, timed out or failed.
    fn measure(&mut self, index: usize, db: &Db, suffix: &str, cores: usize) -> Option<usize> {
        let row = format!("{}{suffix}", self.queries[index].row);
        self.try_measure(index, db, &row, cores).unwrap_or_else(|error| {
            self.report.note(SUITE, &format!("FAILED {row}: {error:#}"));
            self.failures += 1;
            None
        })
    }

    fn try_measure(&mut self, index: usize, db: &Db, row: &str, cores: usize) -> Result<Option<usize>> {
        let query = &self.queries[index];
        if self.setup.options.explain {
            self.report.table(&format!("{row}: {}", Statement::new(query, db)?.explain(db)?));
            return Ok(None);
        }
        let args = [Argument::Db(db.clone())];
        let prepared = Prepared::new(&query.datalog, &args)?.using(Arc::new(Resources::new(cores)));
        let Some((found, _)) = run_within(&prepared, &args, self.setup.timeout())? else {
            report_timeout(self.report, SUITE, row, self.setup.timeout());
            return Ok(None);
        };
        self.check(index, found)?;
        let started = Instant::now();
        let rows = count(&prepared, &args)?;
        let figure = match started.elapsed() {
            time if time > self.setup.timing.total() * SINGLE_RUN_FACTOR => {
                Figure::of(vec![time.as_secs_f64() * 1e3])
            }
            _ => measure(self.setup.timing, rows, || count(&prepared, &args))?,
        };
        self.report.figure(SUITE, row, figure, "ms");
        Ok(Some(rows))
    }

    fn check(&mut self, index: usize, found: Edn) -> Result<()> {
        let query = &self.queries[index];
        Expected::of(self.dir, query, Condition::Rest).check(&[checksum::of_answer(query, &found)])?;
        let found = hash(&found.to_string());
        ensure!(
            *self.answers[index].get_or_insert(found) == found,
            "the result differs from that of another place"
        );
        Ok(())
    }
}
