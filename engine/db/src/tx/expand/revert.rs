//! `[:db/revert t]`: the operations that undo an earlier transaction. [`crate::tx::revert`] has the rules.
//!
//! Reverts are expanded after all other forms, oldest first, and the first rejection ends the stage. Repeating the form
//! therefore reads the log no more often.
//!
//! A revert cannot be split, so the largest one does not count against the limits. Its committed original bounds its
//! size.

use annals_edn::{Code, Edn, Error, Node};

use super::{DATOM_BYTES, Expander, FormPosition, value_bytes};
use crate::Result;
use crate::datoms::id::{EntityId, Partition, T};
use crate::identify::show;
use crate::schema::Cardinality;
use crate::tx::limits::Allowance;
use crate::tx::op::{Object, Subject};
use crate::tx::revert::{Revert, SchemaChanges, check_independent, log_scans};

/// The additional fuel for each datom of the largest revert. Predicates and specs check the restored values, which a
/// deletion has removed without them.
const FUEL_PER_DATOM: u64 = 100;

impl Expander<'_> {
    /// Records the transaction that `form` reverts.
    pub(super) fn revert(&mut self, form: &Edn, args: &[Edn]) -> Result<()> {
        let is_keep_schema =
            |option: &Edn| option.as_keyword().is_some_and(|it| it.as_str() == "keep-schema");
        let (transaction, schema_changes) = match args {
            [transaction] => (transaction, SchemaChanges::Reject),
            [transaction, option] if is_keep_schema(option) => (transaction, SchemaChanges::Keep),
            _ => {
                let message = format!("expected an operation of the form [:db/revert t], got {}", show(form));
                let error = Error::new(Code::NotTransactionData, message).at(form.span);
                return Err(error.hint("the only option is :keep-schema, as in [:db/revert 5 :keep-schema]"));
            }
        };
        if self.whole.is_replica() {
            return Err(Error::new(Code::Unsupported, "a replica has no log, and does not predict reverts"));
        }
        let t = self.committed(transaction).map_err(|error| error.at(transaction.span))?;
        let (_, known) = self.reverts.entry(t).or_insert((self.here.place, schema_changes));
        *known = schema_changes.min(*known);
        Ok(())
    }

    /// Expands the recorded reverts. `forms` is the tx-data.
    pub(super) fn expand_reverts(&mut self, forms: &[Edn]) -> Result<()> {
        let mut earlier = Vec::new();
        let requested = std::mem::take(&mut self.reverts);
        for (&t, &(place, schema_changes)) in &requested {
            self.here = FormPosition { place, attribute: None };
            let form = &forms[self.out.paths.form_of(place) as usize];
            match self.expand_revert(t, schema_changes) {
                Ok(revert) => earlier.push(revert),
                // An incomplete scan may have caused the error.
                Err(error) => {
                    return log_scans::check_complete(self.caller).and(Err(self.placed(error, form)));
                }
            }
        }
        log_scans::check_complete(self.caller)?;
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
            Error::new(Code::EntityNotFound, format!("the transaction {} does not exist", show(form)))
                .with("entity", show(form))
                .with("unresolved", "entity")
                .hint("pass the t or the entity id of a committed transaction; 'annals log' lists them")
        })
    }

    fn expand_revert(&mut self, t: T, schema_changes: SchemaChanges) -> Result<Revert> {
        let mut revert = Revert::of(self.whole, t, schema_changes, self.caller)?;
        self.allow(&revert)?;
        for field in revert.fields() {
            let Some(attribute) = self.schema.attribute(field[0].a) else { continue };
            // The former value replaces the present one. Retracting that too would be a contradiction if the two are
            // decimals that differ only in scale. A component is detached instead, because it may be older.
            let replaces =
                attribute.cardinality == Cardinality::One && !field[0].added && !attribute.component;
            if !field[0].added && !self.out.named.is_empty() {
                self.out.directives.revived.insert(field[0].e);
            }
            for datom in field.iter().filter(|datom| !(replaces && datom.added)) {
                self.push(Subject::Id(datom.e), attribute, Object::Value(datom.v.clone()), !datom.added)?;
            }
        }
        revert.check(self.whole, self.caller)?;
        Ok(revert)
    }

    /// Raises the limits, so that the largest revert is free. The others count like stated forms.
    fn allow(&mut self, revert: &Revert) -> Result<()> {
        let (mut inverted, mut bytes) = (0, 0);
        for datom in revert.fields().flatten() {
            inverted += 1;
            bytes += DATOM_BYTES + value_bytes(&datom.v);
        }
        let (logged, known) = (revert.logged_datoms(), self.out.allowance);
        self.out.allowance = Allowance { datoms: logged.max(known.datoms), bytes: bytes.max(known.bytes) };
        self.caller.fuel.refill(FUEL_PER_DATOM * logged.saturating_sub(known.datoms) as u64);
        // The datoms that are read but not inverted do not count against the size.
        self.caller.fuel.burn((1 + logged - inverted) as u64)
    }
}
