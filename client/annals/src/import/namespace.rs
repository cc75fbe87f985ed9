//! Keeps an import from changing the entities of another table.
//!
//! Tables often share column names and key values, so matching columns do not show that a file belongs to a namespace.
//! The user names the table with `--namespace`, with the file name, or with attribute names in the file.
//!
//! One file name covers all sheets of a workbook and all record lists of a JSON document. Empty transactions under
//! derived ids record which of these parts were imported into a namespace.

use annals_client::{Client, DEFAULT_TIMEOUT, Read, TxId};
use annals_edn::{Code, Error, Keyword, is_name};
use annals_files::{Plan, Schema};

use super::file::{ImportFile, id_of_parts, is_stream};
use super::survey::{Effect, Survey};
use crate::args::ImportArguments;
use crate::export::idents::rows;
use crate::output::shell::word;

/// Checks a plan whose namespace the user has not specified. `known` is the schema before the import.
///
/// # Errors
/// `INVALID_ARGUMENT` if the records would update, or be added to, what may be another table; any error of a request.
pub async fn check(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
    known: &Schema,
    survey: &Survey,
) -> Result<(), Error> {
    let Some(plan) = file.plan() else { return Ok(()) };
    let (database, namespace) = (&arguments.database, &plan.namespace);
    let prefix = format!("{namespace}/");
    if plan.columns.iter().any(|column| column.column.trim_start_matches(':').starts_with(&prefix)) {
        return Ok(());
    }
    let is_implicit = |key: &Keyword| key.namespace() == Some(namespace);
    let updates = survey.count(Effect::Updates).filter(|_| survey.updated_by.iter().any(is_implicit));
    let reason = match updates {
        Some((_, count)) if !names_table(client, arguments, file, plan).await? => {
            format!("{count} records would update existing entities of :{namespace}/…")
        }
        None if plan.adopted.is_some() && has_other_columns(client, database, plan, known).await? => {
            format!("only some columns match the existing entities of :{namespace}/…")
        }
        _ => return Ok(()),
    };
    let own = part(arguments, file).map_or_else(|| file.name(), str::to_owned).to_lowercase();
    let own = Some(own).filter(|own| is_name(own) && own != namespace).unwrap_or_else(|| "NAME".to_owned());
    let message = format!("{}: {reason}, which may be another table", file.path.display());
    Err(Error::new(Code::InvalidArgument, message).hint(format!(
        "--namespace {} imports it as a separate table, --namespace {} into that one",
        word(&own),
        word(namespace)
    )))
}

/// Records that the selected sheet or record list, if there is one, belongs to the namespace of the plan.
///
/// # Errors
/// A transaction fails.
pub async fn record(client: &Client, arguments: &ImportArguments, file: &ImportFile) -> Result<(), Error> {
    let (Some(plan), Some(part)) = (file.plan(), part(arguments, file)) else { return Ok(()) };
    for part in [Some(part), None] {
        client.transact_as(&arguments.database, "[]", mark(arguments, plan, part), DEFAULT_TIMEOUT).await?;
    }
    Ok(())
}

/// True if the namespace follows from the name of the file, and no other part of such a file has claimed it.
async fn names_table(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
    plan: &Plan,
) -> Result<bool, Error> {
    if plan.adopted.is_some() || is_stream(&file.path) {
        return Ok(false);
    }
    let Some(part) = part(arguments, file) else { return Ok(true) };
    let status = |part| client.transaction_status(&arguments.database, mark(arguments, plan, part));
    Ok(status(None).await?.is_none() || status(Some(part)).await?.is_some())
}

/// True if the file and the entities of the namespace each have a column that the other does not have. For a file with
/// a key, which is usually a whole table, one such column is enough.
async fn has_other_columns(
    client: &Client,
    database: &str,
    plan: &Plan,
    known: &Schema,
) -> Result<bool, Error> {
    let attributes = || plan.columns.iter().filter_map(|column| column.attribute.as_ref());
    let (has_key, has_new) = (plan.has_key(), plan.columns.iter().any(|column| column.is_new));
    if !has_key && !has_new {
        return Ok(false);
    }
    let is_absent =
        |ident: &Keyword| !plan.has_column(ident.name()) && attributes().all(|own| own.ident != *ident);
    // The namespace differs if one of these attributes has a value.
    let is_evidence = |ident: &&Keyword| {
        ident.namespace() == Some(&plan.namespace) && ((has_key && has_new) || is_absent(ident))
    };
    let stored = known.iter().filter(|attribute| !attribute.composite).map(|attribute| &attribute.ident);
    for ident in stored.filter(is_evidence) {
        let query = format!("[:find ?e :where [?e {ident}] :limit 1]");
        if !rows(client, database, &query, &[], &Read::default()).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The sheet or the record list that is read, if the file may have others.
fn part<'a>(arguments: &'a ImportArguments, file: &'a ImportFile) -> Option<&'a str> {
    let sheet = file.source.sheet().filter(|(_, others)| !others.is_empty()).map(|(name, _)| name);
    let path = arguments.records.as_deref().map(|path| path.trim_start_matches('.'));
    sheet.or(path.filter(|path| !path.is_empty()))
}

/// The id of the transaction that records that `part`, or else any part, was imported into the namespace.
fn mark(arguments: &ImportArguments, plan: &Plan, part: Option<&str>) -> TxId {
    let parts = ["annals import part", &arguments.database, &plan.namespace, part.unwrap_or_default()];
    id_of_parts(&parts.map(str::as_bytes))
}
