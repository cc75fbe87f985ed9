//! The newest committed transactions of one database, encoded once for every subscriber.
//!
//! A ring keeps everything newer than the root adopted here, and up to [`KEEP_BYTES`] beside. Subscribers are cursors:
//! they read from any t it still holds; there is no queue a subscriber.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::machine::Lineage;

/// How much is kept beyond what the adopted root does not cover.
pub const KEEP_BYTES: usize = 64 << 20;

/// One committed transaction on its way to subscribers.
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

/// Frames of dense, ascending t.
#[derive(Debug, Default)]
pub struct Ring {
    frames: VecDeque<RingFrame>,
    bytes: usize,
    /// Covered by the adopted root: free to go.
    covered_t: u64,
}

/// What a cursor finds.
#[derive(Clone, Debug)]
pub enum Read {
    /// The next frames, oldest first; empty at the tip.
    Frames(Vec<RingFrame>),
    /// The cursor is beyond the tip: this member lags, or reads its log again after a start.
    Ahead,
    /// The ring no longer holds what follows: read a root first.
    Behind,
    /// The cursor's lineage is not this database's.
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

    /// Everything up to `t` is in the root that this member reads.
    pub fn cover(&mut self, t: u64) {
        self.covered_t = self.covered_t.max(t);
        self.trim();
    }

    /// Lets all go that the root covers, however little it is: something of it was excised.
    pub fn forget_covered(&mut self) {
        let count = self.frames.partition_point(|frame| frame.t <= self.covered_t);
        self.bytes -= self.frames.drain(..count).map(|frame| frame.encoded.len()).sum::<usize>();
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

    /// What follows the position `(t, lineage)`, at most `max_bytes` of it but never none if there is one. `tip` is the
    /// newest committed position. O(frames answered).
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
        // A frame is in the ring a moment before the tip says so: what is read ahead would look like another history.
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
        ring.cover(70);
        assert_eq!(ring.bytes(), KEEP_BYTES);
        assert!(matches!(ring.read(0, lineages[0], (70, lineages[70]), 9), Read::Behind));
        ring.forget_covered();
        assert_eq!(ring.bytes(), 0);
        assert!(matches!(ring.read(69, lineages[69], (70, lineages[70]), 9), Read::Behind));
    }
}
