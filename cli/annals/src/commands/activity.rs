//! `annals top`, `annals cancel`, `annals db usage` and `annals log-level`. A server that does not respond is reported
//! on standard error, and does not fail the command.

mod listing;
mod stats;
pub mod usage;

use std::cmp::Reverse;
use std::process::ExitCode;

use annals_client::activity::ServerCall;
use annals_client::{Client, Code, Error, Kind};
use annals_edn::counted;
use annals_wire::v1;

use self::listing::{Cell, Column, Listing};
use crate::args::{Format, LogLevelArguments, TopArguments};
use crate::commands::Outcome;
use crate::output::escape::escaped;
use crate::output::layout::{stdout_width, wrapped};
use crate::output::{format_or_default, line, note, print};

const QUERY_COLUMNS: [Column; 13] = [
    Column::new("id", "id"),
    Column::new("request-id", "request id").optional(2),
    Column::new("principal", "principal"),
    Column::new("database", "database").optional(7),
    Column::new("server", "server").optional(3),
    Column::new("operation", "operation").optional(1),
    Column::new("state", "state").optional(8),
    Column::new("elapsed-ms", "time"),
    Column::new("rows-scanned", "scanned").optional(5),
    Column::new("rows-sent", "sent").optional(4),
    Column::new("memory-bytes", "memory").optional(6),
    Column::new("text", "text"),
    Column::new("plan", "plan"),
];
/// The number of columns before the text and the plan.
const FIELDS: usize = QUERY_COLUMNS.len() - 2;

const LEVEL_COLUMNS: [Column; 4] = [
    Column::new("server", "server"),
    Column::new("role", "role"),
    Column::new("endpoint", "endpoint").optional(1),
    Column::new("level", "level"),
];

/// The reports of the servers that responded.
struct Reports {
    servers: Vec<v1::ServerReport>,
    is_complete: bool,
}

pub async fn top(client: &Client, arguments: TopArguments) -> Outcome {
    let format = format_or_default(arguments.format);
    if arguments.reset {
        let reports = inspect(client, ServerCall::ResetQueryStats).await?;
        for server in reports.servers {
            line(format_args!("reset the statistics of {}", server.id))?;
        }
    } else if arguments.stats {
        let reports = inspect(client, ServerCall::QueryStats).await?;
        stats::listing(reports.servers, arguments.by, arguments.sort).print(format, arguments.limit)?;
    } else {
        let reports = inspect(client, ServerCall::ListQueries { id: arguments.id.clone() }).await?;
        let mut rows = query_rows(&reports.servers);
        match arguments.id {
            Some(id) if rows.is_empty() => return Ok(not_running(&id, &reports)),
            Some(_) if format == Format::Table => rows.iter().try_for_each(|row| print(details(row)))?,
            Some(_) => Listing { columns: QUERY_COLUMNS.to_vec(), rows }.print(format, arguments.limit)?,
            None => {
                rows.iter_mut().for_each(|row| row.truncate(FIELDS + 1));
                Listing { columns: QUERY_COLUMNS[..=FIELDS].to_vec(), rows }
                    .print(format, arguments.limit)?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn cancel(client: &Client, id: String) -> Outcome {
    let reports = inspect(client, ServerCall::CancelQuery { id: id.clone() }).await?;
    if reports.servers.iter().all(|server| server.queries.is_empty() && server.transactions.is_empty()) {
        return Ok(not_running(&id, &reports));
    }
    for server in &reports.servers {
        for query in &server.queries {
            line(format_args!("cancelled query {} of {} on {}", query.id, query.principal, server.id))?;
        }
        for transaction in &server.transactions {
            let v1::RunningQuery { id, principal, database, .. } = transaction;
            let verb = if transaction.state() == v1::QueryState::Stopping { "stopping" } else { "cancelled" };
            line(format_args!("{verb} transaction {id} of {principal} in {database}"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn log_level(client: &Client, arguments: LogLevelArguments) -> Outcome {
    let (level, server) = (arguments.level.unwrap_or_default(), arguments.server.unwrap_or_default());
    let mut reports = inspect(client, ServerCall::LogLevel { level, server: server.clone() }).await?.servers;
    let ids = reports.iter().map(|report| report.id.as_str()).collect::<Vec<_>>().join(", ");
    reports.retain(|report| server.is_empty() || report.id == server);
    if reports.is_empty() {
        let error = match server.as_str() {
            "" => Error::new(Code::Unreachable, "no server reported its log level"),
            _ => Error::new(
                Code::InvalidArgument,
                format!("the server {server:?} did not report its log level"),
            )
            .hint(format!("these servers did: {ids}")),
        };
        return Err(error.into());
    }
    let row = |report: &v1::ServerReport| {
        [&report.id, role(report), &report.endpoint, &report.log_level].map(Cell::text).to_vec()
    };
    let listing = Listing { columns: LEVEL_COLUMNS.to_vec(), rows: reports.iter().map(row).collect() };
    listing.print(format_or_default(arguments.format), Some(usize::MAX))?;
    Ok(ExitCode::SUCCESS)
}

/// Sends a call to all servers, and warns about those that failed.
async fn inspect(client: &Client, call: ServerCall) -> Result<Reports, Error> {
    Ok(responded(client.inspect(&call).await?))
}

/// Warns about the servers that failed, and returns the others.
fn responded(reports: Vec<v1::ServerReport>) -> Reports {
    let (servers, failed): (Vec<_>, Vec<_>) = reports.into_iter().partition(|report| report.error.is_empty());
    for report in &failed {
        let v1::ServerReport { id, endpoint, error, .. } = report;
        match id.as_str() {
            "" => note(format_args!("warning: some servers may be missing: {error}")),
            _ => note(format_args!("warning: {} {id} at {endpoint} is missing: {error}", role(report))),
        }
    }
    for report in servers.iter().filter(|report| report.omitted_queries > 0) {
        let kind = if report.transactor { "newest transaction" } else { "newest query" };
        note(format_args!("{} omitted its {}", report.id, counted(report.omitted_queries, kind)));
    }
    Reports { servers, is_complete: failed.is_empty() }
}

fn role(report: &v1::ServerReport) -> &'static str {
    if report.transactor { "transactor" } else { "peer server" }
}

fn not_running(id: &str, reports: &Reports) -> ExitCode {
    let (place, kind) = match reports.is_complete {
        true => ("", Kind::NotFound),
        false => (" on the servers that responded", Kind::Unavailable),
    };
    note(format_args!(
        "no query or transaction with the id {id} is running{place}\n\
         hint: it may have ended; only an admin of its database can see that of another principal"
    ));
    ExitCode::from(kind.exit_code())
}

/// The cells of [`QUERY_COLUMNS`], for the oldest query or transaction first.
fn query_rows(servers: &[v1::ServerReport]) -> Vec<Vec<Cell>> {
    let mut queries: Vec<_> = servers
        .iter()
        .flat_map(|server| {
            server.queries.iter().chain(&server.transactions).map(move |query| (server, query))
        })
        .collect();
    queries.sort_by_key(|(_, query)| Reverse(query.elapsed_us));
    let row = |(server, query): (&v1::ServerReport, &v1::RunningQuery)| {
        let state = query.state().as_str_name().trim_start_matches("QUERY_STATE_");
        let state = state.to_lowercase().replace('_', "-");
        let names =
            [&query.id, &query.request_id, &query.principal, &query.database, &server.id, &query.operation];
        let mut cells: Vec<Cell> = names.into_iter().chain([&state]).map(|name| Cell::text(name)).collect();
        cells.extend([Cell::Micros(query.elapsed_us), Cell::Count(query.rows_scanned)]);
        cells.extend([Cell::Count(query.rows_sent), Cell::Bytes(query.memory_bytes)]);
        cells.extend([Cell::text(&query.text), Cell::text(&query.plan)]);
        cells
    };
    queries.into_iter().map(row).collect()
}

/// One field per line, followed by the text and the plan. Those are indented, so that they cannot pose as fields.
fn details(row: &[Cell]) -> String {
    let mut text = String::new();
    for (at, (column, cell)) in QUERY_COLUMNS.iter().zip(row).enumerate() {
        match cell {
            _ if at < FIELDS => text.push_str(&format!("{:<12}{}\n", column.title, cell.shown())),
            Cell::Text(block) if !block.is_empty() => {
                text.push_str(&format!("\n{}\n", column.title));
                text.extend(block.lines().flat_map(|line| ["  ", line, "\n"]));
            }
            _ => {}
        }
    }
    wrapped(&escaped(&text), stdout_width(), 4) + "\n"
}
