//! Validates excision requests, and adds the facts that let every node apply them without further reads.
//! [`crate::excision`] defines what is removed.

use annals_edn::{Code, Error};
use rustc_hash::FxHashSet;

use crate::Result;
use crate::database::filtered_scan::to_the_end;
use crate::database::{Db, Point};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Key, Range};
use crate::datoms::value::{Value, ValueRef};
use crate::excision::{self, Excision, TERMS, point};
use crate::schema::TupleKind;
use crate::schema::built_in::attr;
use crate::transaction::TxBody;
use crate::tx::Limits;
use crate::tx::ahead::each;
use crate::tx::places::FactPlaces;
use crate::tx::refusal::Refusals;
use crate::tx::settle;

/// Maximum excisions per transaction. Until an index job applies them, every row read is checked against each.
const MAX_EXCISIONS: usize = 100;

/// Validates the excisions in `datoms` (sorted) and adds the derived facts.
///
/// # Errors
/// `INVALID_EXCISION`, `NOT_AN_ATTRIBUTE`, `TX_TOO_LARGE` for too many parts, and store errors.
pub(super) fn complete(db: &Db, datoms: &mut Vec<Datom>, places: &FactPlaces, limits: &Limits) -> Result<()> {
    if !datoms.iter().any(|datom| TERMS.contains(&datom.a)) {
        return Ok(());
    }
    let targets: FxHashSet<EntityId> = datoms
        .iter()
        .filter(|datom| datom.added && datom.a == attr::EXCISE)
        .filter_map(|datom| reference(&datom.v))
        .collect();
    if targets.len() > MAX_EXCISIONS {
        let message = format!(
            "{} excision targets exceed the maximum of {MAX_EXCISIONS} per transaction",
            targets.len()
        );
        return Err(invalid(&message)
            .hint("split the excisions across several transactions")
            .with("limit", MAX_EXCISIONS));
    }
    check_restated(db, &targets, places)?;
    let (mut refusals, mut facts) = (Refusals::default(), Vec::new());
    for datom in datoms.iter().filter(|datom| datom.added && TERMS.contains(&datom.a)) {
        let start = datoms.partition_point(|other| other.e < datom.e);
        let own = datoms[start..].iter().take_while(|other| other.e == datom.e);
        let request = ExcisionRequest { db, facts: own.filter(|fact| fact.added).collect() };
        let step = request.complete(datom, &mut facts).map_err(|error| places.of_datom(db, error, datom));
        refusals.check(step)?;
    }
    refusals.finish()?;
    if !facts.is_empty() {
        limits.check_size(datoms.len() + facts.len(), 0)?;
        datoms.extend(facts);
        settle::sort(datoms);
    }
    Ok(())
}

/// Rejects a transaction that asserts data that it also excises: an existing fact would produce no datom and be lost.
fn check_restated(db: &Db, targets: &FxHashSet<EntityId>, places: &FactPlaces) -> Result<()> {
    let is_excised = |e: EntityId, a: AttrId| {
        !excision::stays(e, a) && (targets.contains(&e) || targets.contains(&a.entity()))
    };
    let restated = places.facts().iter().find(|fact| fact.added && is_excised(fact.e, fact.a));
    restated.map_or(Ok(()), |fact| {
        let error = invalid("the transaction asserts data that it also excises")
            .hint("assert the data in a later transaction");
        Err(places.at(db, error, fact.place))
    })
}

/// Rejects a transaction that copies a fact that it excises into a new composite tuple, where the value would survive.
pub(super) fn check_new_tuples(db: &Db, body: &TxBody, places: &FactPlaces) -> Result<()> {
    let schema = db.schema();
    let excisions = Excision::all_of(body, schema);
    if excisions.is_empty() {
        return Ok(());
    }
    for datom in body.datoms.iter().filter(|datom| datom.added) {
        let kind = schema.attribute(datom.a).and_then(|attribute| attribute.tuple.as_ref());
        let (Some(TupleKind::Composite(members)), Value::Tuple(slots)) = (kind, &datom.v) else { continue };
        for (a, slot) in members.iter().zip(slots.iter()) {
            let Some(v) = slot else { continue };
            let member = DatomRef { a: *a, v: v.as_ref(), ..datom.as_ref() };
            if excisions.iter().any(|excision| excision.names(&member))
                && db.holds(datom.e, *a, &member.v)?.is_some()
            {
                let error = invalid(
                    "the transaction changes a composite tuple that contains data that it also excises",
                )
                .hint("change the other members of the tuple in a later transaction");
                return Err(places.of_datom(db, error, datom));
            }
        }
    }
    Ok(())
}

/// Retracts an excised fact that is still in the sources before it is reasserted, so that its intervals do not overlap.
pub(crate) fn end_excised(db: &Db, datoms: &mut Vec<Datom>) -> Result<()> {
    if !db.has_excised() {
        return Ok(());
    }
    let whole = db.with_excised();
    let mut ended = Vec::new();
    let assertions = datoms.iter().filter(|datom| datom.added);
    each(
        db,
        assertions,
        |datom| drop(is_stored(&whole, datom)),
        |datom| {
            if !is_stored(&whole, datom)? {
                return Ok(());
            }
            let start = datoms.partition_point(|other| (other.e, other.a) < (datom.e, datom.a));
            let mut own = datoms[start..].iter().take_while(|other| (other.e, other.a) == (datom.e, datom.a));
            if !own.any(|other| !other.added && other.v == datom.v) {
                ended.push(Datom { added: false, ..datom.clone() });
            }
            Ok(())
        },
    )?;
    if !ended.is_empty() {
        datoms.extend(ended);
        settle::sort(datoms);
    }
    Ok(())
}

/// Whether the fact is current in the sources. A decimal of another scale does not count, because its retraction would
/// look like a change of the scale, and stay in the history.
fn is_stored(whole: &Db, datom: &Datom) -> Result<bool> {
    if whole.holds(datom.e, datom.a, &datom.v.as_ref())?.is_none() {
        return Ok(false);
    }
    if !matches!(datom.v, Value::BigDec(_) | Value::Tuple(_)) {
        return Ok(true);
    }
    let range = Range::prefix(Index::Eavt, Key { e: Some(datom.e), a: Some(datom.a), v: None });
    let (mut scan, mut batch) = (whole.scan(&range, Columns::V), Batch::new(None));
    while scan.next(&mut batch)? {
        if (0..batch.rows).any(|row| batch.v.get(row).cmp_index(&datom.v.as_ref()).is_eq()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The facts of a transaction that describe one excision.
struct ExcisionRequest<'a> {
    db: &'a Db,
    facts: Vec<&'a Datom>,
}

impl ExcisionRequest<'_> {
    fn all(&self, a: AttrId) -> impl Iterator<Item = &Value> {
        self.facts.iter().filter(move |datom| datom.a == a).map(|datom| &datom.v)
    }

    /// Validates one of the facts; for `:db/excise` itself, adds the derived facts.
    fn complete(&self, datom: &Datom, facts: &mut Vec<Datom>) -> Result<()> {
        match (datom.a, &datom.v) {
            (attr::EXCISE, Value::Ref(target)) => self.ask(datom, *target, facts),
            (attr::EXCISE_ATTRS, Value::Ref(e)) => self.check_attribute(*e),
            (attr::EXCISE_PARTS, _) => {
                Err(invalid(":annals.excise/parts is computed by the database and cannot be asserted"))
            }
            (attr::EXCISE_BEFORE_T, v) if point(v).is_none() => {
                Err(invalid(":db.excise/beforeT must not be negative"))
            }
            _ if self.all(attr::EXCISE).next().is_none() => {
                Err(invalid("an excision option is specified, but :db/excise is missing"))
            }
            _ => Ok(()),
        }
    }

    fn ask(&self, datom: &Datom, target: EntityId, facts: &mut Vec<Datom>) -> Result<()> {
        for term in TERMS {
            if !self.db.values(datom.e, term)?.is_empty() {
                let message = "this entity was already used for an earlier excision";
                return Err(invalid(message).hint("use a new entity for each excision"));
            }
        }
        let instants = self.all(attr::EXCISE_BEFORE);
        let instant =
            instants.filter_map(|v| if let Value::Instant(at) = v { Some(*at) } else { None }).next();
        let mut limit = self.all(attr::EXCISE_BEFORE_T).find_map(point);
        let mut add = |a, v| facts.push(Datom { a, v, ..datom.clone() });
        match (instant, limit) {
            (Some(_), Some(_)) => {
                return Err(invalid(":db.excise/before and :db.excise/beforeT cannot both be specified"));
            }
            (Some(instant), None) => {
                let before = T(self.db.point(Point::Instant(instant.saturating_sub(1)))?.0 + 1);
                add(attr::EXCISE_BEFORE_T, Value::Long(before.0 as i64));
                limit = Some(before);
            }
            _ => {}
        }
        if let Some(a) = target.as_attr() {
            self.check_attribute(a.entity())?;
            if self.all(attr::EXCISE_ATTRS).next().is_some() {
                return Err(invalid(":db.excise/attrs cannot be used when the target is an attribute"));
            }
        }
        let before = limit.unwrap_or(datom.t).min(datom.t);
        let parts = if target.as_attr().is_none() { self.parts(target, before)? } else { Vec::new() };
        if limit.is_some() {
            self.check_composites(target, &parts)?;
        }
        parts.into_iter().for_each(|part| add(attr::EXCISE_PARTS, Value::Ref(part)));
        Ok(())
    }

    /// A composite asserted after the cutoff may contain a value that is older than the cutoff.
    fn check_composites(&self, target: EntityId, parts: &[EntityId]) -> Result<()> {
        let mut attributes: FxHashSet<EntityId> =
            self.all(attr::EXCISE_ATTRS).filter_map(reference).collect();
        attributes.extend(target.as_attr().map(AttrId::entity));
        let whole: Vec<EntityId> =
            parts.iter().copied().chain(attributes.is_empty().then_some(target)).collect();
        let schema = self.db.schema();
        for &a in schema.composites() {
            let tuple = schema.attribute(a).and_then(|attribute| attribute.tuple.as_ref());
            let Some(TupleKind::Composite(members)) = tuple else { continue };
            let of_attributes = members.iter().any(|member| attributes.contains(&member.entity()));
            if of_attributes || self.holds_any(a, members, &whole)? {
                let name = schema.ident(a.entity()).map_or_else(String::new, ToString::to_string);
                let message = format!(
                    "cannot excise only older values, because the composite {name} also contains them"
                );
                return Err(invalid(&message).hint("excise without :db.excise/before and :db.excise/beforeT"));
            }
        }
        Ok(())
    }

    /// Whether the composite `a` has, or had, values of one of these entities or references to it.
    fn holds_any(&self, a: AttrId, members: &[AttrId], entities: &[EntityId]) -> Result<bool> {
        let schema = self.db.schema();
        let is_ref = |member: &&AttrId| schema.attribute(**member).is_some_and(|member| member.is_ref());
        let (past, mut batch) = (self.db.history(), Batch::new(None));
        for &e in entities {
            let references = members.iter().filter(is_ref);
            let references = references.map(|member| Range::attr_value(*member, Value::Ref(e)));
            for range in references.chain([Range::entity_attr(e, a)]) {
                if past.scan(&range, Columns::E).next(&mut batch)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn check_attribute(&self, e: EntityId) -> Result<()> {
        let attribute = e.as_attr().filter(|a| self.db.schema().attribute(*a).is_some());
        let name = self.db.schema().ident(e).map_or_else(|| e.to_string(), ToString::to_string);
        match attribute {
            Some(a)
                if !excision::stays_everywhere(a)
                    && !self.db.schema().reference_properties().contains(&Some(a)) =>
            {
                Ok(())
            }
            None if e.partition() != Partition::DB => {
                Err(Error::new(Code::NotAnAttribute, format!("{name} is not an attribute")).with("entity", e))
            }
            _ => Err(invalid(&format!("{name} is part of the schema and cannot be excised"))),
        }
    }

    /// The current and former components of `target`, recursively, reached through the excised attributes. Excludes
    /// those that now belong to another entity.
    fn parts(&self, target: EntityId, before: T) -> Result<Vec<EntityId>> {
        let first: FxHashSet<EntityId> = self.all(attr::EXCISE_ATTRS).filter_map(reference).collect();
        let past = self.db.history();
        let (mut found, mut next, mut batch) = (FxHashSet::default(), vec![target], Batch::new(None));
        found.insert(target);
        while let Some(owner) = next.pop() {
            let goes = |a: AttrId| owner != target || first.is_empty() || first.contains(&a.entity());
            let mut scan = to_the_end(past.scan(&Range::entity(owner), Columns::ALL));
            while scan.next(&mut batch)? {
                let parts = (0..batch.rows).filter_map(|row| {
                    let (a, t) = (AttrId(batch.a[row]), T(batch.t[row]));
                    let ValueRef::Ref(part) = batch.v.get(row) else { return None };
                    let is_part = t < before && self.is_component(a) && goes(a);
                    (is_part && part.partition() != Partition::DB).then_some(part)
                });
                each(
                    self.db,
                    parts,
                    |part| drop(self.db.referrers(*part)),
                    |part| {
                        if !found.contains(&part) && !self.is_of_others(part, &found)? {
                            found.insert(part);
                            next.push(part);
                        }
                        Ok(())
                    },
                )?;
            }
        }
        found.remove(&target);
        let mut parts: Vec<EntityId> = found.into_iter().collect();
        parts.compact().sort_unstable();
        Ok(parts)
    }

    fn is_component(&self, a: AttrId) -> bool {
        self.db.schema().attribute(a).is_some_and(|attribute| attribute.component)
    }

    fn is_of_others(&self, part: EntityId, found: &FxHashSet<EntityId>) -> Result<bool> {
        let referrers = self.db.referrers(part)?;
        let mut owners =
            referrers.iter().filter(|(a, _, _)| self.is_component(*a)).map(|(_, owner, _)| owner);
        Ok(owners.any(|owner| !found.contains(owner)))
    }
}

fn reference(v: &Value) -> Option<EntityId> {
    match v {
        Value::Ref(e) => Some(*e),
        _ => None,
    }
}

fn invalid(message: &str) -> Error {
    Error::new(Code::InvalidExcision, message)
}
