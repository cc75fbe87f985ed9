//! Lists the stored functions that must be installed again after an upgrade from 0.3.0.

use std::time::Duration;

use annals_client::{Client, Profile};
use annals_edn::{Error, counted};
use annals_operations::policy::has_policy;
use annals_operations::schema::definition::Definitions;
use annals_operations::schema::installed::Installed;
use annals_operations::schema::migration::current;
use futures_util::{StreamExt, stream};

use super::Finding;

const CHECK: &str = "functions";
/// The number of databases that are read at a time.
const CONCURRENCY: usize = 8;
/// The timeout for listing the databases.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
const REINSTALL_HINT: &str =
    "review it and install it again; see docs/functions.md#functions-installed-by-030";
const CORRECT_HINT: &str =
    "correct it and install it again; see docs/functions.md#functions-installed-by-030";
const ACCESS_HINT: &str = "use a credential that can read every database without a policy";

/// Checks the databases that `profile` can read.
pub async fn check(profile: &Profile) -> Vec<Finding> {
    // The other checks report an invalid profile and a cluster that does not respond.
    let Ok(client) = Client::new(profile) else { return Vec::new() };
    let Ok(Ok(databases)) = tokio::time::timeout(LIST_TIMEOUT, client.list_databases()).await else {
        return Vec::new();
    };
    let checks = stream::iter(&databases).map(|database| check_database(&client, &database.name));
    let mut findings: Vec<Finding> = checks.buffered(CONCURRENCY).concat().await;
    if findings.is_empty() {
        let message = format!("none is outdated in {}", counted(databases.len(), "database"));
        findings.push(Finding::ok(CHECK, message));
    }
    findings
}

async fn check_database(client: &Client, database: &str) -> Vec<Finding> {
    if has_policy(client, database).await {
        return vec![Finding::warning(CHECK, format!("your policy hides those of {database}"), ACCESS_HINT)];
    }
    let installed = match read_schema(client, database).await {
        Ok(installed) => installed,
        Err(error) => {
            let message = format!("cannot check those of {database}: {}", error.message());
            return vec![Finding::warning(CHECK, message, ACCESS_HINT)];
        }
    };
    let mut findings = Vec::new();
    for (name, outdated) in installed.outdated {
        let message =
            format!("{name} in {database} was installed under the rules of 0.3.0: {}", outdated.reason);
        findings.push(Finding::warning(
            CHECK,
            message,
            if outdated.is_rejected { CORRECT_HINT } else { REINSTALL_HINT },
        ));
    }
    findings
}

async fn read_schema(client: &Client, database: &str) -> Result<Installed, Error> {
    Installed::read(&current(client, database).await?, &Definitions::new()).await
}
