//! The last stage: checks entity specs against db-after, both those requested with `:db/ensure` and those that are
//! always enforced.
//!
//! The specs, their predicates and whether they are always enforced are read from db-before.

use std::cell::OnceCell;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword, Symbol};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::identify::show;
use crate::schema::Schema;
use crate::schema::bootstrap::attr;
use crate::segment::attempt::outside_attempt;
use crate::transaction::TxBody;
use crate::tx::ahead::each;
use crate::tx::functions::{Caller, Function, ident_of};
use crate::tx::guard::any_fact;
use crate::tx::op::Ensure;
use crate::tx::paths::Place;
use crate::tx::places::FactPlaces;
use crate::tx::predicates::passes;
use crate::tx::principal;
use crate::tx::refusal::Refusals;
use crate::tx::settle::NewEntities;

/// The number of attributes with an always-enforced spec up to which each is looked up in every changed entity.
const MAX_LOOKUPS: usize = 8;
/// A lookup costs about as much as scanning this many facts.
const FACTS_PER_LOOKUP: usize = 8;

/// Checks that every entity satisfies its specs after `body`. There is no per-entity cost unless a spec is always
/// enforced.
///
/// # Errors
/// `ENTITY_ATTR` and `ENTITY_PRED`, with the spec, entity and attribute or predicate; predicate failures; store errors.
/// The hint of `ENTITY_PRED` is the `:db/doc` of the spec.
pub(super) fn ensure(
    db: &Db,
    schema: &Schema,
    body: &Arc<TxBody>,
    ensures: &[Ensure<EntityId>],
    places: &FactPlaces,
    caller: &Caller<'_>,
) -> Result<()> {
    let after = OnceCell::new();
    let mut ensurer = Ensurer {
        db,
        schema,
        body,
        places,
        caller,
        after: &after,
        refusals: Refusals::default(),
        done: FxHashSet::default(),
    };
    ensurer.each(ensures, |it, request| it.entity(request.subject, request.spec, Some(request.place)))?;
    ensurer.always()?;
    ensurer.refusals.finish()
}

struct Ensurer<'a> {
    db: &'a Db,
    /// includes the attributes that the transaction created on first use
    schema: &'a Schema,
    body: &'a Arc<TxBody>,
    places: &'a FactPlaces,
    caller: &'a Caller<'a>,
    /// db-after, built when the first predicate needs it
    after: &'a OnceCell<Db>,
    refusals: Refusals,
    /// the pairs of entity and spec already checked
    done: FxHashSet<(EntityId, EntityId)>,
}

impl Ensurer<'_> {
    fn each<X: Copy>(
        &mut self,
        items: impl IntoIterator<Item = X>,
        check: impl Fn(&mut Ensurer<'_>, X) -> Result<()>,
    ) -> Result<()> {
        let Ensurer { db, schema, body, places, caller, after, .. } = *self;
        let hint = |item: &X| {
            caller.ahead(&|caller| {
                let (refusals, done) = Default::default();
                drop(check(&mut Ensurer { db, schema, body, places, caller, after, refusals, done }, *item));
            });
        };
        each(db, items, hint, |item| check(self, item))
    }

    /// Checks every entity that the transaction changes against each always-enforced spec that applies to it.
    fn always(&mut self) -> Result<()> {
        let schema = self.schema;
        if schema.checks.always().is_empty() {
            return Ok(());
        }
        let changed = self.changed();
        let holders = self.possible_holders(&changed)?;
        for (ident, spec) in schema.checks.always() {
            let Some(attribute) = schema.attribute_of(ident) else { continue };
            let candidates = holders.as_ref().map_or(Some(&changed), |it| it.get(&attribute.id));
            self.each(candidates.into_iter().flatten(), |it, &e| match it.has(e, attribute.id)? {
                true => it.entity(e, *spec, None),
                false => Ok(()),
            })?;
        }
        Ok(())
    }

    /// For each attribute, those of `changed` that have it before or in the transaction, so that the cost of a write does
    /// not grow with the number of specs. `None` if a lookup for each spec is cheaper.
    fn possible_holders(&self, changed: &[EntityId]) -> Result<Option<FxHashMap<AttrId, Vec<EntityId>>>> {
        let (db, triggers) = (self.db, self.schema.checks.always().len());
        // A scan would add whole entities to a read set.
        if triggers <= MAX_LOOKUPS || db.is_recorded() {
            return Ok(None);
        }
        let (fresh, mut holders) = (NewEntities::of(db), FxHashMap::<_, Vec<_>>::default());
        let (mut facts_left, mut is_too_large) = (changed.len() * triggers * FACTS_PER_LOOKUP, false);
        let hint = |e: &&EntityId| drop(any_fact(db, **e, |_, _| true));
        each(db, changed.iter().filter(|e| !fresh.has(**e)), hint, |&e| {
            is_too_large = is_too_large
                || any_fact(db, e, |a, _| {
                    holders.entry(a).or_default().push(e);
                    facts_left -= 1;
                    facts_left == 0
                })?;
            Ok(())
        })?;
        for datom in self.body.datoms.iter().filter(|it| it.added && changed.binary_search(&it.e).is_ok()) {
            holders.entry(datom.a).or_default().push(datom.e);
        }
        for entities in holders.values_mut() {
            entities.sort_unstable();
            entities.dedup();
        }
        Ok((!is_too_large).then_some(holders))
    }

    /// The entities that the transaction changes, apart from its recorded principal. Under a policy, redundant facts
    /// count too, so that a spec does not reveal which facts were redundant.
    fn changed(&self) -> Vec<EntityId> {
        let recorded = principal::attribute(self.schema).map(|a| (EntityId::of_tx(self.body.t), a));
        let datoms = self.body.datoms.iter().filter(|datom| Some((datom.e, datom.a)) != recorded);
        let mut changed: Vec<EntityId> = match self.caller.guard {
            Some(_) => self.places.facts().iter().map(|fact| fact.e).collect(),
            None => datoms.map(|datom| datom.e).collect(),
        };
        changed.dedup();
        changed
    }

    fn entity(&mut self, e: EntityId, spec: EntityId, place: Option<Place>) -> Result<()> {
        // A replica has all facts only of a new entity, and may lack whatever a predicate reads.
        let is_partial = self.db.is_replica();
        if !self.done.insert((e, spec)) || (is_partial && e.counter() < self.db.next_counter()) {
            return Ok(());
        }
        for (required, _) in self.db.values(spec, attr::ENTITY_ATTRS)? {
            let Value::Keyword(ident) = &required else { continue };
            let attribute = self.schema.attribute_of(ident);
            let present = match attribute {
                Some(attribute) => self.has(e, attribute.id)?,
                None => false,
            };
            if !present {
                let message = format!("entity {e} is missing {ident}, which {} requires", self.name(spec));
                let error = Error::new(Code::EntityAttr, message).with("attribute", ident);
                self.note(error, e, spec, place)?;
            }
        }
        for (predicate, _) in self.db.values(spec, attr::ENTITY_PREDS)? {
            let (Value::Symbol(name), false) = (&predicate, is_partial) else { continue };
            if let Err(error) = self.predicate(e, spec, name) {
                self.note(error.with("predicate", name), e, spec, place)?;
            }
        }
        Ok(())
    }

    fn predicate(&self, e: EntityId, spec: EntityId, name: &Symbol) -> Result<()> {
        let after = match self.after.get() {
            Some(after) => after,
            None => {
                let after = outside_attempt(|| self.db.fork().apply(self.body))?;
                self.after.get_or_init(|| after)
            }
        };
        let function = Function::find(self.db, &ident_of(name))?;
        let answer = self.caller.ask(after, name, function.as_ref(), &[Edn::long(e.as_long())])?;
        if passes(&answer) {
            return Ok(());
        }
        let message = format!("entity {e} does not satisfy {}: predicate {name} failed", self.name(spec));
        let error = Error::new(Code::EntityPred, message).with("pred-return", show(&answer));
        Err(match self.caller.readable(self.db).values(spec, attr::DOC)?.pop() {
            Some((Value::String(doc), _)) => error.hint(&*doc),
            _ => error,
        })
    }

    /// Records an error, located at the `:db/ensure` request or, for an always-enforced spec, at the entity's last
    /// form.
    fn note(&mut self, error: Error, e: EntityId, spec: EntityId, place: Option<Place>) -> Result<()> {
        let error = error.with("entity", e).with("spec", self.name(spec));
        self.refusals.note(match place {
            Some(place) => self.places.at(self.db, error, place),
            None => self.places.of_entity(self.db, error, e),
        })
    }

    fn name(&self, spec: EntityId) -> String {
        self.db.schema().ident(spec).map_or_else(|| spec.to_string(), Keyword::to_string)
    }

    fn has(&self, e: EntityId, a: AttrId) -> Result<bool> {
        has_after(self.db, &self.body.datoms, e, a)
    }
}

/// Whether `e` has a value of `a` once the sorted `datoms` are applied to `db`.
pub(super) fn has_after(db: &Db, datoms: &[Datom], e: EntityId, a: AttrId) -> Result<bool> {
    let start = datoms.partition_point(|datom| (datom.e, datom.a) < (e, a));
    let own = || datoms[start..].iter().take_while(|datom| (datom.e, datom.a) == (e, a));
    if own().any(|datom| datom.added) {
        return Ok(true);
    }
    let retracted = own().count();
    Ok(db.values(e, a)?.len() > retracted)
}
