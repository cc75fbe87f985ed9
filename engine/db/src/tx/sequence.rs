//! Several writes as one transaction (docs/design/writing.md#serializable-transactions).
//!
//! Each write is evaluated as a transaction of its own, on a branch with provisional ids. Their net effect then gets one
//! t and the final ids. All writes together are subject to the limits of one transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Symbol};

use super::expand::{DATOM_BYTES, value_bytes};
use super::{Call, Context, Expansion, Fuel, Function, Functions, excise, principal, settle};
use crate::Result;
use crate::database::{Db, changes_everything};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::id::{EntityId, Partition, T};
use crate::datoms::value::Value;
use crate::schema::bootstrap::{CARDINALITY_ONE, attr};
use crate::transaction::TxBody;
use crate::tx::functions::RuleChange;

/// The writes of a transaction so far.
pub struct Sequence<'a> {
    before: &'a Db,
    context: &'a Context<'a>,
    /// the branch before the first write
    start: Db,
    /// the branch after the last write
    after: Db,
    /// the datoms of all writes, in order
    datoms: Vec<Datom>,
    /// a name that several writes use refers to the last one
    tempids: BTreeMap<Arc<str>, EntityId>,
    /// the instant of the write that refers to the transaction's entity, if there is one
    described_at: Option<i64>,
    /// the number and the bytes of the retractions, and of the assertions
    sizes: [(usize, usize); 2],
    /// whether a write that exceeds the limits on its own, as a revert may, was left out of `sizes`
    has_oversized_write: bool,
    functions: SharedFuel<'a>,
}

/// Functions that draw on one budget, whichever write calls them.
struct SharedFuel<'a> {
    functions: &'a dyn Functions,
    fuel: std::sync::Mutex<Fuel>,
}

impl<'a> Sequence<'a> {
    /// Starts a transaction on `before`. Evaluations with the same `seed` allocate the same provisional ids.
    ///
    /// # Errors
    /// `INVALID_ENTITY_ID` if the database has nearly exhausted its ids.
    pub fn new(before: &'a Db, context: &'a Context<'a>, seed: u32) -> Result<Sequence<'a>> {
        let start = before.provisional(seed)?;
        Ok(Sequence {
            before,
            context,
            after: start.fork(),
            start,
            datoms: Vec::new(),
            tempids: BTreeMap::new(),
            described_at: None,
            sizes: Default::default(),
            has_oversized_write: false,
            functions: SharedFuel {
                functions: context.functions,
                fuel: Fuel::new(context.limits.fuel).into(),
            },
        })
    }

    /// Adds the write that `transact` evaluates against the result of the earlier ones.
    ///
    /// # Errors
    /// Those of `transact`; `TX_TOO_LARGE`; `INVALID_ARGUMENT` for a write that must be the only one.
    pub fn write(&mut self, transact: impl FnOnce(&Db, &Context<'_>) -> Result<Arc<TxBody>>) -> Result<()> {
        let context = Context { functions: &self.functions, client_id: None, ..*self.context };
        let body = transact(&self.after, &context)?;
        self.check(&body)?;
        // The retraction that ends an excised fact before it is asserted again is recomputed from the net effect.
        for datoms in body.datoms.chunk_by(|x, y| (x.e, x.a) == (y.e, y.a)) {
            let (retracted, added) = datoms.split_at(datoms.partition_point(|datom| !datom.added));
            let is_gone = |old: &&Datom| added.binary_search_by(|new| new.v.cmp_index(&old.v)).is_err();
            self.datoms.extend(retracted.iter().filter(is_gone).chain(added).cloned());
        }
        self.tempids.extend(body.tempids.iter().cloned());
        self.after = self.after.apply(&body)?;
        Ok(())
    }

    /// The net effect with provisional ids, and the database value that includes it.
    ///
    /// # Errors
    /// If the store fails.
    pub fn preview(self) -> Result<(Db, Arc<TxBody>)> {
        let (start, next_counter) = (self.start.fork(), self.after.next_counter());
        let body = self.net_effect(next_counter, |e| e)?;
        Ok((start.apply(&body)?, body))
    }

    /// The net effect with the final ids.
    ///
    /// # Errors
    /// `INVALID_ENTITY_ID` if the ids are exhausted; store errors.
    pub fn finish(self) -> Result<Arc<TxBody>> {
        // Without declarations, new entities share their partition with the ids that users choose.
        let counts_explicit = !self.before.options().schema_on_write;
        let target = |datom: &Datom| if let Value::Ref(e) = datom.v { e } else { datom.e };
        let chosen = self.datoms.iter().flat_map(|datom| [datom.e, target(datom)]);
        let chosen = chosen.filter(|e| counts_explicit && e.partition() == Partition::EXPLICIT);
        let first = chosen.map(|e| e.counter() + 1).fold(self.before.next_counter(), u64::max);
        let shift = self.start.next_counter().checked_sub(first);
        let shift = shift.ok_or_else(|| Error::new(Code::InvalidEntityId, "entity ids are exhausted"))?;
        let next_counter = self.after.next_counter() - shift;
        self.net_effect(next_counter, |e| match e.partition() {
            Partition::USER if counts_explicit => EntityId::new(Partition::EXPLICIT, e.counter() - shift),
            partition => EntityId::new(partition, e.counter() - shift),
        })
    }

    fn check(&mut self, body: &TxBody) -> Result<()> {
        let recorded = principal::attribute(self.before.schema());
        let is_own = |e: EntityId| e.as_t().is_some_and(|t| t > self.before.basis());
        let mut describes = body.instant < self.context.now;
        for datom in &body.datoms {
            if changes_everything(datom) && !self.declares_on_first_use(datom) {
                return Err(must_be_alone("an excision, or a change of the schema, an ident or a function,"));
            }
            if self.stores_provisional_id(&datom.v) {
                return Err(Error::new(
                    Code::InvalidEntityId,
                    "a provisional id cannot be stored as a number",
                )
                .hint("store the id of a new entity in an attribute of type ref"));
            }
            describes |= Some(datom.a) != recorded && names(datom, &is_own);
        }
        self.count(body)?;
        // Each write has an entity of its own, so constraints between them would go unchecked.
        if describes && self.described_at.replace(body.instant).is_some() {
            let message = "only one write of a transaction can refer to the transaction's entity";
            return Err(Error::new(Code::InvalidArgument, message).hint("combine these writes into one"));
        }
        Ok(())
    }

    fn count(&mut self, body: &TxBody) -> Result<()> {
        let add = |mut sizes: [(usize, usize); 2]| {
            for datom in &body.datoms {
                let (count, bytes) = &mut sizes[usize::from(datom.added)];
                *count += 1;
                // A replaced value does not count against the size of a transaction.
                *bytes += DATOM_BYTES + if datom.added { value_bytes(&datom.v) } else { 0 };
                self.context.limits.check_size(*count, *bytes)?;
            }
            Ok::<_, Error>(sizes)
        };
        match add(self.sizes) {
            Err(_) if !self.has_oversized_write && add(Default::default()).is_err() => {
                self.has_oversized_write = true;
            }
            sizes => self.sizes = sizes?,
        }
        Ok(())
    }

    fn declares_on_first_use(&self, datom: &Datom) -> bool {
        let is_new = datom.e.as_attr().is_some_and(|a| a.0 >= self.after.schema().next_element());
        !self.before.options().schema_on_write
            && match datom.a {
                attr::IDENT => is_new,
                attr::CARDINALITY => is_new && datom.v == Value::Ref(CARDINALITY_ONE),
                a => a == attr::INSTALL_ATTRIBUTE && datom.added,
            }
    }

    fn stores_provisional_id(&self, value: &Value) -> bool {
        match value {
            Value::Long(n) => EntityId::from_long(*n).is_some_and(|e| self.after.is_provisional(e)),
            Value::Tuple(slots) => slots.iter().flatten().any(|slot| self.stores_provisional_id(slot)),
            _ => false,
        }
    }

    /// One transaction with the effect of all writes. `id_of` replaces each provisional id.
    fn net_effect(mut self, next_counter: u64, id_of: impl Fn(EntityId) -> EntityId) -> Result<Arc<TxBody>> {
        let t = T(self.before.basis().0 + 1);
        let id_of = |e: EntityId| match e.as_t() {
            Some(named) if (t..=self.after.basis()).contains(&named) => EntityId::of_tx(t),
            _ if self.after.is_provisional(e) => id_of(e),
            _ => e,
        };
        for datom in &mut self.datoms {
            (datom.e, datom.v, datom.t) = (id_of(datom.e), renumbered(&datom.v, &id_of), t);
        }
        let by_fact = |x: &Datom, y: &Datom| (x.e, x.a).cmp(&(y.e, y.a)).then_with(|| x.v.cmp_index(&y.v));
        self.datoms.compact().sort_by(by_fact);
        // The datoms of one fact alternate, so it has changed only if the first and the last agree.
        let changed = |all: &[Datom]| all.last().filter(|last| last.added == all[0].added).cloned();
        let mut datoms: Vec<Datom> =
            self.datoms.chunk_by(|x, y| by_fact(x, y).is_eq()).filter_map(changed).collect();
        settle::sort(&mut datoms);
        excise::end_excised(self.before, &mut datoms)?;
        Ok(Arc::new(TxBody {
            t,
            instant: self.described_at.unwrap_or(self.context.now.max(self.before.last_instant())),
            client_id: self.context.client_id,
            request_hash: self.context.request_hash,
            next_counter,
            tempids: self.tempids.into_iter().map(|(name, e)| (name, id_of(e))).collect(),
            datoms,
        }))
    }
}

impl TxBody {
    /// Whether it asserts something about, or a reference to, another transaction that was committed after `t`.
    #[must_use]
    pub fn names_transaction_after(&self, t: T) -> bool {
        let is_later = |e: EntityId| e.as_t().is_some_and(|named| t < named && named < self.t);
        self.datoms.iter().any(|datom| datom.added && names(datom, &is_later))
    }
}

impl SharedFuel<'_> {
    fn charging<R>(&self, call: &Call<'_>, run: impl FnOnce(&Call<'_>) -> Result<R>) -> Result<R> {
        let fuel = self.fuel.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        // The largest revert of all writes raises the budget.
        fuel.refill_like(call.fuel);
        run(&Call { fuel: &fuel, ..*call })
    }
}

impl Functions for SharedFuel<'_> {
    fn check(&self, db: &Db, body: &Edn) -> Result<()> {
        self.functions.check(db, body)
    }

    fn review(&self, db: &Db, text: &str) -> Result<Option<RuleChange>> {
        self.functions.review(db, text)
    }

    fn call(&self, function: &Function, call: &Call<'_>) -> Result<Expansion> {
        self.charging(call, |call| self.functions.call(function, call))
    }

    fn ask(&self, name: &Symbol, function: Option<&Function>, call: &Call<'_>) -> Result<Edn> {
        self.charging(call, |call| self.functions.ask(name, function, call))
    }

    fn ahead(&self, run: &dyn Fn(&dyn Functions)) {
        self.functions.ahead(run);
    }
}

/// Whether the entity of `datom`, or one that it refers to, satisfies `test`.
fn names(datom: &Datom, test: &impl Fn(EntityId) -> bool) -> bool {
    let refers = |value: &Value| matches!(value, Value::Ref(e) if test(*e));
    test(datom.e)
        || refers(&datom.v)
        || matches!(&datom.v, Value::Tuple(slots) if slots.iter().flatten().any(refers))
}

fn renumbered(value: &Value, id_of: &impl Fn(EntityId) -> EntityId) -> Value {
    match value {
        Value::Ref(e) => Value::Ref(id_of(*e)),
        Value::Tuple(slots) => {
            Value::Tuple(slots.iter().map(|slot| slot.as_ref().map(|slot| renumbered(slot, id_of))).collect())
        }
        other => other.clone(),
    }
}

fn must_be_alone(what: &str) -> Error {
    let message = format!("{what} must be the only write of its transaction, and no read can follow it");
    Error::new(Code::InvalidArgument, message).hint("commit it in a separate transaction")
}
