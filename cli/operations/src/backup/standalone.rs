//! Restores into a standalone store, and checks and repairs the files that only such a store has.

use annals_client::{Code, Error};
use annals_db::T;
use annals_store::standalone::{Config, Standalone};
use annals_store::{Kept, Location, Store};

use super::blocking;
use super::progress::Reporter;
use super::restore::{Restored, Staged, stage};

/// Restores `database` from `from` into the standalone store `to`, which is created if necessary.
pub async fn restore(
    to: &Location,
    from: Store,
    database: Kept,
    name: &str,
    t: Option<T>,
    reporter: &Reporter,
) -> Result<Restored, Error> {
    let (to, name) = (to.clone(), name.to_owned());
    let exists = Error::new(Code::DbExists, format!("database '{name}' already exists"))
        .hint("delete the existing database first, or choose another name")
        .with("database", &name);
    let mut log = blocking(move || writable(&to)?.log(&name)).await?;
    if log.head().is_some() {
        return Err(exists);
    }
    let ancestor = database.incarnation;
    let Staged { scratch, root, t, directory: _directory } = stage(from, database, t).await?;
    let transfer = reporter.start_transfer();
    let count = transfer.counter();
    match blocking(move || log.restore(&scratch, ancestor, root, &count)).await? {
        true => Ok(Restored { t: t.0, bytes: transfer.finish() }),
        false => Err(exists),
    }
}

/// The standalone store in `location`, unless that has another kind of store. Blocks.
pub fn open(location: &Location) -> Result<Option<Standalone>, Error> {
    Standalone::open(&location.url(), &Config::default())
}

fn writable(location: &Location) -> Result<Standalone, Error> {
    open(location)?.ok_or_else(|| {
        let message = format!("{location} is read-only: it is a backup, a copy or the store of a cluster");
        Error::new(Code::Unsupported, message)
            .hint("specify a standalone store with --store, or a new directory or prefix for one")
    })
}
