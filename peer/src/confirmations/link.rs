//! The stream of confirmations to one transactor. It has a connection of its own, so that no transaction or segment delays
//! it, and stays open until it fails or is dropped.

use std::time::Duration;

use annals_transport::{Backoff, Channel, ConnectOptions, TlsIdentity, connect};
use annals_wire::v1;
use annals_wire::v1::feed_service_client::FeedServiceClient;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// A transactor that leaves this many requests unanswered gets no more until it responds.
const MAX_UNANSWERED: usize = 64;
/// The time between two attempts to open the stream. A transactor of release 0.3.0 rejects all of them.
const REOPEN_DELAY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(4));
/// That delay starts again if the last attempt was this long ago.
const STABLE_AFTER: Duration = Duration::from_secs(10);

type Responder = oneshot::Sender<v1::ConfirmResponse>;

/// The latest stream to one endpoint, which is opened on demand.
#[derive(Default)]
pub(super) struct Link(Option<Stream>);

struct Stream {
    requests: mpsc::Sender<v1::ConfirmRequest>,
    /// One for each request, in the same order. It is closed when the stream ends.
    responders: mpsc::Sender<Responder>,
    opened: Instant,
    /// The time from `opened` until it may be replaced.
    delay: Duration,
    /// The delays of its replacements.
    backoff: Backoff,
    /// Dropping it ends the stream.
    _task: JoinSet<()>,
}

impl Link {
    /// Sends `request`, unless the stream has failed recently or is stuck. The response fails if the stream does.
    pub(super) fn ask(
        &mut self,
        endpoint: &str,
        identity: &TlsIdentity,
        request: &v1::ConfirmRequest,
    ) -> Option<oneshot::Receiver<v1::ConfirmResponse>> {
        if self.0.as_ref().is_none_or(|old| old.responders.is_closed() && old.opened.elapsed() >= old.delay) {
            let recent = self.0.take().filter(|old| old.opened.elapsed() < STABLE_AFTER);
            let channel = connect(endpoint, identity, &ConnectOptions::node()).ok()?;
            self.0 = Some(Stream::open(channel, recent.map_or(REOPEN_DELAY, |old| old.backoff)));
        }
        let Stream { requests, responders, .. } = self.0.as_ref()?;
        let (requests, responders) = (requests.try_reserve().ok()?, responders.try_reserve().ok()?);
        let (responder, response) = oneshot::channel();
        // The responder comes first, so that it is there when the response arrives.
        responders.send(responder);
        requests.send(request.clone());
        Some(response)
    }
}

impl Stream {
    fn open(channel: Channel, mut backoff: Backoff) -> Self {
        let ((requests, unsent), (responders, waiting)) =
            (mpsc::channel(MAX_UNANSWERED), mpsc::channel(MAX_UNANSWERED));
        let mut task = JoinSet::new();
        task.spawn(async move {
            if let Err(status) = exchange(channel, unsent, waiting).await {
                tracing::debug!(%status, "a stream of confirmations has failed");
            }
        });
        let delay = backoff.pause();
        Self { requests, responders, opened: Instant::now(), delay, backoff, _task: task }
    }
}

async fn exchange(
    channel: Channel,
    requests: mpsc::Receiver<v1::ConfirmRequest>,
    mut responders: mpsc::Receiver<Responder>,
) -> Result<(), Status> {
    let mut responses =
        FeedServiceClient::new(channel).confirm(ReceiverStream::new(requests)).await?.into_inner();
    while let Some(response) = responses.message().await? {
        let responder = responders.try_recv().map_err(|_| Status::internal("a response has no request"))?;
        // Its batch may already have a quorum.
        let _ = responder.send(response);
    }
    Ok(())
}
