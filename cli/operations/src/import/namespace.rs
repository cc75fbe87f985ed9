//! Keeps an import from changing the entities of another table.
//!
//! Tables often share column names and key values, so matching columns do not show that a file belongs to a namespace.
//! The user names the table with `--namespace`, with the file name, or with attribute names in the file.
//!
//! One file name covers all sheets of a workbook and all record lists of a JSON document. Empty transactions under
//! derived ids record which of these parts were imported into a namespace.

use annals_client::{Client, DEFAULT_TIMEOUT, TxId};
use annals_edn::counted;
use annals_edn::{Code, Error, Keyword, is_name};
use annals_files::plan::{Described, default_namespace};
use annals_files::{Plan, Schema};

use super::effect::Effect;
use super::file::{ImportFile, id_of_parts};
use super::input::is_stream;
use super::survey::Survey;
use crate::export::reader::Reader;
use crate::options::ImportArguments;
use crate::shell::word;

/// Who has claimed a namespace, from the point of view of one part of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// This part, or the file has no parts.
    Own,
    /// Only other parts.
    Other,
    /// No part. The namespace may still have entities, from a file without parts or from an earlier release.
    Unclaimed,
}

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
    let Some(plan) = file.plan().filter(|plan| !is_named_by_columns(plan)) else { return Ok(()) };
    let (database, namespace) = (&arguments.database, &plan.namespace);
    let claim = claim(client, arguments, file, plan).await?;
    let is_guessed = !is_spelled_by(namespace, &file.name()) || claim != Claim::Own;
    let is_implicit = |key: &Keyword| key.namespace() == Some(namespace);
    let updates = survey.count(Effect::Updates).filter(|_| survey.updated_by.iter().any(is_implicit));
    let reason = match updates {
        Some((_, count)) if is_guessed || is_stream(&file.path) => {
            format!("{} would update existing entities of :{namespace}/…", counted(count, "record"))
        }
        None if claim == Claim::Other => {
            format!("another sheet or record list was imported into :{namespace}/…")
        }
        None if is_guessed && has_other_columns(client, database, plan, known).await? => {
            format!("only some columns match the existing entities of :{namespace}/…")
        }
        _ => return Ok(()),
    };
    let is_unused = |own: &String| known.idents(|_| true).iter().all(|ident| ident.namespace() != Some(own));
    let own = part(arguments, file).map_or_else(|| file.name(), str::to_owned).to_lowercase();
    let own = Some(own).filter(|own| is_name(own) && own != namespace && is_unused(own));
    let message = format!("{}: {reason}, which may be another table", file.path.display());
    Err(Error::new(Code::InvalidArgument, message).hint(format!(
        "--namespace {} imports it as a separate table, --namespace {} into that one",
        word(own.as_deref().unwrap_or("NAME")),
        word(namespace)
    )))
}

/// Records that the selected sheet or record list, if there is one, belongs to the namespace of the plan. A part that
/// is only added to existing entities does not become their table, unless the user has specified the namespace.
///
/// # Errors
/// A request fails.
pub async fn record(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
    known: &Schema,
) -> Result<(), Error> {
    let (Some(plan), Some(part)) = (file.plan(), part(arguments, file)) else { return Ok(()) };
    let database = &arguments.database;
    if arguments.namespace.is_none()
        && (!plan.columns.iter().any(|column| is_placed(plan, column))
            || has_values(client, database, plan, known, |_| true).await?)
    {
        return Ok(());
    }
    for part in [Some(part), None] {
        client.transact_as(database, "[]", mark(arguments, plan, part), DEFAULT_TIMEOUT).await?;
    }
    Ok(())
}

/// True if a file name gives `namespace` without losing anything that could tell two tables apart, as `c++` and `c#` do.
fn is_spelled_by(namespace: &str, name: &str) -> bool {
    let is_separator = |character: char| " _-.".contains(character);
    namespace == default_namespace(name)
        && !name.is_empty()
        && name.trim_matches(is_separator) == name
        && name.chars().all(|character| character.is_alphanumeric() || is_separator(character))
}

/// True if the columns of the key name their namespace, or if no column depends on the namespace.
fn is_named_by_columns(plan: &Plan) -> bool {
    (plan.has_key() && plan.key_columns().all(|column| is_qualified(plan, column)))
        || !plan.columns.iter().any(|column| is_placed(plan, column))
}

/// True for a column whose name begins with the namespace of the plan.
fn is_qualified(plan: &Plan, column: &Described) -> bool {
    column.column.trim_start_matches(':').split_once('/').is_some_and(|(own, _)| own == plan.namespace)
}

/// True for a column that the plan has placed in its namespace.
fn is_placed(plan: &Plan, column: &Described) -> bool {
    let namespace = column.attribute.as_ref().and_then(|attribute| attribute.ident.namespace());
    namespace == Some(&plan.namespace) && !is_qualified(plan, column)
}

async fn claim(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
    plan: &Plan,
) -> Result<Claim, Error> {
    let Some(part) = part(arguments, file) else { return Ok(Claim::Own) };
    let status = |part| client.transaction_status(&arguments.database, mark(arguments, plan, part));
    Ok(match (status(Some(part)).await?, status(None).await?) {
        (Some(_), _) => Claim::Own,
        (None, Some(_)) => Claim::Other,
        (None, None) => Claim::Unclaimed,
    })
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
    has_values(client, database, plan, known, |ident| (has_key && has_new) || is_absent(ident)).await
}

/// True if one of the `wanted` attributes in the namespace of the plan has a value.
async fn has_values(
    client: &Client,
    database: &str,
    plan: &Plan,
    known: &Schema,
    wanted: impl Fn(&Keyword) -> bool,
) -> Result<bool, Error> {
    let stored = known.iter().filter(|attribute| !attribute.composite).map(|attribute| &attribute.ident);
    for ident in stored.filter(|ident| ident.namespace() == Some(&plan.namespace) && wanted(ident)) {
        let query = format!("[:find ?e :where [?e {ident}] :limit 1]");
        if !Reader::latest(client, database).rows(&query, &[]).await?.is_empty() {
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
