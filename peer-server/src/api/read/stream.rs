//! Runs a producer on a worker thread and streams its chunks at the client's pace.
//!
//! The worker blocks until the client has received the queued chunk. HTTP/2 flow control and a queue of one chunk bound
//! the memory that a slow client can occupy. A result that fits in the first chunk is returned whole, without a queue.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_transport::telemetry::metrics::{Counter, Durations};
use annals_wire::sizes::checked;
use annals_wire::v1;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};

use crate::Result;
use crate::api::read::cursor::token::Lead;
use crate::api::read::cursor::{Producer, Sink};

/// The default target size of a chunk.
pub const CHUNK_BYTES: usize = 256 << 10;
/// The largest chunk size that a client can request.
pub const CHUNK_BYTES_MAX: usize = 1 << 20;
/// A stream whose client reads nothing for this long is ended. The client can resume it.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a token's lead value. For a longer one, rows are counted from an earlier lead.
const LEAD_BYTES: usize = 128;
/// The minimum distance between marks, in rows. A resumed read recomputes about this many.
const MARK_ROWS: u64 = 256;
/// The extra time that a worker has to report its own timeout.
const GRACE: Duration = Duration::from_millis(100);
/// The overhead of the message that contains a chunk.
const ENVELOPE_BYTES: usize = 16;
/// The hint for a row that exceeds the client's message size limit.
const TOO_LARGE: &str =
    "select less data per row, or raise the gRPC client's message size limit and set answer_bytes to match";
/// The number of chunks that are buffered for the client.
const QUEUED: usize = 1;

/// Part of a result's stream.
#[derive(Clone, Debug)]
pub enum Event {
    /// The first event.
    Header(v1::ResultHeader),
    /// A batch of rows.
    Chunk(v1::Chunk),
    /// The last event.
    Trailer(v1::ResultTrailer),
}

/// A result's stream.
pub type Events = Pin<Box<dyn Stream<Item = Result<Event>> + Send>>;

/// A flag that is set when the client drops a result or its deadline passes.
#[derive(Clone, Default)]
pub struct Cancel(Arc<AtomicBool>);

impl Cancel {
    /// The flag that the query engine polls.
    #[must_use]
    pub fn flag(&self) -> &AtomicBool {
        &self.0
    }

    /// True when it is set.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Sets the flag.
    pub fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Sets the flag when dropped, which happens when the client goes away.
pub(super) struct CancelOnDrop(pub(super) Cancel);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Creates the token for the position after a number of rows, given the lead to resume from.
pub type Tokens = Box<dyn Fn(u64, Option<Lead>) -> Vec<u8> + Send>;

/// How a result is to be delivered.
pub struct Delivery {
    /// This server's address.
    pub served_by: String,
    /// An id that all parts of the result share.
    pub cursor_id: [u8; 8],
    /// The newest row format that the client supports.
    pub row_format: u32,
    /// The target size of a chunk.
    pub chunk_bytes: usize,
    /// The largest message that the client accepts.
    pub answer_bytes: usize,
    /// When the read times out.
    pub deadline: Instant,
    /// The number of rows that an earlier stream delivered.
    pub rows_before: u64,
    /// The lead that the read resumed from, if any.
    pub lead: Option<Lead>,
    /// Creates resume tokens.
    pub token: Tokens,
}

/// A bounded pool of worker threads.
#[derive(Clone)]
pub struct Workers {
    permits: Arc<Semaphore>,
    limit: usize,
    tally: Arc<Tally>,
}

/// The workers' metrics.
#[derive(Default)]
pub struct Tally {
    /// The execution time of results.
    pub results: Durations,
    /// The number of rows sent.
    pub rows: Counter,
    /// The number of results that were resumed by running the read again.
    pub resumed: Counter,
}

impl Workers {
    /// At most `limit` results at once.
    #[must_use]
    pub fn new(limit: usize) -> Workers {
        Workers { permits: Arc::new(Semaphore::new(limit)), limit, tally: Arc::default() }
    }

    /// The metrics so far.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// The current and the maximum number of running results.
    #[must_use]
    pub fn running(&self) -> (usize, usize) {
        (self.limit.saturating_sub(self.permits.available_permits()), self.limit)
    }

    /// Runs `start` on a worker and streams what it produces. Returns once the first chunk or the whole result is
    /// ready.
    ///
    /// # Errors
    /// Any error of the producer before its first chunk; `OVERLOADED` when no worker is free in time.
    pub async fn stream<S>(&self, cancel: Cancel, delivery: Delivery, start: S) -> Result<Events>
    where
        S: FnOnce() -> Result<Box<dyn Producer>> + Send + 'static,
    {
        let guard = CancelOnDrop(cancel.clone());
        let permit = self.permit(delivery.deadline).await?;
        let (first, ready) = oneshot::channel();
        let deadline = delivery.deadline;
        let tally = self.tally.clone();
        tokio::task::spawn_blocking(move || {
            let _held = permit;
            work(start, delivery, &cancel, first, &tally);
        });
        let left = worker_timeout(deadline);
        let first = tokio::time::timeout(left, ready).await.map_err(|_| out_of_time())?;
        let first = first.map_err(|_| Error::new(Code::Internal, "the query worker ended unexpectedly"))?;
        let First { events, rest } = first?;
        let head = tokio_stream::iter(events.into_iter().map(Ok));
        Ok(match rest {
            None => Box::pin(head),
            Some(rest) => Box::pin(head.chain(ReceiverStream::new(rest)).map(move |event| {
                let _held = &guard;
                event
            })),
        })
    }

    /// Runs `work` on a worker and returns its result. `cancel` is set when the caller stops waiting.
    ///
    /// # Errors
    /// Those of `work`; `OVERLOADED` when no worker is free in time, `DEADLINE_EXCEEDED`.
    pub async fn call<R, W>(&self, cancel: Cancel, deadline: Instant, work: W) -> Result<R>
    where
        R: Send + 'static,
        W: FnOnce() -> Result<R> + Send + 'static,
    {
        let _guard = CancelOnDrop(cancel);
        let permit = self.permit(deadline).await?;
        let run = tokio::task::spawn_blocking(move || {
            let _held = permit;
            work()
        });
        tokio::time::timeout(worker_timeout(deadline), run)
            .await
            .map_err(|_| out_of_time())?
            .map_err(|_| Error::new(Code::Internal, "the query worker ended unexpectedly"))?
    }

    async fn permit(&self, deadline: Instant) -> Result<OwnedSemaphorePermit> {
        let left = deadline.saturating_duration_since(Instant::now());
        match tokio::time::timeout(left, self.permits.clone().acquire_owned()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(Error::new(Code::Overloaded, "all query workers are busy").hint("retry after a delay")),
        }
    }
}

/// A worker's first message: the events so far, and the queue of further events.
struct First {
    events: Vec<Event>,
    rest: Option<mpsc::Receiver<Result<Event>>>,
}

/// How long to wait for a worker: slightly past its deadline, so that it can report where it timed out.
fn worker_timeout(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now()) + GRACE
}

fn out_of_time() -> Error {
    Error::new(Code::DeadlineExceeded, "the read timed out")
}

/// The worker: produces until the result ends, the client leaves or the deadline passes. It updates the metrics before
/// the last event, so that a client that has the whole result sees it counted.
fn work<S>(
    start: S,
    delivery: Delivery,
    cancel: &Cancel,
    first: oneshot::Sender<Result<First>>,
    tally: &Tally,
) where
    S: FnOnce() -> Result<Box<dyn Producer>>,
{
    tally.resumed.add(u64::from(delivery.rows_before > 0));
    let begun = Instant::now();
    let mut producer = match start() {
        Ok(producer) => producer,
        Err(error) => {
            tally.results.add(begun.elapsed());
            let _ = first.send(Err(error));
            return;
        }
    };
    let header = v1::ResultHeader {
        served_by: delivery.served_by.clone(),
        cursor_id: delivery.cursor_id.to_vec().into(),
        ..producer.header()
    };
    let basis_t = header.basis_t;
    let channel = EventChannel::Opening(first, vec![Event::Header(header)]);
    let passed = delivery.lead.clone().map(|lead| Mark { rows: delivery.rows_before, lead });
    let mut sender = ChunkSender { delivery, cancel, rows: 0, passed, ahead: VecDeque::new(), channel };
    let ended = producer.run(&mut sender).map(|stats| v1::ResultTrailer {
        row_count: sender.delivery.rows_before + sender.rows,
        elapsed_us: begun.elapsed().as_micros() as u64,
        basis_t,
        stats,
    });
    tally.rows.add(sender.rows);
    tally.results.add(begun.elapsed());
    sender.end(ended);
}

/// The sink through which a worker sends chunks to the client.
struct ChunkSender<'a> {
    delivery: Delivery,
    cancel: &'a Cancel,
    rows: u64,
    /// The last mark within the rows that were sent.
    passed: Option<Mark>,
    ahead: VecDeque<Mark>,
    channel: EventChannel,
}

/// A position in the result, and the lead from which a read can resume there.
struct Mark {
    rows: u64,
    lead: Lead,
}

impl Mark {
    /// The lead of the position after `rows` rows, which must not precede this mark.
    fn behind(&self, rows: u64) -> Lead {
        Lead { value: self.lead.value.clone(), rows: self.lead.rows + rows - self.rows }
    }
}

/// How events reach the client: collected for the first message, or queued after it.
enum EventChannel {
    Opening(oneshot::Sender<Result<First>>, Vec<Event>),
    Queue(mpsc::Sender<Result<Event>>),
    Gone,
}

impl Sink for ChunkSender<'_> {
    fn chunk_bytes(&self) -> usize {
        self.delivery.chunk_bytes
    }

    fn row_format(&self) -> u32 {
        self.delivery.row_format
    }

    fn take(&mut self, mut chunk: v1::Chunk, more: bool) -> Result<bool> {
        if Instant::now() >= self.delivery.deadline {
            return Err(out_of_time());
        }
        self.rows += u64::from(chunk.row_count);
        chunk.rows_sent = self.delivery.rows_before + self.rows;
        while let Some(mark) = self.ahead.pop_front_if(|mark| mark.rows <= chunk.rows_sent) {
            self.passed = Some(mark);
        }
        let lead = self.passed.as_ref().map(|mark| mark.behind(chunk.rows_sent));
        chunk.resume_token = (self.delivery.token)(chunk.rows_sent, lead).into();
        if chunk.row_count == 1 {
            let (row, limit) = (chunk.rows_sent, self.delivery.answer_bytes.saturating_sub(ENVELOPE_BYTES));
            chunk = checked(chunk, limit, TOO_LARGE).map_err(|error| error.with("row", row))?;
        }
        match &mut self.channel {
            EventChannel::Opening(_, events) => {
                events.push(Event::Chunk(chunk));
                if more {
                    self.open_queue();
                }
            }
            EventChannel::Queue(sender) => send(sender, Ok(Event::Chunk(chunk)))?,
            EventChannel::Gone => {}
        }
        Ok(!matches!(self.channel, EventChannel::Gone) && !self.cancel.is_set())
    }

    fn mark(&mut self, ahead: u64, lead: Lead) {
        let rows = self.delivery.rows_before + self.rows + ahead;
        let is_far = self.ahead.back().is_none_or(|last| last.rows + MARK_ROWS <= rows);
        if is_far && lead.value.len() <= LEAD_BYTES {
            self.ahead.push_back(Mark { rows, lead });
        }
    }
}

impl ChunkSender<'_> {
    /// Sends the events so far, and switches to the queue for the rest.
    fn open_queue(&mut self) {
        if let EventChannel::Opening(first, events) = std::mem::replace(&mut self.channel, EventChannel::Gone)
        {
            let (sender, rest) = mpsc::channel(QUEUED);
            if first.send(Ok(First { events, rest: Some(rest) })).is_ok() {
                self.channel = EventChannel::Queue(sender);
            }
        }
    }

    fn end(self, ended: Result<v1::ResultTrailer>) {
        match (self.channel, ended) {
            (EventChannel::Opening(first, mut events), Ok(trailer)) => {
                events.push(Event::Trailer(trailer));
                let _ = first.send(Ok(First { events, rest: None }));
            }
            (EventChannel::Opening(first, _), Err(error)) => {
                let _ = first.send(Err(error));
            }
            (EventChannel::Queue(sender), ended) => {
                let event = ended.map(Event::Trailer);
                let _ = send(&sender, event);
            }
            (EventChannel::Gone, _) => {}
        }
    }
}

/// Queues an event at the client's pace.
fn send(sender: &mpsc::Sender<Result<Event>>, event: Result<Event>) -> Result<()> {
    let waited = tokio::runtime::Handle::current()
        .block_on(async { tokio::time::timeout(STALL_TIMEOUT, sender.reserve()).await });
    match waited {
        Ok(Ok(slot)) => {
            slot.send(event);
            Ok(())
        }
        Ok(Err(_)) => Err(Error::new(Code::Cancelled, "the client disconnected")),
        Err(_) => Err(Error::new(
            Code::StreamStalled,
            format!("the client did not read from the stream for {STALL_TIMEOUT:?}"),
        )),
    }
}
