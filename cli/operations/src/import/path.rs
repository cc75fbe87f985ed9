//! Chooses between a [bulk load](super::bulk) and transactions, and says why.

use annals_client::Client;
use annals_edn::Error;

use super::bulk::Target;
use super::effect::Effect;
use super::file::ImportFile;
use super::runs::{self, Selection};
use super::survey::Survey;
use crate::options::ImportArguments;

/// Below this many records, transactions take less time than a load needs to start.
const MIN_RECORDS: u64 = 5_000;
/// The same for attributes that have values. Their database is probably in use, and any write would waste the load.
const MIN_APPENDED_RECORDS: u64 = 100_000;
/// The target of a bulk load, or the reason why an import uses transactions.
pub type Path<'a> = Result<Target<'a>, String>;

/// The path for `file`. `options` select the cluster or the store.
///
/// # Errors
/// A request fails.
pub async fn of_file<'a>(
    client: &'a Client,
    options: &[(&str, String)],
    arguments: &'a ImportArguments,
    file: &ImportFile,
    (survey, selection): (&Survey, &Selection),
) -> Result<Path<'a>, Error> {
    let (database, count) = (&arguments.database, file.len() as u64);
    let reason = if let Err(reason) = check_size(count) {
        return Ok(Err(reason));
    } else if !arguments.again && !selection.starts_over() && runs::has_begun(client, database, file).await? {
        "the file was imported before, or its import is resumed".to_owned()
    } else if !file.revived.is_empty() {
        "records may use the ids of deleted entities".to_owned()
    } else if survey.count(Effect::Merges).is_some() {
        "records repeat a key".to_owned()
    } else if survey.updated_by.iter().any(|key| key.as_str() != "db/ident") {
        "records update existing entities".to_owned()
    } else if count < MIN_APPENDED_RECORDS && survey.appends {
        format!("the attributes have values, and there are fewer than {MIN_APPENDED_RECORDS} records")
    } else {
        return Ok(Target::find(client, options, database).await);
    };
    Ok(Err(reason))
}

/// The error is the reason why `count` records or rows are not loaded in bulk.
pub fn check_size(count: u64) -> Result<(), String> {
    if count >= MIN_RECORDS { Ok(()) } else { Err(format!("there are fewer than {MIN_RECORDS} records")) }
}

/// The line of the plan that names the path.
pub fn describe(path: &Path<'_>) -> String {
    match path {
        Ok(_) => "path: bulk load, because the records only add entities".to_owned(),
        Err(reason) => format!("path: transactions, because {reason}"),
    }
}
