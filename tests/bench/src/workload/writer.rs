//! The writes of the `application` suite: a steady writer, and a deep history of updates.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{TrySendError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use annals_db::Db;
use annals_edn::Edn;
use anyhow::{Result, anyhow};

use crate::data::application::{Change, DataSet, HOT_ROWS, Row, hot_row};
use crate::random::Random;
use crate::store::Store;

/// The transactions per second of the steady writer.
pub const RATE: u64 = 200;
/// The transactions that are committed before the steady writer starts.
pub const BACKLOG: u64 = 10_000;
/// The transactions that are exported for the writer of PostgreSQL, enough for ten minutes.
const EXPORTED: u64 = BACKLOG + RATE * 600;
/// The updates of each hot row in the history.
const HOT_UPDATES: u64 = 1000;
/// The updates of other rows in the history. Half of them restore the original values.
const SCATTERED_UPDATES: u64 = 200_000;
/// The scattered updates in one transaction.
const UPDATES_PER_TRANSACTION: usize = 100;

/// Commits the first [`BACKLOG`] transactions of the steady writer.
///
/// # Errors
/// If a transaction fails.
pub fn write_backlog(store: &mut Store, data: &dyn DataSet) -> Result<()> {
    (0..BACKLOG).try_for_each(|number| commit(store, &data.write(number)))?;
    store.db.maintain();
    Ok(())
}

/// Runs `read` while one thread continues the writes after the backlog and another maintains the database, as in a peer. `read` is given
/// a function that returns the newest database value. Returns the transactions per second that the writer achieved.
///
/// # Errors
/// If `read` or a transaction fails.
pub fn while_writing(
    store: Store,
    data: &dyn DataSet,
    read: impl FnOnce(&dyn Fn() -> Db) -> Result<()>,
) -> Result<f64> {
    let shared = &Shared { newest: Mutex::new(store.db.clone()), stopped: AtomicBool::new(false) };
    let (wake, woken) = sync_channel(1);
    let last_wake = wake.clone();
    store.db.attach_maintainer(Arc::new(move || wake.try_send(()) != Err(TrySendError::Disconnected(()))));
    std::thread::scope(|scope| {
        let is_running = |_: &()| !shared.stopped.load(Ordering::Relaxed);
        scope.spawn(move || woken.iter().take_while(is_running).for_each(|()| shared.newest().maintain()));
        let writer = scope.spawn(move || {
            let rate = write_steadily(store, data, shared);
            shared.stopped.store(true, Ordering::Relaxed);
            let _ = last_wake.try_send(());
            rate
        });
        let stop = StopOnDrop(&shared.stopped);
        read(&|| shared.newest())?;
        drop(stop);
        writer.join().map_err(|_| anyhow!("the writer panicked"))?
    })
}

/// Updates hot rows many times and other rows once, and then restores their values.
///
/// # Errors
/// If a transaction fails.
pub fn write_history(store: &mut Store, data: &dyn DataSet) -> Result<()> {
    let (random, tables) = (&mut Random::keyed("history", 0), data.updated());
    for (table, columns) in tables {
        let count = data.count(table);
        // `source` is the row whose values `number` receives.
        let update = |number: u64, source: u64, columns: &[&str]| {
            let Row { table, mut cells, .. } = data.row(table, source);
            cells.retain(|(column, _)| columns.contains(column));
            Change::Update(Row::new(table, number, cells))
        };
        let updates = SCATTERED_UPDATES / 2 / tables.len() as u64;
        for restore in [false, true] {
            let scattered = |step: u64| {
                // The prime stride visits every row before it repeats one.
                let (number, column) = (step * 1_000_003 % count, step as usize % columns.len());
                update(number, if restore { number } else { random.below(count) }, &columns[column..=column])
            };
            let changes: Vec<Change> = (0..updates).map(scattered).collect();
            changes.chunks(UPDATES_PER_TRANSACTION).try_for_each(|changes| commit(store, changes))?;
        }
        for remaining in (0..HOT_UPDATES).rev() {
            let hot = (0..HOT_ROWS).map(|rank| hot_row(rank, count));
            let changes: Vec<Change> =
                hot.map(|row| update(row, (row + remaining) % count, columns)).collect();
            commit(store, &changes)?;
        }
    }
    store.db.maintain();
    Ok(())
}

/// Writes the transactions of the steady writer as SQL, one per line, unless `file` exists.
///
/// # Errors
/// If the file cannot be written.
pub fn export(file: &Path, data: &dyn DataSet) -> Result<()> {
    if !file.exists() {
        let line = |number| data.write(number).iter().map(Change::sql).collect::<String>() + "\n";
        std::fs::write(file, (0..EXPORTED).map(line).collect::<String>())?;
    }
    Ok(())
}

/// What the writer shares with the other threads.
struct Shared {
    newest: Mutex<Db>,
    stopped: AtomicBool,
}

impl Shared {
    fn newest(&self) -> Db {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Stops the writer even if the reader fails or panics.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn write_steadily(mut store: Store, data: &dyn DataSet, shared: &Shared) -> Result<f64> {
    let (started, mut written) = (Instant::now(), 0);
    while !shared.stopped.load(Ordering::Relaxed) {
        commit(&mut store, &data.write(BACKLOG + written))?;
        *shared.newest.lock().unwrap_or_else(PoisonError::into_inner) = store.db.clone();
        written += 1;
        std::thread::sleep(
            Duration::from_micros(written * 1_000_000 / RATE).saturating_sub(started.elapsed()),
        );
    }
    Ok(written as f64 / started.elapsed().as_secs_f64())
}

fn commit(store: &mut Store, changes: &[Change]) -> Result<()> {
    store.transact(&Edn::vector(changes.iter().map(Change::entity_map).collect::<Result<_>>()?))?;
    Ok(())
}
