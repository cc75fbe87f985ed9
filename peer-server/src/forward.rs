//! The gRPC client that forwards writes to the transactors.
//!
//! A request goes to the leader if it is known and responds, and otherwise to any transactor, which forwards it.
//! It is retried unchanged for as long as that is safe: a transaction carries the client's id, so it is applied once
//! however often it arrives. [`crate::api`] calls the methods in `unary` and `stream`, whose signatures have no gRPC
//! types; `status` preserves the errors that they receive. Once this server is cut off from the transactors
//! (`contact`), a request fails early, so that its client can move to another peer server.

#[cfg(feature = "http")]
mod cluster_status;
mod contact;
mod fan_out;
pub(crate) mod status;
mod stream;
mod unary;

use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_peer::Peer;
use annals_server::server::LocalTransactions;
use annals_transport::{Backoff, Channel, ConnectOptions, Connections, TlsIdentity, Transactions};
use annals_wire::{MaybeApplied, from_status, is_broken, may_have_acted, to_status, v1};
use annals_wire::{in_doubt, is_final, is_undecided, unless_final};
use futures_util::TryFutureExt;
use futures_util::stream::BoxStream;
use tonic::{Request, Response, Status};

use crate::Result;
use contact::Contact;

/// The pause after a round in which no transactor accepted the request.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500)).with_jitter();
/// How long to wait for one transactor before trying the next, growing with each round. A partitioned transactor cannot
/// respond and does not know it.
const ATTEMPT_TIMEOUT: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(3600));
/// The maximum size of a response. A report contains the datoms of its transaction.
pub(crate) const MESSAGE_BYTES: usize = 64 << 20;

pub(crate) use fan_out::Inquiry;
pub use stream::Commits;

/// The responses to a stream of transactions, with errors as gRPC statuses.
pub type Responses = BoxStream<'static, Result<v1::TransactStreamResponse, Status>>;

/// The client of the transactors.
pub struct Forward {
    peer: Peer,
    transactors: Connections,
    /// For transaction streams, because a few stalled ones use up the flow control window of their connection.
    streams: Connections,
    contact: Arc<Contact>,
    /// Whether this server is cut off, and knows of another one that is healthy.
    is_replaceable: AtomicBool,
    /// Whether this server is cut off, and knows that no other is better off, or cannot tell.
    is_last_resort: AtomicBool,
    /// Set if the transactor runs in this process.
    pub(crate) local: OnceLock<LocalTransactions>,
}

impl Forward {
    /// Creates a client of the transactors that `peer` knows.
    #[must_use]
    pub fn new(peer: Peer, identity: TlsIdentity) -> Forward {
        let contact = Arc::new(Contact::of(&peer));
        let streams = Connections::new(identity.clone(), ConnectOptions::node());
        let transactors = Connections::new(identity, ConnectOptions::node());
        let (is_replaceable, is_last_resort, local) = Default::default();
        Forward { peer, transactors, streams, contact, is_replaceable, is_last_resort, local }
    }

    /// Whether this server has lost contact with the transactors.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.peer.is_written() && self.contact.is_cut_off()
    }

    /// Records how this server compares with the others while it is cut off.
    pub(crate) fn set_standing(&self, is_replaceable: bool, is_last_resort: bool) {
        self.is_replaceable.store(is_replaceable, Relaxed);
        self.is_last_resort.store(is_last_resort, Relaxed);
    }

    pub(crate) fn is_last_resort(&self) -> bool {
        self.is_last_resort.load(Relaxed)
    }

    /// Rejects a read of the latest data if this server is cut off and another one is not.
    pub(crate) fn check_not_replaceable(&self) -> Result<()> {
        if self.is_replaceable.load(Relaxed) { Err(contact::cut_off(false)) } else { Ok(()) }
    }

    /// Waits for a transaction to arrive. If this server is cut off, it fails at once, because another may have it.
    pub(crate) async fn await_basis<A>(&self, wait: impl Future<Output = Result<A>>) -> Result<A> {
        let mut wait = pin!(wait);
        let result = match futures_util::poll!(wait.as_mut()) {
            Poll::Ready(result) => result,
            Poll::Pending if self.is_cut_off() => return Err(contact::cut_off(false)),
            Poll::Pending => Box::pin(self.unless_cut_off(wait)).await,
        };
        let is_late = |error: &Error| error.code() == Code::BasisNotReached && self.is_cut_off();
        result.map_err(|error| if is_late(&error) { contact::cut_off(false) } else { error })
    }

    /// Waits for `read`, which depends on the transactors, unless this server is cut off from them.
    pub(crate) async fn unless_cut_off<A>(&self, read: impl Future<Output = Result<A>>) -> Result<A> {
        if !self.peer.is_written() {
            return read.await;
        }
        self.contact.wait(read, None).await.unwrap_or_else(|| Err(contact::cut_off(false)))
    }

    /// Sends an idempotent call to the transactors, the leader first, until one responds, `deadline` passes, or
    /// this server is cut off from them.
    ///
    /// # Errors
    /// The writer's error unchanged, the error of the last attempt, or `UNREACHABLE` or `UNKNOWN_OUTCOME` if cut off.
    /// If an attempt may have taken effect, a later error that does not decide its outcome becomes `UNKNOWN_OUTCOME`.
    pub async fn call<Q, A, F, C>(&self, message: &Q, deadline: Instant, call: C) -> Result<A, Status>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
        C: Fn(Channel, Request<Q>) -> F,
    {
        let call = |channel, message| call(channel, until(deadline, message));
        self.call_over(message, (deadline, ATTEMPT_TIMEOUT), |endpoint| self.transactors.to(endpoint), call)
            .await
    }

    /// Sends a transaction in the same way.
    ///
    /// # Errors
    /// As [`Forward::call`]. After an unanswered attempt, only a final rejection decides the outcome.
    pub async fn transact(
        &self,
        message: &v1::TransactRequest,
        deadline: Instant,
    ) -> Result<v1::TransactResponse, Status> {
        let applied = MaybeApplied::default();
        let prepare = |request: &mut v1::TransactRequest| {
            request.timeout_ms = millis_until(deadline);
            request.resent |= applied.remains();
        };
        let response = if let Some(local) = self.local.get() {
            let transact = |(), mut request: v1::TransactRequest| {
                prepare(&mut request);
                request.answer_bytes = request.answer_bytes.min(MESSAGE_BYTES as u32);
                applied.over(local.transact(request).map_ok(Response::new))
            };
            self.call_over(message, (deadline, ATTEMPT_TIMEOUT), |_| Ok(()), transact).await
        } else {
            let connect = |endpoint: &str| self.transactors.transactions(endpoint);
            let transact = |connection: Transactions, mut request: v1::TransactRequest| {
                prepare(&mut request);
                applied.over(async move { connection.transact(until(deadline, request)).await })
            };
            self.call_over(message, (deadline, ATTEMPT_TIMEOUT), connect, transact).await
        };
        response.map_err(|status| match from_status(&status) {
            error if applied.remains() && !is_final(&error) => to_status(&unless_final(error)),
            _ => status,
        })
    }

    async fn call_over<Q, A, W, F, C>(
        &self,
        message: &Q,
        (deadline, mut attempt_timeout): (Instant, Backoff),
        connect: impl Fn(&str) -> Result<W>,
        call: C,
    ) -> Result<A, Status>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
        C: Fn(W, Q) -> F,
    {
        if !self.peer.is_written() {
            let error = Error::new(
                Code::Unsupported,
                "this operation requires a cluster, but these databases are served from a store",
            );
            return Err(to_status(&error));
        }
        let mut backoff = BACKOFF;
        let (mut maybe_applied, mut unknown, mut latest) = (false, None, None);
        loop {
            let timeout = attempt_timeout.pause();
            for endpoint in self.peer.with_leader() {
                let now = Instant::now();
                let left = deadline.saturating_duration_since(now);
                if left.is_zero() {
                    let silence = || to_status(&Error::new(Code::Unreachable, "no transactor answered"));
                    return Err(unknown.or(latest).unwrap_or_else(silence));
                }
                let connection = connect(&endpoint).map_err(|error| to_status(&error))?;
                let response = self
                    .contact
                    .wait(Box::pin(call(connection, message.clone())), Some(now + timeout.min(left)))
                    .await;
                self.record(&endpoint, response.as_ref(), deadline);
                let last = match response {
                    Some(Ok(answer)) => return Ok(answer.into_inner()),
                    Some(Err(status)) if self.is_retryable(&status) => status,
                    Some(Err(status)) if unknown.is_some() && is_undecided(&from_status(&status)) => {
                        return Err(to_status(&in_doubt(from_status(&status))));
                    }
                    Some(Err(status)) => return Err(status),
                    None => to_status(&unanswered(&endpoint)),
                };
                // Only a connection that was refused proves that the request did not arrive.
                maybe_applied |= !is_broken(&last) || may_have_acted(&last);
                if may_have_acted(&last) {
                    unknown =
                        Some(if is_broken(&last) { to_status(&unanswered(&endpoint)) } else { last.clone() });
                    if self.contact.is_cut_off() {
                        break;
                    }
                }
                latest = Some(last);
            }
            if self.contact.is_cut_off() {
                return Err(to_status(&contact::cut_off(maybe_applied)));
            }
            let left = deadline.saturating_duration_since(Instant::now());
            tokio::time::sleep(backoff.pause().min(left)).await;
        }
    }

    /// Records the outcome of an attempt, so that the next requests avoid a transactor that has not responded.
    fn record<A>(&self, endpoint: &str, response: Option<&Result<A, Status>>, deadline: Instant) {
        match response {
            Some(Ok(_)) => self.contact.responded(),
            Some(Err(status)) if !is_broken(status) => {}
            // A caller's own short deadline says nothing about the transactor.
            _ if Instant::now() >= deadline => {}
            Some(Err(_)) => self.peer.record_attempt(endpoint.to_owned(), false),
            None => {
                self.peer.record_attempt(endpoint.to_owned(), false);
                // The connections may be stuck.
                self.transactors.reconnect(endpoint);
                self.streams.reconnect(endpoint);
            }
        }
    }

    /// Whether another transactor, or the same one later, may succeed. A disk failure is retryable if there are other
    /// transactors.
    fn is_retryable(&self, status: &Status) -> bool {
        let error = from_status(status);
        let disk = matches!(error.code(), Code::Storage | Code::DiskFull);
        is_broken(status)
            || error.kind() == annals_edn::Kind::Unavailable
            || (disk && self.peer.by_likelihood().len() > 1)
    }
}

/// The request with `message` that ends at `deadline`.
fn until<Q>(deadline: Instant, message: Q) -> Request<Q> {
    let mut request = Request::new(message);
    request.set_timeout(deadline.saturating_duration_since(Instant::now()));
    request
}

/// The timeout of a request that must end at `deadline`.
fn millis_until(deadline: Instant) -> u32 {
    let left = deadline.saturating_duration_since(Instant::now()).as_millis();
    u32::try_from(left).unwrap_or(u32::MAX).max(1)
}

fn unanswered(endpoint: &str) -> Error {
    Error::new(Code::UnknownOutcome, format!("the transactor at {endpoint} did not respond in time"))
        .hint("retry with the same transaction id; the transaction is committed at most once")
}
