//! `annals db usage`: combines the leader's sizes and writes with the queries of all peer servers.

use std::collections::BTreeMap;

use annals_client::{Client, Code, Error};
use annals_operations::failure::Failure;
use annals_wire::v1::{DatabaseUsage, ServerReport};

use super::listing::{Cell, Column, Listing};
use super::responded;
use crate::args::{UsageArguments, UsageOrder};
use crate::output::format_or_default;

const COLUMNS: [Column; 9] = [
    Column::new("database", "database"),
    Column::new("stored-bytes", "stored"),
    Column::new("datoms", "datoms").optional(2),
    Column::new("unindexed-bytes", "unindexed").optional(5),
    Column::new("transactions-per-second", "tx/s"),
    Column::new("written-bytes-per-second", "written/s").optional(1),
    Column::new("evaluation-ms", "evaluation").optional(4),
    Column::new("queries", "queries").optional(3),
    Column::new("query-ms", "query time"),
];

pub async fn print(client: &Client, arguments: UsageArguments) -> Result<(), Failure> {
    let reports = responded(client.database_usage(arguments.name.as_deref()).await?);
    let has_leader = reports.servers.iter().any(|server| server.transactor);
    if !has_leader && reports.is_complete {
        let error = Error::new(Code::Unsupported, "only a cluster reports the usage of its databases");
        return Err(error.hint("'annals db stats NAME' counts the datoms of a database in a store").into());
    }
    let mut databases = combined(reports.servers, has_leader);
    if let Some(name) = arguments.name.filter(|_| has_leader && databases.is_empty()) {
        let error = Error::new(Code::DbNotFound, format!("database '{name}' does not exist"));
        return Err(error.hint("list the databases with 'annals db list'").into());
    }
    databases.sort_by(|a, b| sort_key(b, arguments.sort).total_cmp(&sort_key(a, arguments.sort)));
    let listing = Listing { columns: COLUMNS.to_vec(), rows: databases.into_iter().map(row).collect() };
    Ok(listing.print(format_or_default(arguments.format), arguments.limit)?)
}

/// One entry per database, by name. Peer servers also remember deleted databases, which the leader does not list.
fn combined(mut servers: Vec<ServerReport>, has_leader: bool) -> Vec<DatabaseUsage> {
    servers.sort_by_key(|server| !server.transactor);
    let mut all: BTreeMap<String, DatabaseUsage> = BTreeMap::new();
    for server in servers {
        for usage in server.databases {
            if let Some(sum) = all.get_mut(&usage.name) {
                sum.queries += usage.queries;
                sum.query_us += usage.query_us;
            } else if server.transactor || !has_leader {
                all.insert(usage.name.clone(), usage);
            }
        }
    }
    all.into_values().collect()
}

fn sort_key(usage: &DatabaseUsage, order: UsageOrder) -> f64 {
    match order {
        UsageOrder::Size => (usage.stored_bytes + usage.unindexed_bytes) as f64,
        UsageOrder::Datoms => usage.datoms as f64,
        UsageOrder::Unindexed => usage.unindexed_bytes as f64,
        UsageOrder::Writes => usage.transactions_per_second,
        UsageOrder::WriteBytes => usage.written_bytes_per_second,
        UsageOrder::EvaluationTime => usage.evaluation_us as f64,
        UsageOrder::Queries => usage.queries as f64,
        UsageOrder::QueryTime => usage.query_us as f64,
    }
}

/// The cells of [`COLUMNS`].
fn row(usage: DatabaseUsage) -> Vec<Cell> {
    vec![
        Cell::Text(usage.name),
        Cell::Size(usage.stored_bytes),
        Cell::Count(usage.datoms),
        Cell::Size(usage.unindexed_bytes),
        Cell::Rate(usage.transactions_per_second),
        Cell::Size(usage.written_bytes_per_second.round() as u64),
        Cell::Micros(usage.evaluation_us),
        Cell::Count(usage.queries),
        Cell::Micros(usage.query_us),
    ]
}
