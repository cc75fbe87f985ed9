//! Joins on graph edges by intersecting sorted adjacency lists.
//!
//! Binding the last variable of a cycle by one lookup and testing the other edges afterwards produces every path, which
//! is quadratic in the degree of a hub. An intersection produces only the cycles, and its work per row is proportional
//! to the shortest list. [`adjacency`] reads and caches the lists, and [`sorted_ids`] intersects them.

pub(crate) mod adjacency;
mod sorted_ids;

use std::borrow::Cow;
use std::ops::{Bound, Range as Rows};
use std::sync::Arc;

use annals_db::{Column, CompactSort, EntityId, Value};
use annals_edn::{Code, Error};
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::pace::BULK;
use crate::plan::logical::AttributeTerm;
use crate::plan::steps::{IntersectStep, LookupBy, LookupStep};
use crate::run::adjacency_lists::Span;
use crate::run::context::Execution;
use crate::run::paced;
use crate::run::pipeline::BatchOperator;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::identify;
use crate::values::variable::{VarId, VarSet};

use adjacency::{Adjacency, Edges};
use sorted_ids::RepeatedList;

/// In a column of ids: a value that is not an entity id, and so has no edges.
const NO_ENTITY: u64 = u64::MAX - 1;
/// In a column of ids: the value of a failed call. A pattern with such a key does not constrain its row.
const FAILED: u64 = u64::MAX;
/// The number of rows whose lists must be in memory together.
const WINDOW: usize = 4096;
/// The edges of up to this many rows are tested by seeks, without reading any list.
const FEW_ROWS: usize = 8;

/// The operator of an [`IntersectStep`].
pub(crate) struct IntersectJoin {
    step: Arc<IntersectStep>,
    /// the lists of each side; created on first use
    sides: Vec<Adjacency>,
    repeated: RepeatedList,
}

/// The keys of one batch, and the range of the variable in each row.
struct BatchKeys<'f> {
    /// by side
    ids: SmallVec<Cow<'f, [u64]>, 3>,
    bounds: (Bound<&'f FrameColumn>, Bound<&'f FrameColumn>),
    /// the side whose key changes least often
    steady: usize,
}

/// The common neighbors of the rows of one batch.
struct Matches {
    /// the input row of each match, ascending
    rows: Vec<u32>,
    /// the neighbor of each match
    ids: Vec<u64>,
    /// only the first match of a row is kept
    once: bool,
    /// the list entries visited since the last budget check
    work: usize,
}

impl IntersectJoin {
    /// Creates the operator.
    pub(crate) fn new(step: Arc<IntersectStep>) -> IntersectJoin {
        IntersectJoin { step, sides: Vec::new(), repeated: RepeatedList::default() }
    }

    /// Keeps the rows in which every edge exists.
    fn test(&mut self, run: Execution<'_, '_>, frame: &DataFrame) -> Result<Vec<u32>, Error> {
        let mut rows: Vec<u32> = (0..frame.rows as u32).collect();
        for (side, lists) in self.step.sides.iter().zip(&mut self.sides) {
            if rows.is_empty() {
                break;
            }
            let keys = ids(run, frame, side, side.key)?;
            let ends = ids(run, frame, side, self.step.var)?;
            // An edge can be read from either end, and the end that repeats needs fewer lists. Only the planned
            // direction gives failed values the same meaning as a lookup does.
            let (planned, is_sound) = (edges(side)?, frame.marks.is_empty());
            if is_sound && lists.is_empty() && changes(&ends) * 2 < changes(&keys) {
                lists.switch_to(Edges { forward: !planned.forward, ..planned });
            } else if !is_sound {
                lists.switch_to(planned);
            }
            rows = match lists.edges() == planned {
                true => existing(run, lists, &keys, &ends, &rows)?,
                false => existing(run, lists, &ends, &keys, &rows)?,
            };
        }
        Ok(rows)
    }

    /// Finds the common neighbors of the keys of each row.
    fn intersect(&mut self, run: Execution<'_, '_>, frame: &DataFrame, once: bool) -> Result<Matches, Error> {
        let keys = BatchKeys::of(run, frame, &self.step)?;
        let mut matches = Matches { rows: Vec::new(), ids: Vec::new(), once, work: 0 };
        for start in (0..frame.rows).step_by(WINDOW) {
            let window = start..frame.rows.min(start + WINDOW);
            for (lists, ids) in self.sides.iter_mut().zip(&keys.ids) {
                lists.prepare(run, ids[window.clone()].iter().copied())?;
            }
            self.intersect_rows(run, &keys, window, &mut matches)?;
        }
        Ok(matches)
    }

    fn intersect_rows(
        &mut self,
        run: Execution<'_, '_>,
        keys: &BatchKeys<'_>,
        rows: Rows<usize>,
        matches: &mut Matches,
    ) -> Result<(), Error> {
        // Finding all lists first lets their cache misses overlap.
        let spans = self.sides.iter().zip(&keys.ids).map(|(lists, ids)| lists.spans(&ids[rows.clone()]));
        let spans: SmallVec<Vec<Option<Span>>, 3> = spans.collect();
        let mut common = Vec::new();
        for (at, row) in rows.enumerate() {
            common.clear();
            let work = match self.intersect_loaded(keys, row, |side| spans[side][at], &mut common) {
                Some(work) => work,
                None => self.intersect_with_seeks(run, keys, row, &mut common)?,
            };
            matches.add(run, row, &common, work)?;
        }
        Ok(())
    }

    /// Intersects the lists of `row` into `common` and returns the work done; `None` if a list is not in memory.
    #[inline]
    fn intersect_loaded(
        &mut self,
        keys: &BatchKeys<'_>,
        row: usize,
        span: impl Fn(usize) -> Option<Span>,
        common: &mut Vec<u64>,
    ) -> Option<usize> {
        let (range, sides) = (keys.range(row), &self.sides[..]);
        let list = |side: usize| span(side).map(|span| sides[side].at(span));
        let others = (0..sides.len()).filter(|side| *side != keys.steady);
        let mut shortest: Option<(usize, &[u64])> = None;
        for side in others.clone() {
            let part = sorted_ids::within(list(side)?, &range);
            shortest = shortest.filter(|(_, known)| known.len() <= part.len()).or(Some((side, part)));
        }
        let ((first, shortest), whole) = (shortest?, list(keys.steady)?);
        let (steady, ids) = (sorted_ids::within(whole, &range), &keys.ids[keys.steady]);
        let work = steady.len().min(shortest.len());
        match ids.len() > FEW_ROWS && self.repeated.is_marked((keys.steady, ids[row]), whole, work) {
            true => self.repeated.intersect(steady, shortest, common),
            false => sorted_ids::intersect(steady, shortest, common),
        }
        for side in others.filter(|side| *side != first) {
            sorted_ids::retain(common, list(side)?);
        }
        Some(work)
    }

    /// Reads the shortest list of `row`, and tests its entries on the other sides. Returns the work done.
    fn intersect_with_seeks(
        &mut self,
        run: Execution<'_, '_>,
        keys: &BatchKeys<'_>,
        row: usize,
        common: &mut Vec<u64>,
    ) -> Result<usize, Error> {
        let sides = self.sides.iter_mut().zip(keys.ids.iter().map(|ids| ids[row]));
        let mut sides: SmallVec<(&mut Adjacency, u64), 3> = sides.filter(|(_, key)| *key != FAILED).collect();
        sides.compact().sort_by_key(|(lists, key)| lists.estimated_len(*key));
        let Some(((lists, key), rest)) = sides.split_first_mut() else {
            common.push(FAILED);
            return Ok(0);
        };
        common.extend_from_slice(sorted_ids::within(lists.load(run, *key)?, &keys.range(row)));
        let work = common.len();
        for (lists, key) in rest {
            lists.retain_neighbors(run, *key, common)?;
        }
        Ok(work)
    }
}

impl BatchOperator for IntersectJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        if self.sides.is_empty() {
            let sides = self.step.sides.iter().map(|side| edges(side).map(Adjacency::new));
            self.sides = sides.collect::<Result<_, Error>>()?;
        }
        let var = self.step.var;
        if !matches!(frame.col(var), FrameColumn::Absent) {
            let rows = self.test(run, &frame)?;
            return Ok(frame.select(&rows, keep));
        }
        let matches = self.intersect(run, &frame, !keep.has(var))?;
        if matches.once {
            return Ok(frame.select(&matches.rows, keep));
        }
        let mut joined = paced::gather(run.budget, &frame, &matches.rows, keep)?;
        let has_failed = !frame.marks.is_empty() && matches.ids.contains(&FAILED);
        joined.set(var, if has_failed { with_failed(&matches.ids) } else { Column::Ref(matches.ids).into() });
        Ok(joined)
    }
}

impl<'f> BatchKeys<'f> {
    fn of(run: Execution<'_, '_>, frame: &'f DataFrame, step: &IntersectStep) -> Result<Self, Error> {
        let columns = step.sides.iter().map(|side| ids(run, frame, side, side.key));
        let ids: SmallVec<Cow<'f, [u64]>, 3> = columns.collect::<Result<_, Error>>()?;
        let steady = (0..ids.len()).min_by_key(|side| changes(&ids[*side])).unwrap_or(0);
        let bounds = (step.bounds.0.map(|var| frame.col(var)), step.bounds.1.map(|var| frame.col(var)));
        Ok(BatchKeys { ids, bounds, steady })
    }

    /// The ids that the variable may have in `row`. A bound that is not an integer is left to the later predicates.
    #[inline]
    fn range(&self, row: usize) -> Rows<u64> {
        match self.bounds {
            (Bound::Unbounded, Bound::Unbounded) => 0..u64::MAX,
            _ => self.bounded_range(row),
        }
    }

    fn bounded_range(&self, row: usize) -> Rows<u64> {
        let id = |col: &FrameColumn, offset: i64| {
            col.get_ref(row)?.as_integer().map(|bound| bound.saturating_add(offset).max(0) as u64)
        };
        let start = match self.bounds.0 {
            Bound::Included(col) => id(col, 0),
            Bound::Excluded(col) => id(col, 1),
            Bound::Unbounded => None,
        };
        let end = match self.bounds.1 {
            Bound::Included(col) => id(col, 1),
            Bound::Excluded(col) => id(col, 0),
            Bound::Unbounded => None,
        };
        start.unwrap_or(0)..end.unwrap_or(u64::MAX)
    }
}

impl Matches {
    /// Adds the `common` neighbors of `row`, which took `work` to find.
    #[inline]
    fn add(&mut self, run: Execution<'_, '_>, row: usize, common: &[u64], work: usize) -> Result<(), Error> {
        let common = if self.once { &common[..common.len().min(1)] } else { common };
        // Most rows have few matches, for which a loop is faster than a bulk copy.
        for &id in common {
            self.rows.push(row as u32);
            self.ids.push(id);
        }
        self.work += work;
        if self.work < BULK {
            return Ok(());
        }
        run.budget.moved(std::mem::take(&mut self.work))?;
        run.budget.check_size(self.rows.len(), 0)
    }
}

/// The subset of `rows` in which `lists` has an edge from the key to the end.
fn existing(
    run: Execution<'_, '_>,
    lists: &mut Adjacency,
    keys: &[u64],
    ends: &[u64],
    rows: &[u32],
) -> Result<Vec<u32>, Error> {
    let mut kept = Vec::with_capacity(rows.len());
    for window in rows.chunks(WINDOW) {
        if window.len() > FEW_ROWS {
            lists.prepare(run, window.iter().map(|row| keys[*row as usize]))?;
        }
        for &row in window {
            let exists = match (keys[row as usize], ends[row as usize]) {
                (FAILED, _) => true,
                (key, FAILED) => !lists.load(run, key)?.is_empty(),
                (key, end) => lists.has_edge(run, key, end)?,
            };
            kept.extend(exists.then_some(row));
        }
        run.budget.check()?;
    }
    Ok(kept)
}

/// The edges that `side` reads, from its key to the variable.
fn edges(side: &LookupStep) -> Result<Edges, Error> {
    let AttributeTerm::Known(attribute) = &side.pattern.a else {
        return Err(Error::new(Code::Internal, "an edge pattern has no attribute"));
    };
    Ok(Edges { source: side.pattern.source, attribute: attribute.id, forward: side.by == LookupBy::Entity })
}

/// The values of `var`, one end of `side`, as entity ids, [`NO_ENTITY`] or [`FAILED`].
fn ids<'f>(
    run: Execution<'_, '_>,
    frame: &'f DataFrame,
    side: &LookupStep,
    var: VarId,
) -> Result<Cow<'f, [u64]>, Error> {
    let col = frame.bound(var)?;
    let id = |row: usize| match col.get_ref(row).and_then(|value| value.as_integer()) {
        Some(long) => EntityId::from_long(long).map_or(NO_ENTITY, |entity| entity.0),
        None if col.failed(row) => FAILED,
        None => NO_ENTITY,
    };
    Ok(match col {
        FrameColumn::Data(DatumColumn::Stored(Column::Ref(ids))) => ids.into(),
        // A computed key is not an identifier, even if it is the same for all rows.
        FrameColumn::Const(datum) if var != side.key || run.context.constants.constant(var).is_some() => {
            let entity = resolve(run, side, var, datum).map_err(|error| error.at(side.pattern.at))?;
            vec![entity.map_or(NO_ENTITY, |entity| entity.0); frame.rows].into()
        }
        _ => (0..frame.rows).map(id).collect(),
    })
}

/// Resolves a constant in the position that `var` has in `side`.
fn resolve(
    run: Execution<'_, '_>,
    side: &LookupStep,
    var: VarId,
    datum: &Datum,
) -> Result<Option<EntityId>, Error> {
    let db = edges(side)?.database(run)?;
    match &side.pattern.a {
        AttributeTerm::Known(attribute) if side.pattern.v == Some(var) => {
            let value = identify::value(db, attribute, datum)?;
            Ok(value.and_then(|value| value.as_ref().as_integer()).and_then(EntityId::from_long))
        }
        _ => identify::entity(db, datum),
    }
}

/// The number of rows whose id differs from that of the previous row.
fn changes(ids: &[u64]) -> usize {
    ids.windows(2).filter(|pair| pair[0] != pair[1]).count()
}

/// A column of `ids`, some of which are [`FAILED`].
fn with_failed(ids: &[u64]) -> FrameColumn {
    let datum = |id: &u64| if *id == FAILED { Datum::Failed } else { Value::Ref(EntityId(*id)).into() };
    FrameColumn::Data(DatumColumn::Any(ids.iter().map(datum).collect()))
}
