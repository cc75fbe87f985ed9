//! A connection after its upgrade to a WebSocket.
//!
//! It stays in the task and the registry slot of the connection. Until the first message has been authenticated, the
//! client gets a few seconds, one small message and a few pings. Afterwards, reading and writing proceed independently:
//! messages are read ahead into a bounded queue, and the response is polled only once the previous message is written.
//! Every error is sent as the service's last message, followed by a close frame.

mod metered;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use annals_edn::{Code, Error};
use bytes::Bytes;
use futures_util::{Sink, SinkExt, Stream, StreamExt};
use http::{Extensions, Response};
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, interval_at, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_websockets::{CloseCode, Message, ServerBuilder, WebSocketStream};

use self::metered::{Charge, Meter, Metered};
use super::old_age;
use super::request::Call;
use crate::front_end::websocket::Accepted;
use crate::front_end::{caught, cause};
use crate::server::Shared;
use crate::server::cutoffs::Reason;
use crate::server::limits::Limits;
use crate::server::middleware::trace::TracedBody;
use crate::server::registry::Usage;

/// The maximum size of the first message, which is read before the client is authenticated.
const FIRST_MESSAGE_BYTES: usize = 64 << 10;
/// The number of pings that a client may send before its first message, or while it does not read the pongs.
const MAX_PINGS: usize = 8;
/// The maximum size of the messages that wait for the service. A larger message waits alone.
const QUEUE_BYTES: usize = 16 << 20;
/// The overhead charged per waiting message.
const MESSAGE_BYTES: usize = 256;
/// How long input is discarded after the close frame. Closing a socket with unread data would discard the error.
const LINGER: Duration = Duration::from_secs(5);

type Socket = WebSocketStream<Metered>;
type Received = Result<Message, tokio_websockets::Error>;

/// An upgrade that a front end has accepted.
pub(super) struct Upgrade {
    pub(super) io: OnUpgrade,
    pub(super) accepted: Accepted,
    /// The extensions that every request of the connection has.
    pub(super) extensions: Extensions,
    /// Holds the charge for the socket and its read buffer.
    pub(super) call: Arc<Call>,
}

/// Why a socket ends.
enum End {
    /// The client has closed it, or is gone.
    Closed,
    Failed(Error),
}

/// The messages that wait for the service.
struct Queue {
    sender: mpsc::UnboundedSender<(Bytes, OwnedSemaphorePermit, Charge)>,
    room: Arc<Semaphore>,
    usage: Arc<Usage>,
}

/// Serves the socket until it ends.
pub(super) async fn serve(Upgrade { io, accepted, extensions, call }: Upgrade, shared: &Shared) {
    let Ok(io) = io.await else { return };
    let (service, usage, meter) = (accepted.service.clone(), call.usage.clone(), Meter::new(call));
    // The write timeout detects a socket that is not read, so the check for unread HTTP responses must not.
    usage.working.fetch_add(1, Relaxed);
    let mut socket = ServerBuilder::new().serve(Metered::new(io, meter.clone()));
    set_limit(&mut socket, &meter, FIRST_MESSAGE_BYTES);
    let (sender, receiver) = mpsc::unbounded_channel();
    let queue = Queue { sender, room: Arc::new(Semaphore::new(QUEUE_BYTES)), usage };
    let credential = match first_message(&mut socket, &meter, shared).await {
        Ok(first) => {
            queue.push(first.clone()).await;
            caught(|| service.credential(&first)).flatten()
        }
        Err(End::Failed(error)) => Err(error),
        Err(End::Closed) => return close(socket, &meter, None, &shared.limits).await,
    };
    let messages = UnboundedReceiverStream::new(receiver).map(|(message, ..)| Ok(message)).boxed();
    let Ok(response) = shared.middleware.call_websocket(accepted, extensions, credential, messages).await;
    let last = if response.status().is_success() {
        set_limit(&mut socket, &meter, service.max_message_bytes());
        let error = relay(&mut socket, &meter, &queue, response.into_body(), &shared.limits).await;
        error.map(|error| service.error_message(&error))
    } else {
        rejection(response).await
    };
    drop(queue);
    close(socket, &meter, last, &shared.limits).await;
}

fn set_limit(socket: &mut Socket, meter: &Meter, bytes: usize) {
    socket.limits_mut().set_max_payload_len(Some(bytes));
    meter.set_limit(bytes);
}

async fn rejection(response: Response<TracedBody>) -> Option<Bytes> {
    response.into_body().collect().await.ok().map(|body| body.to_bytes())
}

async fn first_message(socket: &mut Socket, meter: &Meter, shared: &Shared) -> Result<Bytes, End> {
    let first = async {
        for _ in 0..=MAX_PINGS {
            if let Some(message) = payload(socket.next().await, meter)? {
                return Ok(message);
            }
        }
        Err(too_many_pings())
    };
    let (limit, draining) = (shared.limits.header_read_timeout, shared.readiness.draining());
    let Some(first) = draining.run_until_cancelled(timeout(limit, first)).await else {
        return Err(End::Failed(Error::new(Code::Draining, "this process is shutting down")));
    };
    first.unwrap_or_else(|_| {
        meter.usage().count(Reason::RequestStalled);
        let message = format!("the first message did not arrive within {limit:?}");
        Err(End::Failed(
            Error::new(Code::DeadlineExceeded, message).hint("send the token once the socket is open"),
        ))
    })
}

/// Passes messages both ways. Returns the error that the client should get, once it has been recorded.
async fn relay(
    socket: &mut Socket,
    meter: &Meter,
    queue: &Queue,
    mut body: TracedBody,
    limits: &Limits,
) -> Option<Error> {
    let (output, input) = socket.split();
    let Err(end) = tokio::select! {
        end = read(input, meter, queue, limits) => end,
        end = write(output, &mut body, meter, limits) => end,
        () = old_age(limits.connection_age) => {
            let error = Error::new(Code::Draining, "the connection has reached its maximum age");
            Err(End::Failed(error.hint("reconnect and resume")))
        }
    };
    match end {
        End::Closed => None,
        End::Failed(error) => Some(body.fail(error)),
    }
}

/// Queues the client's messages. A client that sends nothing, not even a pong, is disconnected.
async fn read(
    mut input: impl Stream<Item = Received> + Unpin,
    meter: &Meter,
    queue: &Queue,
    limits: &Limits,
) -> Result<Infallible, End> {
    // A ping waits behind the messages that the client has not read yet.
    let silence = limits.keepalive_interval + limits.stream_stall_timeout;
    let mut unanswered_pings = 0;
    loop {
        let before = meter.pending_bytes();
        let Ok(received) = timeout(silence, input.next()).await else {
            if meter.pending_bytes() > before {
                continue;
            }
            meter.usage().close(Reason::PingTimeout);
            return Err(End::Closed);
        };
        let is_ping = matches!(&received, Some(Ok(message)) if message.is_ping());
        unanswered_pings = if meter.is_blocked() { unanswered_pings + usize::from(is_ping) } else { 0 };
        if unanswered_pings > MAX_PINGS {
            return Err(too_many_pings());
        }
        if let Some(message) = payload(received, meter)? {
            queue.push(message).await;
        }
    }
}

/// Sends the frames of `body` as messages, and pings.
async fn write(
    output: impl Sink<Message>,
    body: &mut TracedBody,
    meter: &Meter,
    limits: &Limits,
) -> Result<Infallible, End> {
    let mut output = pin!(output);
    let mut pings = interval_at(Instant::now() + limits.keepalive_interval, limits.keepalive_interval);
    loop {
        let message = tokio::select! {
            _ = pings.tick() => Message::ping(Bytes::new()),
            frame = body.frame() => match frame.ok_or(End::Closed)? {
                Ok(frame) => Message::binary(frame.into_data().unwrap_or_default()),
                Err(error) => return Err(cause(&error).cloned().map_or(End::Closed, End::Failed)),
            },
        };
        let _charge = Charge::new(meter.usage(), message.as_payload().len());
        output.send(message).await.map_err(|_| End::Closed)?;
    }
}

/// The contents of a binary message, or `None` for a ping or a pong.
fn payload(received: Option<Received>, meter: &Meter) -> Result<Option<Bytes>, End> {
    let message = received.ok_or(End::Closed)?.map_err(|error| unreadable(error, meter))?;
    meter.consumed(&message);
    if message.is_close() {
        return Err(End::Closed);
    }
    if message.is_text() {
        let error = Error::new(Code::InvalidArgument, "text messages are not supported");
        return Err(End::Failed(error.hint("send each request as one binary message")));
    }
    Ok(message.is_binary().then(|| message.into_payload().into()))
}

fn unreadable(error: tokio_websockets::Error, meter: &Meter) -> End {
    match error {
        tokio_websockets::Error::PayloadTooLong { max_len, .. } => End::Failed(too_large(max_len)),
        tokio_websockets::Error::Io(error) => error.downcast().map_or(End::Closed, End::Failed),
        error => {
            meter.usage().count(Reason::ProtocolError);
            End::Failed(Error::new(Code::InvalidArgument, format!("invalid WebSocket frame: {error}")))
        }
    }
}

fn too_large(limit: usize) -> Error {
    let hint = match limit {
        FIRST_MESSAGE_BYTES => "send only the token in the first message, and the rest in the second",
        _ => "split the request",
    };
    Error::new(Code::MessageTooLarge, format!("the message exceeds the maximum size of {limit} bytes"))
        .hint(hint)
        .with("limit", limit)
}

fn too_many_pings() -> End {
    let error = Error::new(Code::Overloaded, "the client sent too many pings");
    End::Failed(error.hint("send a message first, and wait for each pong before the next ping"))
}

/// Sends `last` and a close frame, and closes the connection.
async fn close(mut socket: Socket, meter: &Meter, last: Option<Bytes>, limits: &Limits) {
    let closed = async {
        if meter.is_blocked() {
            socket.flush().await?;
        }
        // After a read error, the library sends no more messages, so the last ones go through a new instance.
        let mut socket = ServerBuilder::new().serve(socket.into_inner());
        if let Some(last) = last {
            socket.feed(Message::binary(last)).await?;
        }
        socket.send(Message::close(Some(CloseCode::NORMAL_CLOSURE), "")).await?;
        let mut io = socket.into_inner().into_inner();
        io.shutdown().await?;
        let _ = timeout(LINGER, copy(&mut io, &mut sink())).await;
        Ok::<(), tokio_websockets::Error>(())
    };
    // A client that is gone needs no explanation.
    let _ = timeout(limits.stream_stall_timeout, closed).await;
}

impl Queue {
    /// Waits for room. The message is discarded if the service no longer reads.
    async fn push(&self, message: Bytes) {
        let bytes = (message.len() + MESSAGE_BYTES).min(QUEUE_BYTES);
        if let Ok(room) = self.room.clone().acquire_many_owned(bytes as u32).await {
            let _ = self.sender.send((message, room, Charge::new(&self.usage, bytes)));
        }
    }
}
