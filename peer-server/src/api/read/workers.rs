//! Runs jobs on worker threads or inline once the scheduler admits them, and records how they end.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use annals_peer::store::cache::MemoryOnly;
use annals_peer::store::trace_reads;
use annals_server::telemetry::metrics::{Counter, Durations};
use annals_transactions::with_read_token;
use annals_transport::child_span;
use annals_transport::context::RequestContext;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;
use tracing::field::Empty;

use super::cursor::Producer;
use super::inline::Scores;
use super::stream::{ChunkSender, Delivery, Events, RowLimit, out_of_time, worker_lost};
use crate::Result;
use crate::activity::{Activity, redacted};
use crate::config::Quota;
use crate::scheduler::{CancelOnDrop, Capacity, Job, MemoryBudget, Scheduler, Slot, State};

/// The extra time that a worker has to report its own timeout.
const GRACE: Duration = Duration::from_millis(100);

/// A bounded pool of worker threads.
#[derive(Clone)]
pub struct Workers(Arc<Shared>);

struct Shared {
    scheduler: Arc<Scheduler>,
    activity: Activity,
    tally: Tally,
    scores: Scores,
}

/// Where a job runs; see [`super::inline`].
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Thread {
    Worker,
    /// The current one, unless the job has to queue. It can then fail with [`Job::is_abandoned`].
    Inline,
}

/// The workers' metrics.
#[derive(Default)]
pub struct Tally {
    /// The execution time of results.
    pub results: Durations,
    /// The number of rows sent.
    pub rows: Counter,
    /// The number of rows that queries read from indexes.
    pub rows_scanned: Counter,
    /// The number of results that were resumed by running the read again.
    pub resumed: Counter,
}

impl Workers {
    /// At most `limit` results at once, without a memory budget or quotas.
    #[must_use]
    pub fn new(limit: usize) -> Workers {
        let memory = MemoryBudget { limit_bytes: u64::MAX, cache_bytes: 0, query_bytes: usize::MAX };
        let quota = Quota { concurrency: NonZeroUsize::MAX, queue: usize::MAX, ..Quota::default() };
        let capacity = Capacity { workers: limit, cores: limit.max(1), memory };
        Workers::scheduled_by(Scheduler::new(&capacity, quota.into()), Activity::default())
    }

    /// Workers for the jobs that `scheduler` admits.
    #[must_use]
    pub fn scheduled_by(scheduler: Scheduler, activity: Activity) -> Workers {
        Workers(Arc::new(Shared {
            scheduler: Arc::new(scheduler),
            activity,
            tally: Tally::default(),
            scores: Scores::default(),
        }))
    }

    /// The queued and running jobs.
    #[must_use]
    pub fn scheduler(&self) -> &Scheduler {
        &self.0.scheduler
    }

    /// The record of the jobs that have ended.
    #[must_use]
    pub fn activity(&self) -> &Activity {
        &self.0.activity
    }

    /// The metrics so far.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.0.tally
    }

    /// The current and the maximum number of running results.
    #[must_use]
    pub fn running(&self) -> (usize, usize) {
        let (running, _, workers) = self.scheduler().load();
        (running, workers)
    }

    /// Runs `start` on a worker and streams what it produces. Returns once the first chunk or the whole result is
    /// ready.
    ///
    /// # Errors
    /// Any error of the producer before its first chunk; `OVERLOADED` if the job is not admitted.
    pub async fn stream<S>(&self, job: Job, delivery: Delivery, limit: RowLimit, start: S) -> Result<Events>
    where
        S: FnOnce() -> Result<Box<dyn Producer>> + Send + 'static,
    {
        self.stream_on(Thread::Worker, job, delivery, limit, start).await
    }

    /// Runs `work` on a worker and returns its result. `job` is cancelled when the caller stops waiting.
    ///
    /// # Errors
    /// Those of `work`; `OVERLOADED` if the job is not admitted; `DEADLINE_EXCEEDED`.
    pub async fn call<R, W>(&self, job: Job, deadline: Instant, work: W) -> Result<R>
    where
        R: Send + 'static,
        W: FnOnce() -> Result<R> + Send + 'static,
    {
        self.call_on(Thread::Worker, job, deadline, work).await
    }

    /// Whether to attempt a request of `bytes` with this query or pull pattern on [`Thread::Inline`].
    pub(super) fn favors_inline(&self, text: &str, bytes: usize) -> bool {
        self.0.scores.favor_inline(text, bytes)
    }

    /// [`Workers::stream`] on the given thread.
    pub(super) async fn stream_on(
        &self,
        thread: Thread,
        job: Job,
        delivery: Delivery,
        limit: RowLimit,
        start: impl FnOnce() -> Result<Box<dyn Producer>> + Send + 'static,
    ) -> Result<Events> {
        let (guard, deadline) = (CancelOnDrop(job.clone()), delivery.deadline);
        let work = move |workers: &Workers, job: &Job, slot: &mut Slot, first| {
            let (tally, begun, is_resumed) = (workers.tally(), Instant::now(), delivery.rows_before > 0);
            let mut sender = ChunkSender::new(delivery, limit, job, slot, first);
            // Dropped after the response is sent, unless that is an error.
            let mut producer = None;
            let ended = start().and_then(|started| sender.send_all(producer.insert(started).as_mut(), begun));
            producer.take_if(|_| ended.is_err());
            // The metrics come first, so that a client that has the whole result sees it counted.
            let ended = workers.record(job, begun, ended);
            if !job.is_abandoned() {
                tally.resumed.add(u64::from(is_resumed));
                tally.results.add(begun.elapsed());
            }
            sender.end(ended);
        };
        Ok(self.execute(thread, job, deadline, work).await?.into_events(guard))
    }

    /// [`Workers::call`] on the given thread.
    pub(super) async fn call_on<R: Send + 'static>(
        &self,
        thread: Thread,
        job: Job,
        deadline: Instant,
        work: impl FnOnce() -> Result<R> + Send + 'static,
    ) -> Result<R> {
        let _guard = CancelOnDrop(job.clone());
        let work = move |workers: &Workers, job: &Job, _: &mut Slot, done: oneshot::Sender<_>| {
            let _ = done.send(workers.record(job, Instant::now(), work()));
        };
        self.execute(thread, job, deadline, work).await
    }

    /// Runs `work` once `job` is admitted, and waits for what it sends.
    async fn execute<R, W>(&self, thread: Thread, job: Job, deadline: Instant, work: W) -> Result<R>
    where
        R: Send + 'static,
        W: FnOnce(&Workers, &Job, &mut Slot, oneshot::Sender<Result<R>>) + Send + 'static,
    {
        let admitted = match self.0.scheduler.enter(&job) {
            Ok(slot) if job.state() == State::Queued => Box::pin(self.await_start(slot, deadline)).await,
            entered => entered,
        };
        let mut slot = admitted.inspect_err(|error| self.activity().record(&job, Some(error)))?;
        let (sender, mut receiver) = oneshot::channel();
        if thread == Thread::Inline && job.usage.queued_us.load(Relaxed) == 0 {
            let _memory_only = MemoryOnly::begin();
            job.run_inline();
            trace_reads(&read_span(&job), || work(self, &job, &mut slot, sender));
            self.0.scores.ran_inline(job.inline_time().unwrap_or_default());
            return receiver.try_recv().map_err(|_| worker_lost())?;
        }
        let (workers, context) = (self.clone(), RequestContext::current());
        spawn_blocking(move || {
            let _supervised = job.supervise_worker();
            context.in_scope(|| trace_reads(&read_span(&job), || work(&workers, &job, &mut slot, sender)));
        });
        let sent = Box::pin(timeout_at((deadline.max(Instant::now()) + GRACE).into(), receiver)).await;
        sent.map_err(|_| out_of_time())?.map_err(|_| worker_lost())?
    }

    async fn await_start(&self, slot: Slot, deadline: Instant) -> Result<Slot> {
        let started = timeout_at(deadline.into(), self.0.scheduler.await_start(slot)).await;
        started.unwrap_or_else(|_| Err(self.0.scheduler.queue_timeout()))
    }

    /// Records the end of a job that has run since `begun`, and returns its outcome for the client.
    fn record<R>(&self, job: &Job, begun: Instant, ended: Result<R>) -> Result<R> {
        if MemoryOnly::has_missed() {
            job.abandon_inline();
        }
        if ended.is_err() {
            // The client's next request must not be rejected because of the memory of this one.
            self.scheduler().release_memory(job);
        }
        // Work that is cancelled may end early without an error.
        let ended = ended.and_then(|value| job.reason().cloned().map_or(Ok(value), Err));
        self.0.scores.record(&job.work.text, ended.is_ok().then(|| begun.elapsed()));
        if job.is_abandoned() {
            return ended;
        }
        let ended = ended.map_err(|error| job.failure(error));
        let (sent, scanned) = (job.usage.rows_sent.load(Relaxed), job.usage.rows_scanned.load(Relaxed));
        self.tally().rows.add(sent);
        self.tally().rows_scanned.add(scanned);
        if let Some(span) = annals_transport::context::sampled_span() {
            span.record("db.response.returned_rows", sent as i64)
                .record("annals.rows_scanned", scanned as i64);
            if let Err(error) = &ended {
                span.record("error.type", error.code().as_str()).record("otel.status_code", "error");
            }
        }
        self.activity().record(job, ended.as_ref().err());
        ended.map_err(|error| job.basis.into_iter().fold(error, with_read_token))
    }
}

/// The span of a job's work, with the attributes of the OpenTelemetry conventions for databases.
fn read_span(job: &Job) -> tracing::Span {
    let work = &job.work;
    child_span!(
        "read",
        otel.name = format!("{} {}", work.operation, work.database),
        db.system.name = "annals",
        db.namespace = work.database,
        db.operation.name = work.operation,
        db.query.text = (!work.text.is_empty()).then(|| redacted(&work.text)),
        annals.query.id = %job.id,
        annals.principal = job.principal(),
        db.response.returned_rows = Empty,
        annals.rows_scanned = Empty,
        annals.segments.memory = Empty,
        annals.segments.disk = Empty,
        annals.segments.store = Empty,
        annals.segments.remote = Empty,
        error.type = Empty,
        otel.status_code = Empty,
    )
}
