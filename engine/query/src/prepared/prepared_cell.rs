//! Queries that are prepared on first use, and reused for as long as they are valid for their arguments.
//!
//! Queries are grouped by the schemas of their databases, so a lookup takes constant time however many there are. The
//! keys only narrow the search: [`Prepared::fits`] decides whether a query is valid.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_edn::Error;
use rustc_hash::FxHasher;

use crate::governor::weighted_cache::WeightedCache;
use crate::prepared::Prepared;
use crate::values::argument::Argument;

/// The capacity of a cell, which is a typical query for over a hundred different schemas.
const CACHE_BYTES: usize = 4 << 20;
/// The maximum number of queries with one key. They differ in views, rules, stored functions or notes.
const MAX_GROUP: usize = 8;
/// The size of a cell with more groups is not computed on every request.
const MAX_EXACT_GROUPS: usize = 4;

/// A cache of the most recently used prepared queries, each with a note from its owner. It is bounded in bytes.
pub struct PreparedCell<Note = ()>(Mutex<Queries<Note>>);

struct Queries<Note> {
    groups: WeightedCache<u64, Group<Note>>,
    newest: Option<Arc<Prepared>>,
}

/// The queries with one key, oldest first.
type Group<Note> = Arc<[Arc<PreparedWithNote<Note>>]>;

/// A prepared query and its owner's note.
pub struct PreparedWithNote<Note> {
    /// The prepared query.
    pub prepared: Arc<Prepared>,
    /// The owner's note.
    pub note: Note,
}

impl<Note> Default for PreparedCell<Note> {
    fn default() -> Self {
        let groups = WeightedCache::new(CACHE_BYTES, |_, group| group_bytes::<Note>(group, |_| 0));
        PreparedCell(Mutex::new(Queries { groups, newest: None }))
    }
}

impl<Note> PreparedCell<Note> {
    /// The most recently prepared query, if any.
    pub fn newest(&self) -> Option<Arc<Prepared>> {
        self.lock().newest.clone()
    }

    /// The estimated memory of the cached queries and their plans, in bytes. It grows as they run.
    pub fn bytes(&self) -> usize {
        self.bytes_with_notes(|_| 0)
    }

    /// Like [`PreparedCell::bytes`], for notes whose memory `note_bytes` estimates.
    pub(super) fn bytes_with_notes(&self, note_bytes: fn(&Note) -> usize) -> usize {
        let queries = self.lock();
        match queries.groups.values().len() > MAX_EXACT_GROUPS {
            true => queries.groups.bytes(),
            false => queries.groups.values().map(|group| group_bytes(group, note_bytes)).sum(),
        }
    }

    /// Returns a cached query that fits `args` and whose note satisfies `holds`. If there is none, calls `prepare` and
    /// caches the result.
    ///
    /// # Errors
    /// Propagates errors from `prepare`.
    pub fn get(
        &self,
        args: &[Argument],
        holds: impl Fn(&Note) -> bool,
        prepare: impl FnOnce() -> Result<(Prepared, Note), Error>,
    ) -> Result<Arc<PreparedWithNote<Note>>, Error> {
        // The lock is not held while the store is read, so concurrent callers may both prepare the same query.
        let find = |key: u64| {
            let group = self.lock().groups.get_and_weigh(&key)?.clone();
            group.iter().rev().find(|known| holds(&known.note) && known.prepared.fits(args)).cloned()
        };
        if let Some(known) = find(key(args, false)).or_else(|| find(key(args, true))) {
            return Ok(known);
        }
        let (prepared, note) = prepare()?;
        let made = Arc::new(PreparedWithNote { prepared: Arc::new(prepared), note });
        let mut queries = self.lock();
        queries.newest = Some(made.prepared.clone());
        // Databases with one schema can need more variants than a group holds, so they then get their own groups too.
        if made.prepared.is_private() || queries.add(key(args, false), &made) {
            queries.add(key(args, true), &made);
        }
        Ok(made)
    }

    fn lock(&self) -> MutexGuard<'_, Queries<Note>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<Note> Queries<Note> {
    /// Adds `query` to the group of `key`. True if that has displaced another.
    fn add(&mut self, key: u64, query: &Arc<PreparedWithNote<Note>>) -> bool {
        let known = self.groups.get(&key).map_or(&[][..], |group| &group[..]);
        let is_full = known.len() == MAX_GROUP;
        let group = known.iter().skip(usize::from(is_full)).chain([query]).cloned().collect();
        self.groups.insert(key, group);
        is_full
    }
}

/// The key for the absent inputs and the schemas of the databases among `args`, and with `is_private` also for their incarnations.
fn key(args: &[Argument], is_private: bool) -> u64 {
    let mut hasher = FxHasher::default();
    is_private.hash(&mut hasher);
    for (at, argument) in args.iter().enumerate() {
        if let Argument::Db(db) = argument {
            (db.schema().fingerprint(), is_private.then(|| db.incarnation())).hash(&mut hasher);
        } else if argument.is_nil() {
            at.hash(&mut hasher);
        }
    }
    hasher.finish()
}

fn group_bytes<Note>(group: &Group<Note>, note_bytes: fn(&Note) -> usize) -> usize {
    group.iter().map(|known| known.prepared.bytes() + note_bytes(&known.note)).sum()
}
