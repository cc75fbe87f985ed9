//! `annals query`.

use std::io::IsTerminal;
use std::process::ExitCode;

use annals_client::answer::Shape;
use annals_client::{Client, Results};
use annals_edn::Error;
use annals_edn::counted;
use annals_operations::failure::Failure;
use annals_operations::formats::parquet::{self, Column, Table};
use annals_operations::forms::Input;

use crate::args::{Format, QueryArguments, QueryFormat, QueryRequestArguments};
use crate::commands::{Outcome, read, watch};
use crate::output::changes::ChangePrinter;
use crate::{inputs, output};

pub async fn run(client: &Client, arguments: &QueryArguments) -> Outcome {
    let request = &arguments.request;
    let default = if std::io::stdout().is_terminal() { QueryFormat::Table } else { QueryFormat::Edn };
    let format = arguments.format.unwrap_or(default).text();
    if arguments.watch {
        return watch(client, arguments, ChangePrinter::new(format)?).await;
    }
    if format.is_none() {
        parquet::check_output(&std::io::stdout())?;
    }
    let args = inputs_of(request)?;
    let mut read = read(&request.view, Some(&request.page))?;
    read.options.want_stats = arguments.stats;
    let in_query = |error| Failure::in_query(error, &request.query, &args);
    let mut results =
        client.query(&request.database, &request.query, &args, &read).await.map_err(in_query)?;
    let is_empty = match format {
        Some(format) => print(&mut results, format, in_query).await?,
        None => write_parquet(&mut results, arguments.uuids_as_strings, in_query).await?,
    };
    if let Some(hint) = inputs::symbols(&request.args).filter(|_| is_empty) {
        output::note(hint);
    }
    if let Some(trailer) = results.trailer().filter(|_| arguments.stats) {
        let (rows, elapsed, t) = (counted(trailer.row_count, "row"), trailer.elapsed_us, trailer.basis_t);
        output::note(format_args!("{rows}, {elapsed} us at t {t}"));
        if !trailer.stats.is_empty() {
            output::note(output::steps::lines(&annals_edn::read_one(&trailer.stats)?).trim_end());
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn watch(client: &Client, arguments: &QueryArguments, printer: ChangePrinter) -> Outcome {
    let request = &arguments.request;
    let args = inputs_of(request)?;
    let read = read(&request.view, None)?;
    let session = client.live(&request.database, watch::options(read, arguments.min_interval));
    let in_query = |error| Failure::in_query(error, &request.query, &args);
    match watch::run(session.subscribe(&request.query, &args), printer, in_query).await? {}
}

/// Prints the rows as they arrive. Returns whether there were none.
async fn print(
    results: &mut Results,
    format: Format,
    in_query: impl Fn(Error) -> Failure,
) -> Result<bool, Failure> {
    let mut printer = output::printer(format, results.header());
    let (shape, mut is_empty) = (Shape::of(results.header()), true);
    while let Some(row) = results.next().await.map_err(&in_query)? {
        is_empty = false;
        printer.row(&shape, row)?;
    }
    printer.end()?;
    Ok(is_empty)
}

/// Writes the rows to standard output once all have arrived. Returns whether there were none.
async fn write_parquet(
    results: &mut Results,
    uuids_as_strings: bool,
    in_query: impl Fn(Error) -> Failure,
) -> Result<bool, Failure> {
    let header = results.header();
    let columns = output::column_names(header).into_iter().zip(&header.columns);
    let columns =
        columns.map(|(name, column)| Column { name, value_type: column.r#type.clone(), is_many: false });
    let (mut table, mut is_empty) = (Table::new(columns.collect(), header.basis_t)?, true);
    while let Some(row) = results.next().await.map_err(&in_query)? {
        is_empty = false;
        table.push(row.into_iter().enumerate())?;
    }
    table.write(std::io::stdout(), uuids_as_strings)?.into_iter().for_each(output::note);
    Ok(is_empty)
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
