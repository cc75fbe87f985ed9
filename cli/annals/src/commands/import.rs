//! `annals import`.

use std::process::ExitCode;

use annals_client::{Client, Kind};
use annals_operations::import::job::{self, RESUME_HINT};

use crate::args::ImportArguments;
use crate::commands::Outcome;
use crate::interrupt::on_interrupt;
use crate::output::note;

pub async fn run(client: &Client, target: &[(&str, String)], arguments: &ImportArguments) -> Outcome {
    if !arguments.dry_run {
        on_interrupt(|| {
            note(format_args!("interrupted; records that were already sent will be committed; {RESUME_HINT}"))
        });
    }
    let rejected = job::run(client, target, arguments).await?;
    Ok(ExitCode::from(if rejected == 0 { 0 } else { Kind::Incorrect.exit_code() }))
}
