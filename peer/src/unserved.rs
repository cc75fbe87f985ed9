//! Opens a database directly from a store, for an application without a server, certificate or async runtime.

use annals_db::Db;
use annals_store::Store;
use annals_wire::db::not_found;

use crate::Result;

/// The newest value of the database `name` in the backup, copy or store at `url`. It needs read permission only, and
/// fetches and verifies segments as queries ask for them. Blocks, as those do.
///
/// ```
/// # let folder = std::path::absolute("../tests/compatibility/vectors").unwrap();
/// # let url = annals_peer::store::url_of(&folder);
/// let db = annals_peer::open(&url, "notes")?;
/// assert_eq!(db.basis().0, 4);
/// # Ok::<(), annals_edn::Error>(())
/// ```
///
/// # Errors
/// `DB_NOT_FOUND`; errors from [`Store::open`], [`Store::find`] and [`Store::open_newest`].
pub fn open(url: &str, name: &str) -> Result<Db> {
    let store = Store::open(url)?;
    let kept = store.find(name)?.ok_or_else(|| not_found(name))?;
    store.open_newest(kept.incarnation)?.map(|(db, _)| db).ok_or_else(|| not_found(name))
}
