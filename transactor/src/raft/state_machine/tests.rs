//! Tests that the state machine never blocks the tasks on its threads, including Raft's own.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use annals_edn::Code;
use futures_util::stream;

use super::super::types::{CommandBytes, Entry, log_id};
use super::*;

/// A machine that is nothing but this.
struct Doing<F>(F);

impl<F: FnMut() -> Result<(), Error> + Send + Sync + 'static> Replicated for Doing<F> {
    fn apply(&mut self, _: LogPosition, _: &Bytes) -> Result<CommandResult, Error> {
        (self.0)().map(|()| CommandResult::Done)
    }

    fn skip(&mut self, _: LogPosition) {}

    fn checkpoint(&mut self) -> Option<(LogPosition, Bytes)> {
        None
    }

    fn install(&mut self, _: Option<LogPosition>, _: &Bytes) -> Result<(), Error> {
        (self.0)()
    }
}

fn adapter(doing: impl FnMut() -> Result<(), Error> + Send + Sync + 'static) -> Adapter {
    Adapter::new(Box::new(Doing(doing)), SnapshotLocation::Memory, StorageRetry::default()).unwrap()
}

fn commands(
    count: u64,
    bytes: usize,
) -> impl Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send {
    let command = move |index| {
        let payload = EntryPayload::Normal(CommandBytes(Bytes::from(vec![0; bytes])));
        Ok((Entry { log_id: log_id(1, index), payload }, None))
    };
    stream::iter((1..=count).map(command))
}

/// A machine that waits, blocking, for what another task does, and that task.
fn waiting() -> (Adapter, impl Future<Output = ()> + Send + 'static) {
    let (done, wait) = mpsc::channel();
    let wait = Mutex::new(wait);
    let adapter = adapter(move || {
        let another = wait.lock().unwrap().recv_timeout(Duration::from_secs(20));
        another.map_err(|_| Error::new(Code::Internal, "the other task had no thread to run on"))
    });
    (adapter, async move { done.send(()).unwrap() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_large_command_is_applied_beside_the_other_tasks() {
    let (mut adapter, another) = waiting();
    let applied = tokio::spawn(async move {
        tokio::spawn(another);
        adapter.apply(commands(1, TURN_BYTES)).await
    });
    applied.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_snapshot_is_installed_beside_the_other_tasks() {
    let (mut adapter, another) = waiting();
    let installed = tokio::spawn(async move {
        tokio::spawn(another);
        adapter.install_snapshot(&SnapshotMeta::default(), Bytes::new()).await
    });
    installed.await.unwrap().unwrap();
}

#[tokio::test]
async fn many_small_commands_give_way_to_the_other_tasks() {
    let (ran, seen) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
    let mut adapter = adapter({
        let (ran, seen) = (Arc::clone(&ran), Arc::clone(&seen));
        move || {
            seen.store(ran.load(Ordering::Relaxed), Ordering::Relaxed);
            Ok(())
        }
    });
    tokio::spawn(async move { ran.store(true, Ordering::Relaxed) });
    adapter.apply(commands(1_000, 10)).await.unwrap();
    assert!(seen.load(Ordering::Relaxed), "the other task ran before the last command");
}

#[tokio::test]
async fn a_store_that_hiccups_does_not_stop_a_member_that_is_given_a_snapshot() {
    let mut hiccups = 2;
    let mut adapter = adapter(move || {
        hiccups -= 1;
        if hiccups == 0 { Ok(()) } else { Err(Error::new(Code::SegmentUnavailable, "for now")) }
    });
    adapter.install_snapshot(&SnapshotMeta::default(), Bytes::new()).await.unwrap();
}
