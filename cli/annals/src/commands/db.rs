//! `annals db`: creates, lists, inspects and deletes databases.

use std::process::ExitCode;

use annals_client::{Client, Edn};
use annals_wire::v1;

use crate::args::{DbCommand, Flexibility};
use crate::commands::{Outcome, access, activity, entity, from_group_or_peers, is_standalone, read};
use crate::output::print;

/// `target` has the options that select the cluster and the stores.
pub async fn run(client: &Client, target: &[(&str, String)], command: DbCommand) -> Outcome {
    match command {
        DbCommand::Create { name, schema_flexibility, keep_history, if_not_exists } => {
            let flexibility = match schema_flexibility {
                Flexibility::Read => v1::SchemaFlexibility::Read,
                Flexibility::Write => v1::SchemaFlexibility::Write,
            };
            let options = v1::DatabaseOptions {
                schema_flexibility: flexibility.into(),
                keep_history: Some(keep_history),
            };
            client.create_database(&name, options, if_not_exists).await?;
        }
        DbCommand::List => {
            let databases = if is_standalone(target) {
                client.list_databases().await?
            } else if target.iter().any(|(option, _)| *option == "--store") {
                // The transactors do not know the databases of stores.
                client.databases_of_peers().await?
            } else {
                from_group_or_peers(client.list_databases(), client.databases_of_peers()).await?
            };
            print(databases.iter().map(|database| format!("{}\n", database.name)).collect::<String>())?;
        }
        DbCommand::Stats { name, view, format } => {
            let found = client.db_stats(&name, &read(client, &name, &view, None).await?).await?;
            entity::print(&stats(&found), format)?;
        }
        DbCommand::Usage(arguments) => activity::usage::print(client, arguments).await?,
        DbCommand::Delete { name } => {
            client.delete_database(&name).await?;
            if !is_standalone(target) {
                access::warn_of_remaining_grants(client, &name).await;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// `{:t 5 :datoms 20 :current 18 :attrs {:p/name {:count 3 :current 2 :entities 2 :values 2}}}`
fn stats(found: &v1::DbStatsResponse) -> Edn {
    let number = |key: &str, n: u64| (Edn::keyword(key), Edn::long(i64::try_from(n).unwrap_or(i64::MAX)));
    let attribute = |held: &v1::AttributeStats| {
        let counts = vec![
            number("count", held.datoms),
            number("current", held.current),
            number("entities", held.entities),
            number("values", held.values),
        ];
        (Edn::keyword(held.ident.as_str()), Edn::map(counts))
    };
    let attributes = found.attributes.iter().map(attribute).collect();
    Edn::map(vec![
        number("t", found.basis_t),
        number("datoms", found.datoms),
        number("current", found.current),
        (Edn::keyword("attrs"), Edn::map(attributes)),
    ])
}
