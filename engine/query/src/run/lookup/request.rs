//! Reads the matches of sorted keys from a source.

use std::ops::Bound;

use annals_db::{Cardinality, Index};
use annals_edn::{Code, Error};
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::key_table;
use crate::batches::pace::BULK;
use crate::plan::logical::DataPattern;
use crate::plan::steps::LookupBy;
use crate::run::budget::Budget;
use crate::run::pipeline::positions;
use crate::sources::database::keys::entities;
use crate::sources::{self, FoundRows, QuerySources, Reading, ScanRequest, Source};
use crate::values::datum::DatumColumn;
use crate::values::variable::{VarId, VarSet};

/// For up to this many keys, the number of matches is estimated before the lookup.
const FEW_KEYS: usize = 16;
/// The maximum estimated number of matches for a single lookup call.
const HEAVY: u64 = 1 << 17;

/// Positions of a pattern, each with its variable.
type Positions = SmallVec<(usize, VarId), 2>;

/// A request to the source, and how to use the returned columns.
pub(super) struct LookupRequest {
    pub(super) scan: ScanRequest,
    /// the key position
    pub(super) by: usize,
    /// positions that become variables
    pub(super) outs: Positions,
    /// positions that must equal a variable that is bound per row
    pub(super) tests: Positions,
    /// the keys are transactions, or entities of a history view
    is_by_time: bool,
}

impl LookupRequest {
    /// The request of a lookup for the rows of `frame`.
    pub(super) fn new(
        sources: &QuerySources<'_>,
        frame: &DataFrame,
        (pattern, by): (&DataPattern, LookupBy),
        keep: &VarSet,
    ) -> LookupRequest {
        let (attribute, terms) = positions(pattern);
        let by = match by {
            LookupBy::Entity => sources::E,
            LookupBy::Attribute => sources::A,
            LookupBy::Value => sources::V,
            LookupBy::Transaction => sources::TX,
        };
        let mut fixed = sources::none(terms.len());
        let (mut outs, mut tests) = (Positions::new(), Positions::new());
        for (i, term) in terms.iter().enumerate() {
            let Some(var) = term.filter(|_| i != by) else { continue };
            match frame.col(var) {
                FrameColumn::Const(datum) => fixed[i] = Some(datum.clone()),
                FrameColumn::Data(_) | FrameColumn::Decimals(_) | FrameColumn::Optional(_) => {
                    tests.push((i, var))
                }
                FrameColumn::Absent if keep.has(var) => outs.push((i, var)),
                FrameColumn::Absent => {}
            }
        }
        let mut wanted = sources::none(terms.len());
        outs.iter().chain(&tests).for_each(|(i, _)| wanted[*i] = true);
        let scan = ScanRequest {
            attribute,
            fixed,
            wanted,
            index: Index::Aevt,
            reading: Reading::AnyOrder,
            bounds: (Bound::Unbounded, Bound::Unbounded),
            identity: false,
            start: None,
            is_complete: true,
            part: None,
            window: sources.window_of(&terms),
        };
        let is_history = || sources.database(pattern.source).is_some_and(|db| db.view().history);
        LookupRequest {
            scan,
            by,
            outs,
            tests,
            is_by_time: by == sources::TX || (by == sources::E && is_history()),
        }
    }

    /// True if the output does not bound the work, because a test first pairs each row with all matches of its key.
    pub(super) fn is_unbounded(&self) -> bool {
        let is_single = self.scan.attribute.as_ref().is_some_and(|a| a.cardinality == Cardinality::One);
        !self.tests.is_empty() && (self.by != sources::E || !is_single)
    }

    /// Looks up `keys`, which are distinct and ascending. Very many keys or matches are read in pieces.
    pub(super) fn find(
        &self,
        budget: &Budget<'_>,
        source: &dyn Source<'_>,
        keys: &DatumColumn,
        may_be_many: bool,
    ) -> Result<FoundRows, Error> {
        if self.is_by_time
            && let Some(found) = self.scan_keys(budget, source, keys)?
        {
            return Ok(found);
        }
        if may_be_many && keys.len() <= FEW_KEYS && source.weight(&self.scan, self.by, keys)? > HEAVY {
            return self.scan_each(budget, source, keys);
        }
        if keys.len() <= BULK {
            return self.look_up(source, keys);
        }
        let mut all = FoundRows::default();
        for first in (0..keys.len()).step_by(BULK) {
            let piece: Vec<u32> = (first as u32..keys.len().min(first + BULK) as u32).collect();
            let found = self.look_up(source, &keys.gather(&piece))?;
            budget.moved(piece.len())?;
            budget.check_size(all.input.len() + found.input.len(), 0)?;
            if !found.input.is_empty() {
                all.input.extend(found.input.iter().map(|key| first as u32 + key));
                all.fields.append(found.fields);
            }
        }
        Ok(all)
    }

    fn look_up(&self, source: &dyn Source<'_>, keys: &DatumColumn) -> Result<FoundRows, Error> {
        let found = source.lookup(&self.scan, self.by, keys)?;
        found.ok_or_else(|| Error::new(Code::Internal, "the data source does not support this lookup"))
    }

    /// Reads the matches of all keys in batches, if the source does that, and checks the budget between them.
    fn scan_keys(
        &self,
        budget: &Budget<'_>,
        source: &dyn Source<'_>,
        keys: &DatumColumn,
    ) -> Result<Option<FoundRows>, Error> {
        let ((ids, numbers), mut request) = (entities(keys), self.scan.clone());
        request.wanted[self.by] = true;
        let Some(mut cursor) = source.scan_keys(&request, self.by, &ids)? else { return Ok(None) };
        let (mut found, mut at) = (FoundRows::default(), 0);
        while let Some(mut fields) = cursor.next()? {
            budget.check()?;
            budget.check_size(found.input.len() + fields.rows, self.outs.len())?;
            let column = fields.take(self.by)?;
            let Some(of_rows) = key_table::ints(&column).filter(|_| fields.rows > 0) else { continue };
            for row in 0..fields.rows {
                at += ids[at..].iter().take_while(|id| **id < of_rows.get(row)).count();
                found.input.push(numbers.as_ref().map_or(at as u32, |numbers| numbers[at]));
            }
            found.fields.append(fields);
        }
        Ok(Some(found))
    }

    /// Scans the matches of each key, and checks the budget between batches.
    fn scan_each(
        &self,
        budget: &Budget<'_>,
        source: &dyn Source<'_>,
        keys: &DatumColumn,
    ) -> Result<FoundRows, Error> {
        let (mut found, mut request) = (FoundRows::default(), self.scan.clone());
        request.identity = self.by == sources::V;
        // A semi-join can stop after the first batch.
        let is_semi_join = self.outs.is_empty() && self.tests.is_empty();
        request.is_complete = !is_semi_join;
        for i in 0..keys.len() {
            request.fixed[self.by] = Some(keys.get(i));
            let mut cursor = source.scan(&request)?;
            let enough = |found: &FoundRows| is_semi_join && found.input.last() == Some(&(i as u32));
            while !enough(&found)
                && let Some(fields) = cursor.next()?
            {
                budget.moved(fields.rows)?;
                budget.check_size(found.input.len() + fields.rows, self.outs.len())?;
                found.input.extend(std::iter::repeat_n(i as u32, fields.rows));
                found.fields.append(fields);
            }
        }
        Ok(found)
    }
}
