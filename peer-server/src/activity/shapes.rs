//! Statistics by query shape, in bounded memory.
//!
//! A query string is redacted only when it is first seen, in any database. While its shape is kept,
//! recording a job takes one hash and two lookups.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::{MAX_NAME_BYTES, redacted, truncated};
use crate::scheduler::Job;

/// The maximum number of shapes.
const MAX_SHAPES: usize = 1000;
/// The maximum number of texts whose shape is remembered.
const MAX_TEXTS: usize = 16 * MAX_SHAPES;

/// The finished reads of one principal on one database that differ only in their literals and arguments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shape {
    /// The kind of read, such as `query` or `pull`.
    pub operation: &'static str,
    /// The database.
    pub database: String,
    /// The principal.
    pub principal: String,
    /// The [`redacted`] query or pull pattern.
    pub text: String,
    /// The number of reads.
    pub calls: u64,
    /// How many of them failed, were rejected or were cancelled.
    pub errors: u64,
    /// The sum of their times, without the time spent waiting for clients.
    pub total_time: Duration,
    /// The longest of those times.
    pub max_time: Duration,
    /// The rows that they read from indexes.
    pub rows_scanned: u64,
    /// The rows that they sent.
    pub rows_sent: u64,
    /// The most memory that one of them reserved.
    pub max_memory_bytes: usize,
}

/// The shapes of one server.
#[derive(Default)]
pub(super) struct Shapes {
    /// Keyed at random, so that a client cannot construct a collision.
    hasher: RandomState,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// From the hash of a request's text to the hash of its shape.
    texts: HashMap<u64, u64>,
    shapes: HashMap<u64, Shape>,
    /// Redacted texts by the hash of the text alone. With more databases than shapes, most reads start a new shape.
    redactions: HashMap<u64, String>,
}

impl Shapes {
    pub(super) fn record(&self, job: &Job, time: Duration, failed: bool) {
        let (work, principal) = (&job.work, job.principal());
        let hash = |text: &str| self.hasher.hash_one((work.operation, &work.database, principal, text));
        let text_hash = hash(&work.text);
        if let Some(shape) = self.lock().shape_of(text_hash) {
            return shape.add(job, time, failed);
        }
        let text = self.redacted(&work.text);
        let shape_hash = hash(&text);
        let mut table = self.lock();
        table.make_room(shape_hash);
        table.texts.insert(text_hash, shape_hash);
        let shape = table.shapes.entry(shape_hash).or_insert_with(|| Shape {
            operation: work.operation,
            database: truncated(&work.database, MAX_NAME_BYTES),
            principal: principal.to_owned(),
            text,
            ..Shape::default()
        });
        shape.add(job, time, failed);
    }

    pub(super) fn all(&self) -> Vec<Shape> {
        self.lock().shapes.values().cloned().collect()
    }

    pub(super) fn remove(&self, selected: impl Fn(&Shape) -> bool) {
        self.lock().shapes.retain(|_, shape| !selected(shape));
    }

    fn redacted(&self, text: &str) -> String {
        let hash = self.hasher.hash_one(text);
        if let Some(known) = self.lock().redactions.get(&hash) {
            return known.clone();
        }
        let text = redacted(text);
        let mut table = self.lock();
        if table.redactions.len() >= MAX_SHAPES {
            table.redactions.clear();
        }
        table.redactions.insert(hash, text.clone());
        text
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn shape_of(&mut self, text_hash: u64) -> Option<&mut Shape> {
        self.shapes.get_mut(self.texts.get(&text_hash)?)
    }

    /// Drops the tenth of the shapes with the least total time, so that new shapes have a while to accumulate theirs.
    fn make_room(&mut self, shape_hash: u64) {
        if self.texts.len() >= MAX_TEXTS {
            self.texts.clear();
        }
        if self.shapes.len() >= MAX_SHAPES && !self.shapes.contains_key(&shape_hash) {
            let mut times: Vec<_> =
                self.shapes.iter().map(|(hash, shape)| (shape.total_time, *hash)).collect();
            for (_, hash) in times.select_nth_unstable(MAX_SHAPES / 10).0 {
                self.shapes.remove(hash);
            }
        }
    }
}

impl Shape {
    fn add(&mut self, job: &Job, time: Duration, failed: bool) {
        self.calls += 1;
        self.errors += u64::from(failed);
        self.total_time += time;
        self.max_time = self.max_time.max(time);
        self.rows_scanned += job.usage.rows_scanned.load(Relaxed);
        self.rows_sent += job.usage.rows_sent.load(Relaxed);
        self.max_memory_bytes = self.max_memory_bytes.max(job.usage.memory_bytes.load(Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use annals_server::{Caller, Scope};

    use super::*;
    use crate::scheduler::Work;

    fn record(shapes: &Shapes, text: String, ms: u64, failed: bool) {
        let (caller, database) = (Caller::in_process(Scope::all()), "shop".to_owned());
        let job = Job::new(Work { caller, operation: "query", database, text, deadline: Instant::now() });
        job.usage.rows_scanned.store(10, Relaxed);
        shapes.record(&job, Duration::from_millis(ms), failed);
    }

    #[test]
    fn queries_that_differ_in_literals_share_a_shape() {
        let shapes = Shapes::default();
        for (literal, ms) in [(1, 2), (1, 7), (2, 3)] {
            record(&shapes, format!("[:find ?e :where [?e :a/b {literal}]]"), ms, literal == 2);
        }
        let [shape] = &shapes.all()[..] else { panic!("{:?}", shapes.all()) };
        assert_eq!(shape.text, "[:find ?e :where [?e :a/b ?]]");
        assert_eq!((shape.calls, shape.errors, shape.rows_scanned), (3, 1, 30));
        assert_eq!((shape.total_time.as_millis(), shape.max_time.as_millis()), (12, 7));
        shapes.remove(|_| true);
        record(&shapes, "[:find ?e :where [?e :a/b 1]]".to_owned(), 1, false);
        assert_eq!(shapes.all()[0].calls, 1);
    }

    #[test]
    fn a_flood_of_cheap_shapes_does_not_evict_an_expensive_one() {
        let shapes = Shapes::default();
        record(&shapes, "[:expensive]".to_owned(), 100, false);
        (0..=MAX_TEXTS).for_each(|n| record(&shapes, format!("[:a{n}]"), 1, false));
        assert!(shapes.all().len() <= MAX_SHAPES && shapes.lock().texts.len() <= MAX_TEXTS);
        assert!(shapes.all().iter().any(|shape| shape.text == "[:expensive]"));
    }
}
