//! `annals pull`.

use std::process::ExitCode;

use annals_client::Client;
use annals_edn::{Code, Edn, Node};

use crate::args::PullArguments;
use crate::commands::{Outcome, entity, read};
use crate::failure::Failure;
use crate::inputs;

pub async fn run(client: &Client, arguments: &PullArguments) -> Outcome {
    let read = read(client, &arguments.database, &arguments.view, None).await?;
    inputs::check_entity(&arguments.entity)?;
    let entities = [arguments.entity.clone()];
    let values =
        client.pull(&arguments.database, &arguments.pattern, &entities, &read).await.map_err(|error| {
            match error.code() {
                // These spans refer to the entity argument, not to the pattern.
                Code::NotAnEntity
                | Code::NotAKeyword
                | Code::InvalidLookupRef
                | Code::LookupRefAttrNotUnique => Failure::in_source(error, &arguments.entity),
                _ => Failure::in_query(error, &arguments.pattern, &entities),
            }
        })?;
    let value = values.into_iter().next().unwrap_or(Edn::new(Node::Nil));
    entity::print(&value, arguments.format)?;
    Ok(ExitCode::SUCCESS)
}
