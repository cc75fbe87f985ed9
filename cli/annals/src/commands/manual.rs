//! `annals completions` and `annals man`: generate shell completions and manual pages from the argument definitions.

use std::path::Path;
use std::process::ExitCode;

use annals_edn::{Code, Error};
use clap::CommandFactory;

use crate::args::Arguments;
use crate::commands::Outcome;
use crate::output::line;

pub fn completions(shell: clap_complete::Shell) -> Outcome {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "annals", &mut script);
    line(String::from_utf8_lossy(&script).trim_end())?;
    Ok(ExitCode::SUCCESS)
}

/// Writes one page per command: `annals.1`, `annals-db-create.1` and so on.
pub fn pages(directory: &Path) -> Outcome {
    let written = std::fs::create_dir_all(directory).and_then(|()| {
        clap_mangen::generate_to(Arguments::command().disable_help_subcommand(true), directory)
    });
    written.map_err(|error| Error::new(Code::Storage, format!("{}: {error}", directory.display())))?;
    Ok(ExitCode::SUCCESS)
}
