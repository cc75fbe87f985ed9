//! Composite tuples. Every transaction that mentions a member recomputes the composite, even if the fact is redundant.
//! This is how a composite is backfilled over existing data.

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::NewEntities;
use crate::Result;
use crate::database::Db;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::value::Value;
use crate::schema::{Schema, TupleKind};
use crate::tx::ahead::each;

/// The composites that a transaction touches.
pub(super) struct TouchedComposites {
    /// by member
    composites: FxHashMap<AttrId, SmallVec<AttrId, 2>>,
    touched: Vec<(EntityId, AttrId)>,
}

impl TouchedComposites {
    pub(super) fn new(schema: &Schema) -> TouchedComposites {
        let mut composites: FxHashMap<AttrId, SmallVec<AttrId, 2>> = FxHashMap::default();
        for composite in schema.composites() {
            for member in members(schema, *composite) {
                composites.entry(*member).or_default().push(*composite);
            }
        }
        TouchedComposites { composites, touched: Vec::new() }
    }

    /// Records that the transaction has a fact for `e` and `a`.
    pub(super) fn touch(&mut self, e: EntityId, a: AttrId) {
        if self.composites.is_empty() {
            return;
        }
        if let Some(composites) = self.composites.get(&a) {
            self.touched.extend(composites.iter().map(|composite| (e, *composite)));
        }
    }

    /// Adds the changes of the composites to `datoms`, keeping them sorted.
    pub(super) fn follow(mut self, db: &Db, fresh: &NewEntities, datoms: &mut Vec<Datom>) -> Result<()> {
        if self.touched.is_empty() {
            return Ok(());
        }
        self.touched.compact().sort_unstable();
        self.touched.dedup();
        let t = T(db.basis().0 + 1);
        let mut changes = Vec::new();
        let values = |(e, composite): (EntityId, AttrId)| -> Result<_> {
            let before = if fresh.has(e) { None } else { current(db, e, composite)? };
            Ok((before, after(db, fresh, datoms, e, members(db.schema(), composite))?))
        };
        each(
            db,
            self.touched,
            |touched| drop(values(*touched)),
            |(e, composite)| {
                let (before, after) = values((e, composite))?;
                // A decimal that changes only its scale is the same value, but prints differently.
                let same = match (&before, &after) {
                    (Some(before), Some(after)) => before.cmp_index(after).is_eq(),
                    (before, after) => before.is_none() && after.is_none(),
                };
                if same {
                    return Ok(());
                }
                let mut change = |v, added| changes.push(Datom { e, a: composite, v, t, added });
                before.into_iter().for_each(|v| change(v, false));
                after.into_iter().for_each(|v| change(v, true));
                Ok(())
            },
        )?;
        if !changes.is_empty() {
            datoms.extend(changes);
            super::sort(datoms);
        }
        Ok(())
    }
}

/// The members of a composite; none for any other attribute.
pub(in crate::tx) fn members(schema: &Schema, composite: AttrId) -> &[AttrId] {
    match schema.attribute(composite).map(|attribute| &attribute.tuple) {
        Some(Some(TupleKind::Composite(members))) => members,
        _ => &[],
    }
}

fn current(db: &Db, e: EntityId, a: AttrId) -> Result<Option<Value>> {
    Ok(db.values(e, a)?.into_iter().next().map(|(value, _)| value))
}

/// The composite of the members' values after the transaction; `None` if all are absent.
fn after(
    db: &Db,
    fresh: &NewEntities,
    datoms: &[Datom],
    e: EntityId,
    members: &[AttrId],
) -> Result<Option<Value>> {
    let mut slots: Vec<Option<Value>> = Vec::with_capacity(members.len());
    for member in members {
        let start = datoms.partition_point(|datom| (datom.e, datom.a) < (e, *member));
        let changes = datoms[start..].iter().take_while(|datom| (datom.e, datom.a) == (e, *member));
        let slot = match changes.last() {
            Some(change) => change.added.then(|| change.v.clone()),
            None if fresh.has(e) => None,
            None => current(db, e, *member)?,
        };
        slots.push(slot);
    }
    Ok(slots.iter().any(Option::is_some).then(|| Value::Tuple(slots.into())))
}
