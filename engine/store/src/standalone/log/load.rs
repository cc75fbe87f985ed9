//! Commits the root of a bulk load (docs/design/storage.md#bulk-loads). It follows the protocol of a restore, with the
//! segments of an existing database.

use std::sync::Arc;

use annals_db::segment::{Base, Hash};
use annals_db::{Db, T};
use annals_edn::{Code, Error};

use super::{Appended, Log};
use crate::Result;
use crate::remote_segments::{Name, RemoteSegments};
use crate::standalone::catalog::Event;
use crate::standalone::collect::remove_segments;
use crate::standalone::format::{Entry, Index};
use crate::standalone::index::{IndexJob, describe};

/// Indexes the database of `log`, and returns its root and the source of its segments.
///
/// # Errors
/// `DB_NOT_FOUND`; `TX_CONFLICT` if another process writes meanwhile; backend errors.
pub fn base_of_load(log: &mut Log) -> Result<(Hash, Arc<RemoteSegments>)> {
    log.refresh()?;
    log.index_job().map(IndexJob::run).transpose()?;
    log.refresh()?;
    let db = &log.head().ok_or_else(|| log.not_found())?.db;
    let base = db.base().filter(|base| base.t() == db.basis()).ok_or_else(|| log.changed())?;
    let store = log.files.store.clone();
    let stored = move |names: &[Name]| {
        let read = store.backend.read(&Vec::from_iter(names.iter().copied().map(Hash)));
        names.iter().zip(read).map(|(name, stored)| Ok((*name, stored?))).collect()
    };
    Ok((base.hash, Arc::new(stored)))
}

/// Advances the database of `log` to `loaded`. `stored` returns the bytes of each of its `new` segments.
///
/// # Errors
/// `TX_CONFLICT` unless it follows the latest state of the database; errors from `stored` and the backend.
pub fn load(
    log: &mut Log,
    loaded: &Base,
    new: &[Hash],
    stored: &dyn Fn(&Hash) -> Result<Vec<u8>>,
) -> Result<()> {
    // This ends any earlier attempt, as in a restore.
    log.refresh().and_then(|()| log.skip_position())?;
    let base = log.head().and_then(|head| head.db.base().filter(|base| base.t() == head.db.basis()));
    if base.is_none_or(|base| Some(base.hash) != loaded.root.previous) {
        return Err(log.changed());
    }
    let (incarnation, position) = (loaded.incarnation(), log.position() + 1);
    log.files.record(incarnation, Event::Restoring(position))?;
    let outcome = match log.copy_segments(loaded, new, stored) {
        Ok(index) => log.write(&Entry::Restore(index, Some(log.files.name().to_owned())))?,
        // Garbage collection removes the record.
        Err(error) => return remove_segments(log.files.backend(), new).and(Err(error)),
    };
    log.refresh()?;
    if outcome == Appended::Lost {
        remove_segments(log.files.backend(), new)?;
        return log.settle_restore(incarnation, position).and(Err(log.changed()));
    }
    let last = |db: &Db| db.log(loaded.t(), T(loaded.t().0 + 1), usize::MAX);
    if outcome == Appended::Unknown
        && log.head().map(|head| last(&head.db)).transpose()? != Some(last(&Db::open(loaded.clone()))?)
    {
        let error = Error::new(Code::UnknownOutcome, "the bulk load may have been committed");
        return Err(error.hint("run the same command again"));
    }
    log.cover_restore(incarnation, position);
    Ok(())
}

impl Log {
    fn copy_segments(
        &self,
        loaded: &Base,
        new: &[Hash],
        stored: &dyn Fn(&Hash) -> Result<Vec<u8>>,
    ) -> Result<Index> {
        let mut sink = self.files.backend().sink();
        new.iter().try_for_each(|hash| sink.put(*hash, &stored(hash)?))?;
        sink.flush()?;
        let index = describe(&*self.files.store.port, loaded.incarnation(), loaded.hash)?;
        self.expect_segments(&index).map(|()| index)
    }

    fn changed(&self) -> Error {
        let message = format!("database '{}' has changed during the bulk load", self.files.name());
        Error::new(Code::TransactionConflict, message).with("database", self.files.name())
    }
}
