//! The datoms between two values of a database, in the form in which they are matched against read sets.

use std::ops::ControlFlow::{Break, Continue};

use annals_db::database::changes_everything;
use annals_db::{Datom, Db, T};

/// Beyond this many datoms, it is assumed that everything has changed.
pub(super) const MAX_DATOMS: usize = 1 << 17;

/// A newer value of a database, with what has changed. Reading this is separate from applying it, because it can block.
pub struct Changes {
    pub(super) since: T,
    pub(super) db: Db,
    /// in log order; `None` if everything may have changed
    pub(super) datoms: Option<Vec<Datom>>,
}

impl Changes {
    /// Reads the log of the committed value `db` after `since`. If that fails, everything counts as changed.
    #[must_use]
    pub fn read(since: T, db: Db) -> Changes {
        Changes { since, datoms: datoms_after(since, &db), db }
    }

    /// Whether every subscription must be evaluated, as after an excision or a change of the schema.
    #[must_use]
    pub fn is_everything(&self) -> bool {
        self.datoms.is_none()
    }

    /// The new datoms, unless every subscription must be evaluated.
    #[must_use]
    pub fn datoms(&self) -> Option<&[Datom]> {
        self.datoms.as_deref()
    }
}

fn datoms_after(t: T, db: &Db) -> Option<Vec<Datom>> {
    let mut datoms = Vec::new();
    let stopped = db.visit_changes(t, |datom| {
        datoms.push(datom.clone());
        if datoms.len() > MAX_DATOMS || changes_everything(datom) { Break(()) } else { Continue(()) }
    });
    matches!(stopped, Ok(None)).then_some(datoms)
}
