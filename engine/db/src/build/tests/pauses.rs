//! Tests that pausing a job does not change its output.

use std::cell::Cell;

use super::*;

thread_local! {
    static PAUSES: Cell<u64> = const { Cell::new(0) };
}

/// Notes how often the job has paused by each segment.
struct Paced(Vec<u64>);

impl SegmentSink for Paced {
    fn put(&mut self, _: Hash, _: &[u8]) -> Result<()> {
        self.0.push(PAUSES.get());
        Ok(())
    }

    fn pace(&self) -> Pace {
        Pace::new(|| PAUSES.set(PAUSES.get() + 1))
    }
}

#[test]
fn a_job_pauses_while_it_sorts_and_writes_the_same_root() {
    const FACTS: u64 = 20_000;
    let db = with(&start(), (0..FACTS).map(|n| (n * 7919 % FACTS, "size", Value::Long(1), true)).collect());
    let job = Build { incarnation: INCARNATION, raft_index: 1 };
    let root = |sink: &mut dyn SegmentSink| build(&db, job, Lineage::default(), sink).unwrap();
    let mut paced = Paced(Vec::new());
    assert_eq!(root(&mut paced), root(&mut PortSink::new(&MemoryPort::default())));
    // More than the passes over the facts alone would make.
    assert!(paced.0[0] > FACTS / 25, "{} pauses before the first segment", paced.0[0]);
}
