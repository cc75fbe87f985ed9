//! What a replica shows: the confirmed data with the pending transactions replayed on a branch of it.
//!
//! A transaction is evaluated by the same code as on the writer. If that fails, for example because the replica lacks
//! an entity, it has no effect here, and the writer decides.

use std::sync::Arc;

use annals_db::{Actor, Context, Datom, Db, EntityId, Limits, Partition, TxBody, Value, transact};
use annals_edn::{Code, Edn, Error};
use annals_query::Datalog;
use annals_wire::db::tx_data;
use annals_wire::v1 as wire;
use rustc_hash::FxHashMap;

use crate::confirmed::SCRATCH_COUNTER;
use crate::ids::Ids;
use crate::queue::{Entry, Queue, never_created};
use crate::{Result, forms};

/// Evaluates transactions, and gives their new entities provisional ids.
pub(crate) struct Predictor {
    pub(crate) actor: Actor,
    functions: Datalog,
    pub(crate) ids: Ids,
}

/// The confirmed data with the pending transactions.
pub(crate) struct Prediction {
    pub(crate) db: Db,
    /// The effects of all pending transactions.
    pub(crate) datoms: Vec<Datom>,
    bodies: FxHashMap<u128, Arc<TxBody>>,
}

impl Default for Predictor {
    fn default() -> Predictor {
        let actor = Actor::new("".into(), Arc::default());
        Predictor { actor, functions: Datalog::default(), ids: Ids::default() }
    }
}

impl Predictor {
    /// Evaluates `forms` on `db`. `name` gives the transaction and the name under which a tempid is known.
    pub(crate) fn evaluate(
        &mut self,
        db: &Db,
        forms: Vec<wire::Value>,
        now: i64,
        name: impl Fn(&Arc<str>) -> (u128, Arc<str>),
    ) -> Result<Arc<TxBody>> {
        let body = self.transact(db, &tx_data(db, &forms::data(forms))?, now)?;
        if body.excises() {
            return Err(Error::new(Code::Unsupported, "a replica does not predict excisions"));
        }
        let (mut body, mut renamed) = (Arc::unwrap_or_clone(body), FxHashMap::default());
        // The local t is not the one that the server assigns, so its id may be that of another transaction.
        let own = EntityId::of_tx(body.t);
        body.datoms.retain(|datom| datom.e != own);
        if body.datoms.iter().any(|datom| datom.v == Value::Ref(own))
            || body.tempids.iter().any(|it| it.1 == own)
        {
            let (tx, tempid) = name(&"datomic.tx".into());
            renamed.insert(own, self.ids.provisional(tx, &tempid, Partition::TX));
        }
        for (tempid, e) in &mut body.tempids {
            let (tx, tempid) = name(tempid);
            if is_new(db, *e) || *e == own {
                *e = *renamed.entry(*e).or_insert_with(|| self.ids.provisional(tx, &tempid, e.partition()));
            }
            self.ids.resolve(tx, &tempid, *e, false);
        }
        for datom in body.datoms.iter_mut().filter(|_| !renamed.is_empty()) {
            datom.e = renamed.get(&datom.e).copied().unwrap_or(datom.e);
            datom.v = renamed_in(&datom.v, &renamed);
        }
        Ok(Arc::new(body))
    }

    /// Evaluates `forms` on `db`, without provisional ids.
    pub(crate) fn transact(&self, db: &Db, forms: &Edn, now: i64) -> Result<Arc<TxBody>> {
        let (limits, functions) = (Limits::default(), &self.functions);
        let context = Context { now, limits, functions, actor: Some(&self.actor), ..Context::default() };
        transact(db, forms, &context)
    }

    /// Replaces the provisional ids in `forms` by what a queue entry can keep.
    ///
    /// # Errors
    /// `NOT_AN_ENTITY` for an entity that will never exist, or whose id no outcome will report.
    pub(crate) fn make_durable(&self, forms: &mut [wire::Value], db: &Db, queue: &Queue) -> Result<()> {
        let mut replace = |value: &wire::Value| {
            let Some(id) = forms::entity_of(value) else { return Ok(None) };
            match self.ids.name(id) {
                Some(name) if name.is_committed => Ok(Some(forms::entity(name.current))),
                Some(name) if queue.contains(name.tx) => Ok(Some(forms::tempid(name.tx, &name.tempid))),
                Some(_) => Err(never_created()),
                None if is_unnamed(db, id) => Err(unnamed()),
                None => Ok(None),
            }
        };
        forms.iter_mut().try_for_each(|form| forms::rewrite(form, &mut replace))
    }

    /// Replaces the provisional ids in `value` by those that their entities have now.
    pub(crate) fn make_current(&self, value: &mut wire::Value) {
        let current =
            |value: &wire::Value| Some(forms::entity(self.ids.name(forms::entity_of(value)?)?.current));
        let _ = forms::rewrite(value, &mut |value| Ok(current(value)));
    }
}

/// Whether a transaction on `db` has created `e`.
pub(crate) fn is_new(db: &Db, e: EntityId) -> bool {
    e.counter() >= db.next_counter() && !matches!(e.partition(), Partition::DB | Partition::TX)
}

/// Whether `e` was created by a pending transaction without a tempid.
pub(crate) fn is_unnamed(db: &Db, e: EntityId) -> bool {
    (SCRATCH_COUNTER..db.next_counter()).contains(&e.counter())
}

pub(crate) fn unnamed() -> Error {
    Error::new(
        Code::NotAnEntity,
        "the entity is not committed yet, and a stored function created it without a tempid",
    )
    .hint("wait for its transaction, or let the function give it a :db/id")
}

fn renamed_in(value: &Value, renamed: &FxHashMap<EntityId, EntityId>) -> Value {
    match value {
        Value::Ref(e) => Value::Ref(renamed.get(e).copied().unwrap_or(*e)),
        Value::Tuple(slots) => {
            Value::Tuple(slots.iter().map(|slot| Some(renamed_in(slot.as_ref()?, renamed))).collect())
        }
        other => other.clone(),
    }
}

impl Prediction {
    /// `confirmed` without pending transactions.
    pub(crate) fn of(confirmed: &Db) -> Prediction {
        Prediction { db: confirmed.fork(), datoms: Vec::new(), bodies: FxHashMap::default() }
    }

    /// The effects of `entry` as the next transaction.
    pub(crate) fn evaluate(
        &self,
        entry: &Entry,
        queue: &Queue,
        predictor: &mut Predictor,
    ) -> Result<Arc<TxBody>> {
        let forms = self.forms_of(entry, queue)?;
        // The time in a UUIDv7 makes every replay alike.
        predictor.evaluate(&self.db, forms, (entry.id >> 80) as i64, |tempid| (entry.id, tempid.clone()))
    }

    /// The forms of `entry`, with the ids that the entities of earlier transactions have here.
    pub(crate) fn forms_of(&self, entry: &Entry, queue: &Queue) -> Result<Vec<wire::Value>> {
        let predicted = |tx: u128, name: &str| {
            let tempids = &self.bodies.get(&tx)?.tempids;
            tempids.iter().find(|(tempid, _)| **tempid == *name).map(|(_, e)| *e)
        };
        entry.resolved(|tx, name| queue.committed_id(tx, name).or_else(|| predicted(tx, name)))
    }

    /// Whether the effects of `tx` are in it.
    pub(crate) fn has(&self, tx: u128) -> bool {
        self.bodies.contains_key(&tx)
    }

    /// Adds the result of [`Prediction::evaluate`].
    pub(crate) fn push(&mut self, tx: u128, body: Arc<TxBody>) -> Result<()> {
        self.db = self.db.apply(&body)?;
        self.datoms.extend_from_slice(&body.datoms);
        self.bodies.insert(tx, body);
        Ok(())
    }

    /// The datoms in which the effects differ from `old`. Apart from those, both leave the same confirmed data alike.
    pub(crate) fn changes_since(&self, old: &Prediction) -> Vec<Datom> {
        let same =
            |x: &Datom, y: &Datom| (x.e, x.a, x.added) == (y.e, y.a, y.added) && x.v.cmp_index(&y.v).is_eq();
        let only_in = |this: &Prediction, other: &Prediction| {
            let is_same = |tx: &u128, body: &TxBody| {
                let datoms = other.bodies.get(tx).map(|other| &other.datoms);
                datoms.is_some_and(|datoms| {
                    datoms.len() == body.datoms.len()
                        && datoms.iter().zip(&body.datoms).all(|(x, y)| same(x, y))
                })
            };
            let differing = this.bodies.iter().filter(|(tx, body)| !is_same(tx, body));
            differing.flat_map(|(_, body)| body.datoms.iter().cloned()).collect::<Vec<Datom>>()
        };
        [only_in(self, old), only_in(old, self)].concat()
    }
}
