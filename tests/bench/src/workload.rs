//! What the `application` and `analytics` suites share: query files, checked results, SQL baselines and summaries.

pub mod baselines;
pub mod checksum;
pub mod parameters;
pub mod query;
pub mod small_cache;
pub mod summary;
pub mod timing;
pub mod writer;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};

use crate::measure::Timing;
use crate::report::Report;
use query::Query;

/// The command-line options of both suites.
#[derive(Args)]
#[command(next_help_heading = "Options of the application and analytics suites")]
pub struct Options {
    /// Read the queries from this file instead of using the built-in ones
    #[arg(long, value_name = "FILE")]
    pub queries: Option<PathBuf>,
    /// Print the analyzed plan of each query instead of timing it
    #[arg(long)]
    pub explain: bool,
    /// Load the data into the work directory, for the baselines too, and measure nothing
    #[arg(long)]
    pub load_only: bool,
    /// Measure the baselines and not Annals
    #[arg(long, requires = "opponents")]
    pub baselines_only: bool,
    /// The conditions in which the application queries run; comma-separated
    #[arg(long, value_enum, value_delimiter = ',', default_value = "rest,writes,history")]
    pub conditions: Vec<Condition>,
    /// Stop a query after this many milliseconds, and report that time
    #[arg(long, value_name = "MS", default_value = "60000")]
    pub timeout: u64,
    /// Skip the -all-cores rows of the analytics suite
    #[arg(long)]
    pub one_core: bool,
    /// Run the analytics suite only on the store in the work directory, as it always does above 12,000,000 datoms
    #[arg(long)]
    pub stored: bool,
}

/// The state of the database while it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Condition {
    /// everything is indexed, and nothing is written
    Rest,
    /// 200 transactions per second, after 10,000 that are not indexed
    Writes,
    /// after 200,000 scattered updates and 1,000 updates of each hot entity, none of them indexed
    History,
}

/// How a suite runs.
pub struct Setup<'a> {
    /// from the command line
    pub options: &'a Options,
    /// how long to measure
    pub timing: Timing,
    /// the approximate size of each data set
    pub datoms: u64,
    /// the directory in which data sets and baselines are kept
    pub work: &'a Path,
    /// the installed baselines to run
    pub systems: &'a [String],
}

impl Condition {
    /// The suffix of the rows that are measured in this condition.
    pub fn suffix(self) -> &'static str {
        match self {
            Condition::Rest => "",
            Condition::Writes => "-writes",
            Condition::History => "-history",
        }
    }
}

impl Setup<'_> {
    /// The time after which a query is stopped.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.options.timeout)
    }

    /// The queries that `report` selects, from `--queries` or else from `built_in`.
    ///
    /// # Errors
    /// If the file cannot be read or has an invalid query.
    pub fn queries(&self, report: &Report, built_in: &str) -> Result<Vec<Query>> {
        let mut queries = match &self.options.queries {
            Some(file) => {
                query::read(&crate::data::text(file)?).with_context(|| file.display().to_string())?
            }
            None => query::read(built_in)?,
        };
        queries.retain(|query| report.wants(&query.row));
        Ok(queries)
    }

    /// Creates the directory in which a data set is kept.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn data_dir(&self, name: &str, version: u32) -> Result<PathBuf> {
        let dir = std::path::absolute(self.work.join(format!("{name}-{}-v{version}", self.datoms)))?;
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(dir)
    }
}
