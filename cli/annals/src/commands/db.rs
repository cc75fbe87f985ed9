//! `annals db`: creates, lists, inspects, deletes and recovers databases.

use std::process::ExitCode;
use std::time::Duration;

use annals_client::internal::{delete_database, undelete_database};
use annals_client::{Client, Code, Edn, Error};
use annals_wire::v1;
use jiff::fmt::friendly::SpanPrinter;

use crate::args::{DbCommand, Flexibility};
use crate::commands::{Outcome, activity, entity, from_group_or_peers, is_standalone, read};
use crate::output::{line, note, print};

/// How long the members may take to check every segment of a deleted database.
const UNDELETE_TIMEOUT: Duration = Duration::from_secs(3_600);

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
            let found = client.db_stats(&name, &read(&view, None)?).await?;
            entity::print(&stats(&found), format)?;
        }
        DbCommand::Usage(arguments) => activity::usage::print(client, arguments).await?,
        DbCommand::Delete { name } => {
            let deleted = delete_database(client, &name).await?;
            if !is_standalone(target) {
                recovery_notes(&name, deleted, target).into_iter().for_each(note);
            }
        }
        DbCommand::Undelete { .. } if is_standalone(target) => {
            let error = Error::new(Code::Unsupported, "a deletion in a standalone store cannot be undone");
            return Err(error.hint("restore the database from a backup").into());
        }
        DbCommand::Undelete { name, root } => {
            let root = root.as_bytes().to_vec().into();
            let t = undelete_database(client, &name, root, UNDELETE_TIMEOUT).await?.t;
            line(format_args!("recovered {name} at t {t}"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The lines that say what can be recovered of a deleted database, and how.
fn recovery_notes(
    name: &str,
    deleted: Option<v1::DeletedDatabase>,
    target: &[(&str, String)],
) -> Vec<String> {
    let Some(v1::DeletedDatabase { t, root_hash, root_t, retain_seconds, loss_reason }) = deleted else {
        return vec![format!(
            "deleted {name}; the log of the leader may have a root for 'annals db undelete'"
        )];
    };
    if t == 0 {
        return Vec::new();
    }
    let Ok(root) = blake3::Hash::from_slice(&root_hash) else {
        return vec![format!("warning: deleted {name} at t {t}, and this cannot be undone: {loss_reason}")];
    };
    let options: String =
        target.iter().map(|(option, value)| format!(" {option} {}", quote(value))).collect();
    let period = SpanPrinter::new().unsigned_duration_to_string(&Duration::from_secs(retain_seconds));
    let mut notes = vec![
        format!("deleted {name}; to recover it at t {root_t}, run this within {period}:"),
        format!("  annals{options} db undelete {name} {root}"),
    ];
    if root_t < t {
        let lost = if root_t + 1 == t { format!("t {t}") } else { format!("t {} to {t}", root_t + 1) };
        notes.push(format!("warning: {lost} cannot be recovered: {loss_reason}"));
    }
    notes
}

/// Quotes an argument for a POSIX shell, if it needs that.
fn quote(argument: &str) -> String {
    match argument.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        true => argument.to_owned(),
        false => format!("'{}'", argument.replace('\'', r"'\''")),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notes_name_the_command_and_the_lost_transactions() {
        let deleted = v1::DeletedDatabase {
            t: 80,
            root_hash: vec![0xab; 32].into(),
            root_t: 50,
            retain_seconds: 900,
            loss_reason: "why".to_owned(),
        };
        let notes = recovery_notes("shop", Some(deleted), &[("--profile", "Ada's.toml".to_owned())]);
        let expected = [
            "deleted shop; to recover it at t 50, run this within 15m:".to_owned(),
            format!(r"  annals --profile 'Ada'\''s.toml' db undelete shop {}", "ab".repeat(32)),
            "warning: t 51 to 80 cannot be recovered: why".to_owned(),
        ];
        assert_eq!(notes, expected);
    }
}
