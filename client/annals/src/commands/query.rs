//! `annals query`.

use std::io::IsTerminal;
use std::process::ExitCode;

use annals_client::Client;
use annals_client::answer::Shape;

use crate::args::{Format, QueryArguments, QueryRequestArguments};
use crate::commands::transact::input::Input;
use crate::commands::{Outcome, read};
use crate::failure::Failure;
use crate::{inputs, output};

pub async fn run(client: &Client, arguments: &QueryArguments) -> Outcome {
    let request = &arguments.request;
    let args = inputs_of(request)?;
    let mut read = read(client, &request.database, &request.view, Some(&request.page)).await?;
    read.options.want_stats = arguments.stats;
    let in_query = |error| Failure::in_query(error, &request.query, &args);
    let mut results =
        client.query(&request.database, &request.query, &args, &read).await.map_err(in_query)?;
    let default = if std::io::stdout().is_terminal() { Format::Table } else { Format::Edn };
    let mut printer = output::printer(arguments.format.unwrap_or(default), results.header());
    let (shape, mut is_empty) = (Shape::of(results.header()), true);
    while let Some(row) = results.next().await.map_err(in_query)? {
        is_empty = false;
        printer.row(&shape, row)?;
    }
    printer.end()?;
    if let Some(hint) = inputs::symbols(&request.args).filter(|_| is_empty) {
        output::note(hint);
    }
    if let Some(trailer) = results.trailer().filter(|_| arguments.stats) {
        let (rows, elapsed, t) = (trailer.row_count, trailer.elapsed_us, trailer.basis_t);
        output::note(format_args!("{rows} rows, {elapsed} us at t {t}"));
        if !trailer.stats.is_empty() {
            output::note(output::steps::lines(&annals_edn::read_one(&trailer.stats)?).trim_end());
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The inputs of a query, other than its database, as EDN strings.
pub fn inputs_of(request: &QueryRequestArguments) -> Result<Vec<String>, Failure> {
    inputs::check(&request.args)?;
    let mut args = request.args.clone();
    if let Some(file) = &request.args_file {
        args.extend(Input::open(file)?.texts()?);
    }
    Ok(args)
}
