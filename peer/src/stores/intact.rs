//! Reads the past of a standalone database whose log has lost an entry.

use annals_db::{Db, EntityId, T};
use annals_edn::Error;
use annals_store::standalone::{Head, Standalone, WARNINGS};
use annals_wire::v1::TimePoint;
use annals_wire::v1::time_point::Point;

use super::{Entry, Shared, Stores, lock};
use crate::Result;
use crate::database::Database;

impl Stores {
    /// Declares, before its first use, that the database `name` is read only as of `point`. If its log has lost an entry
    /// after that point, it then opens read-only with the transactions before the entry, instead of failing.
    pub fn read_only_as_of(&self, name: &str, point: TimePoint) {
        lock(&self.0.read_limits).insert(name.to_owned(), point);
    }
}

impl Shared {
    /// Publishes the readable part of the log `stored` as `name`, if nothing later is read. Otherwise returns `damage`.
    pub(super) fn open_intact(
        &self,
        name: &str,
        store: &Standalone,
        stored: &str,
        damage: Error,
    ) -> Result<Entry> {
        let limit = lock(&self.read_limits).get(name).and_then(|limit| limit.point);
        if let Some(limit) = limit
            && let Some(Head { db, lineage }) = store.intact_head(stored)?
            && includes(&db, limit)?
        {
            tracing::warn!(target: WARNINGS, "'{name}' is readable only up to t {}: {}", db.basis().0, damage.message());
            self.catalog.add(Database::new(name.to_owned(), db, lineage));
            return Ok(Entry::Intact(damage));
        }
        Err(damage)
    }
}

/// Whether no later transaction can be at or before `point`.
fn includes(db: &Db, point: Point) -> Result<bool> {
    let t = db.basis();
    Ok(match point {
        Point::TOrTx(number) => u64::try_from(number).is_ok_and(|number| {
            number <= t.0 || (EntityId::of_tx(T(0)).0..=EntityId::of_tx(t).0).contains(&number)
        }),
        // The next transaction may have the same instant as the last.
        Point::InstantMs(instant) => db.transaction(t)?.is_some_and(|last| instant < last.instant),
    })
}
