//! Streams the chunks of a producer from its worker thread, at the client's pace.
//!
//! The worker blocks until the client has received the queued chunk. HTTP/2 flow control and a queue of one chunk bound
//! the memory that a slow client can occupy. A result that fits in the first chunk is returned whole, without a queue.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_peer::query::Governor;
use annals_transport::child_span;
use annals_wire::sizes::checked;
use annals_wire::{Message, v1};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tracing::Span;

use crate::Result;
use crate::api::read::cursor::token::{LEAD_BYTES, Lead};
use crate::api::read::cursor::{Producer, Sink};
use crate::scheduler::{CancelOnDrop, Job, Slot, State};

/// The default target size of a chunk.
pub const CHUNK_BYTES: usize = 256 << 10;
/// The largest chunk size that a client can request.
pub const CHUNK_BYTES_MAX: usize = 1 << 20;
/// A stream whose client reads nothing for this long is ended. The client can resume it.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The minimum distance between marks, in rows. A resumed read recomputes about this many.
const MARK_ROWS: u64 = 256;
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

/// The rows at which a chunk must end, whatever its size: every `rows` rows after row `origin` of the result.
#[derive(Clone, Copy, Default)]
pub struct RowLimit {
    /// The maximum number of rows in a chunk, or 0 for no limit.
    pub rows: u64,
    /// A row count at which a chunk ends. It must not exceed [`Delivery::rows_before`].
    pub origin: u64,
}

/// A worker's first message: the events so far, and where further ones arrive.
pub(super) struct First {
    events: Vec<Event>,
    /// The queue of chunks, and the trailer or error, which does not have to wait for room in the queue.
    rest: Option<(mpsc::Receiver<Event>, oneshot::Receiver<Result<Event>>)>,
}

impl First {
    /// All events. Dropping them drops `guard`.
    pub(super) fn into_events(self, guard: CancelOnDrop) -> Events {
        let head = tokio_stream::iter(self.events);
        let Some((chunks, last)) = self.rest else { return Box::pin(head.map(Ok)) };
        let last = futures_util::stream::once(async move {
            let _held = guard;
            last.await.unwrap_or_else(|_| Err(worker_lost()))
        });
        Box::pin(head.chain(ReceiverStream::new(chunks)).map(Ok).chain(last))
    }
}

pub(super) fn out_of_time() -> Error {
    Error::new(Code::DeadlineExceeded, "the read timed out")
}

pub(super) fn worker_lost() -> Error {
    Error::new(Code::Internal, "the query worker ended unexpectedly")
}

/// The sink through which a worker sends chunks to the client.
pub(super) struct ChunkSender<'a> {
    delivery: Delivery,
    limit: RowLimit,
    job: &'a Job,
    slot: &'a mut Slot,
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
    Queue { chunks: mpsc::Sender<Event>, last: oneshot::Sender<Result<Event>>, span: Span },
    Gone,
}

impl Sink for ChunkSender<'_> {
    fn chunk_bytes(&self) -> usize {
        self.delivery.chunk_bytes
    }

    fn chunk_rows(&self) -> usize {
        usize::try_from(self.rows_to_limit()).unwrap_or(usize::MAX)
    }

    fn row_format(&self) -> u32 {
        self.delivery.row_format
    }

    fn take(&mut self, mut chunk: v1::Chunk, more: bool) -> Result<bool> {
        if Instant::now() >= self.delivery.deadline {
            return Err(out_of_time());
        }
        let bytes = chunk.encoded_len();
        self.job.usage.bytes_sent.fetch_add(bytes as u64, Relaxed);
        if more && !self.job.abandon_inline() {
            self.job.pace(0);
        }
        self.job.check_quota()?;
        self.rows += u64::from(chunk.row_count);
        self.job.usage.rows_sent.store(self.rows, Relaxed);
        chunk.rows_sent = self.delivery.rows_before + self.rows;
        while let Some(mark) = self.ahead.pop_front_if(|mark| mark.rows <= chunk.rows_sent) {
            self.passed = Some(mark);
        }
        let lead = self.passed.as_ref().map(|mark| mark.behind(chunk.rows_sent));
        chunk.resume_token = (self.delivery.token)(chunk.rows_sent, lead).into();
        let (row, limit) = (chunk.rows_sent, self.delivery.answer_bytes.saturating_sub(ENVELOPE_BYTES));
        // Only a chunk near the limit is measured again. The fields that were set since are smaller than an envelope.
        if chunk.row_count == 1 && bytes + chunk.resume_token.len() + ENVELOPE_BYTES > limit {
            chunk = checked(chunk, limit, TOO_LARGE).map_err(|error| error.with("row", row))?;
        }
        match &mut self.channel {
            EventChannel::Opening(_, events) => {
                events.push(Event::Chunk(chunk));
                if more {
                    self.open_queue();
                }
            }
            EventChannel::Queue { chunks, .. } => send(chunks, Event::Chunk(chunk), self.job)?,
            EventChannel::Gone => {}
        }
        Ok(self.wants_more())
    }

    fn wants_more(&self) -> bool {
        !matches!(self.channel, EventChannel::Gone) && !self.job.is_set()
    }

    fn reserve(&mut self, bytes: usize) -> Result<()> {
        self.job.reserve(bytes);
        self.job.reason().cloned().map_or(Ok(()), Err)
    }

    fn mark(&mut self, ahead: u64, lead: Lead) {
        let rows = self.delivery.rows_before + self.rows + ahead;
        let is_far = self.ahead.back().is_none_or(|last| last.rows + MARK_ROWS <= rows);
        if is_far && lead.value.len() <= LEAD_BYTES {
            self.ahead.push_back(Mark { rows, lead });
        }
    }
}

impl<'a> ChunkSender<'a> {
    pub(super) fn new(
        delivery: Delivery,
        limit: RowLimit,
        job: &'a Job,
        slot: &'a mut Slot,
        first: oneshot::Sender<Result<First>>,
    ) -> ChunkSender<'a> {
        let passed = delivery.lead.clone().map(|lead| Mark { rows: delivery.rows_before, lead });
        let channel = EventChannel::Opening(first, Vec::with_capacity(3));
        ChunkSender { delivery, limit, job, slot, rows: 0, passed, ahead: VecDeque::new(), channel }
    }

    /// The number of rows up to the next end that the limit demands.
    fn rows_to_limit(&self) -> u64 {
        let RowLimit { rows, origin } = self.limit;
        let since_origin = (self.delivery.rows_before + self.rows).saturating_sub(origin);
        since_origin.checked_rem(rows).map_or(u64::MAX, |sent| rows - sent)
    }

    /// Sends the header and the chunks of `producer`, until the result ends, the client leaves or the deadline passes.
    pub(super) fn send_all(
        &mut self,
        producer: &mut dyn Producer,
        begun: Instant,
    ) -> Result<v1::ResultTrailer> {
        let header = v1::ResultHeader {
            served_by: std::mem::take(&mut self.delivery.served_by),
            cursor_id: self.delivery.cursor_id.to_vec().into(),
            ..producer.header()
        };
        let basis_t = header.basis_t;
        if let EventChannel::Opening(_, events) = &mut self.channel {
            events.push(Event::Header(header));
        }
        let stats = producer.run(self)?;
        let (row_count, elapsed_us) =
            (self.delivery.rows_before + self.rows, begun.elapsed().as_micros() as u64);
        Ok(v1::ResultTrailer { row_count, elapsed_us, basis_t, stats, ..v1::ResultTrailer::default() })
    }

    /// Sends the events so far, and switches to the queue for the rest.
    fn open_queue(&mut self) {
        if let EventChannel::Opening(first, events) = std::mem::replace(&mut self.channel, EventChannel::Gone)
        {
            let ((chunks, queue), (last, end)) = (mpsc::channel(QUEUED), oneshot::channel());
            if first.send(Ok(First { events, rest: Some((queue, end)) })).is_ok() {
                let span = child_span!("stream", annals.client_wait_ms = tracing::field::Empty);
                self.channel = EventChannel::Queue { chunks, last, span };
            }
            self.slot.responded();
        }
    }

    /// Sends the trailer or the error.
    pub(super) fn end(self, ended: Result<v1::ResultTrailer>) {
        match self.channel {
            EventChannel::Opening(first, mut events) => {
                let _ = first.send(ended.map(|trailer| {
                    events.push(Event::Trailer(trailer));
                    First { events, rest: None }
                }));
            }
            EventChannel::Queue { last, span, .. } => {
                span.record("annals.client_wait_ms", self.job.usage.client_us.load(Relaxed) as f64 / 1000.0);
                let _ = last.send(ended.map(Event::Trailer));
            }
            EventChannel::Gone => {}
        }
    }
}

/// Queues an event at the client's pace.
fn send(queue: &mpsc::Sender<Event>, event: Event, job: &Job) -> Result<()> {
    let disconnected = || Error::new(Code::Cancelled, "the client disconnected");
    let event = match queue.try_send(event) {
        Err(TrySendError::Full(event)) => event,
        sent => return sent.map_err(|_| disconnected()),
    };
    let sent = async {
        tokio::select! {
            sent = queue.send(event) => sent.map_err(|_| disconnected()),
            reason = job.stopped() => Err(reason),
            () = tokio::time::sleep(STALL_TIMEOUT) => Err(Error::new(
                Code::StreamStalled,
                format!("the client did not read from the stream for {STALL_TIMEOUT:?}"),
            )),
        }
    };
    job.waiting(State::WaitingForClient, || tokio::runtime::Handle::current().block_on(sent))
}
