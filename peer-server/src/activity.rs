//! What a peer server keeps of its finished reads: statistics by query shape and by database, and the slow-query log.
//!
//! Running reads belong to [`crate::scheduler`], and [`crate::api`] decides who may see what. Each job is recorded
//! once, when it ends. Memory and log volume are bounded whatever clients send, nothing can fail, and nothing is stored
//! on disk.
//!
//! Modules: `redact` removes literals, `shapes` and `databases` have the statistics, and `slow_log` the log.

mod databases;
mod redact;
mod shapes;
mod slow_log;

use std::time::Duration;

use annals_edn::Error;

use self::databases::Databases;
pub use self::redact::redacted;
pub use self::shapes::Shape;
use self::shapes::Shapes;
use self::slow_log::SlowLog;
use crate::config::{MAX_NAME_BYTES, SlowQueries};
use crate::scheduler::Job;

/// The statistics and the slow-query log of one server.
#[derive(Default)]
pub struct Activity {
    config: SlowQueries,
    shapes: Shapes,
    databases: Databases,
    slow_log: SlowLog,
}

impl Activity {
    /// Creates empty statistics.
    #[must_use]
    pub fn new(config: SlowQueries) -> Activity {
        Activity { config, ..Activity::default() }
    }

    /// Records a job that has ended or was rejected. For a slow job that has left the queue, this calls [`Job::plan`].
    pub fn record(&self, job: &Job, error: Option<&Error>) {
        let time = job.server_time();
        self.shapes.record(job, time, error.is_some());
        if let Some((incarnation, _)) = job.basis {
            self.databases.record(&job.work.database, incarnation, time);
        }
        if self.exceeds_threshold(time) {
            self.slow_log.write(job, time, error, self.config.literals);
        }
    }

    /// Whether the job has taken long enough to be logged.
    #[must_use]
    pub fn is_slow(&self, job: &Job) -> bool {
        self.exceeds_threshold(job.server_time())
    }

    /// The statistics, in no particular order.
    #[must_use]
    pub fn shapes(&self) -> Vec<Shape> {
        self.shapes.all()
    }

    /// The totals by database.
    pub(crate) fn databases(&self) -> &Databases {
        &self.databases
    }

    /// Discards the statistics of the selected shapes.
    pub fn reset(&self, selected: impl Fn(&Shape) -> bool) {
        self.shapes.remove(selected);
    }

    fn exceeds_threshold(&self, time: Duration) -> bool {
        self.config.threshold_ms != 0 && time >= Duration::from_millis(self.config.threshold_ms)
    }
}

/// `text`, or its first `max_bytes` followed by an ellipsis.
pub(crate) fn truncated(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(max_bytes)])
}
