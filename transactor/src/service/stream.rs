//! Connects a stream of transactions to the writer: that of this member, or else the leader's, for a caller that cannot
//! reach it. The stream ends when another member takes over, and the client then resends what is unacknowledged.
//!
//! Messages that the client sends ahead are buffered. When the process drains, no more are read, and the stream ends
//! once those in flight are acknowledged.

use std::sync::{Arc, OnceLock};
use std::task::{Poll, ready};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::Backlog;
use annals_server::telemetry::traces::SharedCall;
use annals_transactions::stream::{Outcome, Session, StreamWriter, split_first, start_of};
use annals_transport::context::note_t;
use annals_wire::sizes::limit;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::{from_status, is_broken, to_status, v1};
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt, future};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::leader_forward::{Origin, forwarded_without_deadline, replaced};
use super::transact::response;
use super::{MAX_RAFT_MESSAGE_BYTES, incarnation_of};
use crate::engine::{Author, Engine, Receipt, Request};
use crate::group::GroupMember;
use crate::intake::{Phase, RequestChain, Submitted};
use crate::machine::Lineage;
use crate::raft::not_leader;
use crate::replica::committed::DatabaseSlot;
use crate::replica::ring::Read;

/// The timeout for the first message.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The responses of a stream.
pub(super) type Responses = BoxStream<'static, Result<v1::TransactStreamResponse, Status>>;

struct IntakeWriter<E: Engine> {
    group: GroupMember<E>,
    slot: Arc<DatabaseSlot<E>>,
    /// Whether a response has datoms, and its maximum size.
    terms: (bool, usize),
}

/// Accepts a stream if the caller can access its database, and this member is the writer or can reach it.
pub(super) async fn start<E: Engine>(
    group: GroupMember<E>,
    draining: CancellationToken,
    backlog: &Backlog,
    request: tonic::Request<Streaming<v1::TransactStreamRequest>>,
) -> Result<Responses, Status> {
    let (Origin { caller, may_forward, .. }, call) = (Origin::of(&request)?, SharedCall::stream(&request));
    let (first, rest) = split_first(request.into_inner(), backlog, FIRST_MESSAGE_TIMEOUT).await?;
    let rest = rest.take_until(draining.cancelled_owned());
    let start = start_of(&caller, first.clone()).map_err(|error| to_status(&error))?;
    group.sound().map_err(|error| to_status(&error))?;
    let phase = *group.parts().intake.phase().borrow();
    let (writer, responses) = match (phase, group.leader_elsewhere()) {
        (Phase::Following { .. }, Some((id, member))) if may_forward => {
            let head = caller.attach(forwarded_without_deadline(first), &start.database);
            (id, forward(group.parts().channels.open(id, &member), head, rest).await?)
        }
        (Phase::Following { leader }, _) => return Err(to_status(&not_leader(leader))),
        (Phase::Opening | Phase::Serving(_), _) => {
            let writer = IntakeWriter::open(&group, &start).await.map_err(|error| to_status(&error))?;
            let name = writer.slot.name.clone();
            (group.parts().raft.node_id(), Session::new(writer, name, caller, rest).traced(call))
        }
    };
    Ok(until(responses, async move { replaced(&group, writer).await }))
}

/// Passes a stream on to the leader, and returns its responses. `channel` is for this stream alone, because a stream
/// that is throttled uses up the flow control window of its connection.
async fn forward(
    channel: Channel,
    head: tonic::Request<v1::TransactStreamRequest>,
    rest: impl Stream<Item = Result<v1::TransactStreamRequest, Error>> + Send + 'static,
) -> Result<Responses, Status> {
    let read_error = Arc::new(OnceLock::new());
    let rest = rest.scan(Arc::clone(&read_error), |read_error, message| {
        future::ready(message.map_err(|error| read_error.set(error)).ok())
    });
    let mut client = TransactServiceClient::new(channel).max_decoding_message_size(MAX_RAFT_MESSAGE_BYTES);
    // The failure of this member's connection must not look like that of the caller's.
    let passed_on =
        |status: Status| if is_broken(&status) { to_status(&from_status(&status)) } else { status };
    let accepted = client.transact_stream(head.map(|first| stream::iter([first]).chain(rest))).await;
    let responses = accepted.map_err(passed_on)?.into_inner().map_err(passed_on);
    // An unreadable message was never forwarded, so its error follows all responses.
    let unread = future::lazy(move |_| read_error.get().map(|error| Err(to_status(error))));
    Ok(responses.chain(stream::once(unread).filter_map(future::ready)).boxed())
}

/// Ends `responses` with the error of `interrupted`, once it has no response ready.
fn until(mut responses: Responses, interrupted: impl Future<Output = Error> + Send + 'static) -> Responses {
    let mut interrupted = Some(Box::pin(interrupted));
    Box::pin(stream::poll_fn(move |context| {
        let Some(waiting) = &mut interrupted else { return Poll::Ready(None) };
        if let Poll::Ready(next) = responses.poll_next_unpin(context) {
            return Poll::Ready(next);
        }
        let error = ready!(waiting.as_mut().poll(context));
        interrupted = None;
        Poll::Ready(Some(Err(to_status(&error))))
    }))
}

impl<E: Engine> IntakeWriter<E> {
    async fn open(group: &GroupMember<E>, start: &v1::TransactStreamStart) -> Result<Self, Error> {
        let slot = group.find(&start.database, incarnation_of(&start.incarnation)?).await?;
        check_seen(&slot, start)?;
        Ok(Self { group: group.clone(), slot, terms: (!start.omit_datoms, limit(start.answer_bytes)) })
    }
}

/// Rejects a caller that still has a history which this member has lost, as after a rollback of the group's disks.
fn check_seen<E: Engine>(slot: &DatabaseSlot<E>, start: &v1::TransactStreamStart) -> Result<(), Error> {
    let (Ok(lineage), tip) = (start.seen_lineage[..].try_into().map(Lineage), slot.tip()) else {
        return Ok(());
    };
    match slot.ring().read(start.seen_t, lineage, (tip.t, tip.lineage), 0) {
        Read::Frames(_) | Read::Behind => Ok(()),
        Read::Ahead | Read::Diverged => {
            let message = format!("the writer does not have the caller's transaction {}", start.seen_t);
            Err(Error::new(Code::NotReady, message))
        }
    }
}

impl<E: Engine> StreamWriter for IntakeWriter<E> {
    type Receipt = Receipt;

    fn submit(
        &self,
        request: Request,
        author: Author,
        chain: &RequestChain,
    ) -> Result<(Outcome<Receipt>, bool), Error> {
        Ok(
            match self.group.parts().intake.submit_in(Some(author), chain, self.slot.incarnation, request)? {
                Submitted::Queued(outcome) => (outcome, false),
                Submitted::Joined(outcome) => (outcome, true),
            },
        )
    }

    fn respond(&self, receipt: Receipt, author: &Author) -> Result<v1::TransactResponse, Error> {
        note_t(receipt.t);
        response(&self.group, &self.slot.tip().value, &receipt, author, self.terms)
    }

    fn pause(&self) -> Option<Duration> {
        self.group.parts().intake.pause_for(self.slot.incarnation)
    }
}
