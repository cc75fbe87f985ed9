//! Reads a database in a published store, such as a backup on a web server, and follows it without a server.
//!
//! [`Follower`] has no I/O or clock. An operation that lacks files fails internally and returns their names. The driver
//! fetches them and repeats the operation. `files` and `segments` hold what has been fetched, `listing` finds the
//! database, and `published` its newest value. Segments are verified by their hashes, and tail files by their lineages.

mod files;
mod listing;
mod published;
mod segments;

use std::sync::Arc;

use annals_db::layout;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};
use annals_live::Changes;
use annals_wire::encode_error;
use annals_wire::v1::Subscription;
use files::Files;
use listing::ListedStore;
use published::Published;
use segments::SegmentCache;

use crate::Result;
use crate::local::{Local, Pending};
use crate::v1::follower_input::Operation;
use crate::v1::{FetchedFile, FollowerInput, FollowerOutput, FollowerSettings};

const DEFAULT_CACHE_BYTES: usize = 128 << 20;

/// A read-only copy of a database in a published store. See `FollowerInput` for how to drive it.
pub struct Follower {
    files: Files,
    segments: Arc<SegmentCache>,
    database: Option<OpenDatabase>,
}

struct OpenDatabase {
    /// as the settings give it
    name: String,
    published: Published,
    local: Local,
}

impl Default for Follower {
    fn default() -> Follower {
        Follower::with_cache(DEFAULT_CACHE_BYTES)
    }
}

impl Follower {
    /// Runs one attempt of an operation.
    pub fn handle(&mut self, input: FollowerInput) -> FollowerOutput {
        let mut output = FollowerOutput::default();
        if input.files.is_empty() {
            self.begin(input.operation.as_ref());
        }
        let outcome = self.receive(input.files).and_then(|()| self.attempt(input.operation, &mut output));
        let segments = self.segments.take_missing();
        let missing: Vec<String> =
            self.files.take_missing().into_iter().chain(segments.iter().map(layout::segment)).collect();
        match outcome {
            Err(error) if error.code() == Code::SegmentUnavailable && !missing.is_empty() => {
                output.fetch = missing
            }
            Err(error) => output.error = encode_error(&error),
            // The engine also succeeds without the segments that it only wanted for a cache.
            Ok(()) => {}
        }
        output.basis_t = self.database.as_ref().map_or(0, |database| database.published.db.basis().0);
        output
    }

    /// The approximate memory of the cached segments, in bytes.
    #[must_use]
    pub fn cached_bytes(&self) -> usize {
        self.segments.bytes()
    }

    fn with_cache(bytes: usize) -> Follower {
        Follower { files: Files::default(), segments: Arc::new(SegmentCache::new(bytes)), database: None }
    }

    fn begin(&mut self, operation: Option<&Operation>) {
        if let Some(Operation::Open(FollowerSettings { cache_bytes, .. })) = operation {
            *self = match *cache_bytes {
                0 => Follower::default(),
                bytes => Follower::with_cache(usize::try_from(bytes).unwrap_or(usize::MAX)),
            };
        }
        self.files = Files::default();
        self.segments.begin_operation();
    }

    fn receive(&mut self, files: Vec<FetchedFile>) -> Result<()> {
        for FetchedFile { name, content } in files {
            match name.strip_prefix("seg/").and_then(|rest| Hash::from_hex(rest.split_once('/')?.1)) {
                Some(hash) => self.segments.insert(hash, content.as_deref())?,
                None => self.files.insert(name, content.as_deref()),
            }
        }
        self.segments.enforce_limit()
    }

    fn attempt(&mut self, operation: Option<Operation>, output: &mut FollowerOutput) -> Result<()> {
        match (operation, self.database.as_mut()) {
            (Some(Operation::Open(FollowerSettings { database: name, .. })), _) => {
                listing::check_format(&mut self.files)?;
                let published = ListedStore::read(&mut self.files, &self.segments)?.newest(&name, None)?;
                self.database =
                    Some(OpenDatabase { name, local: Local::new(published.db.clone()), published });
            }
            (Some(Operation::Poll(_)), Some(database)) => {
                let store = ListedStore::read(&mut self.files, &self.segments)?;
                database.move_to(store.newest(&database.name, Some(&database.published))?);
                database.update(output)?;
            }
            (Some(Operation::Subscribe(Subscription { id, subject, .. })), Some(database)) => {
                database.local.subscribe(id, subject)?;
                database.update(output)?;
            }
            (Some(Operation::Unsubscribe(id)), Some(database)) => database.local.unsubscribe(id),
            (
                Some(Operation::Read(Subscription { subject, .. })),
                Some(OpenDatabase { local, published, .. }),
            ) => {
                output.result = Some(local.read(subject.as_ref(), &published.db, &[])?);
            }
            (None, _) => return Err(Error::new(Code::InvalidArgument, "the input has no operation")),
            (Some(_), None) => return Err(Error::new(Code::InvalidArgument, "the follower is not open")),
        }
        Ok(())
    }
}

impl OpenDatabase {
    fn move_to(&mut self, newest: Published) {
        let since = self.published.db.basis();
        if !newest.has_root_of(&self.published) {
            // Evaluating everything again needs fewer segments than reading the log.
            self.local.move_to(newest.db.clone(), None);
        } else if newest.db.basis() > since {
            self.local.move_to(newest.db.clone(), Changes::read(since, newest.db.clone()).datoms());
        }
        self.published = newest;
    }

    fn update(&mut self, output: &mut FollowerOutput) -> Result<()> {
        self.local.changes(Pending::All(&[]), &mut output.changes)
    }
}

#[cfg(test)]
mod tests;
