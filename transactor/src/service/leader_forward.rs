//! Requests that only the leader can serve. A member serves them if it is the leader, and otherwise forwards them once.
//! They are retried while the outcome is undecided, so they must be idempotent.

use std::time::Duration;

use annals_edn::{Code, Error, Kind};
use annals_server::Caller;
use annals_transport::{RequestContext, child_span};
use annals_wire::in_doubt;
use annals_wire::{from_status, may_have_acted, to_status};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tracing::Instrument;

use super::{caller, check_scope, timeout};
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::intake::Phase;
use crate::membership::NEW_MEMBER;
use crate::raft::{NodeId, Purpose};

/// The delay between attempts while there is no leader is the time waited so far divided by this, within the limits.
const PAUSE_DIVISOR: u32 = 50;
const MIN_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The time for a former leader to respond to the requests that it has accepted.
const HANDOVER_GRACE: Duration = Duration::from_secs(1);
/// Marks a request that a member has forwarded, so that it is not forwarded again.
const FORWARDED: &str = "annals-forwarded";

/// Where a request comes from.
pub(super) struct Origin {
    pub(super) caller: Caller,
    /// False if another member has already forwarded the request.
    pub(super) may_forward: bool,
    /// The database whose policy is forwarded with the caller. Empty for a request on the cluster.
    database: String,
}

impl Origin {
    pub(super) fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        let may_forward = !request.metadata().contains_key(FORWARDED);
        Ok(Self { caller: caller(request)?, may_forward, database: String::new() })
    }

    /// The origin of a request on `database`. Fails if the caller cannot access it.
    pub(super) fn for_database<T>(request: &Request<T>, database: &str) -> Result<Self, Status> {
        check_scope(request, database)?;
        Ok(Self { database: database.to_owned(), ..Self::of(request)? })
    }

    /// The request that forwards `message` for this caller.
    pub(super) fn forward<T>(&self, message: T, deadline: Instant) -> Request<T> {
        self.caller.attach(forwarded(message, deadline), &self.database)
    }

    /// Serves a unary request with [`on_leader`]. `remote` sends the forwarded `message` to the leader.
    pub(super) async fn serve<E, M, T, L, R>(
        &self,
        group: &GroupMember<E>,
        message: &M,
        timeout_ms: u32,
        local: impl Fn() -> L,
        remote: impl Fn(Channel, Request<M>) -> R,
    ) -> Result<Response<T>, Status>
    where
        E: Engine,
        M: Clone,
        L: Future<Output = Result<T, Error>>,
        R: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + timeout(timeout_ms);
        let remote = |channel, _| remote(channel, self.forward(message.clone(), deadline));
        let answer = on_leader(group, deadline, self.may_forward, |_| local(), remote, in_doubt);
        answer.await.map(Response::new).map_err(|error| to_status(&error))
    }
}

/// The request that forwards `message`, with the remaining time as its timeout and the current trace context.
pub(super) fn forwarded<T>(message: T, deadline: Instant) -> Request<T> {
    let mut request = forwarded_without_deadline(message);
    request.set_timeout(deadline.saturating_duration_since(Instant::now()));
    request
}

/// Like [`forwarded`], for a stream.
pub(super) fn forwarded_without_deadline<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FORWARDED, tonic::metadata::MetadataValue::from_static("1"));
    if let Some(parent) = RequestContext::current().trace_parent() {
        parent.attach(request.metadata_mut());
    }
    request
}

/// Runs `local` if this member is the writer, and `remote` if another one is. Their flag is set if an earlier attempt
/// may have taken effect.
///
/// # Errors
/// The operation's error, or at the deadline the error of the last attempt. If an attempt may have taken effect, the
/// error passes through `conclude`.
pub(super) async fn on_leader<E, T, L, R>(
    group: &GroupMember<E>,
    deadline: Instant,
    may_forward: bool,
    local: impl Fn(bool) -> L,
    remote: impl Fn(Channel, bool) -> R,
    conclude: fn(Error) -> Error,
) -> Result<T, Error>
where
    E: Engine,
    L: Future<Output = Result<T, Error>>,
    R: Future<Output = Result<Response<T>, Status>>,
{
    if group.parts().raft.is_outside() {
        group.parts().raft.check_quarantine()?;
        return Err(outside());
    }
    let (started, mut maybe_applied) = (Instant::now(), false);
    let error = loop {
        if let Err(fault) = group.sound() {
            break fault;
        }
        let phase = *group.parts().intake.phase().borrow();
        let attempt = match (phase, group.leader_elsewhere()) {
            (Phase::Following { .. }, Some((id, member))) if may_forward => {
                let channel = group.parts().channels.get(id, &member, Purpose::Forward);
                let call = || remote(channel, maybe_applied);
                let (answer, has_acted) = Box::pin(at_leader(group, id, deadline, call)).await;
                maybe_applied |= has_acted;
                answer
            }
            (Phase::Following { .. }, _) => Err(no_leader()),
            // A new cluster does not have its version yet.
            (Phase::Opening, _) if group.committed().epoch() == 0 => Err(no_leader()),
            (Phase::Opening | Phase::Serving(_), _) => local(maybe_applied).await,
        };
        let pause = || (started.elapsed() / PAUSE_DIVISOR).clamp(MIN_PAUSE, MAX_PAUSE);
        match attempt {
            Err(error) if is_retryable(&error) && may_forward && Instant::now() + pause() < deadline => {
                tracing::debug!(%error, "retrying the request");
                maybe_applied |= error.code() == Code::UnknownOutcome;
                tokio::time::sleep(pause()).await;
            }
            Err(error) => break error,
            Ok(response) => return Ok(response),
        }
    };
    Err(if maybe_applied { conclude(error) } else { error })
}

/// Makes one attempt at `leader`. Also returns whether it may have taken effect although it failed.
async fn at_leader<E: Engine, T, R: Future<Output = Result<Response<T>, Status>>>(
    group: &GroupMember<E>,
    leader: NodeId,
    deadline: Instant,
    call: impl FnOnce() -> R,
) -> (Result<T, Error>, bool) {
    let span = child_span!("forward", otel.kind = "client", rpc.system.name = "grpc");
    let call = span.in_scope(|| Box::pin(call())).instrument(span);
    let call = async {
        tokio::select! {
            biased;
            answer = call => answer,
            error = replaced(group, leader) => Err(to_status(&error)),
        }
    };
    match tokio::time::timeout_at(deadline, call).await {
        Ok(Ok(response)) => (Ok(response.into_inner()), false),
        Ok(Err(status)) => (Err(from_status(&status)), may_have_acted(&status)),
        Err(_) => (Err(no_leader()), true),
    }
}

/// Waits until another member has taken over from `leader`, and the requests in flight have had time to complete.
/// Returns the error for the remaining ones. A leader that is paused or has a hung disk would never respond to them.
pub(super) async fn replaced<E: Engine>(group: &GroupMember<E>, leader: NodeId) -> Error {
    let mut status = group.parts().raft.status();
    // The channel stays open for as long as the group exists.
    let _ = status.wait_for(|status| status.leader.is_some_and(|current| current != leader)).await;
    tokio::time::sleep(HANDOVER_GRACE).await;
    Error::new(Code::UnknownOutcome, "the leader changed before it responded")
        .hint("retry with the same transaction id; the transaction is committed at most once")
}

/// Whether to retry: there was no leader, or the outcome is unknown.
fn is_retryable(error: &Error) -> bool {
    // These errors already followed a wait, and waiting longer does not recover a lost segment.
    let tried = matches!(error.code(), Code::BasisNotReached | Code::SegmentUnavailable);
    // The client retries this one itself, and can show what it is waiting for.
    let of_new_member = error.detail(NEW_MEMBER).is_some();
    error.kind() == Kind::Unavailable && !tried && !of_new_member
}

/// The error of a member that is still waiting to join. Clients fail over to another member.
pub(super) fn outside() -> Error {
    Error::new(Code::NotReady, "this member has not joined a cluster yet")
        .hint("send the request to another member")
}

fn no_leader() -> Error {
    Error::new(Code::NotLeader, "the cluster currently has no leader").hint("retry in a second")
}
