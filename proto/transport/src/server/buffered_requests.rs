//! What a client sends on a stream, read as it comes.
//!
//! HTTP/2 holds a sender back by bytes alone, and our stack closes a connection, with every call on it, over some thousand
//! small frames that lie unread. So a call that may pause between messages does not read them itself: a task reads on,
//! into a queue with a bound. A stream of large messages then waits until there is room, and HTTP/2 holds its sender
//! back. A stream of small ones is refused as busy, behind what was taken. What comes after the last message that is
//! wanted is read and forgotten.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_wire::{Message, to_status};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

/// What the messages of one stream may take while they wait.
const STREAM_BYTES: usize = 16 << 20;
/// The same of all streams that share a [`Backlog`].
const BACKLOG_BYTES: usize = 256 << 20;
/// What a message takes beside its own bytes; smaller ones are small.
const MESSAGE_BYTES: usize = 256;
/// For a client to notice that its call has ended.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);

/// The room for waiting messages that the streams of a service share. Clones are one.
#[derive(Clone)]
pub struct Backlog(Arc<Semaphore>);

impl Default for Backlog {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BACKLOG_BYTES)))
    }
}

/// The messages of one stream, in order. A refusal is the last of them. Dropping it forgets what still comes.
pub struct BufferedRequests<T>(mpsc::UnboundedReceiver<QueuedMessage<T>>);

/// A message and the room that it takes, which bounds the queue.
struct QueuedMessage<T> {
    message: Result<T, Status>,
    _room: Option<[OwnedSemaphorePermit; 2]>,
}

impl<T: Message + 'static> BufferedRequests<T> {
    /// Begins to read `requests`. Call on a runtime.
    #[must_use]
    pub fn open(
        requests: impl Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
        backlog: &Backlog,
    ) -> Self {
        let (queue, waiting) = mpsc::unbounded_channel();
        tokio::spawn(read(requests, queue, backlog.clone()));
        Self(waiting)
    }

    /// The next message; `None` when the client has sent all. May be dropped and called again.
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
        let room = match take(&own, &backlog, size) {
            Some(room) => room,
            None if bytes < messages * MESSAGE_BYTES => {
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
    }
    drop(queue);
    let discard = async { while let Some(Ok(_)) = requests.next().await {} };
    // Who sends on for longer has not noticed, or does not care.
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard).await;
}

fn take(own: &Arc<Semaphore>, backlog: &Backlog, size: u32) -> Option<[OwnedSemaphorePermit; 2]> {
    let own = own.clone().try_acquire_many_owned(size).ok()?;
    Some([own, backlog.0.clone().try_acquire_many_owned(size).ok()?])
}

async fn wait(own: &Arc<Semaphore>, backlog: &Backlog, size: u32) -> [OwnedSemaphorePermit; 2] {
    let closed = "the semaphore is never closed";
    let own = own.clone().acquire_many_owned(size).await.expect(closed);
    [own, backlog.0.clone().acquire_many_owned(size).await.expect(closed)]
}

fn overloaded() -> Status {
    let message = "more small messages than can wait were sent ahead of the answers";
    to_status(
        &Error::new(Code::Overloaded, message)
            .hint("send what has no answer again, and at most some thousand messages ahead of their answers")
            .with("retry-after-ms", 100),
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
    async fn large_messages_wait_where_they_are() {
        let (backlog, count) = (Backlog::default(), 3 * STREAM_BYTES / 100_000);
        let mut requests = BufferedRequests::open(messages(count, 100_000), &backlog);
        for _ in 0..count {
            tokio::task::yield_now().await;
            assert!(backlog.0.available_permits() >= BACKLOG_BYTES - STREAM_BYTES);
            requests.message().await.unwrap().unwrap();
        }
        assert!(requests.message().await.is_none());
    }
}
