//! The location that one run copies to, shared by the concurrent copies of its databases.
//!
//! Their roots are added in batches: one thread takes all that are waiting, so that they share a lock, requests and
//! syncs. The listing names the files of all databases, so it is written only by [`Destination::write_listing`]. Until
//! then, readers on a web server see the earlier state, and the tails that new roots cover stay. All calls block.

use std::collections::HashMap;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_client::{Code, Error};
use annals_db::segment::Hash;
use annals_db::{Incarnation, T};
use annals_store::{Location, Losses, Position, RemoteSegments, Store, Walk};
use bytes::Bytes;

use super::history::{Existing, NewRoot, add_restore_points};
use super::location;
use super::progress::{Event, Reporter};

/// The number of databases that are copied at a time, and so the maximum size of a batch.
pub(super) const CONCURRENCY: usize = 64;
/// The number of inner nodes that are read at a time.
const WALK_STEP: usize = 64;

/// An existing backup that fetches missing segments from a source.
pub(super) struct Destination {
    pub store: Store,
    /// The files that it had lost when it was opened.
    pub losses: Losses,
    requests: SyncSender<Request>,
    count: Box<dyn Fn(u64) + Send + Sync>,
    /// The t of each root that has been added since the listing was written.
    unlisted: Mutex<HashMap<Incarnation, T>>,
}

/// The result of adding a root.
pub(super) struct Added {
    /// The t of the newest restore point, which may be later than that of the root.
    pub t: T,
    /// The size of the root's new segments.
    pub bytes: u64,
}

struct Request {
    new: NewRoot,
    existing: Existing,
    reply: SyncSender<Result<Added, Error>>,
}

/// Adds the batches. It stops when its [`Destination`] is dropped.
struct Writer {
    store: Store,
    /// The sizes of the fetched segments that have not been attributed to a root yet.
    fetched: Arc<Mutex<HashMap<Hash, u64>>>,
    reporter: Reporter,
}

impl Destination {
    /// Opens the backup in `to`. `count` receives the size of everything that is copied.
    pub(super) fn open(
        to: &Location,
        source: Arc<RemoteSegments>,
        count: impl Fn(u64) + Clone + Send + Sync + 'static,
        reporter: Reporter,
    ) -> Result<Destination, Error> {
        let fetched = Arc::new(Mutex::new(HashMap::new()));
        let sizes = fetched.clone();
        let source: Arc<RemoteSegments> = Arc::new(move |names| {
            let found = source(names)?;
            lock(&sizes).extend(found.iter().map(|(name, stored)| (Hash(*name), stored.len() as u64)));
            Ok(found)
        });
        let store = location::open_fetching(to, source, count.clone())?;
        let losses = store.find_losses()?;
        let (requests, received) = sync_channel(CONCURRENCY);
        let writer = Writer { store: store.clone(), fetched, reporter };
        let thread = std::thread::Builder::new().name("annals-backup".to_owned());
        thread
            .spawn(move || writer.run(&received))
            .map_err(|error| Error::new(Code::Storage, format!("cannot start a thread: {error}")))?;
        Ok(Destination { store, losses, requests, count: Box::new(count), unlisted: Mutex::default() })
    }

    /// Makes `new` a restore point with the next batch. See [`add_restore_points`].
    pub(super) fn add_root(&self, new: NewRoot, existing: Existing) -> Result<Added, Error> {
        let (incarnation, t, (reply, replied)) = (new.incarnation, new.t, sync_channel(1));
        let added =
            self.requests.send(Request { new, existing, reply }).ok().and_then(|()| replied.recv().ok());
        let added = added
            .ok_or_else(|| Error::new(Code::Internal, "the thread that copies segments has stopped"))??;
        if added.t == t {
            lock(&self.unlisted).insert(incarnation, t);
        }
        Ok(added)
    }

    /// Appends the encoded transactions that follow `from`, and returns the number of bytes written.
    pub(super) fn append(
        &self,
        incarnation: Incarnation,
        from: Position,
        bodies: &[Bytes],
    ) -> Result<u64, Error> {
        self.store.put_piece(incarnation, from, bodies).inspect(|bytes| (self.count)(*bytes))
    }

    /// Brings the listing up to date, and removes the tails that new roots cover. Linear in the number of databases.
    pub(super) fn write_listing(&self) -> Result<(), Error> {
        let roots = std::mem::take(&mut *lock(&self.unlisted));
        self.store.list_and_trim(&roots)
    }
}

impl Writer {
    fn run(&self, requests: &Receiver<Request>) {
        while let Ok(first) = requests.recv() {
            let batch: Vec<Request> =
                [first].into_iter().chain(requests.try_iter().take(CONCURRENCY)).collect();
            for (request, added) in batch.iter().zip(self.add(&batch)) {
                // The caller waits for this.
                let _ = request.reply.send(added);
            }
        }
    }

    fn add(&self, batch: &[Request]) -> Vec<Result<Added, Error>> {
        match self.store.is_pruned() {
            Ok(true) => self.reporter.report(Event::WaitingForPrune),
            Ok(false) => {}
            Err(error) => return batch.iter().map(|_| Err(error.clone())).collect(),
        }
        let is_checked = batch.iter().any(|request| request.existing == Existing::Check);
        let existing = if is_checked { Existing::Check } else { Existing::Trust };
        let roots: Vec<&NewRoot> = batch.iter().map(|request| &request.new).collect();
        let reached = Vec::from_iter(roots.iter().zip(add_restore_points(&self.store, &roots, existing)));
        self.store.overlap(&reached, |(new, t)| {
            let t = t.clone()?;
            Ok(Added { t, bytes: if t == new.t { self.take_fetched(new.root)? } else { 0 } })
        })
    }

    /// The size of the fetched segments of `root` that no other root has claimed.
    fn take_fetched(&self, root: Hash) -> Result<u64, Error> {
        let (mut walk, mut bytes) = (Walk::new([root]), 0);
        loop {
            let mut some = walk.step(WALK_STEP);
            let mut fetched = lock(&self.fetched);
            bytes += some.iter().filter_map(|(hash, _)| fetched.remove(hash)).sum::<u64>();
            if some.is_empty() || fetched.is_empty() {
                return Ok(bytes);
            }
            drop(fetched);
            some.retain(|(_, height)| *height > 0);
            let inner = self.store.port().get(&Vec::from_iter(some.iter().map(|(hash, _)| *hash)))?;
            for (segment, (_, height)) in inner.iter().zip(some) {
                walk.descend(segment, height);
            }
        }
    }
}

fn lock<V>(mutex: &Mutex<V>) -> MutexGuard<'_, V> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
