//! Reads a client's request stream eagerly into a bounded queue.
//!
//! HTTP/2 flow control counts only bytes, and the HTTP/2 library closes a connection, with all of its calls, once a few
//! thousand small frames are unread. A call that may pause between messages therefore leaves reading to a background
//! task. When the queue is full, a stream of large messages waits, and flow control applies backpressure to its sender.
//! A stream of small messages is rejected as overloaded, after the messages already queued. Messages that arrive after
//! the consumer has finished are read and discarded.
//!
//! Stalled streams can hold the whole shared budget. Another stream of large messages then passes them on one at a
//! time, and a stream of small messages, which must not wait, queues them in a reserve.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_wire::error::RETRY_AFTER_MS;
use annals_wire::{Message, to_status};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

/// The maximum size of the queued messages of one stream.
const STREAM_BYTES: usize = 16 << 20;
/// The maximum size of the queued messages of all streams that share a [`Backlog`].
const BACKLOG_BYTES: usize = 256 << 20;
/// The additional budget for streams of small messages.
const RESERVE_BYTES: usize = 8 << 20;
/// A stream that has queued more than this cannot use the reserve. A client library has 1,024 messages in flight.
const RESERVE_SHARE_BYTES: usize = 1024 * 2 * MESSAGE_BYTES;
/// The overhead charged per message. Messages below this size count as small.
const MESSAGE_BYTES: usize = 256;
/// How long to keep discarding messages, so that the client can notice that its call has ended.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory budget for queued messages, shared by the streams of a service. Clones share the budget.
#[derive(Clone)]
pub struct Backlog {
    shared: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
}

impl Default for Backlog {
    fn default() -> Self {
        Self::with_capacity(BACKLOG_BYTES)
    }
}

impl Backlog {
    /// A budget of `bytes`, but at least what one stream may queue, plus a reserve of 8 MiB for small messages.
    #[must_use]
    pub fn with_capacity(bytes: usize) -> Self {
        let shared = Arc::new(Semaphore::new(bytes.max(STREAM_BYTES)));
        Self { shared, reserve: Arc::new(Semaphore::new(RESERVE_BYTES)) }
    }
}

/// The messages of one stream, in order. An error is always the last item. Dropping this discards further messages.
pub struct BufferedRequests<T>(mpsc::UnboundedReceiver<QueuedMessage<T>>);

/// A message and its share of the budget, which bounds the queue.
struct QueuedMessage<T> {
    message: Result<T, Status>,
    _room: Option<[OwnedSemaphorePermit; 2]>,
}

impl<T: Message + 'static> BufferedRequests<T> {
    /// Starts reading `requests`. Must be called inside a tokio runtime.
    #[must_use]
    pub fn open(
        requests: impl Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
        backlog: &Backlog,
    ) -> Self {
        let (queue, waiting) = mpsc::unbounded_channel();
        tokio::spawn(read(requests, queue, backlog.clone()));
        Self(waiting)
    }

    /// Returns the next message, or `None` at the end of the stream. Cancellation safe.
    pub async fn message(&mut self) -> Option<Result<T, Status>> {
        self.0.recv().await.map(|waiting| waiting.message)
    }
}

impl<T> Stream for BufferedRequests<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(context).map(|waiting| waiting.map(|waiting| waiting.message))
    }
}

async fn read<T: Message>(
    mut requests: impl Stream<Item = Result<T, Status>> + Unpin,
    queue: mpsc::UnboundedSender<QueuedMessage<T>>,
    backlog: Backlog,
) {
    let own = Arc::new(Semaphore::new(STREAM_BYTES));
    let (mut messages, mut bytes) = (0, 0);
    loop {
        let message = tokio::select! {
            message = requests.next() => message,
            () = queue.closed() => break,
        };
        let message = match message {
            Some(Ok(message)) => message,
            Some(Err(status)) => {
                let _ = queue.send(QueuedMessage { message: Err(status), _room: None });
                return;
            }
            None => return,
        };
        let size = message.encoded_len();
        (messages, bytes) = (messages + 1, bytes + size);
        let size = u32::try_from((size + MESSAGE_BYTES).min(STREAM_BYTES)).expect("a stream's room is small");
        let is_small = bytes < messages * MESSAGE_BYTES;
        let room = match take(&own, &backlog, size, is_small) {
            Some(room) => room,
            None if is_small => {
                let _ = queue.send(QueuedMessage { message: Err(overloaded()), _room: None });
                break;
            }
            None => tokio::select! {
                room = wait(&own, &backlog, size) => room,
                () = queue.closed() => break,
            },
        };
        if queue.send(QueuedMessage { message: Ok(message), _room: Some(room) }).is_err() {
            break;
        }
        // A stream holds at most one message outside the budget: the one that it has read, or the one passed on.
        if !is_small && own.available_permits() == 0 {
            tokio::select! {
                _ = own.acquire() => {}
                () = queue.closed() => break,
            }
        }
    }
    drop(queue);
    let discard = async { while let Some(Ok(_)) = requests.next().await {} };
    // A client that is still sending after the timeout is ignoring the end of the call.
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard).await;
}

fn take(
    own: &Arc<Semaphore>,
    backlog: &Backlog,
    size: u32,
    is_small: bool,
) -> Option<[OwnedSemaphorePermit; 2]> {
    let take_from = |budget: &Arc<Semaphore>| Arc::clone(budget).try_acquire_many_owned(size).ok();
    let of_stream = take_from(own)?;
    let is_within_share = STREAM_BYTES - own.available_permits() <= RESERVE_SHARE_BYTES;
    let of_backlog = match take_from(&backlog.shared) {
        None if is_small && is_within_share => take_from(&backlog.reserve),
        taken => taken,
    };
    Some([of_stream, of_backlog?])
}

/// Waits for room in the shared budget, or until the stream's queue is empty. The message then takes the whole queue.
async fn wait(own: &Arc<Semaphore>, backlog: &Backlog, size: u32) -> [OwnedSemaphorePermit; 2] {
    let closed = "the semaphore is never closed";
    let of_stream = Arc::clone(own).acquire_many_owned(size).await.expect(closed);
    let rest = tokio::select! {
        biased;
        shared = Arc::clone(&backlog.shared).acquire_many_owned(size) => shared,
        whole = Arc::clone(own).acquire_many_owned(STREAM_BYTES as u32 - size) => whole,
    };
    [of_stream, rest.expect(closed)]
}

fn overloaded() -> Status {
    let message = "too many small messages are awaiting a response on this stream";
    to_status(
        &Error::new(Code::Overloaded, message)
            .hint("resend the messages that have no response, and keep at most a few thousand in flight")
            .with(RETRY_AFTER_MS, 100),
    )
}

#[cfg(test)]
mod tests {
    use annals_wire::from_status;
    use annals_wire::v1::StreamedTransaction;

    use super::*;

    fn messages(
        count: usize,
        size: usize,
    ) -> impl Stream<Item = Result<StreamedTransaction, Status>> + Unpin {
        let message = StreamedTransaction { tx_data: "x".repeat(size), ..StreamedTransaction::default() };
        tokio_stream::iter((0..count).map(move |_| Ok(message.clone())))
    }

    #[tokio::test]
    async fn twenty_thousand_small_messages_wait() {
        let mut requests = BufferedRequests::open(messages(20_000, 10), &Backlog::default());
        tokio::task::yield_now().await;
        for _ in 0..20_000 {
            requests.message().await.unwrap().unwrap();
        }
        assert!(requests.message().await.is_none());
    }

    #[tokio::test]
    async fn more_small_messages_than_can_wait_are_refused_behind_those_that_do() {
        let mut requests = BufferedRequests::open(messages(1_000_000, 10), &Backlog::default());
        // Nobody takes any before the reader has come to its bound.
        while !requests.0.is_closed() {
            tokio::task::yield_now().await;
        }
        let mut taken = 0;
        let refusal = loop {
            match requests.message().await.unwrap() {
                Ok(_) => taken += 1,
                Err(status) => break from_status(&status).code(),
            }
        };
        assert_eq!(refusal, Code::Overloaded);
        assert!((20_000..STREAM_BYTES / MESSAGE_BYTES).contains(&taken), "{taken}");
        assert!(requests.message().await.is_none());
    }

    #[tokio::test]
    async fn a_stalled_stream_that_holds_the_budget_does_not_block_others() {
        let backlog = Backlog::with_capacity(STREAM_BYTES);
        let _stalled = BufferedRequests::open(messages(1, STREAM_BYTES), &backlog);
        let flood = BufferedRequests::open(messages(1_000_000, 10), &backlog);
        while !flood.0.is_closed() {
            tokio::task::yield_now().await;
        }
        assert_eq!(backlog.shared.available_permits(), 0);
        for (count, size, max_queued) in [(1000, 10, 1000), (10, 100_000, 1)] {
            let mut requests = BufferedRequests::open(messages(count, size), &backlog);
            for _ in 0..count {
                tokio::task::yield_now().await;
                assert!(requests.0.len() <= max_queued);
                let next = tokio::time::timeout(Duration::from_secs(10), requests.message());
                next.await.unwrap().unwrap().unwrap();
            }
            assert!(requests.message().await.is_none());
        }
    }

    #[tokio::test]
    async fn large_messages_wait_where_they_are() {
        let (backlog, count) = (Backlog::default(), 3 * STREAM_BYTES / 100_000);
        let mut requests = BufferedRequests::open(messages(count, 100_000), &backlog);
        for _ in 0..count {
            tokio::task::yield_now().await;
            assert!(backlog.shared.available_permits() >= BACKLOG_BYTES - STREAM_BYTES);
            requests.message().await.unwrap().unwrap();
        }
        assert!(requests.message().await.is_none());
    }
}
