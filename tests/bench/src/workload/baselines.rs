//! Runs the queries of a suite on DuckDB, PostgreSQL and Kùzu, through `opponents/workload.py`.
//!
//! The script reads a job from a JSON file, and prints one JSON object per query and variant. It loads each database
//! once from the CSV files in the directory of the data set, and keeps it there.

use std::collections::hash_map::{Entry, HashMap};
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};

use super::checksum::{self, Expected};
use super::query::Query;
use super::{Condition, Setup, writer};
use crate::data::application::Cell;
use crate::measure::Figure;
use crate::report::Report;

/// The baselines that the script supports.
pub const SYSTEMS: [&str; 3] = ["duckdb", "postgres", "kuzu"];

/// The queries on one data set.
pub struct Job<'a> {
    /// `application` or `analytics`
    pub suite: &'static str,
    /// the directory of the data set
    pub dir: &'a Path,
    /// the tables and indexes
    pub sql_schema: &'static str,
    /// the queries, with their parameters
    pub queries: &'a [Query],
    /// the row suffixes to measure: those of the conditions, or `-all-cores`
    pub variants: Vec<&'static str>,
}

impl Job<'_> {
    /// Runs the job on the installed baselines, reports their times and saves their checksums. `rows` yields the table
    /// and CSV line of each row, and is consumed only if the data has not been exported yet.
    ///
    /// # Errors
    /// If a file cannot be written, or a baseline fails.
    pub fn run(
        &self,
        report: &mut Report,
        setup: &Setup<'_>,
        rows: impl Iterator<Item = (String, String)>,
    ) -> Result<()> {
        let systems: Vec<&String> = setup.systems.iter().filter(|system| self.supports(system)).collect();
        if systems.is_empty() || setup.options.explain {
            return Ok(());
        }
        export(&self.dir.join("csv"), rows)?;
        let file = self.dir.join("job.json");
        std::fs::write(&file, self.json(setup).to_string())?;
        for system in systems {
            self.run_system(report, setup, system, &file)
                .with_context(|| format!("the baseline {system}"))?;
        }
        Ok(())
    }

    fn supports(&self, system: &str) -> bool {
        SYSTEMS.contains(&system)
            && (system != "kuzu" || self.queries.iter().any(|query| query.cypher.is_some()))
    }

    fn json(&self, setup: &Setup<'_>) -> Json {
        let query = |query: &Query| {
            let types: Vec<&str> =
                query.parameter_sets.iter().take(1).flatten().map(Cell::sql_type).collect();
            json!({
                "row": query.row, "sql": query.sql, "cypher": query.cypher, "count_only": query.count_only,
                "types": types, "arguments": query.sql_arguments(),
            })
        };
        let variants = if setup.options.load_only { &[] } else { self.variants.as_slice() };
        json!({
            "suite": self.suite, "schema": self.sql_schema, "variants": variants,
            "warm_up": setup.timing.warm_up.as_secs_f64(), "batch": setup.timing.batch.as_secs_f64(),
            "backlog": writer::BACKLOG, "rate": writer::RATE,
            "queries": self.queries.iter().map(query).collect::<Vec<_>>(),
        })
    }

    fn run_system(&self, report: &mut Report, setup: &Setup<'_>, system: &str, file: &Path) -> Result<()> {
        let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("opponents/run"));
        script.env("WORK", setup.work).args([system, "--job"]).arg(file);
        let mut child = script.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().context("the output is a pipe")?);
        let recorded =
            output.lines().try_for_each(|line| self.record(report, system, &serde_json::from_str(&line?)?));
        let status = child.wait()?;
        recorded?;
        ensure!(status.success(), "the script failed");
        Ok(())
    }

    fn record(&self, report: &mut Report, system: &str, line: &Json) -> Result<()> {
        if let Some(note) = line["note"].as_str() {
            report.note(self.suite, &format!("{system}: {note}"));
            return Ok(());
        }
        let query = self.queries.iter().find(|query| line["row"] == query.row).context("an unknown row")?;
        let variant = line["variant"].as_str().context("no variant")?;
        if let Some(results) = line["results"].as_array() {
            let condition =
                if variant == Condition::Writes.suffix() { Condition::Writes } else { Condition::Rest };
            let checksums: Vec<String> =
                results.iter().map(|result| checksum::of_json(query, result)).collect();
            Expected::of(self.dir, query, condition).save(system, &checksums)?;
        }
        let (median, min) = line["ms"].as_f64().zip(line["min_ms"].as_f64()).context("no time")?;
        report.system(self.suite, &format!("{}{variant}", query.row), system, Figure { median, min }, "ms");
        Ok(())
    }
}

/// Writes one CSV file per table into `dir`, which exists only once it is complete.
fn export(dir: &Path, rows: impl Iterator<Item = (String, String)>) -> Result<()> {
    if dir.exists() {
        return Ok(());
    }
    let partial = dir.with_extension("partial");
    std::fs::create_dir_all(&partial)?;
    let mut files = HashMap::new();
    for (table, line) in rows {
        let file = match files.entry(table) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let file = File::create(partial.join(format!("{}.csv", entry.key())))?;
                entry.insert(BufWriter::new(file))
            }
        };
        writeln!(file, "{line}")?;
    }
    files.values_mut().try_for_each(Write::flush)?;
    Ok(std::fs::rename(partial, dir)?)
}
