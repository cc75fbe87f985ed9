//! The log: t -> transaction, as a tree of log leaves. A separator holds the first t of its leaf and that transaction's
//! instant, so that both lookups are a binary search over the directory.

use std::ops::Range as Rows;
use std::sync::Arc;

use super::directories::Directory;
use super::inner::Entry;
use super::log_leaf::LogLeaf;
use super::port::SegmentPort;
use super::sep::Sep;
use super::tree::TreeRef;
use super::{ReadAhead, Segment, attempt};
use crate::Result;
use crate::datoms::codec::damaged;
use crate::datoms::id::{EntityId, T};
use crate::datoms::value::Value;
use crate::transaction::TxBody;

/// The log up to the t of a root.
#[derive(Clone)]
pub struct LogTree {
    port: Arc<dyn SegmentPort>,
    directory: Arc<Directory>,
    /// the stored bytes before each leaf, then the total
    bytes_before: Arc<[u64]>,
    end: T,
}

pub(crate) fn sep(first: T, instant: i64) -> Sep {
    Sep { e: Some(EntityId(first.0)), a: None, v: Some(Value::Instant(instant)), shared: false }
}

pub(crate) fn first_t(entry: &Entry) -> T {
    T(entry.sep.e.map_or(1, |e| e.0))
}

pub(crate) fn first_instant(entry: &Entry) -> i64 {
    match entry.sep.v {
        Some(Value::Instant(instant)) => instant,
        _ => i64::MIN,
    }
}

impl LogTree {
    /// Opens a log; `None` is the empty one. Reads every inner node.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn open(top: Option<&TreeRef>, port: &Arc<dyn SegmentPort>) -> Result<LogTree> {
        let (directory, bytes_before) = Directory::open(&**port, top, size_of::<u64>(), |entries| {
            let sums = entries.iter().scan(0_u64, |sum, entry| {
                *sum = sum.saturating_add(entry.stored);
                Some(*sum)
            });
            std::iter::once(0).chain(sums).collect::<Arc<[u64]>>()
        })?;
        Ok(LogTree {
            port: port.clone(),
            directory,
            bytes_before,
            end: T(top.map_or(1, |top| top.count + 1)),
        })
    }

    /// Estimates the stored bytes of the transactions before `t`. Reads no leaves. O(log leaves).
    pub(crate) fn bytes_before(&self, t: T) -> f64 {
        let Some(at) = self.directory.entries.partition_point(|entry| first_t(entry) <= t).checked_sub(1)
        else {
            return 0.0;
        };
        let entry = &self.directory.entries[at];
        let part = (t.0 - first_t(entry).0).min(entry.count) as f64 / entry.count.max(1) as f64;
        self.bytes_before[at] as f64 + part * entry.stored as f64
    }

    /// The port that provides its segments.
    pub(crate) fn port(&self) -> &Arc<dyn SegmentPort> {
        &self.port
    }

    /// One more than the last t; transactions are `1..end`.
    #[must_use]
    pub fn end(&self) -> T {
        self.end
    }

    /// Leaf entries, in order.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.directory.entries
    }

    /// The leaf of `t` and its row; `None` outside the log. O(log leaves).
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn row(&self, t: T) -> Result<Option<(Arc<LogLeaf>, usize)>> {
        self.row_after(t, |_| {})
    }

    /// As [`LogTree::row`], for a reader that continues with the following transactions, up to `last`. The steps of
    /// `ahead` are the positions of leaves.
    pub(crate) fn next_row(
        &self,
        ahead: &mut ReadAhead,
        t: T,
        last: T,
    ) -> Result<Option<(Arc<LogLeaf>, usize)>> {
        self.row_after(t, |at| self.read_ahead(ahead, at..self.position(last) + 1, Some))
    }

    /// As [`LogTree::row`], but first calls `before_request` with the position of the leaf.
    pub(crate) fn row_after(
        &self,
        t: T,
        before_request: impl FnOnce(usize),
    ) -> Result<Option<(Arc<LogLeaf>, usize)>> {
        if t.0 == 0 || t >= self.end {
            return Ok(None);
        }
        let at = self.position(t);
        before_request(at);
        let leaf = self.leaf(at)?;
        let row = leaf.row_of(t).ok_or_else(|| damaged("the log has a gap"))?;
        Ok(Some((leaf, row)))
    }

    /// The position of the leaf of `t`, or of the nearest one.
    pub(crate) fn position(&self, t: T) -> usize {
        self.directory.entries.partition_point(|entry| first_t(entry) <= t).saturating_sub(1)
    }

    /// Moves `ahead` to the first of `steps`. `position` is the leaf that a step reads, if any.
    pub(crate) fn read_ahead(
        &self,
        ahead: &mut ReadAhead,
        steps: Rows<usize>,
        position: impl Fn(usize) -> Option<usize>,
    ) {
        ahead.advance(&*self.port, steps, |step| self.directory.entries.get(position(step)?));
    }

    /// Leaf number `at` of [`LogTree::entries`].
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn leaf(&self, at: usize) -> Result<Arc<LogLeaf>> {
        log_leaf(&*self.port, &self.directory.entries[at])
    }

    /// The transactions `start..end`, oldest first; at most `limit`.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn bodies(&self, start: T, end: T, limit: usize) -> Result<Vec<Arc<TxBody>>> {
        let mut bodies = Vec::new();
        let mut next = start.max(T(1));
        let (mut ahead, last) = (ReadAhead::complete(), end.0.min(next.0.saturating_add(limit as u64)));
        while bodies.len() < limit && next < end {
            let Some((leaf, row)) = self.next_row(&mut ahead, next, T(last - 1))? else { break };
            let wanted = (limit - bodies.len()).min(usize::try_from(end.0 - next.0).unwrap_or(usize::MAX));
            let last = leaf.len().min(row.saturating_add(wanted));
            for row in row..last {
                bodies.push(Arc::new(leaf.body(row)?));
            }
            next = T(next.0 + (last - row) as u64);
        }
        Ok(bodies)
    }

    /// The last t whose instant is not after `instant`; 0 before the first. O(log n).
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn t_at(&self, instant: i64) -> Result<T> {
        let at = self.directory.entries.partition_point(|entry| first_instant(entry) <= instant);
        if at == 0 {
            return Ok(T(0));
        }
        let leaf = self.leaf(at - 1)?;
        Ok(T(leaf.first().0 + leaf.rows_until(instant) as u64 - 1))
    }
}

pub(crate) fn log_leaf(port: &dyn SegmentPort, entry: &Entry) -> Result<Arc<LogLeaf>> {
    match &*attempt::get(port, entry)? {
        Segment::LogLeaf(leaf) if leaf.first() == first_t(entry) && leaf.len() as u64 == entry.count => {
            Ok(leaf.clone())
        }
        _ => Err(damaged("log refers to a segment of the wrong kind").with("segment", entry.hash)),
    }
}
