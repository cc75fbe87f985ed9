//! One connection as its calls see it, and what its failures imply for a request.

use std::error::Error;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};

use annals_transport::Transactions;
use annals_transport::{BALANCED_HEADER, SERVER_COUNT_HEADER, SERVER_HEADER};
use annals_wire::{MaybeApplied, Message, is_broken};
use tokio::sync::watch;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Response, Status};

use crate::routes::Sighting;

const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
/// A status in the response to that.
const NOT_SERVING: u32 = 2;

/// A handle to a connection. Clones share it.
#[derive(Clone)]
pub(crate) struct Link(Arc<Shared>);

struct Shared {
    channel: Channel,
    transactions: Transactions,
    /// Whether the server is in this process. It is always reachable, and has no health service.
    is_in_process: bool,
    /// Whether a server has responded on it since its last failure.
    is_confirmed: AtomicBool,
    /// Whether its calls must give up, because it is silent.
    is_abandoned: watch::Sender<bool>,
    /// The response to the latest probe, until it is taken.
    sighting: Mutex<Option<Sighting>>,
}

/// Sends an empty message, and decodes the first field of the response.
struct HealthCodec;

impl Link {
    pub(super) fn new(channel: Channel, is_in_process: bool) -> Link {
        let (transactions, is_abandoned) = (Transactions::over(channel.clone()), watch::Sender::new(false));
        let (is_confirmed, sighting) = Default::default();
        Link(Arc::new(Shared { channel, transactions, is_in_process, is_confirmed, is_abandoned, sighting }))
    }

    pub(crate) fn channel(&self) -> Channel {
        self.0.channel.clone()
    }

    pub(crate) fn transactions(&self) -> Transactions {
        self.0.transactions.clone()
    }

    /// Waits for a step of a call on this connection, unless the connection is abandoned first.
    pub(crate) async fn watch<T>(&self, step: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let abandoned = async { self.0.is_abandoned.subscribe().wait_for(|is_set| *is_set).await.map(drop) };
        tokio::select! {
            biased;
            result = step => result.inspect_err(|status| {
                self.0.is_confirmed.fetch_and(!is_broken(status), Relaxed);
            }),
            _ = abandoned => Err(Status::unknown("the connection is silent")),
        }
    }

    /// Waits until a server has responded on this connection. If an earlier request timed out, it would be unknown
    /// whether it had been sent.
    pub(crate) async fn confirm(&self) -> Result<(), Status> {
        if self.is_confirmed() { Ok(()) } else { Box::pin(self.watch(self.probe(false))).await }
    }

    /// Sends a health check, and records whether the other side is alive.
    pub(super) async fn probe(&self, is_busy: bool) -> Result<(), Status> {
        let (mut client, mut request) = (Grpc::new(self.channel()), Request::new(()));
        if is_busy {
            request.metadata_mut().insert(BALANCED_HEADER, 1.into());
        }
        let check = async {
            client.ready().await.map_err(|error| Status::from_error(error.into()))?;
            client.unary(request, PathAndQuery::from_static(HEALTH_CHECK), HealthCodec).await
        };
        let response = check.await;
        *self.0.sighting.lock().unwrap_or_else(PoisonError::into_inner) =
            response.as_ref().ok().map(sighting);
        let failure = response.err();
        let is_lost = |status: &Status| is_broken(status) || status.code() == Code::Unavailable;
        let is_alive = !failure.as_ref().is_some_and(is_lost);
        self.0.is_confirmed.store(is_alive, Relaxed);
        // A proxy that does not route health checks may still pass the call on.
        failure.filter(|status| !is_alive || !status.details().is_empty()).map_or(Ok(()), Err)
    }

    pub(super) fn take_sighting(&self) -> Option<Sighting> {
        self.0.sighting.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.0.is_in_process || self.0.is_confirmed.load(Relaxed)
    }

    pub(super) fn abandon(&self) {
        self.0.is_abandoned.send_replace(true);
    }

    pub(super) fn is_abandoned(&self) -> bool {
        *self.0.is_abandoned.borrow()
    }
}

fn sighting(response: &Response<u32>) -> Sighting {
    let header = |name: &str| response.metadata().get(name)?.to_str().ok();
    Sighting {
        server: header(SERVER_HEADER).map(str::to_owned),
        servers: header(SERVER_COUNT_HEADER).and_then(|count| count.parse().ok()),
        is_ready: *response.get_ref() != NOT_SERVING,
    }
}

/// Runs one attempt of a write, and records whether it may have taken effect.
pub(crate) async fn track<T>(
    maybe_applied: &MaybeApplied,
    attempt: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let if_sent = async {
        match attempt.await {
            Err(status) if may_have_acted(&status) => Err(status),
            decided => Ok(decided),
        }
    };
    maybe_applied.over(if_sent).await?
}

/// Whether a request may have taken effect despite this status. It has not if no TLS handshake succeeded.
pub(crate) fn may_have_acted(status: &Status) -> bool {
    // In TLS 1.3, a server rejects a certificate after the client has completed its part of the handshake.
    let is_rejection = |text: String| {
        text.contains("received fatal alert") && (text.contains("Certificate") || text.contains("UnknownCA"))
    };
    let mut causes = std::iter::successors(status.source(), |cause| (*cause).source());
    annals_wire::may_have_acted(status)
        && !causes.any(|cause| cause.is::<ConnectError>() || is_rejection(cause.to_string()))
}

impl Codec for HealthCodec {
    type Encode = ();
    type Decode = u32;
    type Encoder = HealthCodec;
    type Decoder = HealthCodec;

    fn encoder(&mut self) -> HealthCodec {
        HealthCodec
    }

    fn decoder(&mut self) -> HealthCodec {
        HealthCodec
    }
}

impl Encoder for HealthCodec {
    type Item = ();
    type Error = Status;

    fn encode(&mut self, (): (), _: &mut EncodeBuf<'_>) -> Result<(), Status> {
        Ok(())
    }
}

impl Decoder for HealthCodec {
    type Item = u32;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<u32>, Status> {
        <u32 as Message>::decode(message).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use tonic::TimeoutExpired;

    use super::*;

    #[tokio::test]
    async fn a_server_in_this_process_is_not_probed_after_a_timeout() {
        for is_in_process in [false, true] {
            // Nothing can listen on this port, so a probe fails.
            let link = Link::new(Channel::from_static("http://127.0.0.1:0").connect_lazy(), is_in_process);
            link.0.is_confirmed.store(true, Relaxed);
            let timeout = Status::from_error(Box::new(TimeoutExpired(())));
            link.watch(async { Err::<(), _>(timeout) }).await.unwrap_err();
            assert_eq!(link.confirm().await.is_ok(), is_in_process);
        }
    }
}
