//! The datoms after a t, in the form in which they are matched against read sets.

use std::ops::ControlFlow;

use super::Db;
use super::log_ahead::LogAhead;
use crate::Result;
use crate::datoms::datom::Datom;
use crate::datoms::id::{EntityId, Partition, T};
use crate::datoms::value::Value;
use crate::schema::bootstrap::{LAST_PROPERTY, attr};
use crate::transaction::TxBody;

/// The maximum number of transactions that are read at once.
const MAX_TRANSACTIONS: usize = 16;

impl Db {
    /// Calls `visit` with each datom after `t`, in log order, until it breaks. That includes the instant and the client
    /// id of each transaction.
    ///
    /// # Errors
    /// If the store fails.
    pub fn visit_changes<B>(
        &self,
        t: T,
        mut visit: impl FnMut(&Datom) -> ControlFlow<B>,
    ) -> Result<Option<B>> {
        let (end, mut ahead) = (T(self.basis().0 + 1), LogAhead::new(false));
        for start in (t.0 + 1..end.0).step_by(MAX_TRANSACTIONS) {
            ahead.advance(self, T(start), end);
            for body in self.log(T(start), end, MAX_TRANSACTIONS)? {
                let mut all = || {
                    of_transaction_table(&body).try_for_each(|datom| visit(&datom))?;
                    body.datoms.iter().try_for_each(&mut visit)
                };
                if let ControlFlow::Break(found) = all() {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }
}

/// True for the datoms whose effects are read without being recorded: the schema, stored functions and excisions.
#[must_use]
pub fn changes_everything(datom: &Datom) -> bool {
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
