//! `annals.v1.TransactService`.

use annals_db::Incarnation;
use annals_edn::Error;
use annals_server::server::{Outcomes, outcomes};
use annals_server::{Backlog, Caller, timed};
use annals_transactions::{is_fence, resending};
use annals_transactions::{request_of, tx_id_of};
use annals_transport::context::note_t;
use annals_wire::db::incarnation_to_wire;
use annals_wire::sizes::{fitted, limit};
use annals_wire::unless_final;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_service_server::TransactService;
use annals_wire::{to_status, v1};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::leader_forward::{Origin, forwarded, on_leader};
use super::stream;
use super::{MAX_CALL_BYTES, MAX_RAFT_MESSAGE_BYTES, caller, incarnation_of, timeout};
use crate::engine::Receipt;
use crate::engine::{self, Author, Engine};
use crate::group::{GroupMember, Parts};
use crate::raft::run_blocking;

/// The service of one member.
pub(super) struct Service<E: Engine> {
    group: GroupMember<E>,
    draining: CancellationToken,
    backlog: Backlog,
}

impl<E: Engine> Service<E> {
    pub(super) fn new(group: GroupMember<E>, draining: CancellationToken) -> Self {
        let backlog = Backlog::with_capacity(group.committed().usage().budget.read_ahead_bytes as usize);
        Self { group, draining, backlog }
    }
}

/// Commits a transaction if this member is the leader, and otherwise forwards it with its caller.
async fn decide<E: Engine>(
    group: &GroupMember<E>,
    caller: &Caller,
    may_forward: bool,
    call: &v1::TransactRequest,
) -> Result<v1::TransactResponse, Error> {
    let author = Author::of(caller, &call.database)?;
    let deadline = Instant::now() + timeout(call.timeout_ms);
    let incarnation = incarnation_of(&call.incarnation)?;
    let request = request_of(&call.tx_id, call.tx_data.clone(), call.data.as_ref())?;
    let told = (!call.omit_datoms, limit(call.answer_bytes));
    let local = |is_resent| {
        let author = resending(author.clone(), &request, is_resent || call.resent);
        commit(group, (&call.database, incarnation), author, request.clone(), told, deadline)
    };
    let remote = |channel: Channel, is_resent| {
        let mut call = v1::TransactRequest { resent: is_resent || call.resent, ..call.clone() };
        caller.record_in(&mut call);
        let call = forwarded(call, deadline);
        async move {
            TransactServiceClient::new(channel)
                .max_encoding_message_size(MAX_CALL_BYTES)
                .max_decoding_message_size(MAX_RAFT_MESSAGE_BYTES)
                .transact(call)
                .await
        }
    };
    on_leader(group, deadline, may_forward, local, remote, unless_final).await
}

async fn commit<E: Engine>(
    group: &GroupMember<E>,
    (name, incarnation): (&str, Option<Incarnation>),
    author: Author,
    request: engine::Request,
    terms: (bool, usize),
    deadline: Instant,
) -> Result<v1::TransactResponse, Error> {
    let slot = group.find(name, incarnation).await?;
    let receipt: Receipt = group.transact(Some(author.clone()), slot.incarnation, request, deadline).await?;
    response(group, &slot.tip().value, &receipt, &author, terms)
}

async fn status<E: Engine>(
    group: &GroupMember<E>,
    caller: &Caller,
    call: &v1::TxStatusRequest,
) -> Result<v1::TxStatusResponse, Error> {
    let (author, tx_id) = (Author::of(caller, &call.database)?, tx_id_of(&call.tx_id)?);
    let slot = group.find(&call.database, incarnation_of(&call.incarnation)?).await?;
    let Parts { raft, intake, engine, .. } = group.parts();
    // An id that is not found must not have been acknowledged before this call.
    raft.read_index(timeout(0)).await?;
    // A transaction is applied before it stops being in flight, so this order misses none.
    let is_in_flight = intake.is_in_flight(slot.incarnation, &author, tx_id);
    slot.readable()?;
    let known = run_blocking(|| engine::find_as(&**engine, &slot.tip().value, &author, tx_id));
    let known = known.map_err(|error| slot.explain(error))?;
    Ok(v1::TxStatusResponse {
        in_flight: is_in_flight && known.is_none(),
        t: known.filter(|known| !is_fence(known)).map(|known| known.t),
        incarnation: incarnation_to_wire(slot.incarnation),
    })
}

/// The response for a transaction. For a replayed one, and under a policy, this may read segments.
pub(super) fn response<E: Engine>(
    group: &GroupMember<E>,
    value: &E::Value,
    receipt: &Receipt,
    author: &Author,
    (datoms, max_bytes): (bool, usize),
) -> Result<v1::TransactResponse, Error> {
    let report = || group.parts().engine.report(value, receipt, author, datoms);
    let report = if receipt.replayed || author.policy().is_some() { run_blocking(report) } else { report() }?;
    Ok(v1::TransactResponse { report: Some(fitted(report, max_bytes)), replayed: receipt.replayed })
}

#[tonic::async_trait]
impl<E: Engine> TransactService for Service<E> {
    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = timed(request, |call| &mut call.timeout_ms);
        let caller = origin.caller.sender_of(&call).map_err(|error| to_status(&error))?;
        let answer = decide(&self.group, &caller, origin.may_forward, &call).await;
        if let Ok(v1::TransactResponse { report: Some(report), .. }) = &answer {
            note_t(report.t);
        }
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn transact_many(
        &self,
        request: Request<Streaming<v1::TransactManyRequest>>,
    ) -> Result<Response<Outcomes>, Status> {
        let (connection, group) = (caller(&request)?, self.group.clone());
        let answers = outcomes(request, &self.backlog, self.draining.clone(), move |call| {
            let (caller, group) = (connection.sender_of(&call), group.clone());
            async move {
                let caller = caller.map_err(|error| to_status(&error))?;
                decide(&group, &caller, true, &call).await.map_err(|error| to_status(&error))
            }
        });
        Ok(Response::new(answers))
    }

    async fn tx_status(
        &self,
        request: Request<v1::TxStatusRequest>,
    ) -> Result<Response<v1::TxStatusResponse>, Status> {
        let (origin, call) =
            (Origin::for_database(&request, &request.get_ref().database)?, request.into_inner());
        let local = || status(&self.group, &origin.caller, &call);
        let status = local().await.map_err(|error| to_status(&error))?;
        if status.t.is_some() || self.group.parts().raft.leadership().borrow().is_some() {
            return Ok(Response::new(status));
        }
        // Only the leader knows what is in flight.
        let remote = |channel, call| async { TransactServiceClient::new(channel).tx_status(call).await };
        origin.serve(&self.group, &call, 0, local, remote).await
    }

    async fn transact_stream(
        &self,
        request: Request<Streaming<v1::TransactStreamRequest>>,
    ) -> Result<Response<stream::Responses>, Status> {
        let (group, draining) = (self.group.clone(), self.draining.clone());
        stream::start(group, draining, &self.backlog, request).await.map(Response::new)
    }
}
