//! `annals.v1.ActivityService`: the transactions of the leader, and the size and write load of each database.
//!
//! A follower forwards these calls to the leader. As for queries, a caller sees its own transactions, and all
//! transactions of the databases that it administers.

use std::cmp::Reverse;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_transport::context::{note_database, note_query};
use annals_transport::{RequestId, Role};
use annals_wire::error::CANCELLED_BY;
use annals_wire::v1::activity_service_client::ActivityServiceClient;
use annals_wire::v1::activity_service_server::ActivityService;
use annals_wire::{to_status, v1};
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::MAX_REPORT_BYTES;
use super::leader_forward::Origin;
use crate::engine::{DataFormat, Engine};
use crate::group::{GroupMember, blocking};
use crate::intake::Cancellable;
use crate::replica::committed::DatabaseSlot;

/// A queued transaction is listed once it has waited for this long.
const MIN_WAIT: Duration = Duration::from_millis(100);
/// The maximum number of transactions in a report, and of those that are reported in detail.
const MAX_LISTED: usize = 1000;
const MAX_DETAILED: usize = 8;
/// The maximum size of a transaction's text in a list, and if it was requested by id.
const MAX_LISTED_BYTES: usize = 1 << 10;
const MAX_DETAIL_BYTES: usize = 64 << 10;
/// How long a cancellation waits for the outcome, before it reports the transaction as stopping.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeouts for the leader's report.
const TIMEOUT_MS: u32 = 1800;
const USAGE_TIMEOUT_MS: u32 = 10_000;

/// The service of one member.
pub(super) struct Service<E: Engine> {
    group: GroupMember<E>,
}

impl<E: Engine> Service<E> {
    pub(super) fn new(group: GroupMember<E>) -> Self {
        Self { group }
    }

    fn report(&self) -> v1::ServerReport {
        let parts = self.group.parts();
        let (id, endpoint) = (parts.raft.number().to_string(), parts.process.endpoint.clone());
        v1::ServerReport { id, transactor: true, endpoint, ..Default::default() }
    }

    fn list(&self, caller: &Caller, id: Option<&str>) -> Result<v1::ServerReport, Error> {
        let (visible, max_count, text_bytes) = match id {
            None => (self.visible(caller, MIN_WAIT), MAX_LISTED, MAX_LISTED_BYTES),
            Some(id) => (self.with_id(caller, id)?, MAX_DETAILED, MAX_DETAIL_BYTES),
        };
        Ok(v1::ServerReport {
            transactions: visible
                .iter()
                .take(max_count)
                .map(|one| describe(caller, one, text_bytes))
                .collect(),
            omitted_queries: visible.len().saturating_sub(max_count) as u64,
            ..self.report()
        })
    }

    /// Reports the transactions that were rejected as cancelled, and those that have no outcome yet.
    async fn cancel(&self, caller: &Caller, id: &str) -> Result<v1::ServerReport, Error> {
        let (by, mut marked) = (name_of(caller.principal().id()), Vec::new());
        note_query(id);
        for transaction in self.with_id(caller, id)? {
            let Some(outcome) = self.group.parts().intake.cancel(&transaction, &by) else { continue };
            note_database(&transaction.database);
            let listed = describe(caller, &transaction, MAX_LISTED_BYTES);
            tracing::info!(id = listed.id, principal = listed.principal, by, "transaction cancelled");
            marked.push((listed, transaction.is_running, outcome));
        }
        let (mut report, deadline) = (self.report(), Instant::now() + OUTCOME_TIMEOUT);
        for (mut listed, was_running, outcome) in marked.into_iter().take(MAX_LISTED) {
            match timeout_at(deadline, outcome).await {
                Ok(Ok(Err(error))) if error.detail(CANCELLED_BY).is_some() => {
                    listed.set_state(state(was_running))
                }
                Ok(_) => continue,
                Err(_) => listed.set_state(v1::QueryState::Stopping),
            }
            report.transactions.push(listed);
        }
        Ok(report)
    }

    async fn usage(&self, caller: &Caller, database: &str) -> Result<v1::ServerReport, Error> {
        let mut slots = match database {
            "" => self.group.committed().all(),
            name => self.group.committed().named(name).into_iter().collect(),
        };
        let (group, scope) = (self.group.clone(), caller.scope().clone());
        let measure = move || {
            slots.retain(|slot| scope.includes(&slot.name));
            Ok(slots.iter().map(|slot| usage_of(&group, slot)).collect())
        };
        Ok(v1::ServerReport { databases: blocking(&self.group, measure).await?, ..self.report() })
    }

    /// The transactions that the caller may see, the oldest first.
    fn visible(&self, caller: &Caller, min_wait: Duration) -> Vec<Cancellable> {
        let principal = caller.principal();
        let mut all = self.group.parts().intake.transactions(|name| caller.scope().includes(name), min_wait);
        all.retain(|one| {
            let is_own = one.principal.as_ref() == Some(principal.id());
            principal.has_for(if is_own { Role::Writer } else { Role::Admin }, &one.database)
        });
        all.sort_by_key(|one| Reverse(one.elapsed));
        all
    }

    /// The visible transactions with this id or request id.
    fn with_id(&self, caller: &Caller, id: &str) -> Result<Vec<Cancellable>, Error> {
        let is_hex = id.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !matches!(id.len(), 16 | 32) || !is_hex {
            return Err(Error::new(Code::InvalidArgument, "invalid id")
                .hint("use an id (16 hexadecimal digits) or a request id (32); `annals top` lists both"));
        }
        let id = id.to_ascii_lowercase();
        let request_id = RequestId::parse(&id);
        let mut visible = self.visible(caller, Duration::ZERO);
        visible
            .retain(|one| if request_id.is_some() { one.request_id == request_id } else { id_of(one) == id });
        Ok(visible)
    }
}

#[tonic::async_trait]
impl<E: Engine> ActivityService for Service<E> {
    async fn list_queries(
        &self,
        request: Request<v1::ListQueriesRequest>,
    ) -> Result<Response<v1::ListQueriesResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        let local = || async {
            let report = self.list(&origin.caller, call.id.as_deref())?;
            Ok(v1::ListQueriesResponse { servers: vec![report] })
        };
        let remote = |channel, call| async { client(channel).list_queries(call).await };
        origin.serve(&self.group, &call, TIMEOUT_MS, local, remote).await
    }

    async fn cancel_query(
        &self,
        request: Request<v1::CancelQueryRequest>,
    ) -> Result<Response<v1::CancelQueryResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        let local = || async {
            Ok(v1::CancelQueryResponse { servers: vec![self.cancel(&origin.caller, &call.id).await?] })
        };
        let remote = |channel, call| async { client(channel).cancel_query(call).await };
        origin.serve(&self.group, &call, TIMEOUT_MS, local, remote).await
    }

    async fn query_stats(
        &self,
        _: Request<v1::QueryStatsRequest>,
    ) -> Result<Response<v1::QueryStatsResponse>, Status> {
        Err(no_statistics())
    }

    async fn reset_query_stats(
        &self,
        _: Request<v1::ResetQueryStatsRequest>,
    ) -> Result<Response<v1::ResetQueryStatsResponse>, Status> {
        Err(no_statistics())
    }

    async fn list_usage(
        &self,
        request: Request<v1::ListUsageRequest>,
    ) -> Result<Response<v1::ListUsageResponse>, Status> {
        let origin = match request.get_ref().database.as_str() {
            "" => Origin::of(&request)?,
            database => Origin::for_database(&request, database)?,
        };
        let call = request.into_inner();
        let local = || async {
            Ok(v1::ListUsageResponse { servers: vec![self.usage(&origin.caller, &call.database).await?] })
        };
        let remote = |channel, call| async { client(channel).list_usage(call).await };
        origin.serve(&self.group, &call, USAGE_TIMEOUT_MS, local, remote).await
    }
}

fn client(channel: Channel) -> ActivityServiceClient<Channel> {
    ActivityServiceClient::new(channel).max_decoding_message_size(MAX_REPORT_BYTES)
}

fn no_statistics() -> Status {
    let error = Error::new(Code::Unsupported, "a transactor has no query statistics");
    to_status(&error.hint("send the request to a peer server"))
}

fn usage_of<E: Engine>(group: &GroupMember<E>, slot: &DatabaseSlot<E>) -> v1::DatabaseUsage {
    let (parts, tip) = (group.parts(), slot.tip());
    let (size, load) = (parts.engine.size(&tip.value), parts.intake.load(slot.incarnation));
    v1::DatabaseUsage {
        name: slot.name.clone(),
        stored_bytes: size.stored_bytes,
        datoms: size.datoms,
        unindexed_bytes: slot.ring().uncovered_bytes(tip.root.map_or(0, |root| root.covers_t)),
        transactions_per_second: load.transactions_per_second,
        written_bytes_per_second: load.bytes_per_second,
        evaluation_us: load.evaluation_time.as_micros() as u64,
        ..Default::default()
    }
}

fn describe(caller: &Caller, transaction: &Cancellable, text_bytes: usize) -> v1::RunningQuery {
    let state =
        if transaction.is_cancelled { v1::QueryState::Stopping } else { state(transaction.is_running) };
    let data = &transaction.request.tx_data;
    let text = match transaction.request.format {
        // Another credential of the same principal may have written what this one cannot read.
        _ if caller.policy(&transaction.database).is_some() => format!("<{} bytes>", data.len()),
        DataFormat::Text if data.len() <= text_bytes => String::from_utf8_lossy(data).into_owned(),
        DataFormat::Text => format!("{}…", String::from_utf8_lossy(&data[..text_bytes])),
        // Like the arguments of a query, values are not shown.
        DataFormat::Values => format!("<{} bytes of values>", data.len()),
    };
    v1::RunningQuery {
        id: id_of(transaction),
        request_id: transaction.request_id.map(|id| id.to_string()).unwrap_or_default(),
        principal: transaction.principal.as_deref().map(name_of).unwrap_or_default(),
        database: transaction.database.to_string(),
        operation: "transact".to_owned(),
        state: state.into(),
        elapsed_us: transaction.elapsed.as_micros() as u64,
        text,
        ..Default::default()
    }
}

fn state(is_running: bool) -> v1::QueryState {
    if is_running { v1::QueryState::Running } else { v1::QueryState::Queued }
}

/// An id in the form of a query id, which a resend keeps.
fn id_of(transaction: &Cancellable) -> String {
    let ids = [transaction.incarnation.0.to_be_bytes(), transaction.request.tx_id.to_be_bytes()];
    blake3::hash(ids.as_flattened()).to_hex()[..16].to_owned()
}

/// The name under which peer servers list the principal with this id.
fn name_of(id: &str) -> String {
    match id.split_once(':') {
        Some(("cert", name)) if name != "anonymous" => name.to_owned(),
        Some(("node", number)) => format!("node/{number}"),
        _ => id.to_owned(),
    }
}
