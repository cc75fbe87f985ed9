//! Passing calls on to the writer.
//!
//! A transaction goes to the transactor that leads, if known, else to any, which passes it on or names the leader. It
//! is sent again, bytes unopened, while that is safe: it carries the client's id, so it is applied once however often
//! it arrives.

mod stream;

use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_peer::Peer;
use annals_transport::{Backlog, Backoff, Channel, ConnectOptions, Connections, TlsIdentity, Transactions};
use annals_wire::{from_status, is_broken, to_status, v1};
use tonic::{Request, Response, Status};

use crate::Result;

/// After every transactor has refused.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
/// How long one transactor is waited for before the next is asked too, in each round. One that is cut off from the
/// others cannot answer, and does not know it.
const PATIENCE: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(3600));
/// The most bytes of one answer: a report holds a transaction's datoms.
pub(crate) const MESSAGE_BYTES: usize = 64 << 20;

pub use stream::Responses;

/// The way to the transactors.
pub struct Forward {
    peer: Peer,
    transactors: Connections,
    pub(crate) backlog: Backlog,
}

impl Forward {
    /// To the transactors that `peer` knows.
    #[must_use]
    pub fn new(peer: Peer, identity: TlsIdentity) -> Forward {
        Forward {
            peer,
            transactors: Connections::new(identity, ConnectOptions::node()),
            backlog: Backlog::default(),
        }
    }

    /// Sends an idempotent call to the transactors, the leader first, until one answers or `deadline` passes.
    ///
    /// # Errors
    /// The writer's refusal as it came; else the last reason why nobody answered.
    pub async fn call<Q, A, F, C>(&self, message: &Q, deadline: Instant, call: C) -> Result<A, Status>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
        C: Fn(Channel, Request<Q>) -> F,
    {
        self.call_over(message, deadline, |endpoint| self.transactors.to(endpoint), call).await
    }

    /// Sends a transaction in the same way.
    ///
    /// # Errors
    /// As [`Forward::call`].
    pub async fn transact(
        &self,
        message: &v1::TransactRequest,
        deadline: Instant,
    ) -> Result<v1::TransactResponse, Status> {
        let way = |endpoint: &str| self.transactors.transactions(endpoint);
        let transact = |way: Transactions, mut request: Request<v1::TransactRequest>| {
            let left = deadline.saturating_duration_since(Instant::now()).as_millis();
            request.get_mut().timeout_ms = u32::try_from(left).unwrap_or(u32::MAX).max(1);
            async move { way.transact(request).await }
        };
        self.call_over(message, deadline, way, transact).await
    }

    async fn call_over<Q, A, W, F, C>(
        &self,
        message: &Q,
        deadline: Instant,
        way: impl Fn(&str) -> Result<W>,
        call: C,
    ) -> Result<A, Status>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
        C: Fn(W, Request<Q>) -> F,
    {
        if !self.peer.is_written() {
            let error = Error::new(
                Code::Unsupported,
                "these databases are only read here: no transactor writes them",
            );
            return Err(to_status(&error));
        }
        let (mut backoff, mut patience) = (BACKOFF, PATIENCE);
        let mut last = to_status(&Error::new(Code::Unreachable, "no transactor answered"));
        loop {
            let waits = patience.pause();
            for endpoint in self.peer.with_leader() {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Err(last);
                }
                let mut request = Request::new(message.clone());
                request.set_timeout(left);
                let way = way(&endpoint).map_err(|error| to_status(&error))?;
                match tokio::time::timeout(waits.min(left), call(way, request)).await {
                    Ok(Ok(answer)) => return Ok(answer.into_inner()),
                    Ok(Err(status)) if self.may_go_elsewhere(&status) => last = status,
                    Ok(Err(status)) => return Err(status),
                    Err(_) => last = to_status(&unanswered(&endpoint)),
                }
            }
            let left = deadline.saturating_duration_since(Instant::now());
            tokio::time::sleep(backoff.pause().min(left)).await;
        }
    }

    /// True when another transactor, or the same one later, may answer. One whose disk has failed is not the only one
    /// where there are several.
    fn may_go_elsewhere(&self, status: &Status) -> bool {
        let error = from_status(status);
        let disk = matches!(error.code(), Code::Storage | Code::DiskFull);
        is_broken(status)
            || error.kind() == annals_edn::Kind::Unavailable
            || (disk && self.peer.by_likelihood().len() > 1)
    }
}

fn unanswered(endpoint: &str) -> Error {
    Error::new(Code::UnknownOutcome, format!("the transactor at {endpoint} has not answered in time"))
        .hint("send it again under the same transaction id: it is committed at most once")
}
