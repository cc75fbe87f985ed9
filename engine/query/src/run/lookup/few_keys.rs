//! Lookups for small batches, as in a query about one entity. Each key is searched individually in the one structure
//! that holds the attribute, and matches are written directly to a column. Sorting keys and matching results back to
//! rows pays off for thousands of lookups, but would dominate the cost here. If the attribute is in several sources, a
//! single key with at most one match is probed directly.

use annals_db::bootstrap::attr;
use annals_db::database::Restriction;
use annals_db::unrecorded;
use annals_db::{Attribute, Cardinality, Column, Db, Dense, EntityId, Index, PackedColumn, Value, ValueType};
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::plan::logical::{AttributeTerm, DataPattern};
use crate::plan::steps::{LookupBy, LookupStep, ScanPattern, ScanStep};
use crate::run::context::Execution;
use crate::sources::database::keys::value_of;
use crate::values::variable::{VarId, VarSet};

/// The maximum number of rows that are looked up individually.
const ROWS: usize = 16;
/// The maximum number of matches for those rows.
const FOUND: usize = 1024;

/// The matches for the rows of a frame.
pub(crate) struct FewKeysLookup {
    /// the input row of each match, ascending
    rows: SmallVec<u32, ROWS>,
    /// the number of datoms read; in a semi-join it can exceed the number of output rows
    read: usize,
    /// the variable that the matches bind, and its values
    out: Option<(VarId, FrameColumn)>,
}

impl FewKeysLookup {
    /// Runs `lookup` on `frame` if the fast path applies. The lookup may bind only the position opposite the key.
    pub(crate) fn find(
        run: Execution<'_, '_>,
        frame: &DataFrame,
        lookup: &LookupStep,
        keep: &VarSet,
    ) -> Option<FewKeysLookup> {
        if frame.rows > ROWS { None } else { sought(run, frame, &lookup.pattern, lookup.by, keep) }
    }

    /// The same for a scan of one entity or one value, if `frame` has a single row.
    pub(crate) fn scan(
        run: Execution<'_, '_>,
        frame: &DataFrame,
        scan: &ScanStep,
        keep: &VarSet,
    ) -> Option<FewKeysLookup> {
        let ScanPattern::Data(pattern) = &scan.pattern else { return None };
        let (AttributeTerm::Known(a), 1) = (&pattern.a, frame.rows) else { return None };
        let value = |var: Option<VarId>| match frame.col(var?) {
            FrameColumn::Const(datum) => datum.value().map(Value::as_ref),
            _ => None,
        };
        // Constants that need resolving are left to the general scan.
        if value(pattern.e).is_some_and(|e| e.as_integer().is_some()) {
            return sought(run, frame, pattern, LookupBy::Entity, keep);
        }
        let is_value =
            value(pattern.v).is_some_and(|v| a.value_type.is_some_and(|ty| value_of(v, ty).is_some()));
        if is_value { sought(run, frame, pattern, LookupBy::Value, keep) } else { None }
    }

    /// Joins the rows of `frame` with their matches.
    pub(crate) fn join(self, run: Execution<'_, '_>, mut frame: DataFrame, keep: &VarSet) -> DataFrame {
        run.budget.read(self.read);
        let is_whole = self.rows.len() == frame.rows && self.rows.iter().zip(0..).all(|(row, i)| *row == i);
        if is_whole {
            frame.keep(keep);
        } else {
            frame = frame.gather(&self.rows, keep);
        }
        if let Some((var, col)) = self.out {
            frame.set(var, col);
        }
        frame
    }
}

/// Looks up the keys of `frame` in the attribute of `pattern`.
fn sought(
    run: Execution<'_, '_>,
    frame: &DataFrame,
    pattern: &DataPattern,
    by: LookupBy,
    keep: &VarSet,
) -> Option<FewKeysLookup> {
    let key = by.key(pattern)?;
    let (index, opposite) = match by {
        LookupBy::Entity => (Index::Aevt, pattern.v),
        LookupBy::Value => (Index::Avet, pattern.e),
        LookupBy::Attribute | LookupBy::Transaction => return None,
    };
    let AttributeTerm::Known(a) = &pattern.a else { return None };
    let (db, ty) = (run.context.sources.database(pattern.source)?, a.value_type?);
    let is_free = |var: VarId| matches!(frame.col(var), FrameColumn::Absent);
    let asks_more = [pattern.tx, pattern.op].into_iter().flatten().any(|var| keep.has(var) || !is_free(var));
    if asks_more || !opposite.is_none_or(is_free) {
        return None;
    }
    let out = opposite.filter(|var| keep.has(*var));
    let keys = frame.col(key);
    let sought = SoughtKeys { index, ty, keys, rows: frame.rows, out };
    let found = match db.is_restricted() {
        true => {
            db.dense_unchecked(index, a.id, |dense, restriction| sought.seek(db, a, dense, Some(restriction)))
        }
        // `seek` records each key. For a single one, the copy of `db` would cost more than a probe.
        false if db.is_recorded() && frame.rows > 1 => {
            unrecorded(db).dense_by_key(index, a.id, |dense| sought.seek(db, a, dense, None))
        }
        false => db.dense_by_key(index, a.id, |dense| sought.seek(db, a, dense, None)),
    };
    found.unwrap_or_else(|| sought.probe(db, a))
}

/// The keys of a lookup in one attribute, and the variable for its matches.
struct SoughtKeys<'a> {
    index: Index,
    ty: ValueType,
    keys: &'a FrameColumn,
    rows: usize,
    out: Option<VarId>,
}

impl SoughtKeys<'_> {
    /// Probes all sources for a single key that has few matches. `None` leaves the lookup to the general path, which
    /// also reports errors.
    fn probe(&self, db: &Db, attribute: &Attribute) -> Option<FewKeysLookup> {
        let key = (self.rows == 1 && !db.view().history).then(|| self.keys.get_ref(0))??;
        let (read, values): (usize, FrameColumn) = match self.index {
            Index::Avet if is_sought_directly(db, attribute) => {
                let mut keys = Column::of(self.ty);
                keys.push(value_of(key, self.ty)?);
                let probe = db.probe_values(attribute.id, &keys, false).ok()?;
                (probe.input.len(), Column::Ref(probe.e).into())
            }
            Index::Aevt if attribute.cardinality == Cardinality::One => {
                let entity = u64::try_from(key.as_integer()?).ok()?;
                let values = self.values_of(db, attribute, entity)?;
                (values.len(), values.into())
            }
            _ => return None,
        };
        let rows = smallvec::from_elem(0, if self.out.is_some() { read } else { read.min(1) });
        Some(FewKeysLookup { rows, read, out: self.out.map(|var| (var, values)) })
    }

    fn values_of(&self, db: &Db, attribute: &Attribute, entity: u64) -> Option<PackedColumn> {
        // Without an index, a probe counts toward building the columns that `seek` reads. It also packs decimals.
        if db.base().is_none() || self.ty == ValueType::BigDec {
            return Some(db.probe_entities_packed(attribute.id, &[entity], false).ok()?.v);
        }
        let mut column = Column::of(self.ty);
        for (value, _) in &db.values(EntityId(entity), attribute.id).ok()? {
            column.push(value.as_ref());
        }
        Some(column.into())
    }

    /// Finds the matches in `dense` whose entities `restriction` keeps. `None` leaves the lookup to the general path.
    fn seek(
        &self,
        db: &Db,
        attribute: &Attribute,
        dense: &Dense<'_>,
        restriction: Option<&dyn Restriction>,
    ) -> Option<FewKeysLookup> {
        let SoughtKeys { index, ty, keys, rows, out } = *self;
        let mut found = FewKeysLookup { rows: SmallVec::new(), read: 0, out: None };
        let mut col = match index {
            Index::Avet => Column::Ref(Vec::new()),
            _ => dense.values().fresh(),
        };
        for row in 0..rows {
            let Some(key) = keys.get_ref(row) else { continue };
            let hits = match index {
                Index::Avet => value_of(key, ty).map(|value| {
                    db.record_value(attribute.id, &value);
                    dense.of_value(&value)
                }),
                _ => key.as_integer().and_then(|e| u64::try_from(e).ok()).map(|e| {
                    db.record_entity(EntityId(e), attribute.id);
                    dense.of_entity(e)
                }),
            };
            let hits = hits.unwrap_or_default();
            if let Some(restriction) = restriction.filter(|_| !hits.is_empty()) {
                // Several entities are checked faster as a batch.
                let e =
                    Some(dense.entities()[hits.start]).filter(|e| *e == dense.entities()[hits.end - 1])?;
                if !restriction.keep_entity(e).ok()? {
                    continue;
                }
            }
            found.read += hits.len();
            if out.is_none() {
                found.rows.extend((!hits.is_empty()).then_some(row as u32));
                continue;
            }
            if found.rows.len() + hits.len() > FOUND {
                return None;
            }
            found.rows.extend(std::iter::repeat_n(row as u32, hits.len()));
            match &mut col {
                Column::Ref(entities) if index == Index::Avet => {
                    entities.extend_from_slice(&dense.entities()[hits]);
                }
                col => col.extend_range(dense.values(), hits),
            }
        }
        found.out = out.map(|var| (var, col.into()));
        Some(found)
    }
}

/// True if a value of `attribute` has few entities, and a probe finds them with one search per source. Equal decimals
/// and tuples are not always adjacent in the index, and client ids are not in it.
fn is_sought_directly(db: &Db, attribute: &Attribute) -> bool {
    attribute.unique.is_some()
        && !matches!(attribute.value_type, Some(ValueType::BigDec | ValueType::Tuple))
        && attribute.id != attr::TX_ID
        && db.avet_is_whole(attribute.id)
}
