//! Calls that only the leader can answer: answered here if this member leads, else passed on once, and tried again
//! while nothing is decided. Only for calls that may be repeated.

use std::time::Duration;

use annals_edn::{Code, Error, Kind};
use annals_transport::Caller;
use annals_wire::from_status;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::caller;
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::intake::Phase;
use crate::membership::NEW_MEMBER;
use crate::raft::Purpose;

/// Between attempts while nobody leads.
const PAUSE: Duration = Duration::from_millis(20);
/// Set on a call that was passed on: it is not passed on again.
const FORWARDED: &str = "annals-forwarded";

/// Where a request comes from.
pub(super) struct Origin {
    pub(super) caller: Caller,
    /// False if another member has already forwarded the request.
    pub(super) may_forward: bool,
}

impl Origin {
    pub(super) fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        Ok(Self { caller: caller(request)?, may_forward: !request.metadata().contains_key(FORWARDED) })
    }

    /// The request that forwards `message` for this caller. `database` is empty for a request on the cluster.
    pub(super) fn forward<T>(&self, message: T, database: &str, deadline: Instant) -> Request<T> {
        self.caller.attach(forwarded(message, deadline), database)
    }
}

/// A call to pass on, with what is left of its time.
pub(super) fn forwarded<T>(message: T, deadline: Instant) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FORWARDED, tonic::metadata::MetadataValue::from_static("1"));
    request.set_timeout(deadline.saturating_duration_since(Instant::now()));
    request
}

/// Answers by `local` where this member writes, by `remote` where another does.
///
/// # Errors
/// The call's own; at the deadline the last reason why nothing was decided.
pub(super) async fn on_leader<E, T, L, R>(
    group: &GroupMember<E>,
    deadline: Instant,
    may_forward: bool,
    local: impl Fn() -> L,
    remote: impl Fn(Channel) -> R,
) -> Result<T, Error>
where
    E: Engine,
    L: Future<Output = Result<T, Error>>,
    R: Future<Output = Result<Response<T>, Status>>,
{
    if group.parts().raft.is_outside() {
        return Err(outside());
    }
    let mut before: Option<Error> = None;
    loop {
        if let Err(fault) = group.sound() {
            // What an earlier attempt left unknown stays unknown.
            return Err(before.filter(|error| error.code() == Code::UnknownOutcome).unwrap_or(fault));
        }
        let phase = *group.parts().intake.phase().borrow();
        let attempt = match (phase, group.leader_elsewhere()) {
            (Phase::Following { .. }, Some((id, member))) if may_forward => {
                let channel = group.parts().channels.get(id, &member, Purpose::Forward);
                let answer = tokio::time::timeout_at(deadline, remote(channel)).await;
                answer.map_or_else(
                    |_| Err(nobody()),
                    |answer| answer.map(Response::into_inner).map_err(|status| from_status(&status)),
                )
            }
            (Phase::Following { .. }, _) => Err(nobody()),
            (Phase::Opening | Phase::Serving(_), _) => local().await,
        };
        match attempt {
            Err(error) if undecided(&error) && may_forward && Instant::now() + PAUSE < deadline => {
                tracing::debug!(%error, "trying again");
                before = Some(error);
                tokio::time::sleep(PAUSE).await;
            }
            decided => return decided,
        }
    }
}

/// Worth another attempt: nobody led, or the fate is unknown.
fn undecided(error: &Error) -> bool {
    // Waiting longer than whoever fetched it brings back no lost segment.
    let tried = matches!(error.code(), Code::BasisNotReached | Code::SegmentUnavailable);
    // The client retries this one itself, and can show what it is waiting for.
    let of_new_member = error.details().iter().any(|(name, _)| name == NEW_MEMBER);
    error.kind() == Kind::Unavailable && !tried && !of_new_member
}

/// Of a member that waits to be let in, and knows nothing of the group's: clients go on to another.
pub(super) fn outside() -> Error {
    Error::new(Code::NotReady, "this member is in no group yet").hint("ask another member")
}

fn nobody() -> Error {
    Error::new(Code::NotLeader, "no member leads the group at the moment").hint("try again in a second")
}
