//! `annals-faults`: injects faults into a cluster of real processes. See docs/faults.md.
//!
//! | Arguments | Runs |
//! |---|---|
//! | none | every scenario, each on its own cluster |
//! | `short`, `NAME...` | the short scenarios, or the named ones, on one cluster |
//! | `partial [FILTER...]` | the partial faults whose names start or end with a filter, each on its own cluster |
//! | `measure [FILTER...]` | the same and etcd, with shorter deadlines and a table of figures |
//! | `healthy` | a saturated cluster without faults, for `--minutes` |
//! | `list` | nothing; prints all names |
//!
//! `--seed` determines the workload and the `--pairs` of partial faults, `--jobs` limits the concurrent clusters of
//! partial faults, and `--history DIR` saves the history of each cluster. Requires root or unprivileged user namespaces,
//! and otherwise reports a skip.

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use annals_faults::partial::report::{self, Outcome};
use annals_faults::partial::table::{self, Case};
use annals_faults::scenario::{self, Scenario};
use annals_faults::{namespace, partial, porcupine};
use anyhow::{Context, Result, anyhow, ensure};

/// The options of the command line.
struct Flags {
    seed: u64,
    pairs: usize,
    jobs: usize,
    minutes: f64,
    histories: Option<PathBuf>,
}

fn main() -> ExitCode {
    match run(std::env::args().skip(1).collect()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(mut arguments: Vec<String>) -> Result<bool> {
    let flags = Flags {
        seed: option(&mut arguments, "--seed")?.unwrap_or_else(|| fastrand::u64(..1_000_000)),
        pairs: option(&mut arguments, "--pairs")?.unwrap_or(6),
        jobs: option(&mut arguments, "--jobs")?.unwrap_or(2 * std::thread::available_parallelism()?.get()),
        minutes: option(&mut arguments, "--minutes")?.unwrap_or(20.0),
        histories: option(&mut arguments, "--history")?,
    };
    ensure!(flags.jobs > 0, "--jobs must be at least 1");
    match arguments.first().map(String::as_str) {
        Some("list") => {
            scenario::ALL.iter().for_each(|scenario| println!("{}", scenario.name));
            table::cases(flags.seed, flags.pairs).iter().for_each(|case| println!("{}", case.name));
            Ok(true)
        }
        Some(command @ ("partial" | "measure" | "healthy")) => run_cases(command, &arguments[1..], &flags),
        _ => run_scenarios(&arguments, &flags),
    }
}

/// Takes an option and its value out of the arguments.
fn option<T: FromStr>(arguments: &mut Vec<String>, name: &str) -> Result<Option<T>> {
    let Some(at) = arguments.iter().position(|argument| argument == name) else { return Ok(None) };
    ensure!(at + 1 < arguments.len(), "{name} needs a value");
    let value = arguments.drain(at..at + 2).nth(1);
    value
        .map(|value| value.parse().map_err(|_| anyhow!("{value} is not a valid value of {name}")))
        .transpose()
}

fn run_scenarios(arguments: &[String], flags: &Flags) -> Result<bool> {
    let short = arguments == ["short"];
    let is_chosen = |scenario: &&Scenario| match short {
        true => scenario.short,
        false => arguments.is_empty() || arguments.iter().any(|name| name == scenario.name),
    };
    let chosen: Vec<_> = scenario::ALL.iter().filter(is_chosen).collect();
    let known = short || arguments.is_empty() || chosen.len() == arguments.len();
    ensure!(known, "not all of these are scenarios: {arguments:?}; 'list' lists them");
    if let Some(folder) = namespace::inside() {
        return run_inside(scenario::run(&folder, &chosen, flags.seed));
    }
    if !prepare(flags)? {
        return Ok(true);
    }
    let mut held = true;
    for room in chosen.chunk_by(|one, next| !arguments.is_empty() && one.setup == next.setup) {
        let names: Vec<_> = room.iter().map(|scenario| scenario.name).collect();
        let name = if let [only] = names[..] { only } else { "several" };
        held &= namespace::enter(&flags.before(&names), |folder| {
            flags.save_history(folder, name)?;
            second_opinion(folder)
        })?;
    }
    Ok(held)
}

fn run_cases(command: &str, filters: &[String], flags: &Flags) -> Result<bool> {
    let is_measured = command == "measure";
    let mut cases =
        if command == "healthy" { vec![table::healthy()] } else { table::cases(flags.seed, flags.pairs) };
    if let Some(folder) = namespace::inside() {
        let case = cases.iter().find(|case| filters == [case.name.as_str()]).context("no such case")?;
        let options = partial::Options {
            seed: flags.seed,
            is_measured,
            healthy_duration: Duration::try_from_secs_f64(60.0 * flags.minutes)?,
        };
        return run_inside(partial::run(&folder, case, options));
    }
    cases.retain(|case| is_measured || !case.is_etcd);
    for filter in filters {
        ensure!(cases.iter().any(|case| case.matches(filter)), "no case matches {filter}; 'list' lists them");
    }
    cases.retain(|case| filters.is_empty() || filters.iter().any(|filter| case.matches(filter)));
    if !prepare(flags)? {
        return Ok(true);
    }
    if cases.iter().any(|case| case.is_etcd) {
        let version = partial::etcd_version();
        println!(
            "{}",
            version.as_ref().map_or_else(|error| format!("SKIPPED etcd: {error:#}"), String::clone)
        );
        cases.retain(|case| version.is_ok() || !case.is_etcd);
    }
    let outcomes = run_concurrently(command, &cases, flags)?;
    if command != "partial" {
        println!("\n{}", report::markdown(&outcomes));
    }
    let failed = outcomes.iter().filter(|outcome| !outcome.has_passed).count();
    println!("test result: {} passed; {failed} failed", outcomes.len() - failed);
    Ok(failed == 0)
}

/// Runs each case in its own namespaces, and returns the outcomes in the order of `cases`.
fn run_concurrently(command: &str, cases: &[Case], flags: &Flags) -> Result<Vec<Outcome>> {
    let next = AtomicUsize::new(0);
    let work = || -> Result<Vec<Outcome>> {
        let mut outcomes = Vec::new();
        while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mut cells = Vec::new();
            let has_passed = namespace::enter(&flags.before(&[command, &case.name]), |folder| {
                cells = report::cells(folder);
                flags.save_history(folder, &case.name)?;
                // Porcupine would take CPU time from the clusters that are being measured.
                Ok(command == "measure" || second_opinion(folder)?)
            })?;
            outcomes.push(Outcome { name: case.name.clone(), has_passed, cells });
        }
        Ok(outcomes)
    };
    let mut outcomes = Vec::new();
    std::thread::scope(|scope| -> Result<()> {
        for worker in (0..flags.jobs).map(|_| scope.spawn(work)).collect::<Vec<_>>() {
            outcomes.extend(worker.join().map_err(|_| anyhow!("a worker panicked"))??);
        }
        Ok(())
    })?;
    outcomes.sort_by_key(|outcome| cases.iter().position(|case| case.name == outcome.name));
    Ok(outcomes)
}

/// Runs a test in the namespaces that its parent has created.
fn run_inside(test: impl Future<Output = Result<()>>) -> Result<bool> {
    namespace::end_with_parent();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(test).map(|()| true)
}

/// Returns whether tests can run on this host, and otherwise reports a skip.
fn prepare(flags: &Flags) -> Result<bool> {
    if let Some(reason) = namespace::refused() {
        println!("SKIPPED annals-faults: {reason}");
        return Ok(false);
    }
    if let Some(histories) = &flags.histories {
        std::fs::create_dir_all(histories).with_context(|| histories.display().to_string())?;
    }
    println!("seed {}", flags.seed);
    Ok(true)
}

impl Flags {
    /// The command line of a process inside the namespaces.
    fn before(&self, arguments: &[&str]) -> Vec<String> {
        let flags = format!("--seed {} --pairs {} --minutes {}", self.seed, self.pairs, self.minutes);
        flags.split(' ').chain(arguments.iter().copied()).map(str::to_owned).collect()
    }

    fn save_history(&self, folder: &Path, name: &str) -> Result<()> {
        let history = folder.join(scenario::HISTORY);
        let Some(histories) = self.histories.as_ref().filter(|_| history.exists()) else { return Ok(()) };
        let copy = histories.join(format!("{name}-{}.jsonl", self.seed));
        std::fs::copy(&history, &copy).with_context(|| copy.display().to_string())?;
        println!("what clients saw is in {}", copy.display());
        Ok(())
    }
}

/// Lets porcupine judge what clients saw. A test that ended early has no history.
fn second_opinion(folder: &Path) -> Result<bool> {
    let history = folder.join(scenario::HISTORY);
    // A skip has been reported, and only the verdict of the harness counts then.
    Ok(!history.exists() || porcupine::agrees(&history)? != Some(false))
}
