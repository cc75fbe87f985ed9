//! The feed buffer: the latest committed transactions of one database, encoded once for all subscribers.
//!
//! A ring keeps every transaction after the adopted root, and older ones while it is smaller than [`KEEP_BYTES`] and
//! the member's memory budget allows.
//! Subscribers read with cursors from any t that it still holds, so there is no queue per subscriber.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::machine::Lineage;

/// The size above which a ring evicts frames that the adopted root covers.
pub const KEEP_BYTES: usize = 64 << 20;

/// One committed transaction, encoded for subscribers.
#[derive(Clone, Debug)]
pub struct RingFrame {
    /// Its number.
    pub t: u64,
    /// The lineage before it.
    pub prev_lineage: Lineage,
    /// The lineage after it.
    pub lineage: Lineage,
    /// An `annals.v1.Frame` as a field of a frame batch: tag, length, message.
    pub encoded: Bytes,
    /// The encoded `TxBody` in it.
    pub body: Bytes,
}

/// Frames with consecutive t.
#[derive(Debug, Default)]
pub struct Ring {
    frames: VecDeque<RingFrame>,
    bytes: usize,
    /// Frames up to this t are covered by the adopted root and may be evicted.
    covered_t: u64,
}

/// The result of reading from a position.
#[derive(Clone, Debug)]
pub enum Read {
    /// The next frames, oldest first; empty at the tip.
    Frames(Vec<RingFrame>),
    /// The position is beyond the tip: this member is lagging, or replaying its log after a restart.
    Ahead,
    /// The next frame has been evicted, so the reader must start from a root.
    Behind,
    /// The position's lineage does not match the database.
    Diverged,
}

impl Ring {
    /// Appends the next transaction. O(1).
    pub fn push(&mut self, frame: RingFrame) {
        debug_assert!(self.frames.back().is_none_or(|last| last.t + 1 == frame.t), "the feed has no holes");
        self.bytes += frame.encoded.len();
        self.frames.push_back(frame);
        self.trim();
    }

    /// Adds the transactions directly before the first frame, which no root covers.
    pub(super) fn prepend(&mut self, frames: Vec<RingFrame>) {
        for frame in frames.into_iter().rev() {
            debug_assert!(self.first_t().is_none_or(|t| frame.t + 1 == t), "the feed has no holes");
            (self.bytes, self.covered_t) = (self.bytes + frame.encoded.len(), frame.t - 1);
            self.frames.push_front(frame);
        }
    }

    /// The t of the first frame.
    pub(super) fn first_t(&self) -> Option<u64> {
        self.frames.front().map(|frame| frame.t)
    }

    /// Records that the adopted root covers everything up to `t`.
    pub fn cover(&mut self, t: u64) {
        self.covered_t = self.covered_t.max(t);
        self.trim();
    }

    /// Evicts all covered frames regardless of size, after an excision.
    pub fn forget_covered(&mut self) {
        self.evict(u64::MAX, 0);
    }

    /// The size of the frames up to `t` that the adopted root does not cover. O(uncovered frames).
    pub(super) fn bytes_to_cover(&self, t: u64) -> u64 {
        let uncovered = self.frames.iter().rev().take_while(|frame| frame.t > self.covered_t);
        uncovered.filter(|frame| frame.t <= t).map(|frame| frame.encoded.len() as u64).sum()
    }

    /// Evicts the covered frames up to `t`, except the newest of them that fit into `kept` bytes.
    pub(super) fn evict(&mut self, t: u64, mut kept: u64) {
        let mut count = self.frames.partition_point(|frame| frame.t <= t.min(self.covered_t));
        while count > 0
            && let Some(left) = kept.checked_sub(self.frames[count - 1].encoded.len() as u64)
        {
            (count, kept) = (count - 1, left);
        }
        self.bytes -= self.frames.drain(..count).map(|frame| frame.encoded.len()).sum::<usize>();
        self.frames.shrink_to(2 * self.frames.len());
    }

    /// The bytes held.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes of the transactions after `covered`. O(frames after it).
    #[must_use]
    pub fn uncovered_bytes(&self, covered: u64) -> u64 {
        self.frames
            .iter()
            .rev()
            .take_while(|frame| frame.t > covered)
            .map(|frame| frame.body.len() as u64)
            .sum()
    }

    /// Reads the frames after `(t, lineage)`, up to `max_bytes` but at least one if there is any. `tip` is the latest
    /// committed position. O(frames returned).
    #[must_use]
    pub fn read(&self, t: u64, lineage: Lineage, tip: (u64, Lineage), max_bytes: usize) -> Read {
        if t > tip.0 {
            return Read::Ahead;
        }
        if t == tip.0 {
            return if lineage == tip.1 { Read::Frames(Vec::new()) } else { Read::Diverged };
        }
        let Some(first) = self.frames.front().filter(|first| first.t <= t + 1) else { return Read::Behind };
        let start = usize::try_from(t + 1 - first.t).expect("a ring is far smaller than the address space");
        let Some(next) = self.frames.get(start) else { return Read::Behind };
        if next.prev_lineage != lineage {
            return Read::Diverged;
        }
        let mut bytes = 0;
        // A frame enters the ring just before the tip advances. A reader beyond the tip would appear to have diverged.
        let within = |frame: &&RingFrame| {
            let first = bytes == 0;
            bytes += frame.encoded.len();
            frame.t <= tip.0 && (first || bytes <= max_bytes)
        };
        Read::Frames(self.frames.range(start..).take_while(within).cloned().collect())
    }

    fn trim(&mut self) {
        while let Some(first) = self.frames.front().filter(|_| self.bytes > KEEP_BYTES) {
            if first.t > self.covered_t {
                return;
            }
            self.bytes -= first.encoded.len();
            self.frames.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(count: u64, size: usize) -> (Ring, Vec<Lineage>) {
        let (mut ring, mut lineages) = (Ring::default(), vec![Lineage::default()]);
        for t in 1..=count {
            let body = Bytes::from(vec![u8::try_from(t % 251).unwrap(); size]);
            let prev_lineage = lineages[lineages.len() - 1];
            let lineage = prev_lineage.next(&body);
            ring.push(RingFrame { t, prev_lineage, lineage, encoded: body.clone(), body });
            lineages.push(lineage);
        }
        (ring, lineages)
    }

    fn ts(read: Read) -> Vec<u64> {
        match read {
            Read::Frames(frames) => frames.iter().map(|frame| frame.t).collect(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_cursor_reads_on_from_its_position_in_bounded_steps() {
        let (ring, lineages) = filled(5, 10);
        let tip = (5, lineages[5]);
        assert_eq!(ts(ring.read(0, lineages[0], tip, 25)), [1, 2]);
        assert_eq!(ts(ring.read(2, lineages[2], tip, 1)), [3], "never none if there is one");
        assert_eq!(ts(ring.read(5, lineages[5], tip, 25)), [0; 0]);
    }

    #[test]
    fn a_cursor_of_another_chain_is_told_so() {
        let (ring, lineages) = filled(3, 10);
        let tip = (3, lineages[3]);
        assert!(matches!(ring.read(2, Lineage([9; 16]), tip, 99), Read::Diverged));
        assert!(matches!(ring.read(3, Lineage([9; 16]), tip, 99), Read::Diverged));
        assert!(matches!(ring.read(4, lineages[3], tip, 99), Read::Ahead), "nothing can be said of it yet");
    }

    #[test]
    fn only_covered_frames_go() {
        let (mut ring, lineages) = filled(70, 1 << 20);
        assert_eq!(ring.bytes(), 70 << 20, "nothing is covered yet");
        ring.cover(3);
        assert_eq!(ring.bytes(), 67 << 20);
        ring.evict(70, 0);
        assert_eq!(ring.bytes(), 67 << 20, "the budget evicts no uncovered frame");
        ring.cover(70);
        assert_eq!(ring.bytes(), KEEP_BYTES);
        assert!(matches!(ring.read(0, lineages[0], (70, lineages[70]), 9), Read::Behind));
        ring.evict(70, 5 << 19);
        assert_eq!(ring.bytes(), 2 << 20);
        ring.forget_covered();
        assert_eq!(ring.bytes(), 0);
        assert!(matches!(ring.read(69, lineages[69], (70, lineages[70]), 9), Read::Behind));
    }
}
