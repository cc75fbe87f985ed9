//! Serves the status of the cluster, its running queries and their statistics.

use annals_edn::Edn;
use annals_server::front_end::{Exchange, Response};
use annals_transport::client::ServerCall;
use annals_wire::v1;

use super::operations::Inspection;
use super::request::routing::Target;
use super::request::{Translated, translated};
use super::response::format::Syntax;
use super::response::{count, or_nil, text_or_nil};
use crate::Result;
use crate::api::Api;

type Fields = Vec<(&'static str, Edn)>;

pub(super) async fn serve(
    api: &Api,
    mut exchange: Exchange,
    Target { operation, item: id, .. }: Target,
    inspection: Inspection,
) -> Result<Response> {
    let Translated { format, .. } = translated(&mut exchange, operation, |_| Ok(())).await?;
    let (caller, syntax) = (exchange.caller()?, format.syntax);
    let call = match inspection {
        Inspection::Status => return Ok(format.document(&status(syntax, api.cluster_status(caller).await))),
        Inspection::Queries => ServerCall::ListQueries { id: None },
        Inspection::Query => ServerCall::ListQueries { id: Some(id) },
        Inspection::Cancel => ServerCall::CancelQuery { id },
        Inspection::Statistics => ServerCall::QueryStats,
    };
    let reports = api.inspect(caller, &call, true).await?;
    let servers = reports.iter().map(|report| {
        let mut fields = vec![
            ("id", text_or_nil(&report.id)),
            ("kind", Edn::keyword(if report.transactor { "transactor" } else { "peer-server" })),
            ("endpoint", text_or_nil(&report.endpoint)),
            ("error", text_or_nil(&report.error)),
        ];
        if inspection == Inspection::Statistics {
            fields.push(("shapes", objects(syntax, report.stats.iter().map(shape))));
        } else {
            let running = report.queries.iter().chain(&report.transactions);
            fields.push(("queries", objects(syntax, running.map(query))));
            fields.push(("omitted", count(report.omitted_queries)));
        }
        fields
    });
    Ok(format.document(&[("servers", objects(syntax, servers))]))
}

fn objects(syntax: Syntax, all: impl Iterator<Item = Fields>) -> Edn {
    Edn::vector(all.map(|fields| syntax.object(fields)).collect())
}

fn status(syntax: Syntax, (status, error): (v1::StatusResponse, Option<String>)) -> Fields {
    let leader = (status.leader_id != 0).then(|| Edn::string(status.leader_id.to_string()));
    vec![
        ("cluster_id", Edn::string(status.cluster_id.as_str())),
        ("cluster_version", count(status.cluster_version.max(1).into())),
        ("term", count(status.term)),
        ("leader", or_nil(leader)),
        ("transactors", objects(syntax, status.members.iter().map(transactor))),
        ("peers", objects(syntax, status.peers.iter().map(process))),
        ("error", or_nil(error.map(Edn::string))),
    ]
}

fn transactor(member: &v1::ProcessStatus) -> Fields {
    let role = match member.role() {
        v1::ProcessRole::Leader => Edn::keyword("leader"),
        v1::ProcessRole::Follower => Edn::keyword("follower"),
        v1::ProcessRole::Learner => Edn::keyword("learner"),
        v1::ProcessRole::Peer | v1::ProcessRole::Unspecified => Edn::nil(),
    };
    let mut fields = process(member);
    // A member without an id is only an endpoint in the settings of this server.
    let voter = or_nil((!member.id.is_empty()).then(|| Edn::bool(member.voter)));
    fields.extend([("role", role), ("voter", voter), ("log_lag", or_nil(member.log_lag.map(count)))]);
    fields
}

fn process(process: &v1::ProcessStatus) -> Fields {
    vec![
        ("id", text_or_nil(&process.id)),
        ("endpoint", text_or_nil(&process.endpoint)),
        ("reachable", Edn::bool(process.reachable)),
        ("version", text_or_nil(&process.version)),
        ("lag", or_nil(process.databases.iter().map(|database| database.lag).max().map(count))),
    ]
}

fn query(query: &v1::RunningQuery) -> Fields {
    let state = match query.state() {
        v1::QueryState::Queued => "queued",
        v1::QueryState::Running | v1::QueryState::Unspecified => "running",
        v1::QueryState::WaitingForMemory => "waiting-for-memory",
        v1::QueryState::WaitingForClient => "waiting-for-client",
        v1::QueryState::Stopping => "stopping",
    };
    vec![
        ("id", Edn::string(query.id.as_str())),
        ("request_id", Edn::string(query.request_id.as_str())),
        ("principal", Edn::string(query.principal.as_str())),
        ("database", text_or_nil(&query.database)),
        ("operation", Edn::string(query.operation.as_str())),
        ("state", Edn::keyword(state)),
        ("elapsed_us", count(query.elapsed_us)),
        ("rows_scanned", count(query.rows_scanned)),
        ("rows_sent", count(query.rows_sent)),
        ("memory_bytes", count(query.memory_bytes)),
        ("text", Edn::string(query.text.as_str())),
        ("plan", text_or_nil(&query.plan)),
    ]
}

fn shape(shape: &v1::ShapeStats) -> Fields {
    vec![
        ("principal", Edn::string(shape.principal.as_str())),
        ("database", text_or_nil(&shape.database)),
        ("operation", Edn::string(shape.operation.as_str())),
        ("text", Edn::string(shape.text.as_str())),
        ("calls", count(shape.calls)),
        ("errors", count(shape.errors)),
        ("total_us", count(shape.total_us)),
        ("max_us", count(shape.max_us)),
        ("rows_scanned", count(shape.rows_scanned)),
        ("rows_sent", count(shape.rows_sent)),
        ("max_memory_bytes", count(shape.max_memory_bytes)),
    ]
}
