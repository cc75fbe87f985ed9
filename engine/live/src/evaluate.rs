//! Evaluates the stale slices of an answer, splitting those that have grown and merging those that have shrunk.
//!
//! Slices are an optimization, so anything unusual is left to one run over all entities: its result or its error is the
//! answer. A failed run has a read set too, which is how a subscription recovers.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use annals_db::reads::{ReadSet, Recorder};
use annals_db::{Datom, Db};
use annals_edn::{Code, Error, Kind};

use crate::Result;
use crate::answer::{ALL, Answer, Part, Shape};
use crate::subject::{Context, Definition, Found, Subject, over_limit};

/// All slices together may read this many times as much as the run that they replace.
const SPLIT_OVERHEAD: u64 = 4;
/// In addition, each slice may read this many rows and keys.
const SLICE_OVERHEAD: u64 = 16;
/// A failed run that has read more keys than this watches their attributes instead.
const FAILED_READS: usize = 4096;
/// So does a slice that has read more than this, because indexing its keys would hold up the other streams.
const SLICE_READS: usize = 65_536;
/// The memory of a slice in the registry, apart from its rows and keys.
const WATCH_BYTES: usize = 256;

/// The outcome of an evaluation.
pub struct Evaluated {
    /// The new answer.
    pub answer: Arc<Answer>,
    /// the window and the read set of each new slice, ascending
    pub(crate) watches: Vec<(RangeInclusive<u64>, ReadSet)>,
}

impl Evaluated {
    /// Whether the new slices have read `datom`.
    #[must_use]
    pub fn has_read(&self, datom: &Datom) -> bool {
        self.watches.iter().any(|(_, reads)| reads.contains(&datom.as_ref()))
    }

    /// Replaces the error of a failed answer.
    #[must_use]
    pub fn map_error(self, convert: impl FnOnce(Error) -> Error) -> Evaluated {
        let Some(error) = self.answer.error() else { return self };
        Evaluated { answer: Arc::new(Answer::failed(convert(error.clone()), self.answer.bytes())), ..self }
    }

    /// The outcome of an evaluation that failed after it had made `reads`.
    pub(crate) fn failed(error: Error, reads: ReadSet) -> Evaluated {
        let reads = if reads.len() > FAILED_READS { reads.widened() } else { reads };
        Evaluated {
            answer: Arc::new(Answer::failed(error, watch_bytes(&reads))),
            watches: vec![(ALL, reads)],
        }
    }
}

/// Evaluates `definition` on `db` from scratch.
///
/// # Errors
/// Only those that do not follow from the data: cancellation, a timeout, or a failure of the store.
pub fn evaluate(definition: &dyn Definition, db: &Db, context: &Context<'_>) -> Result<Evaluated> {
    again(definition, db, &Answer::default(), &[], context)
}

/// As [`evaluate`], given an answer whose slices are valid for `db` unless their window starts at one of `stale`.
pub(crate) fn again(
    definition: &dyn Definition,
    db: &Db,
    previous: &Answer,
    stale: &[u64],
    context: &Context<'_>,
) -> Result<Evaluated> {
    let mut evaluator = Evaluator::new(definition, db, context);
    let mut outcome = evaluator.replace(previous, stale);
    if outcome.as_ref().is_err_and(|error| !is_transient(error)) && evaluator.whole_run.is_none() {
        evaluator = Evaluator::new(definition, db, context);
        outcome = evaluator.run(ALL).and_then(|run| evaluator.keep(&run, run.found.rows * 2));
    }
    let Evaluator { shape, parts, watches, whole_run, .. } = evaluator;
    match (outcome, whole_run) {
        (Ok(()), _) => Ok(Evaluated { answer: Arc::new(Answer::new(shape, parts, previous)), watches }),
        (Err(error), Some(recorder)) if !is_transient(&error) => {
            // The reads have left the recorder if the slice was complete.
            let kept = watches.into_iter().next().map(|(_, reads)| reads);
            Ok(Evaluated::failed(error, kept.unwrap_or_else(|| recorder.finish().0)))
        }
        (Err(error), _) => Err(error),
    }
}

fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Interrupted)
        || matches!(error.code(), Code::DataLoss | Code::Storage | Code::Overloaded)
}

fn watch_bytes(reads: &ReadSet) -> usize {
    // An index entry takes about twice the memory of a key.
    WATCH_BYTES + reads.bytes() * 3
}

/// The new answer under construction.
struct Evaluator<'e> {
    definition: &'e dyn Definition,
    db: &'e Db,
    context: &'e Context<'e>,
    shape: Shape,
    parts: Vec<Part>,
    watches: Vec<(RangeInclusive<u64>, ReadSet)>,
    /// the totals of `parts`
    size: Size,
    /// the recorder of the latest run, if that is over all entities
    whole_run: Option<Arc<Recorder>>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    rows: usize,
    reads: usize,
    /// of the new slices only
    bytes: usize,
}

/// A run of the query for one window.
struct Run {
    window: RangeInclusive<u64>,
    recorder: Arc<Recorder>,
    subject: Subject,
    found: Found,
    /// the rows and keys that the query read
    cost: u64,
}

impl<'e> Evaluator<'e> {
    fn new(definition: &'e dyn Definition, db: &'e Db, context: &'e Context<'e>) -> Evaluator<'e> {
        let (shape, parts, watches, size) = Default::default();
        Evaluator { definition, db, context, shape, parts, watches, size, whole_run: None }
    }

    fn replace(&mut self, previous: &Answer, stale: &[u64]) -> Result<()> {
        let old = &previous.parts[..];
        if old.is_empty() {
            return self.window(ALL, 0);
        }
        self.parts.reserve(old.len());
        let mut done = 0;
        for start in stale {
            let at = old.partition_point(|part| part.start < *start);
            if at >= done {
                let merged = with_small_neighbors(old, done, at, self.context.limits.slice_rows);
                self.reuse(&old[done..merged.start]);
                let last = old.get(merged.end).map_or(u64::MAX, |next| next.start - 1);
                self.window(old[merged.start].start..=last, old[at].whole_up_to)?;
                done = merged.end;
            }
        }
        self.reuse(&old[done..]);
        self.check()
    }

    fn reuse(&mut self, parts: &[Part]) {
        self.size.rows += parts.iter().map(|part| part.rows).sum::<usize>();
        self.size.reads += parts.iter().map(|part| part.reads).sum::<usize>();
        self.parts.extend_from_slice(parts);
    }

    /// Adds the slices of one window.
    fn window(&mut self, window: RangeInclusive<u64>, whole_up_to: usize) -> Result<()> {
        let (run, slice_rows) = (self.run(window)?, self.context.limits.slice_rows);
        let Some(keys) = run.found.keys.as_ref().filter(|keys| keys.len() > whole_up_to.max(slice_rows * 2))
        else {
            return self.keep(&run, whole_up_to);
        };
        let count = keys.len() / slice_rows;
        let mut starts: Vec<u64> =
            (1..count).map(|n| keys[(n as u64 * keys.len() as u64 / count as u64) as usize]).collect();
        starts.dedup();
        starts.retain(|start| *start > keys[0]);
        if !starts.is_empty() && self.split(&run, &starts)? {
            return Ok(());
        }
        self.keep(&run, keys.len() * 2)
    }

    /// Adds the slices of the window of `whole`, divided at `starts`. Adds nothing if they read too much.
    fn split(&mut self, whole: &Run, starts: &[u64]) -> Result<bool> {
        let (before, count) = ((self.parts.len(), self.watches.len(), self.size), starts.len() as u64 + 1);
        let firsts = [whole.window.start()].into_iter().chain(starts);
        let lasts = starts.iter().map(|start| start - 1).chain([*whole.window.end()]);
        let mut cost = 0;
        for ((first, last), done) in firsts.zip(lasts).zip(1..) {
            let run = self.run(*first..=last)?;
            cost += run.cost;
            // Slices that each read everything are noticed at the second.
            let share = whole.cost * done * SPLIT_OVERHEAD / count.max(2 * SPLIT_OVERHEAD + 1);
            if cost > whole.cost + share + done * SLICE_OVERHEAD {
                self.parts.truncate(before.0);
                self.watches.truncate(before.1);
                self.size = before.2;
                return Ok(false);
            }
            self.keep(&run, 0)?;
        }
        Ok(true)
    }

    fn run(&mut self, window: RangeInclusive<u64>) -> Result<Run> {
        let recorder = Arc::new(Recorder::new(self.context.limits.reads));
        self.whole_run = (window == ALL).then(|| recorder.clone());
        let subject = self.definition.bind(&self.db.recorded(recorder.clone()))?;
        subject.check()?;
        self.shape = subject.shape();
        let found = subject.find(&window, self.context)?;
        let cost = found.scanned + recorder.count() as u64;
        Ok(Run { window, recorder, subject, found, cost })
    }

    /// Adds `run` as one slice.
    fn keep(&mut self, run: &Run, whole_up_to: usize) -> Result<()> {
        self.whole_run = (run.window == ALL).then(|| run.recorder.clone());
        let slice = run.subject.fill(&run.found, self.context)?.shared();
        let (reads, has_overflowed) = run.recorder.finish();
        let count = if has_overflowed { self.context.limits.reads + 1 } else { reads.len() };
        let reads = if count > SLICE_READS { reads.widened() } else { reads };
        let part = Part {
            start: *run.window.start(),
            rows: slice.len(),
            found: run.found.rows,
            reads: count,
            bytes: slice.size() + watch_bytes(&reads),
            whole_up_to,
            slice,
        };
        self.size.bytes += part.bytes;
        self.reuse(&[part]);
        self.watches.push((run.window.clone(), reads));
        self.check()
    }

    fn check(&self) -> Result<()> {
        if self.size.reads > self.context.limits.reads {
            return Err(over_limit("watched keys", self.context.limits.reads, "live.reads"));
        }
        self.context.check(self.size.rows, self.size.bytes)
    }
}

/// The part at `at` with its neighbors from `first` on, as far as they have at most `most` rows together.
fn with_small_neighbors(parts: &[Part], first: usize, at: usize, most: usize) -> Range<usize> {
    let mut rows = parts[at].found;
    let mut fits = |part: &&Part| {
        let fits = rows + part.found <= most;
        rows += if fits { part.found } else { 0 };
        fits
    };
    let before = parts[first..at].iter().rev().take_while(&mut fits).count();
    at - before..at + 1 + parts[at + 1..].iter().take_while(&mut fits).count()
}
