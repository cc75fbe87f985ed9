//! Copies the databases of a stopped member to a backup.
//!
//! Each database starts from its newest intact root. The later transactions of the log are indexed in a temporary
//! directory, which also applies pending excisions, and the result becomes a restore point. All calls block.

mod stores;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use annals_client::{Code, Error};
use annals_db::segment::{Build, Hash};
use annals_db::{Db, Lineage, T, TxBody};
use annals_store::is_damage;
use annals_store::parallel::for_each;
use annals_store::{Location, Store};
use annals_transactor::{LoggedDatabase, LoggedTransaction, StoppedMember};

use super::copy::{Copied, no_transactions};
use super::destination::Destination;
use super::history::{Existing, NewRoot, diverged, instant_of};
use super::inventory::Inventory;
use super::location;
use super::progress::{Event, Reporter};
use super::recording::{CopyPlan, Recorder};
use super::restore::{NOVELTY_BYTES, temporary_directory};

pub use stores::MemberStores;

/// The number of databases that are copied at a time, so that they share their syncs.
const THREADS: usize = 8;

/// The result of copying one database.
pub struct Recovered {
    /// What the destination now has, which may be more than this member had.
    pub copied: Copied,
    /// The last transaction that was recovered.
    pub t: T,
    /// Whether it ends with a root that is newer than the member's log.
    pub is_from_newer_root: bool,
    /// The t of the newest root in the stores, if it has later transactions that may be of another history.
    pub omitted_root: Option<T>,
    /// Why later transactions could not be recovered.
    pub loss: Option<Error>,
}

/// What the copies of the databases share.
struct Recovery<'a> {
    stores: &'a MemberStores,
    /// Has the new segments, and fetches the others from `stores`.
    scratch: Store,
    to: Destination,
}

/// Copies `member` to the backup in `to`, which is created if necessary. Returns a result for each of its databases.
pub fn copy_all(
    member: &StoppedMember,
    stores: &MemberStores,
    to: &Location,
    reporter: &Reporter,
) -> Result<Vec<Result<Recovered, Error>>, Error> {
    let directory = temporary_directory()?;
    let scratch = Store::own(directory.path(), stores.segments(None))?;
    location::create_if_missing(to, reporter)?;
    let (databases, inventory) = (&member.databases, Inventory::of_member(member));
    let plan = CopyPlan::all(databases.iter().map(|database| (database.incarnation, T(database.t))));
    Recorder::open(to)?.record(inventory, &plan)?;
    let (transfer, done) = (reporter.start_transfer(), AtomicUsize::new(0));
    let to = Destination::open(to, stores.segments(Some(&scratch)), transfer.counter(), reporter.clone())?;
    let recovery = Recovery { stores, scratch, to };
    let results = for_each(databases, THREADS, |database| {
        let result = recovery.recover(database);
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        reporter.report(Event::Finished { done, total: databases.len() });
        result
    });
    recovery.to.write_listing()?;
    Ok(results)
}

impl Recovery<'_> {
    /// Tries the roots of `database` from the newest to the oldest, and then the log alone.
    fn recover(&self, database: &LoggedDatabase) -> Result<Recovered, Error> {
        let known = database.roots.iter().map(|root| (T(root.covers_t), Hash(root.hash)));
        let roots: BTreeSet<_> = known.chain(self.stores.roots(database.incarnation)).collect();
        let roots = roots.into_iter().rev().map(|(t, hash)| (t, Some(hash)));
        // The last transaction that the newest damaged root would have led to, and its error.
        let mut damage: Option<(T, Error)> = None;
        let mut omitted: Option<T> = None;
        for (t, root) in roots.chain([(T(0), None)]) {
            match self.recover_from(database, root) {
                Ok(Some(recovered)) => {
                    let (last, cause) = damage.map_or((T(0), None), |(last, cause)| (last, Some(cause)));
                    let last = if recovered.is_from_newer_root { last } else { last.max(T(database.t)) };
                    let loss = (recovered.t < last).then(|| self.loss(database, recovered.t, last, cause));
                    let omitted_root = omitted.filter(|t| *t > T(database.committed_t).min(recovered.t));
                    return Ok(Recovered { loss, omitted_root, ..recovered });
                }
                Ok(None) => omitted = omitted.or(Some(t)),
                Err(error) if is_damage(&error) => damage = damage.or(Some((t.max(T(database.t)), error))),
                Err(error) => return Err(error),
            }
        }
        Err(match damage {
            Some((last, cause)) => self.loss(database, T(0), last, Some(cause)),
            None if database.t == 0 => no_transactions(&database.name),
            None => self.loss(database, T(0), T(database.t), None),
        })
    }

    /// Copies `root` with the transactions that continue it. Returns `None` if there is nothing to copy, or if the root
    /// may not be in the member's history.
    fn recover_from(
        &self,
        database: &LoggedDatabase,
        root: Option<Hash>,
    ) -> Result<Option<Recovered>, Error> {
        let (db, lineage) = match root {
            Some(root) => self.open(database, root)?,
            None => (Db::empty(database.incarnation, database.options), Lineage::default()),
        };
        let t = db.basis().0;
        // A copy of the cluster may have written a root that neither the member nor its log confirms.
        let is_known = database.roots.iter().any(|known| Some(Hash(known.hash)) == root);
        let contains_log = || -> Result<bool, Error> {
            Ok(database.t == 0 || instant_of(&db, T(database.t))? == Some(database.last_instant))
        };
        let (root, is_from_newer_root) = match database.transactions_after(t, lineage) {
            Some([]) => (root, false),
            Some(later) => (Some(self.index(database, db, lineage, later)?), false),
            None if self.stores.has_conflict && !is_known => (None, false),
            None if t < database.log_start() => (root, false),
            None if t > database.t && contains_log()? => (root, true),
            None => (None, false),
        };
        let Some(root) = root else { return Ok(None) };
        let (db, _) = self.open(database, root)?;
        let copied = self.add_restore_point(database, root, &db)?;
        Ok(Some(Recovered { copied, t: db.basis(), is_from_newer_root, omitted_root: None, loss: None }))
    }

    /// Applies `transactions`, of which there is at least one, and returns the root that covers them.
    fn index(
        &self,
        database: &LoggedDatabase,
        mut db: Db,
        mut lineage: Lineage,
        transactions: &[LoggedTransaction],
    ) -> Result<Hash, Error> {
        let build = |db: &Db, lineage| {
            let build = Build { incarnation: database.incarnation, raft_index: db.basis().0 };
            annals_db::build::build(db, build, lineage, &mut self.scratch.sink())
        };
        let mut novelty = 0;
        for LoggedTransaction { body, .. } in transactions {
            if novelty >= NOVELTY_BYTES {
                (db, novelty) = (self.open(database, build(&db, lineage)?)?.0, 0);
            }
            db = db.apply(&Arc::new(TxBody::decode(body)?))?;
            (lineage, novelty) = (lineage.next(body), novelty + body.len());
        }
        build(&db, lineage)
    }

    /// Copies `root`, which is that of `db`. The destination may already have more, from a backup or another member.
    fn add_restore_point(&self, database: &LoggedDatabase, root: Hash, db: &Db) -> Result<Copied, Error> {
        let (incarnation, name, t) = (database.incarnation, database.name.clone(), db.basis());
        let Destination { store, losses, .. } = &self.to;
        let added =
            self.to.add_root(NewRoot { incarnation, name: name.clone(), root, t }, Existing::Check)?;
        if added.t == t {
            losses.supersede_root(store, incarnation, &root)?;
        } else if let Some((theirs, _)) = store.open_remaining(incarnation)?
            && instant_of(&theirs, t)? != instant_of(db, t)?
        {
            return Err(diverged(&name, t));
        }
        losses.expect_complete(store, incarnation)?;
        Ok(Copied { name, t: store.last_t(incarnation, added.t)?, bytes: added.bytes })
    }

    fn open(&self, database: &LoggedDatabase, root: Hash) -> Result<(Db, Lineage), Error> {
        let (base, lineage) = self.scratch.open_root(database.incarnation, root)?;
        Ok((Db::open(base), lineage))
    }

    /// The error for the transactions after `reached` and up to `last`.
    fn loss(&self, database: &LoggedDatabase, reached: T, last: T, cause: Option<Error>) -> Error {
        let cause = cause.as_ref().map_or("no index and no log entry has them", |cause| cause.message());
        let (first, last, name) = (reached.0 + 1, last.0, &database.name);
        let excisions = if reached == T(0) { "" } else { "; the copy still has any data that they excised" };
        Error::new(
            Code::DataLoss,
            format!("cannot recover t {first} to {last} of '{name}': {cause}{excisions}"),
        )
        .hint(self.stores.hint())
    }
}
