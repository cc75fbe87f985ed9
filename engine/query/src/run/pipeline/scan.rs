//! The scan of a pipeline: sends the request to its source, and turns the batches into frames.

use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use annals_db::{Db, Direction, Range, Value};
use annals_edn::{Code, Error};

use super::composite::CompositeCursor;
use crate::batches::frame::{DataFrame, FrameColumn};
use crate::plan::logical::{AttributeTerm, DataPattern};
use crate::plan::steps::{Page, ScanMethod, ScanPattern, ScanStep, Step};
use crate::run::budget::Budget;
use crate::run::context::{Execution, RunContext};
use crate::run::lookup::few_keys::FewKeysLookup;
use crate::run::paced;
use crate::run::regrouping::Regrouping;
use crate::sources::database::history::transactions_within;
use crate::sources::{self, Cursor, Fields, Reading, ScanRequest, Source};
use crate::values::datum::Datum;
use crate::values::variable::VarId;

/// The scan of a page may always read this many transactions.
const MIN_TRANSACTIONS: u64 = 4;

/// The scan that a pipeline pulls from.
pub(super) struct PipelineScan<'a> {
    pub step: Arc<Step>,
    scan: Arc<ScanStep>,
    open: Option<OpenScan<'a>>,
    /// if set, the only range that it reads
    pub part: Option<Box<Range>>,
    /// all of its rows will be consumed
    pub is_complete: bool,
    /// the number of rows that it may still produce
    allowed: usize,
    /// it reads only the first of its transactions
    is_shortened: bool,
}

/// A scan in progress.
struct OpenScan<'a> {
    left: DataFrame,
    cursor: Box<dyn Cursor + Send + 'a>,
    /// the position and variable of each output column
    outs: Vec<(usize, VarId)>,
    /// set for a restricted database, and for a page of transactions
    regrouping: Option<Regrouping>,
}

impl<'a> PipelineScan<'a> {
    pub(super) fn new(step: &Arc<Step>, scan: &Arc<ScanStep>) -> PipelineScan<'a> {
        let allowed = scan.page.map_or(usize::MAX, |page| page.most);
        PipelineScan {
            step: step.clone(),
            scan: scan.clone(),
            open: None,
            part: None,
            is_complete: false,
            allowed,
            is_shortened: false,
        }
    }

    /// The next rows; `None` at the end, or once a page plan has read too many.
    pub(super) fn next(&mut self, budget: &Budget<'_>) -> Result<Option<DataFrame>, Error> {
        let Some(open) = self.open.as_mut().filter(|_| self.allowed > 0) else { return Ok(None) };
        let frame = open.next(budget, &self.step)?;
        match &frame {
            Some(frame) => self.allowed = self.allowed.saturating_sub(frame.rows),
            None => self.open = None,
        }
        Ok(frame)
    }

    /// True if the scan has stopped before its end.
    pub(super) fn is_abandoned(&self) -> bool {
        self.is_shortened || (self.allowed == 0 && self.open.is_some())
    }

    /// Opens the scan and returns its first rows, joined with `left`.
    pub(super) fn begin(
        &mut self,
        run: Execution<'_, 'a>,
        left: DataFrame,
        start: Option<Datum>,
    ) -> Result<Option<DataFrame>, Error> {
        let (step, scan) = (&*self.step, &*self.scan);
        if start.is_none()
            && self.part.is_none()
            && scan.page.is_none()
            && let Some(few) = FewKeysLookup::scan(run, &left, scan, &step.keep)
        {
            let frame = few.join(run, left, &step.keep);
            run.budget.count(step.id, 0, frame.rows)?;
            return Ok(Some(frame));
        }
        let (request, outs) = request(run.context, &left, scan, start, |var| step.keep.has(var))?;
        let is_complete = self.is_complete && scan.page.is_none();
        let mut request = ScanRequest { is_complete, part: self.part.take(), ..request };
        let db = match &scan.pattern {
            ScanPattern::Data(pattern) => run.context.sources.database(pattern.source),
            ScanPattern::Tuple(_) => None,
        };
        if let (Some(db), Some(page), ScanMethod::Log { rows_each, .. }, Reading::Log(ts)) =
            (db, scan.page, scan.method, &mut request.reading)
        {
            self.is_shortened = shorten(db, ts, page, rows_each);
        }
        let cursor = ask_source(run.context, scan, |source| match scan.page {
            Some(page) => {
                let direction = if page.descending { Direction::Backward } else { Direction::Forward };
                match page.composite {
                    Some((a, prefix)) => CompositeCursor::open(
                        db,
                        (a, value_of(&run.context.constants, prefix)),
                        &request,
                        direction,
                        page.first,
                    ),
                    None => source.scan_from(&request, direction, page.first),
                }
            }
            None => source.scan(&request),
        })?;
        let regrouping = match scan.page.filter(|page| page.is_by_transaction) {
            Some(page) => Some(Regrouping::doubling(page.first)),
            None => db.is_some_and(Db::is_restricted).then(Regrouping::new),
        };
        self.open = Some(OpenScan { left, cursor, outs, regrouping });
        self.next(run.budget)
    }
}

impl OpenScan<'_> {
    fn next(&mut self, budget: &Budget<'_>, step: &Step) -> Result<Option<DataFrame>, Error> {
        let Some(mut regrouping) = self.regrouping.take() else { return self.read(budget, step) };
        let frame = regrouping.next(|| budget.check().and_then(|()| self.read(budget, step)));
        self.regrouping = Some(regrouping);
        frame
    }

    fn read(&mut self, budget: &Budget<'_>, step: &Step) -> Result<Option<DataFrame>, Error> {
        let Some(fields) = self.cursor.next()? else { return Ok(None) };
        budget.read(fields.rows);
        budget.count(step.id, 0, fields.rows)?;
        let rows = self.left.rows * fields.rows;
        paced::check_copies(budget, &self.left, rows)?;
        if self.left.rows > 1 {
            budget.check_size(rows, 0)?;
        }
        self.frame(fields).map(Some)
    }

    fn frame(&self, mut fields: Fields) -> Result<DataFrame, Error> {
        let mut frame = match self.left.rows {
            1 => repeat(&self.left, fields.rows),
            _ => return self.cross(fields),
        };
        for (position, var) in &self.outs {
            frame.set(*var, fields.take(*position)?);
        }
        Ok(frame)
    }

    fn cross(&self, mut fields: Fields) -> Result<DataFrame, Error> {
        let column = |(position, var): &(usize, VarId)| Ok((*var, fields.take(*position)?));
        let outs: Vec<(VarId, FrameColumn)> = self.outs.iter().map(column).collect::<Result<_, Error>>()?;
        let mut all = DataFrame::empty(self.left.cols.len());
        for row in 0..self.left.rows {
            let mut frame = repeat(&self.left.slice(row..row + 1), fields.rows);
            outs.iter().for_each(|(var, col)| frame.set(*var, col.clone()));
            all.append(frame);
        }
        Ok(all)
    }
}

/// Limits the scan of a page to the transactions that should have as many rows as it may produce. Otherwise it could
/// pass the whole log without finding any. True if it omits some.
fn shorten(db: &Db, ts: &mut RangeInclusive<u64>, page: Page, rows_each: f64) -> bool {
    let (first, last) = (*ts.start(), (*ts.end()).min(db.basis().0));
    let most = ((page.most as f64 / rows_each) as u64).max(MIN_TRANSACTIONS);
    let is_long = last.saturating_sub(first) > most;
    if is_long {
        *ts = if page.descending { last - most..=*ts.end() } else { first..=first + most };
    }
    is_long
}

/// The one row of `left`, `rows` times.
fn repeat(left: &DataFrame, rows: usize) -> DataFrame {
    let repeated = |col: &FrameColumn| match col {
        col if col.is_data() => col.gather(&vec![0; rows]),
        other => other.clone(),
    };
    let marks = if left.marks.is_empty() { Vec::new() } else { vec![left.marks[0]; rows] };
    DataFrame { rows, cols: left.cols.iter().map(repeated).collect(), marks }
}

/// Splits a scan that depends only on constants into parts of about `rows` rows. Empty if it cannot be split.
pub(crate) fn split(context: &RunContext<'_>, scan: &ScanStep, rows: usize) -> Result<Vec<Range>, Error> {
    let (request, _) = request(context, &context.constants, scan, None, |_| false)?;
    ask_source(context, scan, |source| source.split(&request, rows))
}

fn ask_source<'a, R>(
    context: &RunContext<'a>,
    scan: &ScanStep,
    ask: impl FnOnce(&dyn Source<'a>) -> Result<R, Error>,
) -> Result<R, Error> {
    let (source, at) = match &scan.pattern {
        ScanPattern::Data(pattern) => (pattern.source, pattern.at),
        ScanPattern::Tuple(pattern) => (pattern.source, pattern.at),
    };
    let source = context
        .sources
        .get(source)
        .ok_or_else(|| Error::new(Code::InvalidDataSource, "unknown data source"))?;
    ask(source).map_err(|error| error.at(at))
}

/// The request that a scan sends to its source, and the positions that it binds.
fn request(
    context: &RunContext<'_>,
    left: &DataFrame,
    scan: &ScanStep,
    start: Option<Datum>,
    keep: impl Fn(VarId) -> bool,
) -> Result<(ScanRequest, Vec<(usize, VarId)>), Error> {
    let held;
    let (attribute, terms) = match &scan.pattern {
        ScanPattern::Tuple(pattern) => (None, pattern.terms.as_slice()),
        ScanPattern::Data(pattern) => {
            held = positions(pattern);
            (held.0, held.1.as_slice())
        }
    };
    let mut fixed = sources::none(terms.len());
    let mut outs = Vec::new();
    for (i, term) in terms.iter().enumerate() {
        let Some(var) = *term else { continue };
        match left.col(var) {
            FrameColumn::Const(datum) => fixed[i] = Some(datum.clone()),
            FrameColumn::Data(_) | FrameColumn::Decimals(_) | FrameColumn::Optional(_) => {
                return Err(Error::new(Code::Internal, "a scan binds a variable that is already bound"));
            }
            FrameColumn::Absent if keep(var) => outs.push((i, var)),
            FrameColumn::Absent => {}
        }
    }
    let mut wanted = sources::none(terms.len());
    outs.iter().for_each(|(i, _)| wanted[*i] = true);
    let bound = |bound: &Bound<VarId>| match bound {
        Bound::Included(var) => value_of(left, *var).map_or(Bound::Unbounded, Bound::Included),
        Bound::Excluded(var) => value_of(left, *var).map_or(Bound::Unbounded, Bound::Excluded),
        Bound::Unbounded => Bound::Unbounded,
    };
    let bounds = (bound(&scan.bounds.0), bound(&scan.bounds.1));
    let reading = match (scan.method, &scan.pattern) {
        (ScanMethod::Log { bounds: (start, end), .. }, ScanPattern::Data(pattern))
            if let Some(db) = context.sources.database(pattern.source) =>
        {
            Reading::Log(transactions_within(db, (bound(&start), bound(&end))))
        }
        (ScanMethod::AnyOrder, _) => Reading::AnyOrder,
        _ => Reading::InOrder,
    };
    Ok((
        ScanRequest {
            attribute,
            fixed,
            wanted,
            index: scan.index,
            reading,
            bounds,
            identity: false,
            start,
            is_complete: false,
            part: None,
            window: context.sources.window_of(terms),
        },
        outs,
    ))
}

fn value_of(left: &DataFrame, var: VarId) -> Option<Value> {
    match left.col(var) {
        FrameColumn::Const(datum) => datum.value().cloned(),
        _ => None,
    }
}

/// The attribute of a pattern where it is known, and its terms by position.
pub(crate) fn positions(pattern: &DataPattern) -> (Option<Arc<annals_db::Attribute>>, [Option<VarId>; 5]) {
    let mut terms = [None; 5];
    terms[sources::E] = pattern.e;
    terms[sources::V] = pattern.v;
    terms[sources::TX] = pattern.tx;
    terms[sources::OP] = pattern.op;
    let known = match &pattern.a {
        AttributeTerm::Known(attribute) => Some(attribute.clone()),
        AttributeTerm::Var(var) => {
            terms[sources::A] = Some(*var);
            None
        }
        AttributeTerm::Blank => None,
    };
    (known, terms)
}
