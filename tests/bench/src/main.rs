//! `annals-bench`: benchmarks on standard data sets, and a generator for data of any size.
//!
//! `annals-bench SUITE…` runs suites and prints a table, or tab-separated values with `--tsv`. A wrong row count fails
//! the run. tests/bench/README.md describes the method.

#![allow(clippy::print_stdout)]

mod calls;
mod cases;
mod confirmations;
mod data;
mod generate;
mod group;
mod http;
mod issuer;
mod live;
mod measure;
mod node;
mod opponents;
mod orders;
mod places;
mod point_queries;
mod postgres;
#[path = "../../suite/src/harness/process.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod process;
mod random;
mod report;
mod serializable;
mod standalone;
mod store;
mod stored;
mod suites;
mod workload;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Parser, Subcommand, ValueEnum};

use measure::Timing;
use opponents::Opponents;
use places::Place;
use report::Report;
use workload::Setup;

#[global_allocator]
static ALLOCATOR: annals_server::Allocator = annals_server::Allocator;

/// Figures of Annals, and data to try it with.
#[derive(Parser)]
#[command(version, args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: Run,
}

#[derive(Subcommand)]
enum Command {
    /// Generate a music catalogue as files of entity maps, to be imported in the order printed
    Gen {
        /// Approximate number of datoms
        #[arg(long, value_name = "N", default_value = "1000000")]
        datoms: u64,
        /// Output directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// Seed of the random number generator
        #[arg(long, default_value_t = generate::SEED)]
        seed: u64,
    },
    /// Export the data and queries of the suites as files for the baseline runners
    Export {
        /// Output directory
        dir: PathBuf,
        /// Approximate number of datoms in the business data set
        #[arg(long, value_name = "N", default_value = "1000000")]
        datoms: u64,
    },
    /// Compare the --tsv results of several systems in a Markdown table
    Compare {
        /// One or more files
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
}

#[derive(Args)]
struct Run {
    /// The suites to run
    #[arg(value_enum, required = true)]
    suites: Vec<Suite>,
    /// Print `suite row system median min unit` separated by tabs
    #[arg(long)]
    tsv: bool,
    /// Measure only these queries of the suites, to profile them; comma-separated
    #[arg(long, value_delimiter = ',', value_name = "ROWS")]
    only: Vec<String>,
    /// Warm-up time per query, in milliseconds
    #[arg(long, value_name = "MS", default_value = "500")]
    warm_up: u64,
    /// Maximum database size of the application and analytics suites, in datoms;
    /// 10,000,000 takes about 4 GiB. For the history suite, the number of versions
    #[arg(long, value_name = "N", default_value = "1000000")]
    largest: u64,
    /// An older `annals` binary, as the baseline for the part `unsubscribed` of the live suite
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
    /// Also run the queries with these storage layouts; comma-separated
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PLACE")]
    also: Vec<Place>,
    /// Length of each of the seven batches, in milliseconds
    #[arg(long, value_name = "MS", default_value = "200")]
    batch: u64,
    /// Also run baseline databases on the same data and queries, and print a table of ratios.
    /// The available ones are installed first: Datalevin (pip; includes Java), Datomic
    /// (Maven and Java 25), DuckDB (pip), SQLite (Python's), etcd (Go), Zero (npm; Node.js 22 and
    /// PostgreSQL)
    #[arg(long)]
    opponents: bool,
    /// The baselines to run; postgres needs its server installed [default: duckdb,postgres,kuzu with the application
    /// suite, zero for the live suite, sqlite,datalevin for the standalone suite, otherwise
    /// datalevin,datomic,duckdb,sqlite,etcd]
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    systems: Vec<String>,
    /// Directory for the baselines, their data and the stored data sets [default: target/opponents]
    #[arg(long, value_name = "DIR")]
    work: Option<PathBuf>,
    #[command(flatten)]
    workload: workload::Options,
    #[command(flatten)]
    live: live::Options,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Suite {
    /// q1 to q5, predicates and aggregation on 20,000 people
    People20k,
    /// closures of small graphs, both ends free
    Rules,
    /// recursion with one end bound on a graph of packages
    Debian,
    /// m1 to m11 and a pull on a catalogue of releases
    Mbrainz,
    /// pages, point reads and graph patterns at rest, under writes and after deep history
    Application,
    /// analytical queries over orders, at the size given by --largest
    Analytics,
    /// reads without a policy and with row-level policies, compared with PostgreSQL's row-level security
    Policies,
    /// audit questions about old databases, compared with PostgreSQL's tables of versions
    History,
    /// transactions in memory
    Writes,
    /// durable commits to a directory, compared with SQLite and Datalevin, and the memory of a thin client
    Standalone,
    /// point queries and a million rows as JSON and in Datomic's protocol, compared with gRPC
    Http,
    /// the latency, throughput and memory of live queries, compared with Zero
    Live,
    /// replicated writes to three transactors, compared with three etcd members
    Group,
    /// transactions that read and then write, compared with PostgreSQL's SERIALIZABLE
    Serializable,
    /// the cost of linearizable reads on a cluster, compared with the level `session`
    Confirmations,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    match arguments.command {
        None => run(&arguments.run),
        Some(Command::Gen { datoms, dir, seed }) => {
            for file in generate::write(&dir, datoms, seed)? {
                println!("{}", file.display());
            }
            Ok(())
        }
        Some(Command::Export { dir, datoms }) => suites::export(&dir, datoms),
        Some(Command::Compare { files }) => {
            let texts = files.iter().map(|file| data::text(file)).collect::<Result<Vec<_>>>()?;
            print!("{}", report::comparison(&report::read(&texts.concat())?));
            Ok(())
        }
    }
}

fn run(run: &Run) -> Result<()> {
    let mut report = Report::new(run.tsv, run.only.clone());
    let timing =
        Timing { warm_up: Duration::from_millis(run.warm_up), batch: Duration::from_millis(run.batch) };
    let work = run.work.clone().map_or_else(opponents::default_work_dir, Ok)?;
    // These suites start their own baseline.
    let needs_install = run.opponents
        && !run.suites.iter().all(|suite| matches!(suite, Suite::Serializable | Suite::History));
    let opponents = needs_install.then(|| install_opponents(run, &mut report, &work, timing)).transpose()?;
    let systems = opponents.as_ref().map(Opponents::systems).unwrap_or_default();
    let setup = Setup { options: &run.workload, timing, datoms: run.largest, work: &work, systems };
    // Suite by suite, so that what is compared runs within minutes of each other.
    for suite in &run.suites {
        match suite {
            Suite::People20k => suites::people(&mut report, timing, &run.also)?,
            Suite::Rules => suites::rules(&mut report, timing, &run.also)?,
            Suite::Debian => suites::debian(&mut report, timing, &run.also)?,
            Suite::Mbrainz => suites::mbrainz(&mut report, timing, &run.also)?,
            Suite::Application => suites::application(&mut report, &setup)?,
            Suite::Analytics => suites::analytics(&mut report, &setup, &run.also)?,
            Suite::Policies => suites::policies(&mut report, timing, &run.also)?,
            Suite::History => suites::history(&mut report, &setup, run.opponents)?,
            Suite::Writes => suites::writes(&mut report)?,
            Suite::Standalone => standalone::standalone(&mut report, &work)?,
            Suite::Http => http::http(&mut report)?,
            Suite::Live => live::live(&mut report, &run.live, opponents.as_ref(), run.before.as_deref())?,
            Suite::Group => {
                group::group(&mut report, opponents.as_ref().and_then(Opponents::etcd).as_deref())?;
            }
            Suite::Confirmations => confirmations::confirmations(&mut report)?,
            Suite::Serializable => serializable::serializable(&mut report, run.opponents)?,
        }
        if let Some(opponents) = &opponents {
            let name = suite.to_possible_value().map(|value| value.get_name().to_string());
            opponents.run(&mut report, &name.unwrap_or_default())?;
        }
    }
    if run.opponents {
        let table = report.comparison();
        report.table(&table);
    }
    Ok(())
}

fn install_opponents(run: &Run, report: &mut Report, work: &Path, timing: Timing) -> Result<Opponents> {
    let mut systems = match run.systems[..] {
        [] if run.suites == [Suite::Live] => Vec::new(),
        [] if run.suites == [Suite::Standalone] => opponents::EMBEDDED.map(String::from).to_vec(),
        [] if run.suites.contains(&Suite::Application) => {
            workload::baselines::SYSTEMS.map(String::from).to_vec()
        }
        [] => opponents::SYSTEMS.map(String::from).to_vec(),
        _ => run.systems.clone(),
    };
    if run.systems.is_empty() && run.suites.contains(&Suite::Live) {
        systems.push(opponents::ZERO.into());
    }
    opponents::check(&systems)?;
    // Only Datomic reads the exported business data, which is large.
    let needs_business =
        run.suites.contains(&Suite::Analytics) && systems.iter().any(|system| system == "datomic");
    if systems != [opponents::ZERO] && run.suites != [Suite::Standalone] {
        suites::export(&work.join("data"), if needs_business { run.largest } else { 0 })?;
    }
    Opponents::install(report, &systems, work, timing)
}
