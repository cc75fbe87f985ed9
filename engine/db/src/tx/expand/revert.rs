//! `[:db/revert t]`: the operations that undo an earlier transaction. [`crate::tx::revert`] has the rules.
//!
//! Reverts are expanded after all other forms, oldest first, and the first rejection ends the stage. Repeating the form
//! therefore reads the log no more often.

use annals_edn::{Code, Edn, Error, Node, Subcode};

use super::{Expander, FormPosition};
use crate::Result;
use crate::datoms::id::{EntityId, Partition, T};
use crate::identify::show;
use crate::schema::Cardinality;
use crate::tx::op::{Object, Subject};
use crate::tx::revert::{Revert, check_independent};

impl Expander<'_> {
    /// Records the transaction that `form` reverts.
    pub(super) fn revert(&mut self, form: &Edn, args: &[Edn]) -> Result<()> {
        let [transaction] = args else {
            let message = format!("expected an operation of the form [:db/revert t], got {}", show(form));
            return Err(Error::new(Code::NotTransactionData, message).at(form.span));
        };
        if self.whole.is_replica() {
            return Err(Error::new(Code::Unsupported, "a replica has no log, and does not predict reverts"));
        }
        let t = self.committed(transaction).map_err(|error| error.at(transaction.span))?;
        self.reverts.entry(t).or_insert(self.here.place);
        Ok(())
    }

    /// Expands the recorded reverts. `forms` is the tx-data.
    pub(super) fn expand_reverts(&mut self, forms: &[Edn]) -> Result<()> {
        let mut earlier = Vec::new();
        let requested = std::mem::take(&mut self.reverts);
        for (&t, &place) in &requested {
            self.here = FormPosition { place, attribute: None };
            let form = &forms[self.out.paths.form_of(place) as usize];
            earlier.push(self.expand_revert(t).map_err(|error| self.placed(error, form))?);
        }
        check_independent(&earlier)
    }

    /// The transaction that a t, an entity id or a lookup ref names.
    fn committed(&self, form: &Edn) -> Result<T> {
        let t = match form.node {
            Node::Long(n) => EntityId::from_long(n).map(|e| e.as_t().unwrap_or(T(e.0))),
            _ => self.existing(form)?.and_then(EntityId::as_t),
        };
        let row = t.filter(|t| *t < self.t).map(|t| self.whole.transaction(t)).transpose()?.flatten();
        // An earlier write of a serializable transaction has a provisional t, and a counter among the provisional ids.
        let is_committed = |counter: u64| {
            let last = EntityId::new(Partition::USER, counter.saturating_sub(1));
            self.whole.is_allocated(last) && !self.whole.is_provisional(last)
        };
        row.filter(|row| is_committed(row.next_counter)).map(|row| row.t).ok_or_else(|| {
            Error::of_subcode(
                Subcode::EntityNotFound,
                format!("the transaction {} does not exist", show(form)),
            )
            .with("entity", show(form))
            .hint("pass the t or the entity id of a committed transaction; 'annals log' lists them")
        })
    }

    fn expand_revert(&mut self, t: T) -> Result<Revert> {
        let mut revert = Revert::of(self.whole, t, self.caller)?;
        for field in revert.fields() {
            let Some(attribute) = self.schema.attribute(field[0].a) else { continue };
            // The former value replaces the present one. Retracting that too would be a contradiction if the two are
            // decimals that differ only in scale.
            let replaces = attribute.cardinality == Cardinality::One && !field[0].added;
            for datom in field.iter().filter(|datom| !(replaces && datom.added)) {
                self.push(Subject::Id(datom.e), attribute, Object::Value(datom.v.clone()), !datom.added)?;
            }
        }
        revert.check(self.whole, self.caller)?;
        Ok(revert)
    }
}
