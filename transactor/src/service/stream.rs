//! Connects a stream of transactions to the writer of this member.
//!
//! Messages that the client sends ahead are buffered. When the process drains, no more are read, and the stream ends
//! once those in flight are acknowledged.

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transactions::stream::{Outcome, Session, StreamWriter, split_first, start_of};
use annals_transport::Backlog;
use annals_transport::context::note_t;
use annals_transport::telemetry::traces::SharedCall;
use annals_wire::sizes::limit;
use annals_wire::{to_status, v1};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::transact::response;
use super::{caller, incarnation_of};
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

/// Accepts a stream if this member is the writer and the caller can access its database.
pub(super) async fn start<E: Engine>(
    group: GroupMember<E>,
    draining: CancellationToken,
    backlog: &Backlog,
    request: tonic::Request<Streaming<v1::TransactStreamRequest>>,
) -> Result<Responses, Status> {
    let (caller, call) = (caller(&request)?, SharedCall::stream(&request));
    let (first, rest) = split_first(request.into_inner(), backlog, FIRST_MESSAGE_TIMEOUT).await?;
    let opened = async move {
        let start = start_of(&caller, first)?;
        group.sound()?;
        if let Phase::Following { leader } = *group.parts().intake.phase().borrow() {
            return Err(not_leader(leader));
        }
        let slot = group.find(&start.database, incarnation_of(&start.incarnation)?).await?;
        check_seen(&slot, &start)?;
        let (name, terms) = (slot.name.clone(), (!start.omit_datoms, limit(start.answer_bytes)));
        let rest = rest.take_until(draining.cancelled_owned());
        Ok(Session::new(IntakeWriter { group, slot, terms }, name, caller, rest).traced(call))
    };
    opened.await.map_err(|error| to_status(&error))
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
            match self.group.parts().intake.submit_in_as(
                Some(author),
                chain,
                self.slot.incarnation,
                request,
            )? {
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
