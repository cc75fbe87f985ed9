//! Fetches the segments of queued requests together, while the first one waits for its own
//! (docs/design/writing.md#cache-misses).
//!
//! A writer evaluates a request as an attempt, which fails instead of waiting for a segment. Only then does it call
//! [`fetch_ahead`], which *rehearses* the queued requests: it attempts them on the current value, and discards the results.
//! Each request holds its segments until it is evaluated.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use annals_db::{Attempts, LogScans, Supervisor, overlapped};
use annals_edn::Error;

use crate::author::Author;
use crate::evaluate::{Evaluation, catching_panics};
use crate::report::CommittedRequest;
use crate::request::Request;

/// The number of queued requests that are considered.
const WINDOW: usize = 256;
/// A larger request is not rehearsed. Its own reads overlap enough.
const MAX_REHEARSED_BYTES: usize = 128 << 10;
/// The time for all rehearsals of one request, after which its functions are interrupted.
const REHEARSAL_TIME: Duration = Duration::from_millis(50);
/// After this time, [`fetch_ahead`] starts no further rehearsal, because the first request may be ready.
const PASS_TIME: Duration = Duration::from_millis(5);
/// The number of attempts that may miss, for one request.
const MAX_MISSES: u8 = 16;
/// A request may hold this many segments even if memory is short.
const FEW_SEGMENTS: usize = 16;

/// The segments that one request has fetched before its evaluation. Dropping it releases them.
#[derive(Default)]
pub struct Lookahead {
    attempts: Attempts,
    stage: Stage,
    misses: u8,
    rehearsal_time: Duration,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Untried,
    /// Its evaluation has missed a segment. A rehearsal may find more that it needs in the same step.
    Missed,
    /// Its last rehearsal started fetches at this time.
    Fetching(Instant),
    /// Its last rehearsal missed nothing.
    Ready,
    /// It is too large or too slow for attempts, or a fetch has failed, so its evaluation waits for its segments.
    Blocking,
}

/// A request in the queue of a writer.
pub struct Queued<'a> {
    /// What has been fetched for it.
    pub lookahead: &'a mut Lookahead,
    /// The request.
    pub request: &'a Request,
    /// Its author.
    pub author: Option<&'a Author>,
    /// The id that the client sent.
    pub sent_id: u128,
}

impl Lookahead {
    /// Whether the request cannot be evaluated now. `has_unsent` is true if the writer has transactions that it must not
    /// hold back. If it has none, it should call [`fetch_ahead`].
    #[must_use]
    pub fn is_waiting(&self, has_unsent: bool) -> bool {
        match self.stage {
            Stage::Untried | Stage::Ready => false,
            Stage::Missed | Stage::Fetching(_) => true,
            Stage::Blocking => has_unsent,
        }
    }

    /// Runs `evaluate`, a step of the evaluation of `request`. Returns `None` if it has missed a segment, and must be
    /// repeated once the request is no longer waiting.
    pub fn attempt<R>(
        &mut self,
        request: &Request,
        has_unsent: bool,
        evaluate: impl FnOnce() -> R,
    ) -> Option<R> {
        if !has_unsent && (self.stage == Stage::Blocking || is_large(request)) {
            return Some(evaluate());
        }
        let result = self.attempts.attempt(evaluate);
        if result.is_none() {
            self.note_miss(if is_large(request) { Stage::Blocking } else { Stage::Missed });
        }
        result
    }

    fn note_miss(&mut self, next: Stage) {
        self.misses = self.misses.saturating_add(1);
        let is_full = self.attempts.segments() >= FEW_SEGMENTS && self.attempts.is_exhausted();
        self.stage = if is_full || self.misses >= MAX_MISSES { Stage::Blocking } else { next };
    }

    fn rehearse(&mut self, run: impl FnOnce(&Arc<dyn Supervisor>) -> Result<(), Error>) {
        let started = Instant::now();
        let deadline = started + REHEARSAL_TIME.saturating_sub(self.rehearsal_time);
        let supervisor: Arc<dyn Supervisor> =
            Arc::new(RehearsalDeadline { deadline, has_passed: false.into() });
        let is_complete = self.attempts.attempt(|| catching_panics(|| run(&supervisor))).is_some();
        self.rehearsal_time += started.elapsed();
        if self.rehearsal_time >= REHEARSAL_TIME || self.attempts.has_failed() {
            self.stage = Stage::Blocking;
        } else if is_complete && (self.stage != Stage::Missed || self.attempts.is_done()) {
            self.stage = Stage::Ready;
        } else {
            self.note_miss(Stage::Fetching(Instant::now()));
        }
    }
}

/// Interrupts a rehearsal that has used up its time.
struct RehearsalDeadline {
    deadline: Instant,
    has_passed: AtomicBool,
}

impl Supervisor for RehearsalDeadline {
    fn cancellation(&self) -> &AtomicBool {
        &self.has_passed
    }

    fn pace(&self) {
        self.has_passed.store(Instant::now() >= self.deadline, Ordering::Relaxed);
    }
}

/// Takes each request of `queue` one dependent step further, if its fetches have ended and memory allows. If the first is
/// then still waiting, this waits for the oldest fetches: at most one round trip, so that new requests can join.
///
/// `find` looks up a transaction id as the writer does, and `rehearse` reads what the evaluation of a request would.
pub fn fetch_ahead<'a>(
    queue: impl Iterator<Item = Queued<'a>>,
    now_ms: i64,
    find: impl Fn(Option<&Author>, u128) -> Result<Option<CommittedRequest>, Error>,
    rehearse: impl Fn(&Evaluation<'_>),
) {
    let (mut queue, started) = (Vec::from_iter(queue.take(WINDOW)), Instant::now());
    let mut held: usize = queue.iter().map(|queued| queued.lookahead.attempts.segments()).sum();
    let mut oldest: Option<(Instant, usize)> = None;
    for at in 0..queue.len() {
        let allowance = queue.iter().find_map(|it| it.lookahead.attempts.allowance()).unwrap_or(usize::MAX);
        let Queued { ref mut lookahead, request, author, sent_id } = queue[at];
        let is_in_flight = matches!(lookahead.stage, Stage::Fetching(_)) && !lookahead.attempts.is_done();
        let is_due = match lookahead.stage {
            Stage::Untried => held < allowance && !is_large(request),
            Stage::Missed => true,
            Stage::Fetching(_) => !is_in_flight && (at == 0 || allowance > 1),
            Stage::Ready | Stage::Blocking => false,
        };
        if is_due {
            if at > 0 && started.elapsed() >= PASS_TIME {
                return;
            }
            held -= lookahead.attempts.segments();
            lookahead.rehearse(|supervisor| {
                // As in an evaluation, a revert does not scan much of the log.
                let scans = RefCell::new(LogScans::default());
                scans.borrow_mut().begin();
                let evaluation = Evaluation {
                    request,
                    author,
                    now_ms,
                    supervisor: Some(supervisor),
                    log_scans: Some(&scans),
                };
                // The id is rarely known, so the evaluation does not wait for its lookup.
                let is_known = Cell::new(false);
                let step = |is_lookup: &bool| {
                    match is_lookup {
                        true => is_known.set(find(author, sent_id)?.is_some()),
                        false if is_known.get() => {}
                        false => rehearse(&evaluation),
                    }
                    Ok(())
                };
                overlapped([true, false], step).collect()
            });
            held += lookahead.attempts.segments();
        }
        if let Stage::Fetching(since) = lookahead.stage
            && (is_due || is_in_flight)
            && oldest.is_none_or(|(first, _)| since < first)
        {
            oldest = Some((since, at));
        }
    }
    if let Some((_, at)) = oldest.filter(|_| queue[0].lookahead.is_waiting(false)) {
        queue[at].lookahead.attempts.wait();
    }
}

fn is_large(request: &Request) -> bool {
    request.tx_data.len() > MAX_REHEARSED_BYTES
}

#[cfg(test)]
mod tests;
