//! `annals explain`.

use std::process::ExitCode;

use annals_client::{Client, Subject};
use annals_operations::failure::Failure;
use annals_operations::formats::to_json;

use crate::args::{ExplainArguments, ExplainFormat};
use crate::commands::query::inputs_of;
use crate::commands::{Outcome, read};
use crate::output::{line, print};

pub async fn run(client: &Client, arguments: &ExplainArguments) -> Outcome {
    let request = &arguments.request;
    let read = read(&request.view, Some(&request.page))?;
    let args = inputs_of(request)?;
    let explained = match arguments.watch {
        true => {
            client
                .explain_subscription(&request.database, &Subject::query(&request.query, &args), &read)
                .await
        }
        false => client.explain(&request.database, &request.query, &args, &read, arguments.analyze).await,
    };
    let explained = explained.map_err(|error| Failure::in_query(error, &request.query, &args))?;
    match arguments.format {
        ExplainFormat::Text => print(&explained.text)?,
        ExplainFormat::Edn => line(&explained.data)?,
        ExplainFormat::Json => line(to_json(&explained.data))?,
    }
    Ok(ExitCode::SUCCESS)
}
