//! `annals pull`.

use std::process::ExitCode;

use annals_client::Client;
use annals_edn::{Code, Edn, Error, Node};
use annals_operations::failure::Failure;

use crate::args::{Format, PullArguments, PullFormat};
use crate::commands::{Outcome, entity, read, watch};
use crate::inputs;
use crate::output::changes::ChangePrinter;

pub async fn run(client: &Client, arguments: &PullArguments) -> Outcome {
    let read = read(&arguments.view, None)?;
    inputs::check_entity(&arguments.entity)?;
    let entities = [arguments.entity.clone()];
    let locate = |error: Error| match error.code() {
        // These spans refer to the entity argument, not to the pattern.
        Code::NotAnEntity | Code::NotAKeyword | Code::InvalidLookupRef | Code::LookupRefAttrNotUnique => {
            Failure::in_source(error, &arguments.entity)
        }
        _ => Failure::in_query(error, &arguments.pattern, &entities),
    };
    if arguments.watch {
        let format = if arguments.format == PullFormat::Json { Format::Ndjson } else { Format::Edn };
        let session = client.live(&arguments.database, watch::options(read, arguments.min_interval));
        let subscription = session.subscribe_pull(&arguments.pattern, &entities);
        match watch::run(subscription, ChangePrinter::new(Some(format))?, locate).await? {}
    }
    let values =
        client.pull(&arguments.database, &arguments.pattern, &entities, &read).await.map_err(locate)?;
    let value = values.into_iter().next().unwrap_or(Edn::new(Node::Nil));
    entity::print(&value, arguments.format)?;
    Ok(ExitCode::SUCCESS)
}
