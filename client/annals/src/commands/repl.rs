//! `annals repl`: reads queries line by line and prints their results.

use std::process::ExitCode;

use annals_client::answer::Shape;
use annals_client::{Client, Read};

use crate::args::{Format, ReplArguments};
use crate::commands::{Outcome, catch_up};
use crate::failure::Failure;
use crate::output;

pub async fn run(client: &Client, arguments: &ReplArguments) -> Outcome {
    for line in std::io::stdin().lines() {
        query(client, &arguments.database, &line?).await?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn query(client: &Client, database: &str, text: &str) -> Result<(), Failure> {
    catch_up(client, database).await;
    let (inputs, read) = (Vec::<String>::new(), Read::default());
    let in_query = |error| Failure::in_source(error, text);
    let mut results = client.query(database, text, &inputs, &read).await.map_err(in_query)?;
    let mut printer = output::printer(Format::Table, results.header());
    let shape = Shape::of(results.header());
    while let Some(row) = results.next().await.map_err(in_query)? {
        printer.row(&shape, row)?;
    }
    Ok(printer.end()?)
}
