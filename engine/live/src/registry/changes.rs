//! The datoms between two values of a database, in the form in which they are matched against read sets.

use annals_db::bootstrap::{LAST_PROPERTY, attr};
use annals_db::{Datom, Db, EntityId, Partition, T, TxBody, Value};

/// The number of transactions that are read at once.
const TRANSACTIONS: usize = 256;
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

fn datoms_after(mut t: T, db: &Db) -> Option<Vec<Datom>> {
    let mut datoms = Vec::new();
    while t < db.basis() {
        let bodies = db.log(T(t.0 + 1), T(db.basis().0 + 1), TRANSACTIONS).ok()?;
        t = bodies.last()?.t;
        for body in bodies {
            if datoms.len() + body.datoms.len() > MAX_DATOMS || body.datoms.iter().any(changes_everything) {
                return None;
            }
            datoms.extend(of_transaction_table(&body));
            datoms.extend_from_slice(&body.datoms);
        }
    }
    Some(datoms)
}

/// True for the datoms whose effects are read without being recorded: the schema, stored functions and excisions.
pub(super) fn changes_everything(datom: &Datom) -> bool {
    datom.a <= LAST_PROPERTY
        || datom.e.partition() == Partition::DB
        || matches!(datom.a, attr::FN | attr::EXCISE)
}

/// The datoms of a transaction that its body does not list.
fn of_transaction_table(body: &TxBody) -> impl Iterator<Item = Datom> {
    let id = body.client_id.map(|id| (attr::TX_ID, Value::Uuid(id.into())));
    let facts = [(attr::TX_INSTANT, Value::Instant(body.instant))].into_iter().chain(id);
    facts.map(|(a, v)| Datom { e: EntityId::of_tx(body.t), a, v, t: body.t, added: true })
}
