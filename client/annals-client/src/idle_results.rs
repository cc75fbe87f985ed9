//! Limits the open result streams that no task is waiting for.
//!
//! Each holds one of the server's 256 workers, so the least recently read one is suspended when there are too many. If
//! it is read again, it continues from its resume token.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};

use annals_wire::v1;
use tokio_stream::Stream;
use tonic::Status;

const MAX_IDLE_RESULTS: usize = 128;
/// How many of the events that have already arrived a suspended result keeps.
const MAX_KEPT_EVENTS: usize = 16;

/// A message of a result stream.
pub(crate) enum Event {
    Header(v1::ResultHeader),
    Chunk(v1::Chunk),
    Trailer(v1::ResultTrailer),
    Nothing,
    /// The client has ended the stream, because it was not being read.
    Suspended,
}

pub(crate) type Events = Pin<Box<dyn Stream<Item = Result<Event, Status>> + Send>>;

/// The events of one call, which another result can suspend while they are idle.
pub(crate) struct ResultStream(Arc<Mutex<OpenStream>>);

struct OpenStream {
    events: Events,
    /// Whether a resume token has arrived. Without one, the next call could read at another basis.
    is_resumable: bool,
}

/// The idle streams of a client, oldest first.
#[derive(Default)]
pub(crate) struct IdleResults(Mutex<VecDeque<Weak<Mutex<OpenStream>>>>);

impl IdleResults {
    /// Allows `stream` to be suspended until the next [`IdleResults::next_event`].
    pub(crate) fn add(&self, stream: &ResultStream) {
        let mut idle = lock(&self.0);
        idle.retain(|stream| stream.strong_count() > 0);
        idle.push_back(Arc::downgrade(&stream.0));
        for _ in MAX_IDLE_RESULTS..idle.len() {
            let oldest = idle.pop_front().and_then(|oldest| oldest.upgrade());
            idle.extend(oldest.filter(|oldest| !lock(oldest).suspend()).as_ref().map(Arc::downgrade));
        }
    }

    /// Waits for the next event of `stream`, which is no longer idle.
    pub(crate) async fn next_event(&self, stream: &ResultStream) -> Option<Result<Event, Status>> {
        lock(&self.0).retain(|idle| idle.as_ptr() != Arc::as_ptr(&stream.0));
        poll_fn(|context| lock(&stream.0).poll_event(context)).await
    }
}

impl ResultStream {
    pub(crate) fn new(events: Events) -> ResultStream {
        ResultStream(Arc::new(Mutex::new(OpenStream { events, is_resumable: false })))
    }
}

impl OpenStream {
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Event, Status>>> {
        let polled = self.events.as_mut().poll_next(context);
        self.is_resumable |= matches!(polled, Poll::Ready(Some(Ok(Event::Chunk(_)))));
        polled
    }

    /// Ends the call, and keeps what has arrived, so that a small result needs no other call. Returns false if the
    /// first chunk is still on its way.
    fn suspend(&mut self) -> bool {
        let (mut kept, mut context) = (Vec::new(), Context::from_waker(Waker::noop()));
        while kept.len() < MAX_KEPT_EVENTS
            && let Poll::Ready(Some(event)) = self.poll_event(&mut context)
        {
            kept.push(event);
        }
        let can_end = self.is_resumable || !kept.is_empty();
        if can_end {
            kept.push(Ok(Event::Suspended));
            self.events = Box::pin(tokio_stream::iter(kept));
        }
        can_end
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
