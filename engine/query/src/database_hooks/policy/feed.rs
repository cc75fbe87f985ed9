//! The change feed under a read policy: which datoms of a transaction to send, and when the consumer must read again.
//!
//! The log under the present verdicts would omit the retractions of a deleted entity. A feed has two parts instead:
//!
//! - A *live* transaction, committed while the caller was connected, is sent under the verdicts at its own t, with the
//!   retractions of what the caller could read just before it.
//! - A *replayed* one is sent under the verdicts at the start of the feed, so it has nothing that a query would not show.
//!
//! If a consumer that applies these datoms could be left with other facts than it can read, it is told to resynchronize.

use std::collections::BTreeMap;

use annals_db::bootstrap::attr;
use annals_db::{Actor, Batch, Columns, Datom, Db, EntityId, Partition, Range, T, TxBody, Value};
use annals_edn::{Edn, Error};
use rustc_hash::FxHashSet;

use super::{Policies, concealed};
use crate::database_hooks::predicate::{Reads, is_transient};

/// The number of unchanged facts of an entity whose verdicts are compared.
const MAX_COMPARED_FACTS: usize = 1024;
/// The number of past states that are kept, which suffices for consecutive transactions.
const KEPT_STATES: usize = 3;

/// Selects the datoms of consecutive transactions for one caller.
pub struct FeedReader {
    present: Db,
    read: Vec<Edn>,
    actor: Actor,
    start: T,
    synced: T,
    reads: Reads,
    /// the entities of the stored functions that the policy consists of
    functions: Vec<EntityId>,
    /// whether a retraction can have another verdict than its assertion
    reads_time: bool,
    states: Vec<(T, Option<PastState>)>,
}

/// The database at one t.
#[derive(Clone)]
struct PastState {
    whole: Db,
    /// shows the datoms that the caller could read at that t
    verdicts: Db,
}

impl FeedReader {
    /// A reader of the transactions in `present`, which is unrestricted. The feed started at the basis `start`.
    /// `synced` is the t after which it started, or [`FeedReader::synced`] of the previous reader.
    ///
    /// # Errors
    /// As [`Policies::restrict`].
    pub fn new(
        policies: &Policies,
        present: Db,
        read: Vec<Edn>,
        actor: Actor,
        (start, synced): (T, T),
    ) -> Result<FeedReader, Error> {
        let (mut reads, mut functions, mut reads_time) = (Reads::default(), Vec::new(), false);
        for predicate in &read {
            let compiled = policies.compiled(predicate, &present).map_err(concealed)?;
            let own = compiled.reads();
            reads.attributes.extend(own.attributes);
            reads.other_entities |= own.other_entities;
            functions.extend(
                compiled.functions().iter().filter_map(|function| present.schema().entid(&function.name)),
            );
            reads_time |= compiled.columns().has(Columns::T) || compiled.columns().has(Columns::ADDED);
        }
        Ok(FeedReader {
            present,
            read,
            actor,
            start,
            synced,
            reads,
            functions,
            reads_time,
            states: Vec::new(),
        })
    }

    /// The unrestricted value whose log must be passed to [`FeedReader::transaction`].
    #[must_use]
    pub fn present(&self) -> &Db {
        &self.present
    }

    /// The last t at which the consumer has read the database itself, or has been told to.
    #[must_use]
    pub fn synced(&self) -> T {
        self.synced
    }

    /// The datoms to send for the next transaction, and whether the consumer must resynchronize after it.
    ///
    /// # Errors
    /// As [`Policies::restrict`].
    pub fn transaction(&mut self, policies: &Policies, body: &TxBody) -> Result<(Vec<Datom>, bool), Error> {
        let (is_live, mut datoms) = (body.t > self.start, self.present.log_datoms(body)?);
        let reference = body.t.max(self.start);
        // A replay has nothing to correct for a consumer that started empty, or that has read again.
        let may_differ = is_live || (T(0) < self.synced && self.synced < self.start);
        let Some(new) = self.state(policies, reference)? else {
            let shown =
                policies.restrict(&self.present, &self.present, &self.read, &self.actor)?.shown(datoms)?;
            return Ok((shown, std::mem::replace(&mut self.synced, reference) < reference));
        };
        let mut sent: FxHashSet<Datom> = new.verdicts.shown(datoms.clone())?.into_iter().collect();
        let hidden: Vec<Datom> =
            datoms.iter().filter(|datom| !datom.added && !sent.contains(datom)).cloned().collect();
        let changes_policy =
            datoms.iter().any(|datom| datom.a == attr::FN && self.functions.contains(&datom.e));
        let mut needs_resync = may_differ && (changes_policy || body.excises());
        let affected = self.affected(&datoms);
        if may_differ && !(hidden.is_empty() && affected.is_empty()) {
            match self.state(policies, if is_live { T(body.t.0 - 1) } else { self.synced })? {
                None => needs_resync = true,
                Some(old) => {
                    let asserted = assertions(&old.whole, &hidden)?;
                    let held: FxHashSet<Datom> = old.verdicts.shown(asserted.clone())?.into_iter().collect();
                    let unseen = asserted.into_iter().filter(|datom| !held.contains(datom));
                    needs_resync = needs_resync
                        || (!is_live && !held.is_empty())
                        || (is_live && self.was_sent_earlier(policies, unseen, body.t)?)
                        || changes_verdicts((&old, &new), &affected, &datoms)?;
                    let retraction = |datom| Datom { t: body.t, added: false, ..datom };
                    sent.extend(held.into_iter().filter(|_| is_live).map(retraction));
                }
            }
        }
        if !is_live && self.reads_time && self.synced < self.start {
            let asserted = assertions(&self.present.as_of(T(body.t.0 - 1)), &hidden)?;
            needs_resync |= !new.verdicts.shown(asserted)?.is_empty();
        }
        if needs_resync {
            self.synced = reference;
        }
        datoms.retain(|datom| sent.contains(datom));
        Ok((datoms, needs_resync))
    }

    /// The entities whose other facts may have become hidden or visible through `datoms`, ascending.
    fn affected(&self, datoms: &[Datom]) -> Vec<EntityId> {
        let attributes = &self.reads.attributes;
        let is_read = |datom: &&Datom| attributes.contains(&None) || attributes.contains(&Some(datom.a));
        let target = |datom: &Datom| match datom.v {
            Value::Ref(e) if self.reads.other_entities => Some(e),
            _ => None,
        };
        let mut entities: Vec<EntityId> = datoms
            .iter()
            .filter(is_read)
            .flat_map(|datom| target(datom).into_iter().chain([datom.e]))
            .collect();
        entities.sort_unstable();
        entities.dedup();
        entities
    }

    /// True if the consumer holds one of `facts`, which have become hidden through a change to another entity.
    fn was_sent_earlier(
        &mut self,
        policies: &Policies,
        facts: impl Iterator<Item = Datom>,
        t: T,
    ) -> Result<bool, Error> {
        let mut by_t: BTreeMap<T, Vec<Datom>> = BTreeMap::new();
        for fact in facts.filter(|_| self.reads.other_entities) {
            by_t.entry(fact.t.max(self.synced).max(self.start)).or_default().push(fact);
        }
        by_t.remove(&T(t.0 - 1));
        for (received, facts) in by_t {
            let Some(then) = self.state(policies, received)? else { return Ok(true) };
            if !then.verdicts.shown(facts)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The state at `t`; `None` if it is no longer stored, or the policy could not be evaluated then.
    fn state(&mut self, policies: &Policies, t: T) -> Result<Option<PastState>, Error> {
        let state = match self.states.iter().position(|(known, _)| *known == t) {
            Some(at) => self.states.remove(at).1,
            None => {
                let restrict = |whole: Db| {
                    let verdicts = policies.restrict(&self.present, &whole, &self.read, &self.actor)?;
                    Ok(Some(PastState { whole, verdicts }))
                };
                let state = self.present.at(t).and_then(restrict);
                state.or_else(|error| if is_transient(&error) { Err(error) } else { Ok(None) })?
            }
        };
        self.states.insert(0, (t, state.clone()));
        self.states.truncate(KEPT_STATES);
        Ok(state)
    }
}

/// The assertions in `db` that `retractions` end.
fn assertions(db: &Db, retractions: &[Datom]) -> Result<Vec<Datom>, Error> {
    let mut found = Vec::new();
    for datom in retractions {
        let asserted = db.holds(datom.e, datom.a, &datom.v.as_ref())?;
        found.extend(asserted.map(|t| Datom { t, added: true, ..datom.clone() }));
    }
    Ok(found)
}

/// True if one of `entities` has a fact that `datoms` do not retract, and that has become hidden or visible.
fn changes_verdicts(
    (old, new): (&PastState, &PastState),
    entities: &[EntityId],
    datoms: &[Datom],
) -> Result<bool, Error> {
    let retractions = datoms.iter().filter(|datom| !datom.added);
    let retracted: FxHashSet<_> = retractions.map(|datom| (datom.e, datom.a, &datom.v)).collect();
    let is_allocated =
        |e: &&EntityId| e.partition() != Partition::USER || e.counter() < old.whole.next_counter();
    let mut batch = Batch::new(None);
    for &e in entities.iter().filter(is_allocated) {
        let (mut scan, mut facts) = (old.whole.scan(&Range::entity(e), Columns::ALL), Vec::new());
        while facts.len() < MAX_COMPARED_FACTS && scan.next(&mut batch)? {
            let fact = |row: usize| {
                let (a, v) = (annals_db::AttrId(batch.a[row]), batch.v.get(row).to_value());
                Datom { e, a, v, t: T(batch.t[row]), added: true }
            };
            facts.extend((0..batch.rows).map(fact).filter(|fact| !retracted.contains(&(e, fact.a, &fact.v))));
        }
        if old.verdicts.shown(facts.clone())? != new.verdicts.shown(facts)? {
            return Ok(true);
        }
    }
    Ok(false)
}
