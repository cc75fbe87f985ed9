//! Restricted database values, in which a read policy hides datoms (docs/design/access.md#row-level-policies).
//!
//! A restriction differs from a filter in three ways. No public method removes it, so every value that is derived from
//! a restricted one is restricted. It does not depend on the view. And it is applied before filters, which therefore
//! never see a datom that it hides. The planner's estimates count hidden facts, but do not depend on their values.

use std::sync::Arc;

use super::Db;
use crate::Result;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::range::{Batch, Columns};
use crate::schema::bootstrap::attr;
use crate::transaction::TxBody;

/// Decides which datoms a caller may read. It must always return the same result for the same datom. Public datoms
/// ([`is_public`]) are visible whatever it returns.
pub trait Restriction: Send + Sync {
    /// The parts of a datom that the result depends on.
    fn columns(&self) -> Columns;

    /// Returns one boolean per row, true if the row is visible. At least [`Restriction::columns`] are filled.
    ///
    /// # Errors
    /// Store errors. No error may contain stored data.
    fn keep(&self, rows: &Batch) -> Result<Vec<bool>>;

    /// [`Restriction::keep`] for the datoms of `entities`, in any order. Called only if the result depends on nothing
    /// but the entity.
    ///
    /// # Errors
    /// As [`Restriction::keep`].
    fn keep_entities(&self, entities: &[u64]) -> Result<Vec<bool>>;

    /// [`Restriction::keep_entities`] for one entity.
    ///
    /// # Errors
    /// As [`Restriction::keep`].
    fn keep_entity(&self, e: u64) -> Result<bool>;

    /// True if entities are visible because of their value of this attribute, such as their tenant. This is a hint for
    /// the planner, and must not depend on any facts.
    fn selects_by(&self, _: AttrId) -> bool {
        false
    }
}

/// True for the datoms that no restriction hides, because clients need them: idents, entity specs, the definitions of
/// attributes and partitions, and the instants of transactions. User attributes of the same entities are not public,
/// and neither are function bodies, excisions and client transaction ids.
#[must_use]
pub fn is_public(e: EntityId, a: AttrId) -> bool {
    use attr::{ALTER_ATTRIBUTE, ENTITY_ALWAYS, ENTITY_ATTRS, ENTITY_PREDS, IDENT, TX_INSTANT};
    matches!(a, IDENT | TX_INSTANT | ENTITY_ATTRS | ENTITY_PREDS | ENTITY_ALWAYS)
        || (a <= ALTER_ATTRIBUTE && e.partition() == Partition::DB)
}

/// False if no datom of `a` is public.
pub(super) fn may_be_public(a: AttrId) -> bool {
    a <= attr::ENTITY_ALWAYS
}

impl Db {
    /// Returns this value with `restriction`, in addition to any that it has.
    #[must_use]
    pub fn restricted(&self, restriction: Arc<dyn Restriction>) -> Db {
        let mut db = self.clone();
        if let Some([restricted, _]) =
            self.recorder.as_ref().and_then(|recorder| recorder.under_policy.clone())
        {
            db.recorder = Some(restricted);
        }
        db.restriction = Some(match db.restriction.take() {
            Some(held) => Arc::new(Both(held, restriction)),
            None => restriction,
        });
        db
    }

    /// This value with a restriction that also shows the datoms after its basis. They must be the caller's own writes.
    pub(crate) fn showing_later_datoms(&self) -> Db {
        let widen = |earlier| Arc::new(OrLater { earlier, basis: self.basis() }) as Arc<dyn Restriction>;
        Db { restriction: self.restriction.clone().map(widen), ..self.clone() }
    }

    /// True if a read policy may hide datoms.
    #[must_use]
    pub fn is_restricted(&self) -> bool {
        self.restriction.is_some()
    }

    /// The same value and view without its restriction and its filters. What is read from it must not reach the caller.
    pub(crate) fn unrestricted(&self) -> Db {
        Db { restriction: None, ..self.unfiltered() }
    }

    /// Announces that `entities` are about to be read one at a time, so that a restriction can decide on all of them
    /// at once.
    ///
    /// # Errors
    /// Errors from the restriction.
    pub fn will_read(&self, entities: &[u64]) -> Result<()> {
        match &self.restriction {
            Some(restriction) if entities.len() > 1 && Columns::E.has(restriction.columns()) => {
                restriction.keep_entities(entities).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// The restriction, if it depends only on the entity and nothing else hides datoms. Reads have fast paths for this.
    pub(super) fn entity_restriction(&self) -> Option<&dyn Restriction> {
        let restriction = self.restriction.as_deref()?;
        let is_alone = !self.is_filtered() && !self.has_excised();
        (is_alone && Columns::E.has(restriction.columns())).then_some(restriction)
    }

    /// For each row, whether the restriction permits it. `rows` must have entities, attributes and the restriction's
    /// columns.
    pub(super) fn permitted(&self, rows: &Batch) -> Result<Vec<bool>> {
        let Some(restriction) = &self.restriction else { return Ok(vec![true; rows.rows]) };
        let mut keep = restriction.keep(rows)?;
        keep_public(&mut keep, &rows.e, &rows.a);
        Ok(keep)
    }

    /// `body` without the datoms that the restriction hides.
    pub(super) fn permitted_of(&self, mut body: TxBody) -> Result<TxBody> {
        if self.is_restricted() && !body.datoms.is_empty() {
            let mut keep = self.permitted(&Batch::of_datoms(&body.datoms))?.into_iter();
            body.datoms.retain(|_| keep.next() == Some(true));
        }
        Ok(body)
    }
}

/// Marks the public rows as visible.
pub(super) fn keep_public(keep: &mut [bool], entities: &[u64], attributes: &[u32]) {
    for ((keep, e), a) in keep.iter_mut().zip(entities).zip(attributes) {
        *keep = *keep || is_public(EntityId(*e), AttrId(*a));
    }
}

/// Two restrictions, both of which must hold.
struct Both(Arc<dyn Restriction>, Arc<dyn Restriction>);

impl Restriction for Both {
    fn columns(&self) -> Columns {
        self.0.columns().with(self.1.columns())
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>> {
        Ok(self.0.keep(rows)?.into_iter().zip(self.1.keep(rows)?).map(|(x, y)| x && y).collect())
    }

    fn keep_entities(&self, entities: &[u64]) -> Result<Vec<bool>> {
        let (first, second) = (self.0.keep_entities(entities)?, self.1.keep_entities(entities)?);
        Ok(first.into_iter().zip(second).map(|(x, y)| x && y).collect())
    }

    fn keep_entity(&self, e: u64) -> Result<bool> {
        Ok(self.0.keep_entity(e)? && self.1.keep_entity(e)?)
    }

    fn selects_by(&self, a: AttrId) -> bool {
        self.0.selects_by(a) || self.1.selects_by(a)
    }
}

/// A restriction that applies only to the datoms up to `basis`.
struct OrLater {
    earlier: Arc<dyn Restriction>,
    basis: T,
}

impl Restriction for OrLater {
    fn columns(&self) -> Columns {
        self.earlier.columns().with(Columns::T)
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>> {
        let kept = self.earlier.keep(rows)?.into_iter().zip(&rows.t);
        Ok(kept.map(|(is_kept, t)| is_kept || *t > self.basis.0).collect())
    }

    fn keep_entities(&self, _: &[u64]) -> Result<Vec<bool>> {
        unreachable!("the result also depends on the t of a datom")
    }

    fn keep_entity(&self, _: u64) -> Result<bool> {
        unreachable!("the result also depends on the t of a datom")
    }

    fn selects_by(&self, a: AttrId) -> bool {
        self.earlier.selects_by(a)
    }
}
