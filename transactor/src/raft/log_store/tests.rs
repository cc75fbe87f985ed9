//! openraft's storage test suite, and tests of file corruption and read limits.

use std::fs::{self, File};
use std::time::SystemTime;

use annals_edn::Error;
use bytes::Bytes;
use openraft::StorageError;
use openraft::storage::RaftStateMachine;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::super::memory_log::MemoryLog;
use super::super::state_machine::{Adapter, Replicated, SnapshotLocation};
use super::super::storage_retry::StorageRetry;
use super::super::types::CommandBytes;
use super::*;
use crate::machine::{CommandResult, LogPosition};

/// A machine whose every entry is covered at once.
#[derive(Default)]
struct Plain(Option<LogPosition>);

impl Replicated for Plain {
    fn apply(&mut self, position: LogPosition, _: &Bytes) -> Result<CommandResult, Error> {
        self.0 = Some(position);
        Ok(CommandResult::Done)
    }

    fn skip(&mut self, position: LogPosition) {
        self.0 = Some(position);
    }

    fn checkpoint(&mut self) -> Option<(LogPosition, Bytes)> {
        Some((self.0.unwrap_or_default(), Bytes::new()))
    }

    fn install(&mut self, position: Option<LogPosition>, _: &Bytes) -> Result<(), Error> {
        self.0 = position;
        Ok(())
    }
}

struct OnDisk;

impl StoreBuilder<Types, DiskLog, Adapter, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, DiskLog, Adapter), StorageError<Types>> {
        let dir = tempfile::tempdir().unwrap();
        let place = SnapshotLocation::File(dir.path().join("snapshot"));
        let adapter = Adapter::new(Box::new(Plain::default()), place, StorageRetry::default()).unwrap();
        fs::create_dir(dir.path().join("log")).unwrap();
        let log = open(&dir.path().join("log"), false).unwrap();
        Ok((dir, log, adapter))
    }
}

struct InMemory;

impl StoreBuilder<Types, MemoryLog, Adapter, ()> for InMemory {
    async fn build(&self) -> Result<((), MemoryLog, Adapter), StorageError<Types>> {
        Ok((
            (),
            MemoryLog::default(),
            Adapter::new(Box::new(Plain::default()), SnapshotLocation::Memory, StorageRetry::default())
                .unwrap(),
        ))
    }
}

#[tokio::test]
async fn the_log_on_disk_passes_openrafts_suite() {
    Suite::test_all(OnDisk).await.unwrap();
}

#[tokio::test]
async fn the_log_in_memory_passes_openrafts_suite() {
    Suite::test_all(InMemory).await.unwrap();
}

fn entry(index: u64, size: usize) -> Entry {
    let command = CommandBytes(Bytes::from(vec![u8::try_from(index % 251).unwrap(); size]));
    Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(command) }
}

/// Appends and waits until it is durable.
async fn append(log: &mut DiskLog, entries: Vec<Entry>) {
    let (tx, rx) = oneshot::channel();
    {
        let settled = Some(log.settled.load(Ordering::Acquire));
        let mut writer = log.write();
        let records = entries.iter().map(|entry| {
            let payload = codec::payload_to_bytes(&entry.payload);
            (id_to_key(&entry.log_id), PayloadRecord { payload, settled })
        });
        let end = writer.append(records).unwrap();
        let end = end.offset + end.size;
        writer.flush(true, log.once_on_disk(end, Caller::Waiter(tx))).unwrap();
    }
    rx.await.unwrap().unwrap();
}

#[tokio::test]
async fn reads_for_replication_are_bounded_in_entries_and_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), false).unwrap();
    append(&mut log, (0..1_000).map(|index| entry(index, 10)).collect()).await;
    append(&mut log, (1_000..1_010).map(|index| entry(index, READ_MAX_BYTES / 2)).collect()).await;
    assert_eq!(log.limited_get_log_entries(0, 1_000).await.unwrap().len(), 256);
    assert_eq!(log.limited_get_log_entries(1_000, 1_010).await.unwrap().len(), 1);
    assert_eq!(log.limited_get_log_entries(999, 1_010).await.unwrap().len(), 2);
}

fn open(dir: &Path, has_begun: bool) -> io::Result<DiskLog> {
    DiskLog::open(dir, has_begun, DEFAULT_RETAINED_BYTES)
}

#[tokio::test]
async fn the_log_is_retained_by_bytes() {
    const RETAINED: u64 = 100_000;
    let dir = tempfile::tempdir().unwrap();
    let mut log = DiskLog::open(dir.path(), false, RETAINED).unwrap();
    append(&mut log, (0..8).map(|index| entry(index, 10_000)).collect()).await;
    assert_eq!(log.surplus(7), None, "everything is within the retained part");
    for index in 8..50 {
        append(&mut log, vec![entry(index, 10_000)]).await;
    }
    let surplus = log.surplus(49).unwrap();
    assert!((34..40).contains(&surplus), "{surplus}");
    assert!(log.surplus(20).is_some_and(|index| (15..=20).contains(&index)), "only what is covered");
    log.purge(entry(surplus, 0).log_id).await.unwrap();
    log.read().wait_worker_idle().unwrap();
    let size: u64 =
        fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum();
    assert!((RETAINED..RETAINED * 8 / 5).contains(&size), "{size}");
    assert_eq!(log.surplus(49), None);
}

#[tokio::test]
async fn entries_to_apply_arrive_in_order_and_their_commands_are_read_separately() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), false).unwrap();
    append(&mut log, (0..6).map(|index| entry(index, READ_MAX_BYTES / 3)).collect()).await;
    let streamed: Vec<Entry> = log.entries_stream(1..6).await.try_collect().await.unwrap();
    assert_eq!(streamed, (1..6).map(|index| entry(index, 0)).collect::<Vec<_>>());
    for Entry { log_id, .. } in streamed {
        let command = EntryPayload::Normal(CommandBytes(log.command(log_id).unwrap()));
        assert_eq!(command, entry(log_id.index(), READ_MAX_BYTES / 3).payload);
    }
    assert!(log.command(entry(6, 0).log_id).is_err());
    assert!(log.command(log_id(99, 5)).is_err(), "the entry is of another term");
}

/// The newest file of the log and its length.
fn newest_file(dir: &Path) -> (std::path::PathBuf, u64) {
    let files = fs::read_dir(dir).unwrap().map(|item| item.unwrap().path());
    let logs = files.filter(|path| path.to_string_lossy().contains("wal"));
    let newest = logs.max().expect("a log has a file");
    let length = fs::metadata(&newest).unwrap().len();
    (newest, length)
}

async fn written(dir: &Path) {
    let mut log = open(dir, false).unwrap();
    log.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    append(&mut log, (0..20).map(|index| entry(index, 100)).collect()).await;
}

#[tokio::test]
async fn a_record_cut_short_is_dropped_and_what_is_before_it_stays() {
    let dir = tempfile::tempdir().unwrap();
    written(dir.path()).await;
    let (newest, length) = newest_file(dir.path());
    File::options().write(true).open(newest).unwrap().set_len(length - 7).unwrap();
    let mut log = open(dir.path(), false).unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 18)));
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new_committed(1, 1)));
}

#[tokio::test]
async fn a_flipped_bit_is_damage_and_not_a_shorter_log() {
    let dir = tempfile::tempdir().unwrap();
    written(dir.path()).await;
    let (newest, length) = newest_file(dir.path());
    let mut bytes = fs::read(&newest).unwrap();
    bytes[usize::try_from(length).unwrap() / 2] ^= 1;
    fs::write(&newest, bytes).unwrap();
    assert_eq!(open(dir.path(), false).err().unwrap().kind(), io::ErrorKind::InvalidData);
}

#[tokio::test]
async fn what_may_not_be_on_disk_is_written_again_before_it_counts() {
    let dir = tempfile::tempdir().unwrap();
    written(dir.path()).await;
    let (newest, length) = newest_file(dir.path());
    File::options().write(true).open(&newest).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let before = fs::read(&newest).unwrap();
    drop(open(dir.path(), false).unwrap());
    assert!(fs::metadata(&newest).unwrap().modified().unwrap() > SystemTime::UNIX_EPOCH);
    assert_eq!(fs::read(&newest).unwrap()[..usize::try_from(length).unwrap()], before);
}

#[tokio::test]
async fn a_log_goes_on_while_no_new_file_can_be_begun() {
    use raft_log::chunked_wal::{ChunkId, Config};

    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("raft");
    fs::create_dir(&place).unwrap();
    let mut log = open(&place, false).unwrap();
    // Directories occupy every name that the next file could have.
    let names = (0..1000).map(|bytes| Config::chunk_file_name(ChunkId(DEFAULT_RETAINED_BYTES / 2 + bytes)));
    let obstacles = Vec::from_iter(names.map(|name| place.join(name)));
    obstacles.iter().for_each(|obstacle| fs::create_dir(obstacle).unwrap());
    log.append([entry(1, DEFAULT_RETAINED_BYTES as usize / 2)], IoFlushed::noop()).await.unwrap();
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    obstacles.iter().for_each(|obstacle| fs::remove_dir(obstacle).unwrap());
    assert_eq!(fs::read_dir(&place).unwrap().count(), 2, "the lock and the first file");
    log.append([entry(2, 10)], IoFlushed::noop()).await.unwrap();
    drop(log);
    let mut log = open(&place, false).unwrap();
    assert_eq!(log.try_get_log_entries(1..3).await.unwrap().len(), 2);
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(1, 1)));
    let files = fs::read_dir(&place).unwrap().count();
    assert_eq!(files, 3, "the lock, and a second file once one could be begun");
}

#[tokio::test]
async fn a_log_that_is_gone_is_refused_again_and_again() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path(), false).unwrap());
    drop(open(dir.path(), true).expect("nothing was written to it, and it is there"));
    let (newest, _) = newest_file(dir.path());
    for left in [5, 0] {
        File::options().write(true).open(&newest).unwrap().set_len(left).unwrap();
        for _ in 0..2 {
            assert_eq!(open(dir.path(), true).err().unwrap().kind(), io::ErrorKind::InvalidData);
        }
        fs::write(&newest, []).unwrap();
    }
}

#[tokio::test]
async fn snapshots_are_kept_in_a_file_and_read_again() {
    let dir = tempfile::tempdir().unwrap();
    let place = || SnapshotLocation::File(dir.path().join("snapshot"));
    let machine = Plain(Some(LogPosition { term: 1, index: 9 }));
    let adapter = |machine| Adapter::new(Box::new(machine), place(), StorageRetry::default());
    let mut first = adapter(machine).unwrap();
    let mut builder = first.try_create_snapshot_builder(true).await.unwrap();
    let built = openraft::RaftSnapshotBuilder::build_snapshot(&mut builder).await.unwrap();
    let mut again = adapter(Plain::default()).unwrap();
    let read = again.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!((read.meta, read.snapshot), (built.meta, built.snapshot));
    let mut bytes = fs::read(dir.path().join("snapshot")).unwrap();
    bytes[20] ^= 1;
    fs::write(dir.path().join("snapshot"), bytes).unwrap();
    let error = adapter(Plain::default()).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

fn saying(index: u64, text: &'static [u8]) -> Entry {
    let payload = EntryPayload::Normal(CommandBytes(Bytes::from_static(text)));
    Entry { log_id: log_id(1, index), payload }
}

/// Whether some file in `dir` has these bytes.
fn has(dir: &std::path::Path, word: &[u8]) -> bool {
    let files = fs::read_dir(dir).unwrap().map(|entry| fs::read(entry.unwrap().path()).unwrap());
    files.into_iter().any(|bytes| bytes.windows(word.len()).any(|part| part == word))
}

#[tokio::test]
async fn a_sweep_leaves_no_byte_of_what_is_purged() {
    let dir = tempfile::tempdir().unwrap();
    let has = |word: &[u8]| has(dir.path(), word);
    let mut log = open(dir.path(), false).unwrap();
    log.append([saying(0, b"a secret"), saying(1, b"and another")], IoFlushed::noop()).await.unwrap();
    log.save_committed(Some(log_id(1, 1))).await.unwrap();
    log.begin_sweep().unwrap();
    log.append([saying(2, b"what follows")], IoFlushed::noop()).await.unwrap();
    log.purge(log_id(1, 0)).await.unwrap();
    assert!(!log.end_sweep().unwrap());
    drop(log);
    let mut log = open(dir.path(), true).unwrap();
    assert_eq!(log.unswept(), Some(1), "a restart goes on with it");
    assert!(has(b"a secret"));
    log.purge(log_id(1, 1)).await.unwrap();
    assert!(log.end_sweep().unwrap() && log.unswept().is_none());
    log.read().wait_worker_idle().unwrap();
    assert!(!has(b"secret") && !has(b"another") && has(b"what follows"));
    assert_eq!(log.try_get_log_entries(0..9).await.unwrap(), [saying(2, b"what follows")]);
}

#[tokio::test]
async fn what_a_snapshot_has_replaced_leaves_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), false).unwrap();
    log.append([saying(0, b"a secret"), saying(1, b"and another")], IoFlushed::noop()).await.unwrap();
    log.save_committed(Some(log_id(1, 1))).await.unwrap();
    log.purge(log_id(1, 1)).await.unwrap();
    assert_eq!(log.unswept(), None, "what was applied here is swept when something is excised");
    log.purge(log_id(2, 70)).await.unwrap();
    assert!(log.unswept().is_some());
    assert!(log.end_sweep().unwrap());
    log.read().wait_worker_idle().unwrap();
    assert!(!has(dir.path(), b"secret"));
}
