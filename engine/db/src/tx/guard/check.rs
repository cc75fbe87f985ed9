//! Checks the write predicate for every fact of a transaction.
//!
//! The checked facts are the transaction's datoms, and also those that it would have if its redundant facts were not
//! redundant. A rejection names only the entity and attribute of a fact that the caller stated.

use std::sync::Arc;

use annals_edn::Error;
use rustc_hash::{FxHashMap, FxHashSet};

use super::{Guard, WITHOUT_POLICY, any_fact, denied};
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::value::Value;
use crate::schema::Cardinality;
use crate::schema::bootstrap::attr;
use crate::transaction::TxBody;
use crate::tx::Limits;
use crate::tx::ahead::each;
use crate::tx::excise::end_excised;
use crate::tx::op::{Ensure, ResolvedFact};
use crate::tx::paths::Place;
use crate::tx::places::FactPlaces;
use crate::tx::refusal::{attribute_name, show_value};
use crate::tx::settle::{NewEntities, members};

/// The entity, attribute and position of the stated fact that a rejection names.
type Cause = (EntityId, AttrId, Place);

/// A fact that the write predicate must permit.
struct Change {
    datom: Datom,
    cause: Cause,
    /// whether it is checked in db-before and in db-after
    sides: [bool; 2],
}

impl Guard<'_> {
    /// Checks the transaction `body`, whose stated facts are in `places`. `db` is the unrestricted db-before.
    ///
    /// # Errors
    /// `POLICY_DENIED`, `TX_TOO_LARGE`, and errors of the predicates and the store.
    pub(in crate::tx) fn check(
        &self,
        db: &Db,
        body: &TxBody,
        places: &FactPlaces,
        ensures: &[Ensure<EntityId>],
        limits: &Limits,
    ) -> Result<()> {
        let mut changes = Changes::new(db, self.readable, body, places);
        changes.stated()?;
        changes.derived()?;
        changes.ensured(ensures)?;
        changes.components(limits)?;
        let changes = changes.all;
        if changes.is_empty() {
            return Ok(());
        }
        let mut applied = body.clone();
        end_excised(db, &mut applied.datoms)?;
        let after = db.fork().apply(&Arc::new(applied))?;
        for (side, (value, name)) in [(db, "before"), (&after, "after")].into_iter().enumerate() {
            let checked: Vec<&Change> = changes.iter().filter(|change| change.sides[side]).collect();
            let datoms: Vec<Datom> = checked.iter().map(|change| change.datom.clone()).collect();
            let mut verdicts = (self.permits)(value, (db, &after), &datoms)?.into_iter();
            let refused = checked.into_iter().filter(|_| verdicts.next() != Some(true));
            if let Some(first) = refused.min_by_key(|change| (change.cause.2, change.cause.0, change.cause.1))
            {
                let error = not_permitted(db, places, first.cause);
                return Err(if self.explain { explained(db, error, &first.datom, name) } else { error });
            }
        }
        Ok(())
    }
}

/// Collects the changes of one transaction.
struct Changes<'a> {
    db: &'a Db,
    readable: &'a Db,
    places: &'a FactPlaces,
    t: T,
    datoms: &'a [Datom],
    /// the same datoms, for lookups
    written: FxHashSet<(EntityId, AttrId, &'a Value, bool)>,
    fresh: NewEntities,
    sides: FxHashMap<EntityId, [bool; 2]>,
    all: Vec<Change>,
}

impl<'a> Changes<'a> {
    fn new(db: &'a Db, readable: &'a Db, body: &'a TxBody, places: &'a FactPlaces) -> Changes<'a> {
        let written = body.datoms.iter().map(|datom| (datom.e, datom.a, &datom.v, datom.added)).collect();
        let (t, datoms, fresh) = (body.t, &body.datoms[..], NewEntities::of(db));
        Changes {
            db,
            readable,
            places,
            t,
            datoms,
            written,
            fresh,
            sides: FxHashMap::default(),
            all: Vec::new(),
        }
    }

    /// Adds the stated facts, including the redundant ones.
    fn stated(&mut self) -> Result<()> {
        let Changes { readable, places, datoms, .. } = *self;
        let fresh = NewEntities::of(self.db);
        let hint = |fact: &&ResolvedFact| {
            let is_written = fact.added && !range(datoms, fact.e, fact.a).is_empty();
            if !is_written && !fresh.has(fact.e) {
                drop(readable.values(fact.e, fact.a).and(any_fact(readable, fact.e, |_, _| true)));
            }
        };
        each(readable, places.facts(), hint, |fact| {
            if self.is_note(fact) {
                return Ok(());
            }
            if fact.e.partition() == Partition::DB {
                let error = denied("changing the schema").hint(WITHOUT_POLICY);
                return Err(self.places.paths().placed(self.db, error, fact.place, Some(fact.a)));
            }
            self.add(fact.e, fact.a, &fact.v, fact.added, cause_of(fact))?;
            if fact.added && !self.written.contains(&(fact.e, fact.a, &fact.v, true)) {
                self.unchanged(fact.e, fact.a, &fact.v)?;
                self.unchanged_composites(fact)?;
            }
            Ok(())
        })
    }

    /// Asserting a hidden value again must need the same rights as replacing it.
    fn unchanged(&mut self, e: EntityId, a: AttrId, v: &Value) -> Result<()> {
        if self.is_single(a) && self.readable.holds(e, a, &v.as_ref())?.is_none() {
            self.add_derived(e, a, v, false)?;
        }
        Ok(())
    }

    /// Adds the composites that a redundant assertion would otherwise have changed.
    fn unchanged_composites(&mut self, fact: &ResolvedFact) -> Result<()> {
        let db = self.db;
        for &a in db.schema().composites() {
            if !members(db.schema(), a).contains(&fact.a) || !range(self.datoms, fact.e, a).is_empty() {
                continue;
            }
            for (v, _) in db.values(fact.e, a)? {
                self.add_derived(fact.e, a, &v, true)?;
                self.unchanged(fact.e, a, &v)?;
            }
        }
        Ok(())
    }

    /// Adds replaced values and composites. Every other datom was stated, or is the recorded principal.
    fn derived(&mut self) -> Result<()> {
        for datom in self.datoms {
            if (!datom.added && self.is_single(datom.a)) || !members(self.db.schema(), datom.a).is_empty() {
                self.add_derived(datom.e, datom.a, &datom.v, datom.added)?;
            }
        }
        Ok(())
    }

    /// Adds a fact that follows from stated ones. Its cause does not depend on its value, which may be hidden.
    fn add_derived(&mut self, e: EntityId, a: AttrId, v: &Value, added: bool) -> Result<()> {
        let mut sources = std::iter::once(&a).chain(members(self.db.schema(), a));
        let stated = sources.find_map(|a| self.places.about(e, *a).first());
        let cause = cause_of(stated.expect("a replaced value or a composite follows from a stated fact"));
        self.add(e, a, v, added, cause)
    }

    /// A spec reads hidden facts, so it can be checked only on an entity that the caller can write.
    fn ensured(&mut self, ensures: &[Ensure<EntityId>]) -> Result<()> {
        for &Ensure { subject, spec, place } in ensures {
            if self.places.of(subject).iter().all(|fact| self.is_note(fact)) {
                self.add(subject, attr::ENSURE, &Value::Ref(spec), true, (subject, attr::ENSURE, place))?;
            }
        }
        Ok(())
    }

    /// A component is read and deleted with its owner, so attaching an entity needs the right to delete it.
    fn components(&mut self, limits: &Limits) -> Result<()> {
        let (db, mut attached, mut count) = (self.db, FxHashSet::default(), 0);
        let is_component = |a| db.schema().attribute(a).is_some_and(|attribute| attribute.component);
        let (readable, places, fresh) = (self.readable, self.places, NewEntities::of(db));
        let hint = |fact: &&ResolvedFact| match fact.v {
            Value::Ref(part) if !fresh.has(part) => drop(any_fact(readable, part, |_, _| false)),
            _ => {}
        };
        each(
            readable,
            places.facts().iter().filter(|fact| fact.added && is_component(fact.a)),
            hint,
            |fact| {
                let Value::Ref(part) = fact.v else { return Ok(()) };
                let is_attached =
                    || self.readable.holds(fact.e, fact.a, &fact.v.as_ref()).map(|t| t.is_some());
                if self.is_created(part) || is_attached()? || !attached.insert(part) {
                    return Ok(());
                }
                let (first, cause, t) = (self.all.len(), cause_of(fact), self.t);
                any_fact(self.readable, part, |a, v| {
                    let datom = Datom { e: part, a, v, t, added: false };
                    self.all.push(Change { datom, cause, sides: [true, false] });
                    count += 1;
                    count > limits.datoms
                })?;
                limits.check_size(count, 0)?;
                if self.all.len() == first {
                    return Err(not_permitted(db, self.places, cause));
                }
                Ok(())
            },
        )
    }

    fn add(&mut self, e: EntityId, a: AttrId, v: &Value, added: bool, cause: Cause) -> Result<()> {
        let sides = match self.sides.get(&e) {
            Some(sides) => *sides,
            None => {
                let existed = self.existed(e);
                let sides = [existed, !existed || self.remains(e)?];
                self.sides.insert(e, sides);
                sides
            }
        };
        self.all.push(Change { datom: Datom { e, a, v: v.clone(), t: self.t, added }, cause, sides });
        Ok(())
    }

    /// False only for an id that this transaction allocates. Any other id may have a history or references to it, even
    /// if it has no facts, so it cannot be claimed.
    fn existed(&self, e: EntityId) -> bool {
        !self.fresh.has(e)
    }

    fn is_created(&self, e: EntityId) -> bool {
        !self.existed(e) && self.is_asserted(e)
    }

    /// Every writer can describe its own transaction with `:db/doc`.
    fn is_note(&self, fact: &ResolvedFact) -> bool {
        fact.added && fact.a == attr::DOC && fact.e == EntityId::of_tx(self.t)
    }

    /// Whether the entity has facts afterward, as far as the caller can know.
    fn remains(&self, e: EntityId) -> Result<bool> {
        let stays = |a, v: Value| !self.written.contains(&(e, a, &v, false));
        Ok(self.is_asserted(e) || any_fact(self.readable, e, stays)?)
    }

    fn is_asserted(&self, e: EntityId) -> bool {
        self.places.of(e).iter().any(|fact| fact.added && !self.is_note(fact))
    }

    fn is_single(&self, a: AttrId) -> bool {
        self.db.schema().attribute(a).is_some_and(|attribute| attribute.cardinality == Cardinality::One)
    }
}

fn cause_of(fact: &ResolvedFact) -> Cause {
    (fact.e, fact.a, fact.place)
}

/// The datoms of one entity and attribute. `datoms` are sorted.
fn range(datoms: &[Datom], e: EntityId, a: AttrId) -> &[Datom] {
    let start = datoms.partition_point(|datom| (datom.e, datom.a) < (e, a));
    &datoms[start..datoms.partition_point(|datom| (datom.e, datom.a) <= (e, a))]
}

fn not_permitted(db: &Db, places: &FactPlaces, (e, a, place): Cause) -> Error {
    let attribute = attribute_name(db, a);
    let error = denied(&format!("this change to {attribute} of entity {e}"))
        .with("entity", e)
        .with("attribute", attribute)
        .hint("an administrator can show the cause with `annals access check`");
    places.paths().placed(db, error, place, Some(a))
}

/// Adds the fact that was denied, and the database in which it was.
fn explained(db: &Db, error: Error, datom: &Datom, side: &str) -> Error {
    let operation = if datom.added { "asserting" } else { "retracting" };
    let fact = format!("[{} {} {}]", datom.e, attribute_name(db, datom.a), show_value(&datom.v));
    let cause =
        format!("no write predicate permits {operation} {fact} in the database {side} the transaction");
    let explained = Error::new(error.code(), format!("{}: {cause}", error.message()));
    error.details().iter().fold(explained, |error, (name, value)| error.with(name.clone(), value))
}
