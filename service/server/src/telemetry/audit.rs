//! The audit log: one JSON line per request, with its principal, operation, databases and outcome.
//!
//! Each request has a [`Record`], which its [`ServerSpan`](super::traces::ServerSpan) ends. Only then is it known whether
//! the request was denied, so a request that is not logged still collects its notes, but nothing is formatted for it.
//! Writing never blocks or fails a request: see [`NonBlockingWriter`].

mod file;
mod live;
mod record;

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use annals_transport::context::RequestContext;
use serde::Deserialize;

use super::metrics::definitions::AUDIT_DROPPED;
use super::metrics::{Counter, Report};
use super::writer::NonBlockingWriter;
use file::AuditFile;
pub use live::LiveAudit;
pub(crate) use record::{Outcome, Record, failure};

/// The `tracing` target of the records that go to the server's log.
pub(crate) const AUDIT_TARGET: &str = "audit";

/// How many denied requests are recorded per minute: this many with a principal, and as many without.
pub(crate) const MAX_DENIALS_PER_MINUTE: u32 = 600;
const MINUTE: Duration = Duration::from_secs(60);

/// Which requests are recorded. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuditLevel {
    /// None.
    Off,
    /// Denied requests and administrative operations.
    #[default]
    Admin,
    /// Transactions.
    Writes,
    /// Reads.
    All,
}

/// The audit log of a process. Clones share it. The default records nothing.
#[derive(Clone, Default)]
pub struct Audit(Option<Arc<Log>>);

struct Log {
    level: AuditLevel,
    /// Without a file, records go to the server's log.
    file: Option<NonBlockingWriter>,
    /// The limits on denied requests without and with a principal. They are separate, so that a flood from outside
    /// cannot hide what a principal attempts.
    limits: [Mutex<DenialLimit>; 2],
    suppressed: Counter,
}

/// The rate limit on the records of denied requests.
#[derive(Default)]
struct DenialLimit {
    /// The start of the current minute.
    since: Option<Instant>,
    recorded: u32,
    /// The requests that were left out since the last one that was recorded.
    suppressed: u64,
}

impl Audit {
    pub(crate) fn open(level: AuditLevel, file: Option<&Path>) -> io::Result<Self> {
        if level == AuditLevel::Off {
            return Ok(Self(None));
        }
        let file = file.map(AuditFile::open).transpose()?;
        let file = file.map(|file| NonBlockingWriter::for_file("the audit file", file));
        Ok(Self(Some(Arc::new(Log {
            level,
            file,
            limits: Default::default(),
            suppressed: Counter::default(),
        }))))
    }

    pub(crate) fn record(&self, report: &mut Report) {
        let (suppressed, lost) = self.0.as_ref().map_or((0, 0), |log| {
            let output = log.file.as_ref().unwrap_or_else(|| NonBlockingWriter::stderr());
            (log.suppressed.get(), output.dropped_lines())
        });
        report.record(&AUDIT_DROPPED, &["rate_limit"], suppressed);
        report.record(&AUDIT_DROPPED, &["output"], lost);
    }
}

impl Log {
    /// Applies the rate limit to a denied request. If it is recorded, returns how many were left out before it.
    fn admit(&self, has_principal: bool) -> Option<u64> {
        let mut limit =
            self.limits[usize::from(has_principal)].lock().unwrap_or_else(PoisonError::into_inner);
        let admitted = limit.admit(Instant::now());
        let is_first_suppressed = limit.suppressed == 1;
        drop(limit);
        self.suppressed.add(u64::from(admitted.is_none()));
        if is_first_suppressed {
            tracing::warn!(
                "more than {MAX_DENIALS_PER_MINUTE} requests were denied in a minute; the audit log only counts the rest"
            );
        }
        admitted
    }

    fn write(&self, mut line: String) {
        match &self.file {
            Some(file) => {
                line.push('\n');
                file.send(line.as_bytes());
            }
            // The record has its request id, so the log must not append one.
            None => RequestContext::default().in_scope(|| tracing::info!(target: AUDIT_TARGET, "{line}")),
        }
    }
}

impl DenialLimit {
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.since.is_none_or(|since| now.saturating_duration_since(since) >= MINUTE) {
            (self.since, self.recorded) = (Some(now), 0);
        }
        if self.recorded == MAX_DENIALS_PER_MINUTE {
            self.suppressed += 1;
            return None;
        }
        self.recorded += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_denial_of_the_next_minute_counts_those_left_out() {
        let (mut limit, start) = (DenialLimit::default(), Instant::now());
        let admitted: Vec<u64> = (0..MAX_DENIALS_PER_MINUTE + 7).filter_map(|_| limit.admit(start)).collect();
        assert_eq!(admitted, [0; MAX_DENIALS_PER_MINUTE as usize]);
        assert_eq!(limit.admit(start + MINUTE / 2), None);
        assert_eq!([(); 2].map(|()| limit.admit(start + MINUTE)), [Some(8), Some(0)]);
    }
}
