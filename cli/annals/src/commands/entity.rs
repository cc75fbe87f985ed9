//! `annals entity`.

use std::process::ExitCode;

use annals_client::{Client, Edn};
use annals_operations::failure::Failure;
use annals_operations::formats::to_json;

use crate::args::{EntityArguments, PullFormat};
use crate::commands::{Outcome, read};
use crate::inputs;
use crate::output::line;

pub async fn run(client: &Client, arguments: &EntityArguments) -> Outcome {
    let read = read(&arguments.view, None)?;
    inputs::check_entity(&arguments.entity)?;
    let entities = [arguments.entity.clone()];
    let found = client.entity(&arguments.database, &entities, &arguments.keys, &read).await;
    let found = found.map_err(|error| Failure::in_source(error, &arguments.entity))?;
    print(&found.into_iter().next().unwrap_or(Edn::nil()), arguments.format)?;
    Ok(ExitCode::SUCCESS)
}

/// Prints one value on a line.
pub fn print(value: &Edn, format: PullFormat) -> std::io::Result<()> {
    match format {
        PullFormat::Edn => line(value),
        PullFormat::Json => line(to_json(value)),
    }
}
