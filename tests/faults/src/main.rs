//! `annals-faults [--seed N] [--history DIR] [list | short | NAME...]`: injects faults into a cluster of real
//! processes.
//!
//! `short` runs the scenarios of the gate on one cluster, and names select other scenarios for one cluster. With
//! neither, every scenario runs on its own cluster. `--history` saves the history of each cluster as a file in DIR.
//! Requires root or unprivileged user namespaces, and otherwise reports a skip.

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use annals_faults::scenario::{self, Scenario};
use annals_faults::{namespace, porcupine};
use anyhow::{Context, Result, ensure};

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
    let seed = match option(&mut arguments, "--seed")? {
        Some(seed) => seed.parse::<u64>().context("--seed needs a number")?,
        None => fastrand::u64(..1_000_000),
    };
    let histories = option(&mut arguments, "--history")?.map(PathBuf::from);
    if arguments == ["list"] {
        scenario::ALL.iter().for_each(|scenario| println!("{}", scenario.name));
        return Ok(true);
    }
    let short = arguments == ["short"];
    let is_chosen = |scenario: &&Scenario| match short {
        true => scenario.short,
        false => arguments.is_empty() || arguments.iter().any(|name| name == scenario.name),
    };
    let chosen: Vec<_> = scenario::ALL.iter().filter(is_chosen).collect();
    let known = short || arguments.is_empty() || chosen.len() == arguments.len();
    ensure!(known, "not all of these are scenarios: {arguments:?}; 'list' lists them");
    if let Some(folder) = namespace::inside() {
        namespace::end_with_parent();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        return runtime.block_on(scenario::run(&folder, &chosen, seed)).map(|()| true);
    }
    if let Some(reason) = namespace::refused() {
        println!("SKIPPED annals-faults: {reason}");
        return Ok(true);
    }
    if let Some(histories) = &histories {
        std::fs::create_dir_all(histories).with_context(|| histories.display().to_string())?;
    }
    println!("seed {seed}");
    let rooms = chosen.chunk_by(|one, next| !arguments.is_empty() && one.setup == next.setup);
    let mut held = true;
    for room in rooms {
        let names = room.iter().map(|scenario| scenario.name.to_owned());
        let inside = [vec!["--seed".into(), seed.to_string()], names.collect()].concat();
        let name = if let [only] = room { only.name } else { "several" };
        let kept = histories.as_ref().map(|histories| histories.join(format!("{name}-{seed}.jsonl")));
        held &= namespace::enter(&inside, |folder| second_opinion(folder, kept.as_deref()))?;
    }
    Ok(held)
}

/// Takes an option and its value out of the arguments.
fn option(arguments: &mut Vec<String>, name: &str) -> Result<Option<String>> {
    let Some(at) = arguments.iter().position(|argument| argument == name) else { return Ok(None) };
    ensure!(at + 1 < arguments.len(), "{name} needs a value");
    Ok(arguments.drain(at..at + 2).nth(1))
}

/// Lets porcupine judge what clients saw, and keeps that as `kept`. A test that ended early has no history.
fn second_opinion(folder: &Path, kept: Option<&Path>) -> Result<bool> {
    let history = folder.join(scenario::HISTORY);
    if !history.exists() {
        return Ok(true);
    }
    if let Some(kept) = kept {
        std::fs::copy(&history, kept).with_context(|| kept.display().to_string())?;
        println!("what clients saw is in {}", kept.display());
    }
    // A skip has been reported, and only the verdict of the harness counts then.
    Ok(porcupine::agrees(&history)? != Some(false))
}
