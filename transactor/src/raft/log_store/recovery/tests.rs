//! Tests with every single-bit flip and every torn write, in both entry formats.

use bytes::Bytes;
use raft_log::codeq::Encode;

use super::super::record::VoteRecord;
use super::*;

/// Where the file begins in the log.
const START: u64 = 1_000;

/// A file of the log as it is written, write after write, each synced before the next.
#[derive(Default)]
struct Written {
    bytes: Vec<u8>,
    /// where each write ends
    ends: Vec<usize>,
    index: u64,
    first_version: bool,
}

impl Written {
    fn put(&mut self, record: &RaftLogRecord<LogTypes>) {
        record.encode(&mut self.bytes).unwrap();
    }

    fn synced(&mut self) {
        self.ends.push(self.bytes.len());
    }

    fn vote(&mut self) {
        self.put(&WALRecord::Action(RaftLogAction::SaveVote(VoteRecord([3; 17]))));
        self.synced();
    }

    /// Entries of these sizes in one write, behind a commit mark and a truncation that ride with it.
    fn entries(&mut self, sizes: &[usize]) {
        let settled = (!self.first_version).then(|| START + self.ends.last().map_or(0, |end| *end as u64));
        self.put(&WALRecord::Action(RaftLogAction::Commit((1, self.index))));
        self.put(&WALRecord::Action(RaftLogAction::TruncateAfter(None)));
        for size in sizes {
            self.index += 1;
            let payload = (0..*size).map(|at| (at as u64 * 7 + self.index) as u8).collect::<Vec<_>>();
            let entry = PayloadRecord { payload: Bytes::from(payload), settled };
            self.put(&WALRecord::Action(RaftLogAction::Append((1, self.index), entry)));
        }
        self.synced();
    }

    fn end(&self, write: usize) -> usize {
        self.ends[write]
    }
}

fn file(first_version: bool) -> Written {
    let mut written = Written { first_version, ..Written::default() };
    written.put(&WALRecord::Checkpoint(Default::default()));
    written.vote();
    written.entries(&[10, 1, 700]);
    written.vote();
    written.entries(&[300, 20, 1_500, 40]);
    written
}

#[test]
fn a_flipped_bit_is_damage_wherever_it_is() {
    for first_version in [false, true] {
        let written = file(first_version);
        let mut bytes = written.bytes.clone();
        assert_eq!(WholeRecords::of(&bytes, START).unwrap().end, bytes.len());
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            let read = WholeRecords::of(&bytes, START);
            assert!(read.is_err(), "bit {bit} of {}, first version: {first_version}", bytes.len() * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}

#[test]
fn a_write_cut_short_anywhere_is_cut_off_and_what_was_synced_stays() {
    for first_version in [false, true] {
        let written = file(first_version);
        for length in written.end(2)..written.bytes.len() {
            let end = WholeRecords::of(&written.bytes[..length], START).unwrap().end;
            assert!(
                (written.end(2)..=length).contains(&end),
                "cut at {length}, first version: {first_version}"
            );
        }
    }
}

#[test]
fn a_write_of_which_sectors_are_missing_is_cut_off() {
    let written = file(false);
    let synced = written.end(2);
    let sectors: Vec<usize> = (synced / SECTOR..written.bytes.len().div_ceil(SECTOR)).collect();
    for lost in 1_u32..1 << sectors.len() {
        let mut bytes = written.bytes.clone();
        for sector in sectors.iter().filter(|sector| lost & 1 << (*sector - sectors[0]) != 0) {
            let end = ((sector + 1) * SECTOR).min(bytes.len());
            bytes[(sector * SECTOR).max(synced)..end].fill(0);
        }
        let end = WholeRecords::of(&bytes, START).map(|whole| whole.end);
        assert!(end.as_ref().is_ok_and(|end| (synced..bytes.len()).contains(end)), "{lost:b}: {end:?}");
    }
}

#[test]
fn a_file_that_grew_before_its_bytes_came_is_cut_back() {
    let mut bytes = file(false).bytes;
    let length = bytes.len();
    for more in [1, 3, 4, 100, 5_000] {
        bytes.resize(length + more, 0);
        assert_eq!(WholeRecords::of(&bytes, START).unwrap().end, length, "{more} zeros");
    }
}

#[test]
fn a_sector_that_was_on_disk_and_is_gone_is_damage() {
    for first_version in [false, true] {
        let mut written = file(first_version);
        written.entries(&[5]);
        let mut bytes = written.bytes;
        bytes[SECTOR..2 * SECTOR].fill(0);
        assert_eq!(WholeRecords::of(&bytes, START).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}

#[test]
fn bytes_that_nobody_wrote_are_damage() {
    let mut bytes = file(false).bytes;
    bytes.extend([0xa5; 100]);
    assert_eq!(WholeRecords::of(&bytes, START).unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[test]
fn only_what_is_not_known_to_be_on_disk_is_written_again() {
    let written = file(false);
    assert_eq!(WholeRecords::of(&written.bytes, START).unwrap().settled, START + written.end(2) as u64);
    assert_eq!(WholeRecords::of(&file(true).bytes, START).unwrap().settled, 0);
}
