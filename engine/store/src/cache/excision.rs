//! Decides which segments leave the disk cache after an excision.

use std::collections::HashSet;

use annals_db::segment::{Base, Hash};
use annals_db::{Db, Incarnation, T};

use super::CachedPort;

/// As [`CachedPort::tidy`]. The segments that were written by another database stay only if it `exists`. Otherwise that of
/// `base` may have inherited them in a restore.
pub fn tidy_among(port: &CachedPort, base: &Base, exists: &dyn Fn(Incarnation) -> bool) {
    let Some(disk) = &port.shelf.disk else { return };
    let (database, excision) = (base.incarnation(), Db::open(base.clone()).last_excision().ok());
    if excision == Some(T(0)) {
        return;
    }
    let needed: HashSet<Hash> = base.reachable().unwrap_or_default().into_iter().collect();
    let is_new = excision.is_none_or(|t| !disk.is_cleaned(database, t));
    let is_spared = |writer: Incarnation| writer != database && (!is_new || exists(writer));
    disk.evict_except(&needed, &is_spared);
    if let Some(t) = excision.filter(|_| is_new) {
        disk.set_cleaned(database, t);
    }
}
