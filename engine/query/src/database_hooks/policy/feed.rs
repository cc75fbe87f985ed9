//! The change feed under a read policy: which datoms of a transaction to send, and when the consumer must read again.
//!
//! The log under the present verdicts would omit the retractions of a deleted entity. A feed has two parts instead:
//!
//! - A *live* transaction, committed while the caller was connected, is sent under the verdicts at its own t, with the
//!   retractions of what the caller could read just before it.
//! - A *replayed* one is sent under the verdicts at the start of the feed, so it has nothing that a query would not show.
//!
//! If a consumer that applies these datoms could diverge from what it can read, the feed sends a resync mark.

mod affected;

use std::collections::BTreeSet;
use std::sync::Arc;

use annals_db::bootstrap::attr;
use annals_db::{
    Actor, AttrId, Attribute, Batch, Columns, Datom, Db, EntityId, Keyword, Range, T, TxBody, Value,
};
use annals_db::{overlapped, ranges_ahead};
use annals_edn::{Edn, Error};
use rustc_hash::FxHashSet;

use super::read::ReadPolicy;
use super::{Policies, concealed};
use crate::database_hooks::predicate::{Links, Reads, States, is_transient};
use affected::affected;

/// The number of past states that are kept, which suffices for consecutive transactions.
const KEPT_STATES: usize = 4;

/// Selects the datoms of consecutive transactions for one caller.
pub struct FeedReader {
    present: Db,
    read: Vec<Edn>,
    actor: Actor,
    start: T,
    synced: T,
    reads: Reads,
    /// one for each predicate
    links: Vec<Links>,
    /// the names of the stored functions that the policy consists of
    functions: Vec<Keyword>,
    /// whether a retraction can have another verdict than its assertion
    reads_time: bool,
    /// whether a view of the past has all facts that the policy reads
    has_history: bool,
    states: Vec<((T, Accuracy), Option<PastState>)>,
}

#[derive(Clone, Copy, PartialEq)]
enum Accuracy {
    /// With the schema and the functions of that t. Datoms are sent only under such verdicts.
    Exact,
    /// An as-of view with the current ones, which is cheaper and stays available.
    View,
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
        let mut links = Vec::new();
        for predicate in &read {
            let compiled = policies.compiled(predicate, &present).map_err(concealed)?;
            let own = compiled.reads(&present);
            let own_links = compiled.links(&present, &actor).map_err(concealed)?;
            reads.attributes.extend(own_links.unlinked.iter().map(|read| read.a));
            links.push(own_links);
            reads.attributes.extend(own.attributes);
            reads.names |= own.names;
            functions.extend(compiled.functions().iter().map(|function| function.name.clone()));
            reads_time |= compiled.columns().has(Columns::T) || compiled.columns().has(Columns::ADDED);
        }
        let forgets =
            |attribute: &Arc<Attribute>| attribute.no_history && includes(&reads.attributes, attribute.id);
        let has_history = present.options().keep_history && !present.schema().attributes().any(forgets);
        let states = Vec::new();
        Ok(FeedReader {
            present,
            read,
            actor,
            start,
            synced,
            reads,
            links,
            functions,
            reads_time,
            has_history,
            states,
        })
    }

    /// The unrestricted value whose log must be passed to [`FeedReader::transaction`].
    #[must_use]
    pub fn present(&self) -> &Db {
        &self.present
    }

    /// The last t at which the consumer has read the database itself, or has received a resync mark.
    #[must_use]
    pub fn synced(&self) -> T {
        self.synced
    }

    /// The datoms to send for the next transaction, and whether the consumer must resynchronize after it.
    ///
    /// # Errors
    /// As [`Policies::restrict`].
    pub fn transaction(&mut self, policies: &Policies, body: &TxBody) -> Result<(Vec<Datom>, bool), Error> {
        let (mut datoms, reference) = (self.present.log_datoms(body)?, body.t.max(self.start));
        let Some(new) = self.state(policies, reference, Accuracy::Exact)? else {
            let shown =
                policies.restrict(&self.present, &self.present, &self.read, &self.actor)?.shown(datoms)?;
            return Ok((shown, std::mem::replace(&mut self.synced, reference) < reference));
        };
        let mut sent: FxHashSet<Datom> = new.verdicts.shown(datoms.clone())?.into_iter().collect();
        let hidden: Vec<Datom> =
            datoms.iter().filter(|datom| !datom.added && !sent.contains(datom)).cloned().collect();
        let changes_policy = body.excises() || datoms.iter().any(|datom| self.redefines(datom));
        let needs_resync = if body.t > self.start {
            self.live(policies, (body, &hidden), &new, &mut sent)? || changes_policy
        } else {
            // There is nothing to correct for a consumer that started empty, or that has read again.
            let may_differ = T(0) < self.synced && self.synced < self.start;
            (may_differ && (changes_policy || self.replayed(policies, (body, &hidden), &new)?))
                || (self.synced < self.start && self.hides_only_retraction(body.t, &hidden, &new)?)
        };
        if needs_resync {
            self.synced = reference;
        }
        datoms.retain(|datom| sent.contains(datom));
        Ok((datoms, needs_resync))
    }

    /// Adds the `hidden` retractions of readable facts to `sent`. Returns whether the consumer must resynchronize.
    fn live(
        &mut self,
        policies: &Policies,
        (body, hidden): (&TxBody, &[Datom]),
        new: &PastState,
        sent: &mut FxHashSet<Datom>,
    ) -> Result<bool, Error> {
        if hidden.is_empty() && !self.reads.is_changed_by(body) {
            return Ok(false);
        }
        let Some(old) = self.state(policies, T(body.t.0 - 1), Accuracy::Exact)? else { return Ok(true) };
        let held = old.verdicts.shown(assertions(&old.whole, hidden)?)?;
        let needs_resync = match affected(&self.reads, &self.links, &old.whole, body)? {
            Some(entities) => changes_verdicts((&old, new), &entities, &old.whole, body)?,
            None => true,
        };
        sent.extend(held.into_iter().map(|datom| Datom { t: body.t, added: false, ..datom }));
        Ok(needs_resync)
    }

    /// Whether a replayed transaction makes the consumer's copy wrong. It has what it could read at its starting t, or,
    /// if an earlier replay ended there, at some later t.
    fn replayed(
        &mut self,
        policies: &Policies,
        (body, hidden): (&TxBody, &[Datom]),
        new: &PastState,
    ) -> Result<bool, Error> {
        if hidden.is_empty() && !self.reads.is_changed_by(body) {
            return Ok(false);
        }
        let Some(first) = self.state(policies, self.synced, Accuracy::View)? else { return Ok(true) };
        let mut held = assertions(&first.whole, hidden)?;
        let is_forgotten =
            |datom: &&Datom| self.present.schema().attribute(datom.a).is_some_and(|a| a.no_history);
        held.extend(hidden.iter().filter(is_forgotten).map(|datom| Datom {
            t: self.synced,
            added: true,
            ..datom.clone()
        }));
        let Some(entities) = affected(&self.reads, &self.links, &first.whole, body)? else { return Ok(true) };
        for t in [self.synced, T(body.t.0 - 1)] {
            let Some(old) = self.state(policies, t, Accuracy::View)? else { return Ok(true) };
            if !old.verdicts.shown(held.clone())?.is_empty()
                || changes_verdicts((&old, new), &entities, &first.whole, body)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// True if a replay has sent the assertion of a fact whose retraction is `hidden`.
    fn hides_only_retraction(&self, t: T, hidden: &[Datom], new: &PastState) -> Result<bool, Error> {
        if !self.reads_time {
            return Ok(false);
        }
        let mut asserted = assertions(&self.present.as_of(T(t.0 - 1)), hidden)?;
        // Without history, the t of an assertion is unknown.
        if asserted.len() < hidden.len() {
            asserted.extend(hidden.iter().map(|datom| Datom { added: true, ..datom.clone() }));
        }
        Ok(!new.verdicts.shown(asserted)?.is_empty())
    }

    /// True if `datom` changes a function of the policy, or the meaning of a name that the policy may use.
    fn redefines(&self, datom: &Datom) -> bool {
        match (datom.a, &datom.v) {
            (attr::FN, _) => {
                self.functions.iter().any(|name| self.present.schema().entid(name) == Some(datom.e))
            }
            (attr::IDENT, Value::Keyword(name)) if datom.added => {
                let claims = self.actor.claims.iter().map(|(_, claim)| claim);
                self.functions.contains(name)
                    || self.read.iter().chain(claims).any(|form| mentions(form, name))
            }
            (attr::IDENT, _) => self.reads.names,
            _ => false,
        }
    }

    /// The state at `t`; `None` if it is no longer stored, or the policy could not be evaluated then.
    fn state(&mut self, policies: &Policies, t: T, accuracy: Accuracy) -> Result<Option<PastState>, Error> {
        let state = match self.states.iter().position(|(known, _)| *known == (t, accuracy)) {
            Some(at) => self.states.remove(at).1,
            None => {
                let state = self.new_state(policies, t, accuracy).map(Some);
                state.or_else(|error| if is_transient(&error) { Err(error) } else { Ok(None) })?
            }
        };
        self.states.insert(0, ((t, accuracy), state.clone()));
        self.states.truncate(KEPT_STATES);
        Ok(state)
    }

    fn new_state(&self, policies: &Policies, t: T, accuracy: Accuracy) -> Result<PastState, Error> {
        if accuracy == Accuracy::Exact || !self.has_history {
            let whole = self.present.at(t)?;
            return Ok(PastState {
                verdicts: policies.restrict(&self.present, &whole, &self.read, &self.actor)?,
                whole,
            });
        }
        let whole = self.present.as_of(t).acting(&self.actor);
        let bind = |predicate| {
            policies.compiled(predicate, &self.present)?.bind(States::of(&whole), Some(&self.actor))
        };
        let policy =
            ReadPolicy::new(whole.clone(), self.read.iter().map(bind).collect::<Result<_, Error>>()?);
        Ok(PastState { verdicts: self.present.restricted(Arc::new(policy)), whole })
    }
}

impl Reads {
    fn is_changed_by(&self, body: &TxBody) -> bool {
        body.datoms.iter().any(|datom| includes(&self.attributes, datom.a))
    }
}

fn mentions(form: &Edn, name: &Keyword) -> bool {
    let parts = form.as_seq().or(form.as_set()).unwrap_or_default();
    let keys = form.as_map().unwrap_or_default().iter().map(|(key, _)| key);
    form.as_keyword() == Some(name) || parts.iter().chain(keys).any(|part| mentions(part, name))
}

fn includes(attributes: &[Option<AttrId>], a: AttrId) -> bool {
    attributes.contains(&None) || attributes.contains(&Some(a))
}

/// The assertions in `db` that `retractions` end.
fn assertions(db: &Db, retractions: &[Datom]) -> Result<Vec<Datom>, Error> {
    let mut found = Vec::new();
    let ts = overlapped(retractions, |datom| db.holds(datom.e, datom.a, &datom.v.as_ref()));
    for (datom, asserted) in retractions.iter().zip(ts) {
        found.extend(asserted?.map(|t| Datom { t, added: true, ..datom.clone() }));
    }
    Ok(found)
}

/// True if one of `entities` has a fact in `db` that `body` does not retract, and that has become hidden or visible.
fn changes_verdicts(
    (old, new): (&PastState, &PastState),
    entities: &BTreeSet<EntityId>,
    db: &Db,
    body: &TxBody,
) -> Result<bool, Error> {
    let retractions = body.datoms.iter().filter(|datom| !datom.added);
    let retracted: FxHashSet<_> = retractions.map(|datom| (datom.e, datom.a, &datom.v)).collect();
    let (mut batch, mut ahead) = (Batch::new(None), ranges_ahead(db));
    for (number, &e) in entities.iter().enumerate() {
        ahead.advance(number, || entities.iter().map(|e| Range::entity(*e)).enumerate().skip(number));
        let mut scan = db.scan(&Range::entity(e), Columns::ALL);
        while scan.next(&mut batch)? {
            let fact = |row: usize| {
                let (a, v) = (AttrId(batch.a[row]), batch.v.get(row).to_value());
                Datom { e, a, v, t: T(batch.t[row]), added: true }
            };
            let mut facts = Vec::from_iter((0..batch.rows).map(fact));
            facts.retain(|fact| !retracted.contains(&(e, fact.a, &fact.v)));
            if old.verdicts.shown(facts.clone())? != new.verdicts.shown(facts)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
