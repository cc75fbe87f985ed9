//! Replaces `sql.rs` in a build without the feature `sql`.

use annals_client::Client;
use annals_edn::Error;

use super::location::Database;
use crate::options::ImportArguments;

pub async fn run(
    _: &Client,
    _: &[(&str, String)],
    _: &ImportArguments,
    source: Database,
) -> Result<u64, Error> {
    Err(Error::missing_feature(
        "sql",
        match source {
            Database::Sqlite(_) => "SQLite",
            Database::Postgres(_) => "PostgreSQL",
        },
    ))
}
