//! The `application` suite: the everyday queries of an issue tracker and a social network, at rest, under a steady
//! writer, and after a deep history of updates.

use std::path::Path;
use std::time::Duration;

use annals_db::Db;
use anyhow::{Context, Result, ensure};

use crate::data::application::{Cell, DataSet, VERSION};
use crate::data::social::Social;
use crate::data::tracker::Tracker;
use crate::measure::Figure;
use crate::report::Report;
use crate::store::Store;
use crate::stored::Stored;
use crate::workload::baselines::Job;
use crate::workload::checksum::Expected;
use crate::workload::query::Query;
use crate::workload::summary::Group;
use crate::workload::timing::{FirstPass, Statement, mean, report_timeout};
use crate::workload::{Condition, Setup, writer};

const SUITE: &str = "application";
const QUERIES: &str =
    concat!(include_str!("../../queries/tracker.edn"), include_str!("../../queries/social.edn"));
/// A first pass that takes this long is the measurement, unless the database is being written.
const SLOW_PASS: Duration = Duration::from_secs(1);

/// Runs the suite. A wrong result is reported at once, and fails the suite after the other queries have run.
pub fn application(report: &mut Report, setup: &Setup<'_>) -> Result<()> {
    let data_sets: [&dyn DataSet; 2] = [&Tracker::new(setup.datoms), &Social::new(setup.datoms)];
    let (mut remaining, mut measured, mut failures) = (setup.queries(report, QUERIES)?, Vec::new(), 0);
    for query in &remaining {
        let is_known = data_sets.iter().any(|data| query.data.as_deref() == Some(data.name()));
        ensure!(is_known, "{}: :data must be :tracker or :social", query.row);
    }
    for data in data_sets {
        let mut queries: Vec<Query> =
            remaining.extract_if(.., |query| query.data.as_deref() == Some(data.name())).collect();
        if !queries.is_empty() {
            queries.iter_mut().try_for_each(|query| query.draw_parameters(data))?;
            let dir = setup.data_dir(data.name(), VERSION)?;
            let mut run = Run { report, setup, data, dir: &dir, queries: &queries, failures: 0 };
            run.baselines()?;
            run.annals()?;
            failures += run.failures;
            measured.append(&mut queries);
        }
    }
    summarize(report, setup, &measured);
    ensure!(failures == 0, "{failures} queries failed or returned wrong results");
    Ok(())
}

/// The queries on one data set.
struct Run<'a> {
    report: &'a mut Report,
    setup: &'a Setup<'a>,
    data: &'a dyn DataSet,
    dir: &'a Path,
    queries: &'a [Query],
    failures: usize,
}

/// A query whose results were checked.
struct Checked<'a> {
    row: String,
    statement: Statement<'a>,
    /// how many parameter sets fit into the time budget
    sets: usize,
    /// the time of one pass over them
    time: Duration,
}

impl<'a> Run<'a> {
    fn baselines(&mut self) -> Result<()> {
        let data = self.data;
        if !self.setup.systems.is_empty() {
            writer::export(&self.dir.join("writes.sql"), data)?;
        }
        let variants = self.setup.options.conditions.iter().map(|condition| condition.suffix()).collect();
        let job = Job {
            suite: SUITE,
            dir: self.dir,
            sql_schema: data.sql_schema(),
            queries: self.queries,
            variants,
        };
        let rows = data.load_order().into_iter().flat_map(|(table, numbers)| {
            numbers.flat_map(move |number| data.row(table, number).sql_rows(Cell::csv))
        });
        job.run(self.report, self.setup, rows)
    }

    fn annals(&mut self) -> Result<()> {
        let (data, options) = (self.data, self.setup.options);
        if options.baselines_only {
            return Ok(());
        }
        let transactions =
            data.load_order().into_iter().map(|(table, numbers)| data.transaction(table, numbers));
        let stored = Stored::find_or_load(self.dir, data.schema(), transactions)?;
        let port = stored.port(None)?;
        for condition in options.conditions.iter().filter(|_| !options.load_only) {
            self.in_condition(Store::resume(stored.open(port.clone())?), *condition)?;
        }
        Ok(())
    }

    fn in_condition(&mut self, mut store: Store, condition: Condition) -> Result<()> {
        match condition {
            Condition::Rest => {}
            Condition::Writes => writer::write_backlog(&mut store, self.data)?,
            Condition::History => writer::write_history(&mut store, self.data)?,
        }
        if self.setup.options.explain {
            self.explain(&store.db, condition)
        } else if condition == Condition::Writes {
            self.measure_under_writes(store)
        } else {
            self.measure(&store.db, condition)
        }
    }

    fn explain(&mut self, db: &Db, condition: Condition) -> Result<()> {
        for query in self.queries {
            let plan = Statement::new(query, db).and_then(|statement| statement.explain(db));
            let row = format!("{}{}", query.row, condition.suffix());
            self.report.table(&format!("{row}: {}", plan.with_context(|| row.clone())?));
        }
        Ok(())
    }

    fn measure(&mut self, db: &Db, condition: Condition) -> Result<()> {
        for query in self.queries {
            let Some(Checked { row, statement, sets, time }) = self.check(query, db, condition) else {
                continue;
            };
            let batches = match time < SLOW_PASS {
                true => statement.batches(&|| db.clone(), sets, self.setup.timing)?,
                false => vec![time.as_secs_f64() * 1e3 / sets as f64],
            };
            self.report.figure(SUITE, &row, Figure::of(batches), "ms");
        }
        Ok(())
    }

    /// Results are checked before the writer starts, in a state that PostgreSQL also has.
    fn measure_under_writes(&mut self, store: Store) -> Result<()> {
        let queries = self.queries.iter();
        let checked: Vec<_> =
            queries.filter_map(|query| self.check(query, &store.db, Condition::Writes)).collect();
        let rate = writer::while_writing(store, self.data, |newest| {
            for Checked { row, statement, sets, .. } in &checked {
                let batches =
                    statement.batches(newest, *sets, self.setup.timing).with_context(|| row.clone())?;
                self.report.figure(SUITE, row, mean(batches), "ms");
            }
            Ok(())
        })?;
        self.report.note(SUITE, &format!("{}: the writer committed {rate:.0} tx/s", self.data.name()));
        Ok(())
    }

    /// Returns `None`, after reporting why, if the query is not to be timed.
    fn check(&mut self, query: &'a Query, db: &Db, condition: Condition) -> Option<Checked<'a>> {
        self.try_check(query, db, condition).unwrap_or_else(|error| {
            self.report.note(SUITE, &format!("FAILED {}{}: {error:#}", query.row, condition.suffix()));
            self.failures += 1;
            None
        })
    }

    fn try_check(&mut self, query: &'a Query, db: &Db, condition: Condition) -> Result<Option<Checked<'a>>> {
        let row = format!("{}{}", query.row, condition.suffix());
        let statement = Statement::new(query, db)?;
        let pass = statement.first_pass(db, self.setup.timing, self.setup.timeout())?;
        let FirstPass::Completed(checksums, time) = pass else {
            report_timeout(self.report, SUITE, &row, self.setup.timeout());
            return Ok(None);
        };
        let compared = Expected::of(self.dir, query, condition).check(&checksums)?;
        if checksums.iter().all(|checksum| checksum.starts_with("0 rows")) {
            self.report.note(SUITE, &format!("{row} returned no rows"));
        }
        let (sets, all) = (checksums.len(), query.parameter_sets.len());
        if compared < all {
            let text =
                format!("{row}: {sets} of {all} parameter sets timed, {compared} compared with a baseline");
            self.report.note(SUITE, &text);
        }
        Ok(Some(Checked { row, statement, sets, time }))
    }
}

fn summarize(report: &mut Report, setup: &Setup<'_>, queries: &[Query]) {
    for condition in &setup.options.conditions {
        let state = match condition {
            Condition::Rest => "at rest",
            Condition::Writes => "under writes",
            Condition::History => "after deep history",
        };
        for (kind, baseline) in [(None, None), (Some("page"), None), (Some("cyclic"), Some("duckdb"))] {
            let (name, suffix) = (&format!("{} {state}", kind.unwrap_or("all")), condition.suffix());
            Group { name, kind, suffix, baseline_suffix: suffix, baseline }.summarize(report, SUITE, queries);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::query;

    #[test]
    fn every_query_is_valid_for_its_data_set() {
        let data_sets: [&dyn DataSet; 2] = [&Tracker::new(0), &Social::new(0)];
        for mut query in query::read(QUERIES).unwrap() {
            let data = *data_sets.iter().find(|data| query.data.as_deref() == Some(data.name())).unwrap();
            query.draw_parameters(data).unwrap();
            Statement::new(&query, &Store::new(data.schema()).unwrap().db).unwrap();
            assert!(query.sql.is_some(), "{}", query.row);
        }
    }

    #[test]
    fn the_load_has_about_the_requested_size() {
        let data_sets: [&dyn DataSet; 2] = [&Tracker::new(100_000), &Social::new(100_000)];
        for data in data_sets {
            let mut store = Store::new(data.schema()).unwrap();
            for (table, numbers) in data.load_order() {
                store.transact(&data.transaction(table, numbers).unwrap()).unwrap();
            }
            let datoms = store.db.novelty_datoms();
            assert!((80_000..120_000).contains(&datoms), "{}: {datoms}", data.name());
        }
    }
}
